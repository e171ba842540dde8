//! The calls in which release 0.4.0 tells of full log directories and of brokers that cannot be reached. Its
//! observations contain neither.
//!
//! Invariant: a node that sends `ObserveNode` in the form of level 8 also sends [`ListFullDirectories`].

use std::collections::BTreeMap;

use futures_util::future::join;
use serde::{Deserialize, Serialize};

use super::disks::{FullDirectory, out_of_space};
use super::{Monitor, Observation, kinds};
use crate::client::Error;
use crate::controller::Refusal;
use crate::controller::envelope::Access;
use crate::net::Reply;
use crate::protocol::ErrorCode;
use crate::protocol::envelope::{Form, Message, Schema};
use crate::protocol::native::Kind;
use crate::service::envelope::ClientCall;
use crate::service::{AclOperation, BrokerService, RequestContext};
use crate::types::{HostPort, NodeId};

/// A call to a broker's peer listener. Its number is taken among the calls between brokers.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct ListFullDirectories;

impl Message for ListFullDirectories {
    const SCHEMA: Schema = Schema { name: "ListFullDirectories", number: 21, version: 1, level: 6 };
}

pub(super) async fn list_full_directories(monitor: &Monitor) -> Reply {
    let full = monitor.full_directories().await;
    Reply::new(&full.map_err(|cause| Refusal::new(ErrorCode::RequestTimedOut, cause)))
}

/// Poll this before `ObserveNode` is sent to `node`, so that a finalisation between the two loses nothing.
pub(super) async fn observe_log_directories(
    monitor: &Monitor,
    node: NodeId,
    address: &HostPort,
) -> Option<Observation> {
    let image = monitor.quorum.image();
    if monitor.peers.form() != Form::Level8 || image.broker(node).is_none() {
        return None;
    }
    let full = monitor.call::<Vec<FullDirectory>>(address, &ListFullDirectories).await;
    let full = full.map_err(|cause| format!("the free space of broker {node} is unknown: {cause}"));
    out_of_space(&image, node, full)
}

/// Removes full log directories from the answer to an `ObserveNode` that came in a frame of `kind`, if that is the form
/// of level 8. A node of 0.4.0 would refuse every stop while all brokers are full.
pub(super) fn adapt_answer(kind: Kind, found: &mut Vec<Observation>) {
    found.retain(|it| kind == Kind::Message || !it.kind.is(&kinds::DISK_FULL));
}

/// A client's request that a broker probe the others. It is refused once level 9 is finalised.
#[derive(Debug, Serialize, Deserialize)]
pub struct ProbeBrokers;

impl Message for ProbeBrokers {
    const SCHEMA: Schema = Schema { name: "ProbeBrokers", number: 7, version: 1, level: 6 };
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub struct BrokerProbes {
    /// The causes of `disk-full` and `probe-failed`, which only their words tell apart.
    failed: BTreeMap<NodeId, String>,
    /// The causes of `probe-unanswered`.
    silent: BTreeMap<NodeId, String>,
}

impl BrokerProbes {
    fn of(found: Vec<Observation>) -> Self {
        let mut probes = Self::default();
        for Observation { kind, nodes, cause, .. } in found {
            if kind.is(&kinds::DISK_FULL) || kind.is(&kinds::PROBE_FAILED) {
                probes.failed.extend(nodes.into_iter().zip([cause]));
            } else if kind.is(&kinds::PROBE_UNANSWERED) {
                probes.silent.extend(nodes.into_iter().zip([cause]));
            }
        }
        probes
    }

    /// Converts a broker's answer to [`ProbeBrokers`] into observations.
    pub fn read(answer: Result<Self, Error>) -> Vec<Observation> {
        let Self { failed, silent } = match answer.map_err(|it| (it.code(), it)) {
            Ok(probes) => probes,
            // The broker's observations are complete, or the caller may describe only a topic.
            Err((
                Some(ErrorCode::UnsupportedVersion | ErrorCode::ClusterAuthorizationFailed),
                _,
            )) => {
                return Vec::new();
            }
            Err((_, error)) => {
                let cause = format!("the brokers were not probed: {error}");
                return vec![Observation::new(&kinds::NOT_CHECKED, cause)];
            }
        };
        let failed = failed.into_iter().map(|(id, cause)| {
            let is_full = cause.starts_with(&format!("broker {id} is out of disk space: "));
            (if is_full { &kinds::DISK_FULL } else { &kinds::PROBE_FAILED }, id, cause)
        });
        let silent = silent.into_iter().map(|(id, cause)| (&kinds::PROBE_UNANSWERED, id, cause));
        failed.chain(silent).map(|(kind, id, cause)| Observation::new(kind, cause).on(id)).collect()
    }
}

/// The CLI of 0.4.0 keeps the observations of one broker only, which may be the one that the others cannot reach.
impl ClientCall for ProbeBrokers {
    type Reply = BrokerProbes;

    fn access(&self) -> Access {
        Access::Cluster(AclOperation::Describe)
    }

    async fn serve(
        self,
        service: &BrokerService,
        _: &RequestContext,
    ) -> Result<BrokerProbes, Refusal> {
        let monitor = service.policy.monitor.as_ref();
        let monitor = monitor.filter(|it| it.peers.form() == Form::Level8).ok_or_else(|| {
            Refusal::new(ErrorCode::UnsupportedVersion, "this program is too old; upgrade it")
        })?;
        let (mut found, probed) = Box::pin(join(monitor.ask_nodes(), monitor.probe_peers())).await;
        found.extend(probed);
        Ok(BrokerProbes::of(found))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::testing::Golden;

    #[test]
    fn the_calls_and_their_replies_match_their_golden_bytes() {
        Golden::new("broker-probes")
            .with::<ProbeBrokers>("ProbeBrokers")
            .with::<BrokerProbes>("BrokerProbes")
            .check();
        Golden::new("full-directories")
            .with::<ListFullDirectories>("ListFullDirectories")
            .with::<FullDirectory>("FullDirectory")
            .check();
    }

    fn observations() -> Vec<Observation> {
        let quoted = "broker 1 cannot connect to broker 3 at h:1: broker 3 is out of disk space: x";
        vec![
            Observation::new(&kinds::DISK_FULL, "broker 2 is out of disk space: x").on(NodeId(2)),
            Observation::new(&kinds::PROBE_FAILED, quoted).on(NodeId(3)),
            Observation::new(&kinds::PROBE_UNANSWERED, "broker 4 did not answer").on(NodeId(4)),
        ]
    }

    #[test]
    fn probes_keep_their_codes() {
        let mut sent = observations();
        sent.push(Observation::new(&kinds::DISK_FILLING, "soon").on(NodeId(5)));
        assert_eq!(BrokerProbes::read(Ok(BrokerProbes::of(sent))), observations());
    }

    #[test]
    fn only_a_needless_probe_may_fail_in_silence() {
        let read = |code| BrokerProbes::read(Err(Refusal::new(code, "no").into()));
        assert_eq!(read(ErrorCode::UnsupportedVersion), []);
        assert!(read(ErrorCode::RequestTimedOut)[0].kind.is(&kinds::NOT_CHECKED));
    }

    #[test]
    fn a_full_directory_is_observed_only_in_the_current_form() {
        for (form, first) in [(Form::Level8, 1), (Form::Current, 0)] {
            let mut found = observations();
            adapt_answer(form.kind(Kind::Message), &mut found);
            assert_eq!(found, observations()[first..]);
        }
    }
}
