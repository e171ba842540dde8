//! What a test run's seed decides before the cluster starts: its node counts, its settings, and which operations and
//! faults are drawn.
//!
//! A seed enables a random subset of the operations and faults (swarm testing), and stresses one subject: a named group
//! of related ones. Consecutive seeds take the subjects in turn, so a short series of seeds reaches them all. A subject
//! raises the odds of its operations and faults; it prescribes no order of steps.

use super::step::{FaultKind as F, OpKind as O, Retention};
use crate::metadata::deleted::UNDELETE_WINDOW;
use crate::metadata::sync_quorum::SYNC_REPLICAS;
use crate::types::random::Seeded;

/// The operations, faults and cluster shapes that a driver supports. `Write` and `CreateTopic` are assumed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Capabilities {
    pub ops: Vec<O>,
    pub faults: Vec<F>,
    /// The supported cluster shapes. Must not be empty.
    pub shapes: Vec<Shape>,
}

/// The numbers of brokers and dedicated controllers in a cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Shape {
    pub brokers: usize,
    /// The number of controller-only nodes. If 0, the first three brokers are the voters.
    pub dedicated_controllers: usize,
}

/// A named group of related operations and faults, which a test run that stresses the group generates more often.
#[derive(Debug)]
struct Subject {
    name: &'static str,
    /// The operations that a run which stresses this subject generates more often. Listing one twice doubles its
    /// weight.
    ops: &'static [O],
    faults: &'static [F],
    suits: fn(&Shape) -> bool,
}

const SUBJECTS: &[Subject] = &[
    Subject {
        name: "compaction",
        ops: &[O::Write, O::Tombstone, O::Tombstone, O::Transact, O::Transact, O::Move],
        faults: &[F::Stop, F::Kill],
        suits: |_| true,
    },
    Subject {
        name: "log start",
        ops: &[O::Write, O::Transact, O::Trim, O::Trim],
        faults: &[F::Isolate, F::Mute],
        suits: |_| true,
    },
    Subject {
        name: "topics",
        ops: &[
            O::CreateTopic,
            O::GrowTopic,
            O::DeleteTopic,
            O::DeleteTopic,
            O::DeleteTopic,
            O::UndeleteTopic,
            O::UndeleteTopic,
            O::PurgeTopic,
            O::AlterTopic,
            O::CommitOffset,
            O::CommitOffsetInTransaction,
            O::Transact,
            O::Transact,
            O::Move,
        ],
        faults: &[F::Stop, F::Stop, F::Kill, F::Kill, F::PowerLoss, F::PowerLoss, F::FullDisk],
        suits: |shape| shape.brokers == 3,
    },
    Subject {
        name: "operations",
        ops: &[
            O::Decommission,
            O::Decommission,
            O::Cancel,
            O::Move,
            O::Balance,
            O::Drain,
            O::CreateTopic,
        ],
        faults: &[F::Lose],
        suits: |shape| shape.brokers >= 5,
    },
    Subject {
        name: "durability",
        ops: &[O::Move, O::Move, O::SetFactor, O::AlterSyncReplicas],
        faults: &[F::StopAll, F::PowerLossAll],
        suits: |shape| shape.brokers <= 3,
    },
    Subject {
        name: "elections",
        ops: &[O::Write, O::Trim, O::Trim, O::Transact],
        faults: &[F::Stop, F::Kill],
        suits: |shape| shape.dedicated_controllers > 0,
    },
    Subject {
        name: "producers",
        ops: &[O::ShortLivedProducer, O::ShortLivedProducer, O::Move, O::SetFactor],
        faults: &[],
        suits: |_| true,
    },
    Subject {
        name: "groups",
        ops: &[
            O::CommitOffset,
            O::CommitOffsetInTransaction,
            O::Transact,
            O::Consume,
            O::ShareConsume,
            O::ChangeVoters,
        ],
        faults: &[F::Kill, F::Pause],
        suits: |_| true,
    },
    Subject {
        name: "backups",
        ops: &[O::Backup, O::RestoreIntoUsed, O::AlterDefaultRetention, O::Transact, O::OldWrite],
        faults: &[],
        suits: |_| true,
    },
    Subject {
        name: "log directories",
        ops: &[O::MoveLogs, O::RetireLogDir, O::CreateTopic, O::GrowTopic],
        faults: &[],
        suits: |_| true,
    },
    Subject {
        name: "disk space",
        ops: &[O::BulkWrite, O::Move, O::SetFactor],
        faults: &[F::SmallDisk],
        suits: |shape| shape.brokers <= 3,
    },
    Subject {
        name: "old metadata",
        ops: &[O::Move, O::Move, O::Move, O::Move, O::DeleteTopic, O::UndeleteTopic],
        faults: &[F::OldMetadata],
        suits: |shape| shape.dedicated_controllers == 1,
    },
    Subject {
        name: "retention",
        ops: &[O::Write, O::AlterTopic],
        faults: &[F::Isolate, F::Deaf, F::Pause, F::NoMetadata],
        suits: |_| true,
    },
    Subject {
        name: "clocks and full disks",
        ops: &[O::Write, O::AlterTopic, O::CommitOffset, O::Transact],
        faults: &[F::ClockAhead, F::ClockAhead, F::ClockBehind, F::FullDisk],
        suits: |_| true,
    },
];

/// The parameters of one randomized test run, fixed by its seed.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Setup {
    pub seed: u64,
    /// The name of the set of features that the run stresses.
    pub subject: &'static str,
    pub shape: Shape,
    /// The enabled operations, each repeated according to its weight.
    pub ops: Vec<O>,
    /// The enabled faults, each repeated according to its weight.
    pub faults: Vec<F>,
    pub faults_at_once: usize,
    /// The number of log directories per broker.
    pub log_dirs: usize,
    /// The default retention in the brokers' static configuration.
    pub default_retention: Retention,
    /// The value of `producer.id.expiration.ms`. A retry that comes later than this after the first attempt may be
    /// written twice: see `Model::allow_duplicates`.
    pub producer_expiry_ms: u64,
    /// The value of `max.broker.producer.ids`, if it is set.
    pub producer_ids_max: Option<usize>,
    /// The transaction timeout that transactional producers request.
    pub transaction_timeout_ms: i32,
    /// The value of `topic.undelete.window.ms`.
    pub undelete_window_ms: u64,
    /// If true, a driver that can run `kontiki apply` uses it to create, change and delete topics.
    pub applies: bool,
    /// If true, the brokers start with `log.sync.replicas=majority`.
    pub syncs_majority: bool,
    pub(super) capabilities: Capabilities,
    pub(super) stressed_ops: Vec<O>,
    pub(super) stressed_faults: Vec<F>,
}

/// The minimum weight that an operation or fault gets each time the run's stressed `Subject` lists it. Other enabled
/// kinds have weight 1.
const STRESS: usize = 5;
const DAY_MS: u64 = 86_400_000;

impl Setup {
    /// Chooses the parameters of a test run at random, within what the test driver supports. The same seed and
    /// capabilities give the same setup.
    ///
    /// # Panics
    /// If the capabilities have no shape.
    pub fn draw(seed: u64, capabilities: &Capabilities) -> Self {
        let mut random = Seeded(seed ^ 0x7365_7475);
        let is_possible = |subject: &&Subject| {
            subject.ops.iter().all(|op| capabilities.ops.contains(op))
                || subject.ops.iter().filter(|op| capabilities.ops.contains(op)).count() > 3
        };
        let has_faults = |subject: &&Subject| {
            subject.faults.is_empty()
                || subject.faults.iter().any(|fault| capabilities.faults.contains(fault))
        };
        let possible: Vec<_> = SUBJECTS.iter().filter(is_possible).filter(has_faults).collect();
        let turn = usize::try_from(seed % possible.len().max(1) as u64).unwrap_or_default();
        let subject = possible.get(turn).copied().unwrap_or(&SUBJECTS[0]);

        let suited: Vec<Shape> =
            capabilities.shapes.iter().copied().filter(subject.suits).collect();
        let shapes = if suited.is_empty() { &capabilities.shapes } else { &suited };
        let shape = shapes[random.below(shapes.len())];

        let one_in = [2, 6, 24][random.below(3)];
        let mut ops = subset(&mut random, &capabilities.ops, subject.ops, one_in);
        ops.extend([O::Write; STRESS]);
        let mut faults = subset(&mut random, &capabilities.faults, subject.faults, one_in);
        // It ends what the model can say about a cluster, so it is not mixed into other subjects.
        faults.retain(|fault| *fault != F::OldMetadata || subject.faults.contains(fault));
        if faults.contains(&F::OldMetadata) {
            // Older metadata forgets coordinators' topics and departed brokers, which is no fault of the cluster.
            use O::{
                CommitOffset, CommitOffsetInTransaction, Consume, Decommission, ShareConsume,
                Transact,
            };
            ops.retain(|op| {
                !matches!(
                    op,
                    Transact
                        | CommitOffset
                        | CommitOffsetInTransaction
                        | Consume
                        | ShareConsume
                        | Decommission
                )
            });
            ops.retain(|op| !matches!(op, O::PurgeTopic | O::Drain | O::RetireLogDir));
            faults.retain(|fault| !matches!(fault, F::Lose | F::Wipe));
        }

        let has_log_dirs = ops.contains(&O::MoveLogs) || ops.contains(&O::RetireLogDir);
        let limits_producers = subject.ops.contains(&O::ShortLivedProducer);
        // Older metadata cannot bring back the logs of a purged topic.
        let windows: &[u64] = if faults.contains(&F::OldMetadata) {
            &[DAY_MS]
        } else {
            &[0, 2000, 8000, DAY_MS, DAY_MS, DAY_MS]
        };
        Self {
            seed,
            subject: subject.name,
            shape,
            faults_at_once: 1 + random.below(2) + usize::from(shape.dedicated_controllers > 0),
            log_dirs: 1 + usize::from(has_log_dirs),
            default_retention: Retention::Forever,
            producer_expiry_ms: if limits_producers {
                500
            } else {
                [3000, DAY_MS][random.below(2)]
            },
            producer_ids_max: limits_producers.then_some(44),
            transaction_timeout_ms: [2000, 6000, 10_000][random.below(3)],
            undelete_window_ms: windows[random.below(windows.len())],
            applies: random.below(2) == 0,
            syncs_majority: random.below(2) == 0,
            ops,
            faults,
            capabilities: capabilities.clone(),
            stressed_ops: subject.ops.to_vec(),
            stressed_faults: subject.faults.to_vec(),
        }
    }

    /// The settings of every broker: short intervals, so that things expire while replicas lag.
    pub fn settings(&self) -> Vec<(&'static str, String)> {
        let mut settings = vec![
            ("log.retention.ms", self.default_retention.ms().unwrap_or(-1).to_string()),
            ("log.retention.check.interval.ms", "200".to_owned()),
            ("offsets.retention.check.interval.ms", "500".to_owned()),
            ("producer.id.expiration.ms", self.producer_expiry_ms.to_string()),
            (UNDELETE_WINDOW, self.undelete_window_ms.to_string()),
            ("log.segment.delete.delay.ms", "5000".to_owned()),
            ("offsets.topic.num.partitions", "3".to_owned()),
            ("transaction.state.log.num.partitions", "2".to_owned()),
            ("group.initial.rebalance.delay.ms", "0".to_owned()),
            ("auto.create.topics.enable", "false".to_owned()),
        ];
        settings
            .extend(self.producer_ids_max.map(|max| ("max.broker.producer.ids", max.to_string())));
        settings.extend(self.syncs_majority.then(|| (SYNC_REPLICAS, "majority".to_owned())));
        settings
    }
}

fn subset<T: Copy + PartialEq>(
    random: &mut Seeded,
    all: &[T],
    stressed: &[T],
    one_in: usize,
) -> Vec<T> {
    let mut chosen: Vec<T> = all.iter().copied().filter(|_| random.below(one_in) == 0).collect();
    // The subject gets at least three quarters of the draws.
    let weight = STRESS.max((3 * chosen.len()).div_ceil(stressed.len().max(1)));
    for kind in stressed.iter().filter(|kind| all.contains(kind)) {
        chosen.extend(std::iter::repeat_n(*kind, weight));
    }
    chosen
}
