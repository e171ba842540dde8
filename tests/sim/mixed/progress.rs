//! Checks a cluster while one node has a partial failure, a wrong clock or a full disk.
//!
//! The Progress check: every partition accepts writes again, at its usual speed. The Truth check: the cluster reports
//! that node as faulty, and blames no other.

use std::collections::BTreeMap;
use std::time::Duration;

use kontiki_broker::broker::conditions::{Observations, kinds};
use kontiki_control::controller::{ControllerRequest, CreatableTopic, TopicSelector};
use kontiki_protocol::record::{BatchBuilder, Compression};
use kontiki_protocol::types::simulation::with_world;
use kontiki_protocol::types::tasks::{sleep, timeout};
use kontiki_protocol::types::{NodeId, TopicIdPartition, random, time};
use kontiki_verify::model::{Fault, FaultKind};

use super::driver::LOOK_EVERY;
use super::elapsed;
use crate::nemesis::pick;
use crate::world::Cluster;

pub(super) const WRITABLE_WITHIN: Duration = Duration::from_secs(5);
/// The time within which the cluster must report the faulty node, and writes must recover from a slow node.
pub(super) const NOTICED_WITHIN: Duration = Duration::from_secs(15);
/// The time within which a cluster without faults is whole, if no broker was demoted twice in a row.
const WHOLE_WITHIN: Duration = Duration::from_secs(12);
/// How long a demoted broker must work to be restored. Each of up to three relapses doubles it (`docs/partial-failures.md`).
const PROBATION: Duration = Duration::from_millis(2100);
/// The time for the health condition `writes-failing` to clear. It stays for 15 s after the last failure, and a broker
/// that was demoted from leadership is not restored before then.
const FAILURES_FORGOTTEN_WITHIN: Duration = Duration::from_secs(16);
/// The latency limit of a probe write. It is above any write in a healthy cluster, and below a slow sync.
const WRITE_MAX: Duration = Duration::from_millis(200);
pub(super) const TOPICS: [&str; 2] = ["before-fault", "during-fault"];

impl Cluster {
    /// Injects one lasting fault, and checks progress and blame. The cluster must be healthy before, and is healthy afterwards.
    pub(super) async fn judge_partial_fault(&self) -> Result<(), String> {
        self.create_probe(TOPICS[0]).await?;
        self.until_whole("at the start").await?;
        let fault = self.draw_lasting_fault();
        let (kind, victim) = (fault.kind, fault.nodes[0]);
        self.begin_fault(&fault).await;
        self.judge_meanwhile(kind, victim)
            .await
            .map_err(|text| format!("{kind:?} of node {victim}: {text}"))?;
        self.end_fault(&fault).await;
        self.until_whole(&format!("after {kind:?}")).await?;
        self.delete_probes().await
    }

    /// Draws a fault under which one node keeps running, and which the cluster must report and work around.
    pub(super) fn draw_lasting_fault(&self) -> Fault {
        use FaultKind::{ClockAhead, ClockBehind, FullDisk};
        let kind = pick(
            &[&FaultKind::PARTIAL[..], &[ClockAhead, ClockBehind, FullDisk, FullDisk]].concat(),
        );
        let controller = self.controller().map(|it| it.identity().node_id);
        let mut victims = self.broker_ids();
        if kind == FaultKind::NoMetadata {
            victims.retain(|it| Some(*it) != controller);
        } else if kind == FaultKind::ClosePort && self.layout.shape.dedicated_controllers != 1 {
            victims.extend(controller.iter().flat_map(|it| [*it; 2]));
        } else if matches!(kind, ClockAhead | ClockBehind) {
            victims.extend(controller);
        }
        Fault { kind, nodes: vec![pick(&victims)] }
    }

    async fn judge_meanwhile(&self, kind: FaultKind, victim: NodeId) -> Result<(), String> {
        let began = elapsed();
        let is_slow = matches!(kind, FaultKind::SlowSyncs | FaultKind::Stalls);
        let due = began + if is_slow { NOTICED_WITHIN } else { WRITABLE_WITHIN };
        while elapsed() < due {
            self.is_named(victim).await?;
            self.write_in_background();
            sleep(2 * LOOK_EVERY).await;
        }
        self.write_all().await?;
        while !self.is_named(victim).await? {
            if elapsed() > began + NOTICED_WITHIN {
                return Err("truth: no finding names the node".to_owned());
            }
            sleep(LOOK_EVERY).await;
        }
        self.create_probe(TOPICS[1]).await?;
        self.write_in_background();
        self.write_all_by(elapsed() + WRITABLE_WITHIN).await
    }

    pub(super) fn write_in_background(&self) {
        for id in self.probes() {
            let cluster = self.clone();
            with_world(|world| world.spawn_in(0, async move { _ = cluster.write_probe(id).await }));
        }
    }

    pub(super) async fn write_all_by(&self, due: Duration) -> Result<(), String> {
        loop {
            match self.write_all().await {
                Err(_) if elapsed() < due => sleep(LOOK_EVERY).await,
                outcome => return outcome,
            }
        }
    }

    /// Returns true if the controller considers `victim` faulty or has fenced it, or if `victim` reports failing
    /// writes. Fails if the controller blames or has fenced another node.
    pub(super) async fn is_named(&self, victim: NodeId) -> Result<bool, String> {
        let fails_writes = self.reports_failing_writes(victim).await;
        let Some(controller) = self.controller() else { return Ok(false) };
        let (findings, image) = (controller.quorum().own_findings(), controller.quorum().image());
        let blamed = findings.into_iter().filter(|it| it.is_blamed).map(|it| (it.node, it.cause));
        let fenced = image.absences.iter().map(|(node, it)| (*node, it.because.clone()));
        let named: BTreeMap<_, _> = fenced.chain(blamed).collect();
        match named.iter().find(|(node, _)| **node != victim) {
            Some((_, cause)) => Err(format!("truth: a healthy node is blamed: {cause}")),
            None => Ok(fails_writes || !named.is_empty()),
        }
    }

    /// Creates a probe topic in which each broker is the preferred leader of one partition.
    pub(super) async fn create_probe(&self, name: &str) -> Result<(), String> {
        let brokers = self.broker_ids();
        let replicas = |first| brokers.iter().copied().cycle().skip(first).take(3).collect();
        let topic = CreatableTopic {
            name: name.to_owned(),
            topic_id: random::uuid(),
            partition_count: -1,
            replication_factor: -1,
            assignments: (0..).zip((0..brokers.len()).map(replicas)).collect(),
            configs: Default::default(),
        };
        let request = ControllerRequest::CreateTopics { topics: vec![topic], validate_only: false };
        let due = elapsed() + NOTICED_WITHIN;
        loop {
            let outcome = self.administer(request.clone()).await;
            if self.image().is_some_and(|it| it.topic(name).is_some()) {
                return Ok(());
            } else if elapsed() > due {
                return Err(format!("progress: no topic can be created: {outcome:?}"));
            }
        }
    }

    pub(super) async fn delete_probes(&self) -> Result<(), String> {
        let image = self.image().unwrap_or_default();
        let topics = TOPICS.iter().filter_map(|it| image.topic(it));
        let topics = topics.map(|it| TopicSelector::Id(it.topic_id)).collect();
        let deleted = self.administer(ControllerRequest::DeleteTopics { topics }).await;
        deleted.map_err(|it| format!("the probes cannot be deleted: {it:?}"))
    }

    fn probes(&self) -> Vec<TopicIdPartition> {
        let image = self.image().unwrap_or_default();
        TOPICS
            .iter()
            .filter_map(|name| image.topic(name))
            .flat_map(|it| it.partition_ids())
            .collect()
    }

    async fn write_all(&self) -> Result<(), String> {
        self.image().ok_or("progress: no controller is active")?;
        for id in self.probes() {
            self.write_probe(id).await?;
        }
        Ok(())
    }

    /// Makes one attempt to write a record that needs a jumbo frame. Fails if the write is slower than [`WRITE_MAX`].
    async fn write_probe(&self, id: TopicIdPartition) -> Result<(), String> {
        let state = self.image().and_then(|it| it.partition(id).cloned());
        let leader = state
            .as_ref()
            .and_then(|it| it.leader.known())
            .ok_or("progress: a partition has no leader")?;
        let (mut batch, began) = (BatchBuilder::new(Compression::None), elapsed());
        batch.push(time::wall_ms(), None, Some(&[0; 2000]), &[]);
        match (self.produce(leader, id, &batch.build(), None).await, elapsed() - began) {
            (Ok(_), took) if took <= WRITE_MAX => Ok(()),
            outcome => Err(format!("progress: a write ends with {outcome:?} in {state:?}")),
        }
    }

    async fn reports_failing_writes(&self, node: NodeId) -> bool {
        let mut found = Observations::default();
        if let Some(broker) = self.broker(node) {
            let _ = timeout(LOOK_EVERY, broker.observe(&mut found)).await;
        }
        found.into_vec().iter().any(|it| it.kind.is(&kinds::WRITES_FAILING))
    }

    fn is_whole(&self) -> bool {
        let Some(controller) = self.controller() else { return false };
        let image = controller.quorum().image();
        self.are_voters_ready()
            && self
                .broker_ids()
                .into_iter()
                .all(|it| self.broker(it).is_some_and(|it| it.readiness().is_ok()))
            && controller.quorum().own_findings().is_empty()
            && image.with_min_isr().all(|(_, it, _)| it.isr.len() == it.replicas.len())
    }

    pub(super) async fn until_whole(&self, when: &str) -> Result<(), String> {
        let forgotten_by = elapsed() + FAILURES_FORGOTTEN_WITHIN;
        for node in self.broker_ids() {
            while self.reports_failing_writes(node).await {
                if elapsed() > forgotten_by {
                    return Err(format!("node {node} still reports failing writes {when}"));
                }
                sleep(LOOK_EVERY).await;
            }
        }
        let demotions = self.controller().map(|it| it.quorum().image().demotions());
        let relapses = demotions.iter().flatten().map(|(_, it)| it.relapses.min(3)).max();
        let due = elapsed() + WHOLE_WITHIN + PROBATION * ((1 << relapses.unwrap_or(0)) - 1);
        while !self.is_whole() {
            if elapsed() > due {
                let findings = self.controller().map(|it| it.quorum().own_findings());
                return Err(format!("the cluster is not whole {when}: {findings:?}"));
            }
            sleep(LOOK_EVERY).await;
        }
        Ok(())
    }
}
