//! Confirms that a fault run through `--command` has affected its node, and that the undoing command has restored the
//! node. An exit code proves neither.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::{join, join_all};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::act::{Act, Means, name_of};
use super::probe::{self, Probe};
use crate::cli::error::Failure;
use crate::client::{Admin, KafkaConnection, NewTopic, Security};
use crate::protocol::kafka::MetadataRequest;
use crate::types::{HostPort, NodeId, random, time};

const PAUSE: Duration = Duration::from_millis(50);
/// How long the effect of a kill or pause command may take to appear.
const SIGNAL_EFFECT_MAX: Duration = Duration::from_secs(10);
const EFFECT_MAX: Duration = Duration::from_secs(30);
/// A node counts as paused after `PAUSED_AFTER` without a response, and as down after `GONE_AFTER`.
const PAUSED_AFTER: Duration = Duration::from_secs(1);
const GONE_AFTER: Duration = Duration::from_secs(5);
const SAMPLE_WRITES: u32 = 8;
/// Writes count as slow if their latency reaches three times the usual latency plus this margin.
const SLOW_MARGIN: Duration = Duration::from_millis(20);
const CLOCK_SHIFT_MS_MIN: u64 = 10_000;

#[derive(Debug)]
pub(super) struct Witness {
    admin: Admin,
    security: Security,
    brokers: BTreeMap<i32, HostPort>,
    voters: Vec<NodeId>,
    heal_timeout: Duration,
}

impl Witness {
    pub(super) async fn new(
        admin: Admin,
        security: Security,
        voters: Vec<NodeId>,
        heal_timeout: Duration,
    ) -> Result<Self, Failure> {
        let brokers = probe::brokers(&admin).await?;
        Ok(Self { admin, security, brokers, voters, heal_timeout })
    }

    /// Chooses and prepares the observation that will show the effect of `act` on node `id`, which is one of `targets`.
    async fn sign(&self, act: Act, id: i32, targets: &[i32]) -> Result<Sign, Failure> {
        let Some(address) = self.brokers.get(&id).cloned() else {
            return self.voters.contains(&NodeId(id)).then_some(Sign::Contact).ok_or_else(|| {
                Failure::refused(format!(
                    "faults of node {id} cannot be observed: the cluster does not list it; check --node"
                ))
            });
        };
        if matches!(act, Act::Kill | Act::Stop | Act::Pause | Act::Wipe | Act::PowerOff) {
            let patience = if act == Act::Pause { PAUSED_AFTER } else { GONE_AFTER };
            return Ok(Sign::Answers { address, patience, connection: None });
        }
        let mut replicas: Vec<NodeId> = self.brokers.keys().copied().map(NodeId).collect();
        replicas.sort_by_key(|it| (it.0 != id, !targets.contains(&it.0)));
        replicas.truncate(3);
        let topic = format!("chaos-probe-{}", random::seed());
        let mut new = NewTopic::new(&topic).config("message.timestamp.type", "LogAppendTime");
        new.assignments.insert(0, replicas);
        self.admin.create_topic(new).await?;
        let probe = Box::new(Probe::new(&address, &self.security, &topic, 0));
        let is_of_clock = matches!(act.means(), Means::Clock(_));
        Ok(Sign::Writes { topic, probe, is_of_clock, usual: None })
    }
}

#[derive(Debug)]
enum Sign {
    /// The node keeps answering on one long-lived connection, so that even an immediate restart is noticed.
    Answers { address: HostPort, patience: Duration, connection: Option<Box<KafkaConnection>> },
    /// Probe writes to a partition that the node leads keep their usual latency, or the node's clock keeps its usual
    /// offset.
    Writes { topic: String, probe: Box<Probe>, is_of_clock: bool, usual: Option<(Duration, i64)> },
    /// The sign of health for a dedicated controller: it stays in contact with the active controller.
    Contact,
}

impl Sign {
    /// Returns whether the node behaves as it did before the fault, or `None` if a probe write fails.
    async fn is_usual(&mut self, witness: &Witness, id: i32) -> Option<bool> {
        match self {
            Self::Answers { address, patience, connection } => {
                if let Some(mut open) = connection.take() {
                    let request =
                        MetadataRequest { topics: Some(Vec::new()), ..MetadataRequest::default() };
                    *connection = open.call(&request, *patience).await.is_ok().then_some(open);
                } else {
                    let opened =
                        KafkaConnection::open(address, &witness.security, GONE_AFTER).await;
                    *connection = opened.ok().map(Box::new);
                }
                Some(connection.is_some())
            }
            Self::Writes { probe, is_of_clock, usual, .. } => {
                let (mut latency, mut offset_ms) = (Duration::ZERO, 0);
                for _ in 0..SAMPLE_WRITES {
                    let written = probe.write().await.ok()?;
                    latency += written.latency / SAMPLE_WRITES;
                    offset_ms = written.append_time_ms.saturating_sub(time::wall_ms());
                    sleep(PAUSE).await;
                }
                let (usual_latency, usual_offset_ms) = *usual.get_or_insert((latency, offset_ms));
                Some(if *is_of_clock {
                    offset_ms.abs_diff(usual_offset_ms) < CLOCK_SHIFT_MS_MIN
                } else {
                    latency < 3 * usual_latency + SLOW_MARGIN
                })
            }
            Self::Contact => {
                let status = timeout(GONE_AFTER, witness.admin.quorum_status()).await.ok();
                Some(status.and_then(Result::ok).is_some_and(|status| {
                    let mut in_contact = status.voters.iter().filter(|it| it.lag.is_some());
                    status.leader_id == Some(status.node_id)
                        && (status.node_id.0 == id || in_contact.any(|it| it.node_id.0 == id))
                }))
            }
        }
    }

    async fn is_restored(&mut self, witness: &Witness, id: i32) -> bool {
        if let Self::Writes { topic, .. } = self {
            let view = witness.admin.describe_topic(topic).await;
            if !view.is_ok_and(|view| {
                view.partitions.iter().all(|it| it.isr.len() == it.replicas.len())
            }) {
                return false;
            }
        }
        // An in-sync replica that takes no write has only lost its leadership.
        self.is_usual(witness, id).await.unwrap_or(true)
    }

    fn unchanged(&self) -> &'static str {
        match self {
            Self::Answers { .. } => "the node kept answering",
            Self::Writes { is_of_clock: true, .. } => "the node's timestamps did not change",
            Self::Writes { .. } => "writes to the node neither failed nor slowed down",
            Self::Contact => "the node stayed in contact with the quorum",
        }
    }
}

/// Observes the effect of one fault on an external cluster (`--bootstrap`). For a local cluster `witness` is `None` and
/// every check passes, because a failure to inject a fault there is reported directly.
#[derive(Debug)]
pub(super) struct Observation<'a> {
    witness: Option<&'a Witness>,
    act: Act,
    signs: Vec<(i32, Sign)>,
}

impl<'a> Observation<'a> {
    /// Waits until the target nodes work normally, so that the fault's effect can be observed.
    pub(super) async fn prepare(
        witness: Option<&'a Witness>,
        act: Act,
        targets: &[i32],
    ) -> Result<Self, Failure> {
        // These have checks of their own.
        let witness =
            witness.filter(|_| !matches!(act.means(), Means::Quorum | Means::Certificates));
        let mut observation = Self { witness, act, signs: Vec::new() };
        let Some(witness) = witness else { return Ok(observation) };
        for &id in targets {
            let mut sign = Box::pin(witness.sign(act, id, targets)).await?;
            let deadline = time::now() + witness.heal_timeout;
            while Box::pin(sign.is_usual(witness, id)).await != Some(true) {
                if time::now() > deadline {
                    let name = name_of(&act);
                    return Err(Failure::refused(format!(
                        "{name} of node {id} cannot be observed: the node already fails before the fault"
                    )));
                }
                sleep(PAUSE).await;
            }
            observation.signs.push((id, sign));
        }
        Ok(observation)
    }

    /// Runs `acting`, which injects the fault, and waits until its effect is observed on each target node.
    pub(super) async fn confirm(
        &mut self,
        acting: impl Future<Output = Result<(), Failure>>,
    ) -> Result<(), Failure> {
        let Some(witness) = self.witness else { return acting.await };
        let is_signal = matches!(self.act, Act::Kill | Act::Pause);
        let within =
            witness.heal_timeout.min(if is_signal { SIGNAL_EFFECT_MAX } else { EFFECT_MAX });
        let (deadline, name) = (&watch::Sender::new(None), &name_of(&self.act));
        let acting = async {
            let acted = acting.await;
            deadline.send_replace(Some(
                time::now() + if acted.is_ok() { within } else { Duration::ZERO },
            ));
            acted
        };
        let watching = self.signs.iter_mut().map(|(id, sign)| async move {
            while sign.is_usual(witness, *id).await == Some(true) {
                if deadline.borrow().is_some_and(|it| time::now() > it) {
                    return Err(Failure::refused(format!(
                        "{name} of node {id} was not observed: {} for {within:?}; check --command {name}=...",
                        sign.unchanged()
                    )));
                }
                sleep(PAUSE).await;
            }
            Ok(())
        });
        let (acted, seen) = join(acting, join_all(watching)).await;
        seen.into_iter().fold(acted, Result::and)
    }

    /// Waits until the target nodes work normally again after the fault is undone.
    pub(super) async fn confirm_undone(self) -> Result<(), Failure> {
        let Some(witness) = self.witness else { return Ok(()) };
        let within = witness.heal_timeout;
        let deadline = time::now() + within;
        for (id, mut sign) in self.signs {
            while !Box::pin(sign.is_restored(witness, id)).await {
                if time::now() > deadline {
                    return Err(Failure::refused(format!(
                        "node {id} is not back after {within:?}"
                    )));
                }
                sleep(PAUSE).await;
            }
            if let Sign::Writes { topic, .. } = sign {
                // The cluster may forbid deletion. The topic then stays, like the workload's.
                let _ = witness.admin.delete_topic(&topic).await;
            }
        }
        Ok(())
    }
}
