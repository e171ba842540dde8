//! Known old bugs of systems like this one, to be put back one at a time: a test that does not notice is worth nothing.
//!
//! Invariant: in builds of the feature `mutants` only, and off until asked for.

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

thread_local! {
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
