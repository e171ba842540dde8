//! Runs a cluster link alongside the mixed workload. Between the workload's steps, the source cluster changes and an
//! operator sends link commands.
//!
//! The workload's faults and operations affect the mirror topics like any other topic. The reference model does not
//! track them: the modules `truth` and `verdict` check them against what the source has written.

mod acts;
mod clients;
mod drill;
mod source;
mod source_log;
mod truth;
mod verdict;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use kontiki_broker::broker::simulated_link::{Command, MirrorFacts};
use kontiki_broker::link::simulated::install;
use kontiki_protocol::types::simulation::random;
use kontiki_protocol::types::{Offset, ProducerId, TopicIdPartition};
use kontiki_verify::model::{FaultKind, Partition};

use self::acts::Act;
use self::clients::Clients;
use self::source::{BROKERS, CLUSTER_ID, Source, State, Topic, address};
use self::source_log::SourceLog;
use super::driver::Driver;
use super::requests::Failed;
use crate::nemesis::pick;
use crate::world::Cluster;

/// The rare code paths of a link, as named in calls of `mark`, that a run of many seeds must reach.
pub(super) const PATHS: &[&str] = &[
    "a replica is truncated to become a mirror",
    "link: a batch of the source is corrupt",
    "link: a drill ends during a fault",
    "link: a client is refused by a mirror",
    "link: a cut-over aborts a transaction",
    "link: a cut-over begins during a fault",
    "link: a failed mirror keeps records that the source has lost",
    "link: a local commit outlasts a synced one",
    "link: a local producer reuses a mirrored id",
    "link: a local transaction reuses a mirrored id",
    "link: a marker expires at the source",
    "link: a mirror fails after missed deletions",
    "link: a mirror is an exact copy",
    "link: a mirror is an exact copy after an unclean election",
    "link: a mirror is an exact copy of a compacted log",
    "link: a mirror is paused",
    "link: a resync repairs a mirror",
    "link: a resync sets a log aside",
    "link: a synced offset equals the source's",
    "link: a synced offset is capped",
    "link: a tombstone expires at the source",
    "link: a trim overtakes a mirror",
    "link: an answer of the source is malformed",
    "link: the source does not answer",
    "link: the source elects a leader",
    "link: the source loses records as a fault hits the mirror's leader",
];

const NAME: &str = "sim";
const DAY_MS: i64 = 86_400_000;
/// The producer ids of the source's non-transactional writes. Clients of the mirror use the same ids.
const IDEMPOTENT: [ProducerId; 3] = [900_000, 900_001, 900_002];
/// The source's consumer groups. Clients of the mirror commit offsets only for the last one.
const GROUPS: [&str; 2] = ["synced", "shared"];

pub(super) struct Link {
    source: Source,
    partitions: Vec<Partition>,
    /// The source and operator actions enabled for this seed, each repeated according to its weight.
    acts: Vec<Act>,
    /// Actions that are already chosen, and run before any new random ones.
    queue: VecDeque<(Act, Partition)>,
    /// The producer ids of the source cluster's transactions. The first is also the id of a client of the mirror
    /// cluster.
    transactional: [ProducerId; 2],
    /// True if the run has no clock faults. A link compares the times of several brokers, and a clock fault skews them
    /// by more than the retention times used here.
    has_true_clocks: bool,
    /// The number of steps that the main workload has run so far, which times the cut-overs.
    steps: usize,
    /// For each topic, the workload step from which its cut-over (the switch from mirroring to local writes) is due.
    due: BTreeMap<String, usize>,
    /// The topics for which a cut-over command, which ends their mirroring, was sent.
    stopping: BTreeSet<String>,
    /// The topics that were told to stop mirroring, and are to become mirrors again.
    rejoining: BTreeSet<String>,
    /// True if a command to end mirroring got no answer in this round of faults, so that a paused broker may still
    /// carry it out.
    has_late_cut_over: bool,
    /// The highest high watermark that any replica of each mirror has had.
    reached: BTreeMap<TopicIdPartition, Offset>,
    /// When each failed mirror partition was set aside to be copied again from the source. An entry is removed once the
    /// new copy is checked.
    resynced: BTreeMap<Partition, Duration>,
    /// The unique id of the last record that the test wrote to the source cluster.
    record_id: u64,
    clients: Clients,
}

fn draw_source() -> State {
    let mut state = State { response_size: pick(&[200, 1000, 1 << 20]), ..State::default() };
    let policies =
        [("plain", "delete"), ("keyed", pick(&["compact", "compact", "compact,delete"]))];
    for (name, policy) in policies {
        let (id, delete_retention_ms) =
            (kontiki_protocol::types::random::uuid(), pick(&[300, 1500, DAY_MS]));
        state.topics.insert(name.to_owned(), Topic { id, policy, delete_retention_ms });
        for index in 0..pick(&[1, 1, 1, 2]) {
            let log = SourceLog::new(pick(&BROKERS), pick(&[0, 50]));
            state.logs.insert(Partition { topic: name.to_owned(), index }, log);
        }
    }
    state
}

impl Link {
    /// Starts a source cluster, usually with existing records, and links the simulated cluster to it.
    pub(super) async fn create(driver: &mut Driver<'_>) -> Self {
        let state = draw_source();
        let is_clock =
            |it: &FaultKind| matches!(it, FaultKind::ClockAhead | FaultKind::ClockBehind);
        let first_due = pick(&[15, 30, 80, 110, usize::MAX / 2, usize::MAX / 2]);
        let due = |name: &String| (name.clone(), first_due + random(|random| random.below(20)));
        let mut link = Self {
            partitions: state.logs.keys().cloned().collect(),
            due: state.topics.keys().map(due).collect(),
            source: Source::new(state, pick(&[true, false, false])),
            acts: Act::draw_subset(),
            queue: VecDeque::new(),
            transactional: [clients::transactional_id(driver).await, 900_010],
            has_true_clocks: !driver.setup.faults.iter().any(is_clock),
            steps: 0,
            stopping: BTreeSet::new(),
            rejoining: BTreeSet::new(),
            has_late_cut_over: false,
            reached: BTreeMap::new(),
            resynced: BTreeMap::new(),
            record_id: 0,
            clients: Clients::default(),
        };
        for _ in 0..pick(&[0, 10, 40]) {
            let (act, partition) = link.draw();
            link.change_source(driver, act, &partition);
        }
        install(Some(Arc::new(link.source.clone())));
        let settings = vec![
            ("acl.sync.enable", "false"),
            ("consumer.offset.sync.ms", pick(&["300", "1000"])),
            ("link.max.bytes.per.second", pick(&["none", "none", "20000"])),
        ];
        let (address, cluster_id) = (address(BROKERS[0]), CLUSTER_ID.to_owned());
        let created = command(driver, Command::Create { address, cluster_id, settings }).await;
        created.expect("a healthy cluster takes a link");
        link
    }

    pub(super) fn topics(&self) -> Vec<String> {
        self.due.keys().cloned().collect()
    }

    fn is_compacted(&self, partition: &Partition) -> bool {
        self.source.state().topics[&partition.topic].policy.contains("compact")
    }

    /// Updates the highest high watermark that any replica of each mirror partition has reached.
    fn observe(&mut self, cluster: &Cluster) {
        for (id, facts) in self.partitions.iter().filter_map(|it| find_mirror(cluster, it)) {
            let brokers = cluster.broker_ids().into_iter().filter_map(|it| cluster.broker(it));
            // A replica that has not heard of a truncation still has the records of a drill.
            let replicas = brokers
                .filter_map(|it| it.partition(id))
                .filter(|it| it.leader_epoch() >= facts.first_epoch);
            let highest = replicas.map(|it| it.high_watermark()).max();
            let reached = self.reached.entry(id).or_default();
            *reached = highest.unwrap_or(0).max(*reached);
        }
    }
}

/// Looks up a mirror partition in the active controller's metadata.
fn find_mirror(cluster: &Cluster, of: &Partition) -> Option<(TopicIdPartition, MirrorFacts)> {
    let image = cluster.image()?;
    let id = TopicIdPartition { topic_id: image.topic(&of.topic)?.topic_id, partition: of.index };
    Some((id, MirrorFacts::find(&image, id)?))
}

fn tell(driver: &mut Driver<'_>, partition: Option<&Partition>, text: &str) {
    driver.model.set_time_ms(super::elapsed().as_millis().try_into().expect("a short run"));
    driver.model.note(partition, text);
    super::note(format!("link: {} {text}", partition.map(ToString::to_string).unwrap_or_default()));
}

async fn command(driver: &mut Driver<'_>, command: Command) -> Result<(), Failed> {
    let result = driver.cluster.administer(command.clone().request(NAME)).await;
    tell(driver, None, &format!("{command:?}: {result:?}"));
    result
}
