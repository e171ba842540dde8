//! Known old bugs of systems like this one, to be put back one at a time: a test that does not notice is worth nothing.
//!
//! Invariant: in unit tests and builds of the feature `mutants` only, and off until asked for.

use std::cell::Cell;
use std::sync::OnceLock;

/// One bug each. Its site asks [`mutated`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mutant {
    /// A vote is answered before it is on disk (KAFKA-10533).
    SkipVoteSync,
    /// A new follower cuts its log at its high watermark, without asking the leader (KIP-101).
    TruncateToHighWatermark,
    /// An earlier life's progress counts for the present one (KIP-903).
    SkipBrokerEpochCheck,
    /// The minimum of in-sync replicas is looked at before the append only.
    CheckMinIsrOnlyBefore,
    /// A leadership that ended goes on acknowledging (KAFKA-20634).
    AcknowledgeUnderStaleEpoch,
    /// A follower that was not reached counts as one that has the entries (openraft #1802).
    CommitOnMinority,
    /// After a sync that failed, one that succeeds is believed (fsyncgate).
    RetryFailedSync,
    /// A new controller answers before its own first entry is applied (KAFKA-12619).
    ServeBeforeOwnTerm,
    /// A log whose first segment file is gone starts at the next one.
    AcceptMissingFirstSegment,
    /// A log whose middle segment file is gone is served with a hole.
    AcceptSegmentGap,
    /// A restarted replica leads without a comparison of logs, even from an old copy of its disk.
    TrustRestartedDisk,
    /// A start drops the journal without writing its entries back into the segments.
    SkipJournalReplay,
    /// The leader of a share-partition confirms accepts without storing them.
    SkipShareStateWrite,
    /// A share-partition skips ten records when it is loaded.
    SkipRecordsOnShareLoad,
}

impl Mutant {
    pub const ALL: [Self; 8] = [
        Self::SkipVoteSync,
        Self::TruncateToHighWatermark,
        Self::SkipBrokerEpochCheck,
        Self::CheckMinIsrOnlyBefore,
        Self::AcknowledgeUnderStaleEpoch,
        Self::CommitOnMinority,
        Self::RetryFailedSync,
        Self::ServeBeforeOwnTerm,
    ];

    /// Found by `kontiki chaos --workload share`. The simulator has no share groups.
    const OF_SHARE_GROUPS: [Self; 2] = [Self::SkipShareStateWrite, Self::SkipRecordsOnShareLoad];

    /// [`Mutant::ALL`], and the bugs that need a stale or incomplete disk.
    pub fn every() -> impl Iterator<Item = Self> {
        let of_disks =
            [Self::TrustRestartedDisk, Self::AcceptMissingFirstSegment, Self::AcceptSegmentGap];
        Self::ALL.into_iter().chain(of_disks).chain([Self::SkipJournalReplay])
    }
}

/// Bugs that a release had where two features meet. Its site asks `regressed!`, and the model test must find each.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Regression {
    /// Compaction removes a marker or tombstone that an assigned replica has not copied.
    CompactAheadOfReplicas,
    /// A restore changes the defaults that the target's other topics depend on.
    RestoreOverwritesDefaults,
    /// A stopped broker does not count for the default replication factor of a new topic.
    FactorFromLiveBrokers,
    /// A replica that older metadata names is created again, empty, and counts as complete.
    ReviveMovedReplica,
    /// A new replica replaces a synced one while its copy is only in the page cache.
    ReplaceWithUnsyncedCopy,
    /// A follower keeps a tail below the leader's log start, where epochs cannot be compared.
    KeepTailBelowLogStart,
    /// A trim is acknowledged while a replica that can be elected lacks it.
    TrimLiveReplicasOnly,
    /// The producers of copied batches count as seen just now.
    RefreshCopiedProducers,
    /// A move counts the reserved space of a disk as free.
    MoveIntoReservedSpace,
    /// An operation waits for a reassignment whose target includes a broker that is leaving.
    AwaitDoomedMove,
    /// The empty replicas of a broker that has one log directory fewer count as lost.
    LoseEmptyReplicas,
    /// A follower that starts again at the leader's log start lacks the producers of the deleted records.
    RestartWithoutProducers,
    /// A mirror goes on copying from a source that has lost records.
    TrustTruncatedSource,
    /// A mirror that was behind goes on copying after the source has removed tombstones and markers.
    IgnoreMissedTombstones,
    /// After a cut-over, a new producer is taken for the source's producer with the same id.
    TrustMirroredProducers,
    /// A failover leaves the source's transactions open.
    KeepMirroredTransactions,
    /// A replica evicts records that are not in the bucket.
    EvictBeforeUpload,
    /// The controller accepts the upload of any leader, on top of any root.
    CommitWithoutFencing,
    /// A sweep deletes objects that a later commit can still refer to.
    SweepUnsettledObjects,
    /// An upload is not read back.
    TrustUploads,
    /// Deletions do not look for the pins of backups.
    IgnorePins,
    /// An object lacks the aborted transactions of its batches.
    UploadWithoutAborts,
    /// The local cleaner removes a tombstone whose older records are in the bucket.
    CleanTieredTombstones,
    /// A replica evicts records without looking for their objects.
    EvictWithoutProof,
    /// A controller that the other nodes cannot call stays, and fences them.
    KeepUnreachableController,
    /// A leader that its followers cannot replicate from keeps leading.
    IgnoreFailingStreams,
    /// A broker that gets no metadata keeps leading.
    IgnoreStaleMetadata,
    /// A broker with a slow disk keeps leading, and stays in the ISRs.
    IgnoreSlowDisk,
    /// With older metadata, evicted records count as deleted.
    ForgetEvictions,
    /// An object is stored on a bare mount point, and its records are evicted.
    CommitUnmarkedObjects,
    /// A new partition directory counts as synced when its first flush begins.
    TrustBegunFlush,
    /// A start relies on what a killed process left in the page cache.
    SkipRecoveredSync,
    /// In fsync mode, a truncation is not synced before the next flush.
    SkipTruncationSync,
    /// Every replica applies retention by the configs that it has, also while it is cut off.
    ExpireByOldConfigs,
    /// A node expires data by its own wall clock, whatever the others' say.
    TrustOwnClock,
    /// A broker whose disk is full, or whose writes fail, keeps leading.
    IgnoreFailingWrites,
    /// `safe-to-stop` counts a voter whose broker is registered, also with an empty disk.
    CountReplacedVoter,
    /// With `log.sync.replicas=majority`, a record is committed one sync short of a majority.
    SyncOneReplicaTooFew,
    /// An election compares one log fewer than it takes to meet every majority.
    CompareOneLogTooFew,
    /// A leader gives up its sync quorum before all in-sync replicas have synced what is committed.
    EndQuorumWithoutSyncs,
    /// A reassignment removes the replicas that have synced a committed record, and keeps one that has not.
    MoveWithoutSyncs,
    /// The controller commits a change that was allowed before its caller lost the right.
    TrustOldAccess,
    /// A voter that is known to be restored from an old copy votes without the absent voters.
    VoteWhenStale,
    /// The controller keeps no trace of a loss.
    KeepNoLosses,
    /// A replica whose disk is short of space applies a shorter retention without its wait.
    EndWaitsAlone,
    /// Each broker applies its own dynamic defaults of retention.
    ObeyOwnRetention,
    /// A transaction waits until a deleted topic has its marker.
    AwaitDeletedTopics,
    /// A leader without current metadata adds batches to an open transaction, which may have ended since.
    TrustOpenTransactions,
}

impl Regression {
    /// Every bug, in the order of declaration.
    pub fn every() -> impl Iterator<Item = Self> {
        [
            Self::CompactAheadOfReplicas,
            Self::RestoreOverwritesDefaults,
            Self::FactorFromLiveBrokers,
            Self::ReviveMovedReplica,
            Self::ReplaceWithUnsyncedCopy,
            Self::KeepTailBelowLogStart,
            Self::TrimLiveReplicasOnly,
            Self::RefreshCopiedProducers,
            Self::MoveIntoReservedSpace,
            Self::AwaitDoomedMove,
            Self::LoseEmptyReplicas,
            Self::RestartWithoutProducers,
            Self::TrustTruncatedSource,
            Self::IgnoreMissedTombstones,
            Self::TrustMirroredProducers,
            Self::KeepMirroredTransactions,
            Self::EvictBeforeUpload,
            Self::CommitWithoutFencing,
            Self::SweepUnsettledObjects,
            Self::TrustUploads,
            Self::IgnorePins,
            Self::UploadWithoutAborts,
            Self::CleanTieredTombstones,
            Self::EvictWithoutProof,
            Self::KeepUnreachableController,
            Self::IgnoreFailingStreams,
            Self::IgnoreStaleMetadata,
            Self::IgnoreSlowDisk,
            Self::ForgetEvictions,
            Self::CommitUnmarkedObjects,
            Self::TrustBegunFlush,
            Self::SkipRecoveredSync,
            Self::SkipTruncationSync,
            Self::ExpireByOldConfigs,
            Self::TrustOwnClock,
            Self::IgnoreFailingWrites,
            Self::CountReplacedVoter,
            Self::SyncOneReplicaTooFew,
            Self::CompareOneLogTooFew,
            Self::EndQuorumWithoutSyncs,
            Self::MoveWithoutSyncs,
            Self::TrustOldAccess,
            Self::VoteWhenStale,
            Self::KeepNoLosses,
            Self::EndWaitsAlone,
            Self::ObeyOwnRetention,
            Self::AwaitDeletedTopics,
            Self::TrustOpenTransactions,
        ]
        .into_iter()
    }

    /// Puts a bug back, on this thread.
    pub fn put_back(regression: Option<Self>) {
        PUT_BACK.set(regression);
    }

    /// Whether the bug is there: on this thread, or in this process by `KONTIKI_MUTANT`.
    pub fn is_present(self) -> bool {
        static NAMED: OnceLock<Option<Regression>> = OnceLock::new();
        let by_name = |name: String| Self::every().find(|it| format!("{it:?}") == name);
        let named = || NAMED.get_or_init(|| std::env::var("KONTIKI_MUTANT").ok().and_then(by_name));
        PUT_BACK.get().or_else(|| *named()) == Some(self)
    }
}

thread_local! {
    static PUT_BACK: Cell<Option<Regression>> = const { Cell::new(None) };
    static PRESENT: Cell<Option<Mutant>> = const { Cell::new(None) };
}

/// Puts a bug back, on this thread.
pub fn mutate(mutant: Option<Mutant>) {
    PRESENT.set(mutant);
}

/// Whether the bug is there: on this thread, or in this process by `KONTIKI_MUTANT`.
pub fn mutated(mutant: Mutant) -> bool {
    static NAMED: OnceLock<Option<Mutant>> = OnceLock::new();
    let by_name = |name: String| {
        Mutant::every().chain(Mutant::OF_SHARE_GROUPS).find(|it| format!("{it:?}") == name)
    };
    let named = || NAMED.get_or_init(|| std::env::var("KONTIKI_MUTANT").ok().and_then(by_name));
    PRESENT.get().or_else(|| *named()) == Some(mutant)
}
