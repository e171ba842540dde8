//! Validates a fault of `kontiki dev fault`, and selects the requests that it applies to.

use std::num::NonZeroU64;

use clap::{Args, ValueEnum};
use kontiki_protocol::protocol::kafka::Api;
use kontiki_server::server::faults::{
    Effect, GROUP_APIS, OTHER_FAILING_APIS, Sighting, TOPIC_APIS,
};
use serde::{Deserialize, Serialize};

use crate::protocol::ErrorCode;
use crate::types::nearest;
use crate::types::units::parse_duration;

const HEARTBEATS: &[Api] = &[Api::Heartbeat, Api::ConsumerGroupHeartbeat, Api::ShareGroupHeartbeat];
const RECORD_APIS: &[Api] = &[Api::Produce, Api::Fetch];
const NAME_SIZE_MAX: usize = 255;

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Kind {
    /// Carry out the request, and close the connection before the answer
    LoseAck,
    /// Answer with the Kafka error of --code, and do nothing
    Error,
    /// Carry out the request, and answer after --delay
    Delay,
    /// Close the connection, and do nothing
    Disconnect,
    /// Remove a member from its group at its next heartbeat
    Rebalance,
    /// Move the leaders of a topic at its next write or read
    LeaderChange,
}

#[derive(Debug, Clone, Default, PartialEq, Args, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Fault {
    /// What happens to a request
    #[arg(required = true)]
    pub(super) kind: Option<Kind>,
    /// A Kafka API, such as OffsetCommit [default: Produce, or OffsetCommit with --group; for delay and disconnect also Fetch, or all of the group]
    #[arg(long, value_name = "NAME")]
    pub(super) api: Option<String>,
    /// The name or number of the error, such as NOT_ENOUGH_REPLICAS
    #[arg(long, allow_negative_numbers = true)]
    pub(super) code: Option<String>,
    /// How late the answer is, such as 500ms or 2s
    #[arg(long, value_name = "DURATION")]
    pub(super) delay: Option<String>,
    /// Only requests that name this topic
    #[arg(long)]
    pub(super) topic: Option<String>,
    /// Only requests that name this group
    #[arg(long)]
    pub(super) group: Option<String>,
    /// Only requests with this client.id
    #[arg(long, value_name = "ID")]
    pub(super) client_id: Option<String>,
    /// End after this many hits on all nodes together [default: never; 1 for rebalance and leader-change without --probability]
    #[arg(long, value_name = "COUNT")]
    pub(super) times: Option<NonZeroU64>,
    /// Hit this share of the selected requests, above 0 and up to 1
    #[arg(long, value_name = "SHARE")]
    pub(super) probability: Option<f64>,
}

/// A validated fault, with the APIs that it applies to and its effect.
#[derive(Debug)]
pub(super) struct Rule {
    pub(super) fault: Fault,
    pub(super) apis: Vec<Api>,
    /// What the node does to a selected request; `None` for a leader change, which the supervisor makes itself.
    pub(super) effect: Option<Effect>,
}

/// Returns the item of `all` whose name is `text`, ignoring case, hyphens and underscores.
fn find<T: Copy>(
    noun: &str,
    text: &str,
    all: &[T],
    name: fn(T) -> &'static str,
) -> Result<T, String> {
    let plain = |it: &str| it.replace(['-', '_'], "").to_lowercase();
    all.iter().copied().find(|it| plain(name(*it)) == plain(text)).ok_or_else(|| {
        let meant =
            nearest(text, all.iter().copied().map(name)).map(|it| format!("; did you mean {it}?"));
        format!("there is no {noun} {text:?}{}", meant.unwrap_or_default())
    })
}

fn error_code(text: &str) -> Result<ErrorCode, String> {
    let known = Vec::from_iter((1..=i16::from(u8::MAX)).map(ErrorCode::from_code));
    let numbered = known.iter().find(|it| text.parse() == Ok(it.code()));
    numbered.copied().map_or_else(|| find("error", text, &known, ErrorCode::name), Ok)
}

pub(super) fn names(apis: &[Api]) -> String {
    Vec::from_iter(apis.iter().map(|it| it.name())).join(", ")
}

impl Rule {
    pub(super) fn new(mut fault: Fault) -> Result<Self, String> {
        let kind = fault.kind.ok_or("a fault needs a kind")?;
        if fault.probability.is_some_and(|it| !(it > 0.0 && it <= 1.0)) {
            return Err("the probability must be above 0 and at most 1".to_owned());
        }
        if [&fault.topic, &fault.group, &fault.client_id, &fault.api, &fault.code, &fault.delay]
            .into_iter()
            .flatten()
            .any(|it| it.is_empty() || it.len() > NAME_SIZE_MAX)
        {
            return Err(format!("a name or value has 1 to {NAME_SIZE_MAX} bytes"));
        }
        let effect = match (kind, &fault.code, &fault.delay) {
            (Kind::Error, Some(code), None) => {
                let code = error_code(code)?;
                fault.code = Some(code.name().to_owned());
                Some(Effect::Error(code.code()))
            }
            (Kind::Delay, None, Some(delay)) => {
                let delay =
                    parse_duration(delay).filter(|it| it.as_millis() <= u128::from(u32::MAX));
                Some(Effect::Delay(delay.ok_or("expected a delay such as 500ms or 2s")?))
            }
            (Kind::LoseAck, None, None) => Some(Effect::LoseAck),
            (Kind::Disconnect, None, None) => Some(Effect::Disconnect),
            (Kind::Rebalance, None, None) => Some(Effect::Evict),
            (Kind::LeaderChange, None, None) => None,
            _ => {
                return Err(
                    "error needs --code, delay needs --delay, and no other fault takes them"
                        .to_owned(),
                );
            }
        };
        if matches!(kind, Kind::Rebalance | Kind::LeaderChange) && fault.probability.is_none() {
            fault.times.get_or_insert(NonZeroU64::MIN);
        }
        Ok(Self { apis: Self::apis(kind, &fault)?, fault, effect })
    }

    /// Returns the APIs that the fault applies to. Rejects a fault that could never match a request.
    fn apis(kind: Kind, fault: &Fault) -> Result<Vec<Api>, String> {
        let mut apis = match (&fault.api, kind, fault.group.is_some()) {
            (Some(name), ..) => vec![find("API", name, Api::ALL, Api::name)?],
            (_, Kind::Rebalance, _) => HEARTBEATS.to_vec(),
            (_, Kind::LoseAck | Kind::Error, false) => vec![Api::Produce],
            (_, Kind::LoseAck | Kind::Error, true) => vec![Api::OffsetCommit],
            (_, Kind::Delay | Kind::Disconnect, true) => GROUP_APIS.to_vec(),
            _ => RECORD_APIS.to_vec(),
        };
        let mut possible = Api::ALL.to_vec();
        possible.retain(|it| match kind {
            Kind::Rebalance => HEARTBEATS.contains(it),
            Kind::LeaderChange => RECORD_APIS.contains(it),
            Kind::Error => [TOPIC_APIS, GROUP_APIS, OTHER_FAILING_APIS].concat().contains(it),
            _ => !matches!(it, Api::SaslHandshake | Api::SaslAuthenticate),
        });
        for (subject, applies, allowed) in [
            ("this fault", true, &possible[..]),
            ("--topic", fault.topic.is_some(), TOPIC_APIS),
            ("--group", fault.group.is_some(), GROUP_APIS),
        ] {
            let before = names(&apis);
            apis.retain(|it| !applies || allowed.contains(it));
            if apis.is_empty() {
                return Err(format!(
                    "{subject} does not apply to {before}, only to {}",
                    names(allowed)
                ));
            }
        }
        Ok(apis)
    }

    pub(super) fn selects(&self, request: &Sighting) -> bool {
        let Fault { topic, group, client_id, .. } = &self.fault;
        self.apis.iter().any(|it| it.name() == request.api)
            && client_id.as_ref().is_none_or(|it| *it == request.client_id)
            && group.as_ref().is_none_or(|it| request.groups.contains(it))
            && topic.as_ref().is_none_or(|it| request.is_partial || request.topics.contains(it))
    }

    pub(super) fn needs_topics(&self) -> bool {
        self.fault.topic.is_some() || matches!(self.effect, None | Some(Effect::Error(_)))
    }
}
