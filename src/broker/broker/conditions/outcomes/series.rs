//! Tracks consecutive read and write failures of each partition, and defines which errors count as failures.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::protocol::ErrorCode;
use crate::protocol::native::PartitionError;
use crate::types::TopicIdPartition;

/// Consecutive failures are reported once the first and the last are at least this far apart.
const FAILING_MIN: Duration = Duration::from_secs(1);
/// If two failures of a partition are further apart than this, the second starts a new failure series.
const GAP_MAX: Duration = Duration::from_secs(10);
/// How long a partition's consecutive read or write failures stay reported after the last one, even if leadership has
/// moved.
const REPORTED_FOR: Duration = Duration::from_secs(15);
/// The most runs of consecutive failures that are tracked, which bounds the size of this node's periodic report to the
/// controller. Further partitions are tracked once earlier runs have expired.
const SERIES_MAX: usize = 4000;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::broker) enum Access {
    Write,
    Read,
}

impl Access {
    /// Returns true if the error `code` does not indicate a fault of this broker.
    pub(super) fn excuses(self, code: ErrorCode) -> bool {
        use ErrorCode::*;
        match code {
            // The request is wrong, or a policy refuses it.
            CorruptMessage => self == Self::Write,
            InvalidRecord
            | InvalidRequest
            | InvalidRequiredAcks
            | InvalidTimestamp
            | InvalidTopicException
            | MessageTooLarge
            | RecordListTooLarge
            | PolicyViolation
            | UnsupportedCompressionType
            | UnsupportedForMessageFormat
            | OffsetOutOfRange => true,
            // The producer or its coordinator is outdated.
            InvalidProducerEpoch
            | OutOfOrderSequenceNumber
            | UnknownProducerId
            | InvalidTxnState
            | ProducerFenced
            | TransactionCoordinatorFenced => true,
            // The client's metadata differs from this broker's.
            UnknownTopicId | UnknownTopicOrPartition | FencedLeaderEpoch | UnknownLeaderEpoch => {
                true
            }
            // Other replicas are missing, which has conditions of its own.
            NotEnoughReplicas | NotEnoughReplicasAfterAppend | OffsetNotAvailable => true,
            // The client chooses the timeout. A partition reports writes that are stuck by itself.
            RequestTimedOut => true,
            _ => false,
        }
    }
}

#[derive(Debug, Clone)]
pub(in crate::broker) struct Series {
    first: Instant,
    last: Instant,
    /// The error message of the partition's last failed read or write.
    pub(super) message: String,
    /// True if a log directory was full at the last failure. A full disk is reported as a separate condition.
    pub(super) is_of_full_disk: bool,
}

#[derive(Debug, Default)]
pub(super) struct Failures {
    /// If false, no partition has recorded failures in `series`, so a successful request need not take that lock.
    has_failures: AtomicBool,
    series: Mutex<BTreeMap<(TopicIdPartition, Access), Series>>,
}

impl Failures {
    #[inline]
    pub(super) fn on_success(&self, id: TopicIdPartition, access: Access) {
        if self.has_failures.load(Ordering::Relaxed) {
            self.series.lock().remove(&(id, access));
        }
    }

    /// Records a failed read or write. The caller leaves out the errors that [`Access::excuses`] accepts.
    pub(super) fn on_error(
        &self,
        (id, access): (TopicIdPartition, Access),
        error: &PartitionError,
        is_of_full_disk: bool,
        now: Instant,
    ) {
        let mut all = self.series.lock();
        let known = all.get(&(id, access));
        if known.is_some() || all.len() < SERIES_MAX {
            let first = known.filter(|it| now <= it.last + GAP_MAX).map_or(now, |it| it.first);
            let message = error.message.clone();
            all.insert((id, access), Series { first, last: now, message, is_of_full_disk });
            self.has_failures.store(true, Ordering::Relaxed);
        }
    }

    /// Returns the failure series that span at least [`FAILING_MIN`]. Drops expired series, and those of a
    /// disk that is no longer full.
    pub(super) fn failing(
        &self,
        has_full_disk: bool,
        now: Instant,
    ) -> Vec<(TopicIdPartition, Access, Series)> {
        let mut all = self.series.lock();
        all.retain(|_, it| now < it.last + REPORTED_FOR && (has_full_disk || !it.is_of_full_disk));
        self.has_failures.store(!all.is_empty(), Ordering::Relaxed);
        let lasting = all.iter().filter(|(_, it)| it.last >= it.first + FAILING_MIN);
        lasting.map(|((id, access), series)| (*id, *access, series.clone())).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::test_support::uuid;
    use crate::types::time;

    /// Replays `requests`, each a time in seconds and an error code. Returns true if the partition counts
    /// as failing at second `at`.
    fn fails(access: Access, requests: &[(u64, ErrorCode)], at: u64) -> bool {
        let (failures, start) = (Failures::default(), time::now());
        let id = TopicIdPartition { topic_id: uuid(1), partition: 0 };
        for (second, code) in requests {
            let (error, now) =
                (PartitionError::new(*code, ""), start + Duration::from_secs(*second));
            match code {
                ErrorCode::None => failures.on_success(id, access),
                _ if access.excuses(*code) => {}
                _ => failures.on_error((id, access), &error, false, now),
            }
        }
        !failures.failing(false, start + Duration::from_secs(at)).is_empty()
    }

    #[test]
    fn any_error_counts_unless_it_has_another_cause() {
        use ErrorCode::*;
        let twice = |access, code| fails(access, &[(0, code), (1, code)], 1);
        for code in [KafkaStorageError, UnknownServerError, NotLeaderOrFollower, NetworkException] {
            assert!(twice(Access::Write, code) && twice(Access::Read, code), "{code:?}");
        }
        for code in [InvalidTimestamp, MessageTooLarge, RequestTimedOut, NotEnoughReplicas] {
            assert!(!twice(Access::Write, code), "{code:?}");
        }
        assert!(twice(Access::Read, CorruptMessage) && !twice(Access::Write, CorruptMessage));
    }

    #[test]
    fn only_a_lasting_and_recent_series_is_reported() {
        let (bad, good) = (ErrorCode::KafkaStorageError, ErrorCode::None);
        assert!(!fails(Access::Write, &[(0, bad), (0, bad)], 5));
        assert!(!fails(Access::Write, &[(0, bad), (1, good), (2, bad)], 2));
        assert!(!fails(Access::Write, &[(0, bad), (11, bad)], 11));
        assert!(fails(Access::Write, &[(0, bad), (1, ErrorCode::InvalidRecord), (9, bad)], 23));
        assert!(!fails(Access::Write, &[(0, bad), (9, bad)], 24));
    }
}
