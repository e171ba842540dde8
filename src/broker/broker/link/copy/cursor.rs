//! The copy position and state of one mirror partition, within one local leader epoch.
//!
//! Invariant: nothing is appended or deleted until the log was checked against the source's current leader,
//! on the current connection. No batch is appended until its source leader epoch is recorded in the
//! partition's `Mirror` metadata row.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use bytes::BytesMut;
use parking_lot::Mutex;

use crate::broker::link::status::Progress;
use crate::broker::{Partition, cold_read, disk_watch};
use crate::link::source::Leader;
use crate::link::verdict::{self, Failure, Local};
use crate::metadata::link::{Mirror, MirrorTopic, SourceEpochs};
use crate::protocol::kafka::{FetchPartitionResponse, Records};
use crate::record::{BatchHeader, FOREIGN_OFFSET_MAX, ForeignBatches};
use crate::types::log::{error, warn};
use crate::types::{LeaderEpoch, Offset, TimestampMs, TopicId, time};

/// The backoff after a problem that a change of the source's leader would not solve.
const RETRY: Duration = Duration::from_millis(500);
/// How long the source's metadata must indicate a failure, such as a deleted topic, before the mirror fails.
/// The metadata may be stale.
const SUSPICION_MIN: Duration = Duration::from_secs(5);
/// The time and the number of empty fetch responses after which an offset gap at the end of the source's log is
/// accepted as real. A source may return nothing for a moment.
const GAP_PROOF: (Duration, u32) = (Duration::from_secs(2), 3);
/// The least time between two updates of a mirror partition's entry in the cluster metadata that only refresh its
/// timestamp and counters.
const BOOKKEEPING_MS: TimestampMs = 10_000;

/// Identifies the state of a mirror partition's copy position (its cursor). It changes whenever a response in flight
/// from the source cluster would no longer apply.
pub(super) type Ticket = u64;

fn new_ticket() -> Ticket {
    static NEXT: AtomicU64 = AtomicU64::new(0);
    NEXT.fetch_add(1, Ordering::Relaxed)
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Stage {
    /// Asks the source for the end offset of the leader epoch of the last mirrored batch (OffsetForLeaderEpoch).
    Epoch,
    /// Fetches the last mirrored batch again, to compare it with the local copy.
    Compare,
    Copy,
    /// Asks for the source's log start offset, because a fetch at this offset was out of range.
    OutOfRange(Offset),
}

/// Whether the source topic is compacted, which would explain a gap in its offsets. Matters only if the mirror itself
/// is not compacted. Redpanda also leaves gaps in topics that are not compacted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Compaction {
    Unknown,
    /// The source topic's `cleanup.policy` is being requested, to learn whether compaction explains a gap in its
    /// offsets. The mirror topic's own configs may be as outdated as its records.
    Asked,
    Known(bool),
}

pub(super) enum Trouble {
    Failed(Failure),
    /// A problem at the source. The partition's leader there may have changed, so it is looked up again.
    Source(String),
    Local(String),
}

impl From<Failure> for Trouble {
    fn from(failure: Failure) -> Self {
        Self::Failed(failure)
    }
}

pub(super) struct Cursor {
    pub(super) partition: Arc<Partition>,
    pub(super) leader_epoch: LeaderEpoch,
    pub(super) topic: Arc<MirrorTopic>,
    pub(super) progress: Arc<Mutex<Progress>>,
    pub(super) ticket: Ticket,
    /// The partition's leader and the topic's id in the source cluster. `None` until they are known.
    pub(super) route: Option<(Leader, TopicId)>,
    pub(super) stage: Stage,
    /// The value of the copy task's `turn` counter at this partition's last append. Partitions with lower values are
    /// fetched from the source first, so that none is starved.
    pub(super) served: u64,
    /// When the partition was last checked against the source or fetched.
    pub(super) heard_at: Instant,
    pub(super) compaction: Compaction,
    row: Mirror,
    /// The source partition's log start offset, up to which the mirror's records are deleted. Advances only if the
    /// mirror is configured to follow that offset, or is empty.
    start: Offset,
    /// The lowest offset to fetch, because the source has deleted all records before it.
    resume_at: Offset,
    retry_at: Instant,
    doubt_since: Option<Instant>,
    /// A suspected gap at the end of the source's log: when it was first seen, the number of empty responses
    /// since, and its end offset.
    gap: Option<(Instant, u32, Offset)>,
    /// The end offset and the size in bytes of each append above the high watermark.
    uncommitted: VecDeque<(Offset, usize)>,
    // What the row is to get.
    new_epochs: Option<SourceEpochs>,
    failure: Option<String>,
    current_ms: TimestampMs,
    skipped: i64,
    converted: u64,
}

impl Cursor {
    pub(super) fn new(
        partition: Arc<Partition>,
        leader_epoch: LeaderEpoch,
        topic: Arc<MirrorTopic>,
        row: &Mirror,
    ) -> Self {
        let now = time::now();
        let progress = Progress { behind_since_ms: Some(time::wall_ms()), ..Progress::default() };
        Self {
            partition,
            leader_epoch,
            topic,
            progress: Arc::new(Mutex::new(progress)),
            ticket: new_ticket(),
            route: None,
            stage: Stage::Epoch,
            served: 0,
            heard_at: now,
            compaction: Compaction::Unknown,
            row: row.clone(),
            start: 0,
            resume_at: 0,
            retry_at: now,
            doubt_since: None,
            gap: None,
            uncommitted: VecDeque::new(),
            new_epochs: None,
            failure: None,
            current_ms: row.current_ms,
            skipped: row.skipped,
            converted: row.converted,
        }
    }

    pub(super) fn is_for(&self, partition: &Arc<Partition>, leader_epoch: LeaderEpoch) -> bool {
        Arc::ptr_eq(&self.partition, partition) && self.leader_epoch == leader_epoch
    }

    pub(super) fn end(&self) -> Offset {
        self.partition.log().end_offset()
    }

    /// Returns the leader epoch of the partition's leader at the source, or `NONE` if that leader is unknown.
    pub(super) fn source_epoch(&self) -> LeaderEpoch {
        self.route.map_or(LeaderEpoch::NONE, |(leader, _)| leader.epoch)
    }

    /// Returns the source's leader epoch for the last mirrored batch, if it is known.
    pub(super) fn last_epoch(&self) -> Option<LeaderEpoch> {
        let last = self.end() - 1;
        let local = self.partition.log().epoch_of(last).unwrap_or(self.leader_epoch);
        self.row.source_epochs.at(last, local).filter(|epoch| epoch.0 >= 0)
    }

    /// Restarts the check that the mirror's log has not diverged from the source partition, and invalidates the
    /// responses in flight.
    pub(super) fn recheck(&mut self) {
        (self.ticket, self.stage, self.resume_at, self.gap) = (new_ticket(), Stage::Epoch, 0, None);
    }

    pub(super) fn on_trouble(&mut self, trouble: Trouble) {
        self.recheck();
        let problem = match trouble {
            Trouble::Failed(failure) => {
                let (name, link) =
                    (self.partition.name(), self.topic.link.as_deref().unwrap_or_default());
                let explained = failure.explain(link, &name.topic);
                error!(partition = %name, link, reason = explained, "mirror stopped");
                self.failure.insert(explained).clone()
            }
            Trouble::Source(problem) => {
                self.route = None;
                problem
            }
            Trouble::Local(problem) => {
                self.retry_at = time::now() + RETRY;
                problem
            }
        };
        self.report(problem);
    }

    pub(super) fn report(&self, problem: String) {
        let mut progress = self.progress.lock();
        progress.behind_since_ms.get_or_insert_with(time::wall_ms);
        progress.problem = Some(problem);
    }

    /// Notes that the source's metadata indicates `failure`. The mirror fails once that has lasted
    /// `patience` times [`SUSPICION_MIN`].
    pub(super) fn suspect(&mut self, failure: Failure, patience: u32) {
        let since = *self.doubt_since.get_or_insert_with(time::now);
        self.on_trouble(Trouble::Source(format!("it seems that {failure}")));
        if time::now() >= since + SUSPICION_MIN * patience
            && self.failure.is_none()
            && self.row.failure.is_none()
        {
            self.on_trouble(failure.into());
        }
    }

    pub(super) fn end_doubt(&mut self) {
        self.doubt_since = None;
    }

    /// Updates the cached copy of this mirror partition's entry (row) in the cluster metadata, unless the copy is at
    /// least as new. `row` comes from the metadata image or from a controller reply.
    pub(super) fn on_row(&mut self, row: &Mirror) {
        if row.version > self.row.version {
            self.row = row.clone();
            self.new_epochs = None;
            self.failure.take_if(|_| row.failure.is_some());
        }
    }

    /// Returns this mirror partition's updated entry for the cluster metadata (source leader epochs, failure,
    /// counters), to be sent to the controller. `None` if no update is due.
    pub(super) fn update(&self) -> Option<Mirror> {
        let settings = self.partition.log().config();
        let age_ms = self.current_ms - self.row.current_ms;
        let is_old = settings.cleanup_policy.compact && age_ms > settings.delete_retention_ms / 4;
        let is_due = self.failure.is_some()
            || self.new_epochs.is_some()
            || self.skipped > self.row.skipped
            || (age_ms > BOOKKEEPING_MS && (is_old || self.converted > self.row.converted));
        (is_due && self.row.failure.is_none()).then(|| Mirror {
            source_epochs: self.new_epochs.as_ref().unwrap_or(&self.row.source_epochs).clone(),
            failure: self.failure.clone(),
            current_ms: self.current_ms,
            skipped: self.skipped,
            converted: self.converted,
            ..self.row.next()
        })
    }

    /// Returns true if the next request to the source may include this partition. Copying pauses once `uncommitted_max`
    /// bytes are above the high watermark.
    pub(super) fn is_ready(&mut self, now: Instant, uncommitted_max: usize) -> bool {
        let waits =
            self.failure.is_some() || self.row.failure.is_some() || self.new_epochs.is_some();
        if waits || now < self.retry_at || self.partition.is_blocked() {
            return false;
        }
        let epoch = self.leader_epoch;
        let Ok(Some(high_watermark)) = self.partition.committed_under(&(epoch..=epoch)) else {
            return false;
        };
        let (log, end) = (self.partition.log(), self.end());
        if self.row.source_epochs.is_empty() && end != self.row.began_at {
            self.on_trouble(Failure::OwnRecords { end, expected: self.row.began_at }.into());
            return false;
        }
        if self.start.min(high_watermark) > log.first_offset()
            && let Err(error) = self.partition.follow_start(epoch, self.start)
        {
            self.on_trouble(Trouble::Local(error.message));
            return false;
        }
        if self.stage == Stage::Epoch && self.last_epoch().is_none() {
            self.begin_comparison();
        }
        while self.uncommitted.pop_front_if(|(end, _)| *end <= high_watermark).is_some() {}
        self.uncommitted.iter().map(|(_, size)| size).sum::<usize>() < uncommitted_max
    }

    pub(super) fn begin_comparison(&mut self) {
        let has_records = self.partition.log().start_offset() < self.end();
        self.stage = if has_records { Stage::Compare } else { Stage::Copy };
        self.heard_at = time::now();
    }

    pub(super) fn fetch_offset(&self) -> Offset {
        if self.stage == Stage::Compare { self.end() - 1 } else { self.end().max(self.resume_at) }
    }

    /// Handles the source's log start offset `start`, which was requested because a fetch at offset
    /// `asked` was out of range.
    pub(super) fn on_start(&mut self, asked: Offset, start: Offset) -> Result<(), Trouble> {
        let end = self.end();
        if asked < start && start <= FOREIGN_OFFSET_MAX {
            (self.stage, self.resume_at) = (Stage::Copy, start);
            Ok(())
        } else if (0..=asked).contains(&start) && asked <= end && end > 0 {
            Err(Failure::Diverged { end }.into())
        } else {
            Err(Trouble::Source(format!(
                "the source refuses offset {asked}, and its log starts at {start}"
            )))
        }
    }

    /// Handles this partition's part of a fetch response, and returns the bytes appended. `is_starved` is true if
    /// earlier partitions took up room in the response.
    pub(super) fn on_fetched(
        &mut self,
        answer: FetchPartitionResponse,
        is_starved: bool,
        sent_ms: TimestampMs,
    ) -> Result<usize, Trouble> {
        let FetchPartitionResponse { high_watermark, log_start_offset, records, .. } = answer;
        if !(0..=FOREIGN_OFFSET_MAX).contains(&high_watermark) {
            return Err(Trouble::Source(format!(
                "the source reports the high watermark {high_watermark}"
            )));
        }
        let records = if let Records::Bytes(bytes) = records { bytes } else { BytesMut::new() };
        let is_starved = is_starved || !records.is_empty();
        let mut fetched = ForeignBatches::read(records).map_err(|refusal| {
            Trouble::Local(format!(
                "the source's batch at offset {} is invalid: {refusal}",
                self.fetch_offset()
            ))
        })?;
        self.heard_at = time::now();
        self.progress.lock().source_end = Some(high_watermark);
        let end = self.end();
        if self.stage == Stage::Compare {
            if fetched.bytes.is_empty() && high_watermark < end {
                self.report(format!(
                    "the source's high watermark is {high_watermark}, below the end {end} here"
                ));
            }
            if fetched.bytes.is_empty() && (is_starved || high_watermark < end) {
                return Ok(0);
            }
            verdict::check_last_batch(&self.last_batch()?, &fetched.bytes, end)?;
            self.stage = Stage::Copy;
        }
        let source_start = log_start_offset.min(high_watermark).max(self.resume_at);
        let is_silent = fetched.bytes.is_empty() && high_watermark > end.max(source_start);
        let gap_end = self.proven_gap(is_silent, is_starved, high_watermark);
        let gap_end = if source_start >= high_watermark { source_start } else { gap_end };
        verdict::cut_skipped_head(&mut fetched.bytes, end, source_start, || {
            self.ends_with_records()
        });
        let size = self.append(fetched, (source_start, gap_end), sent_ms)?;

        let is_current = self.end() >= high_watermark;
        if is_current {
            (self.current_ms, self.compaction) = (sent_ms, Compaction::Unknown);
        }
        let mut progress = self.progress.lock();
        (progress.source_start, progress.problem) = (Some(source_start), None);
        progress.behind_since_ms =
            (!is_current).then(|| progress.behind_since_ms.unwrap_or(sent_ms));
        progress.converted = self.converted;
        Ok(size)
    }

    pub(super) fn ends_with_records(&self) -> bool {
        let header = || BatchHeader::parse(&self.last_batch().ok()?).ok();
        self.partition.log().start_offset() < self.end()
            && header().is_none_or(|it| it.record_count > 0)
    }

    fn last_batch(&self) -> Result<Vec<u8>, Trouble> {
        let (log, end, mut bytes) = (self.partition.log(), self.end(), Vec::new());
        let mut read = || log.read(end - 1, end, 1, true)?.read_into(&mut bytes);
        let read =
            cold_read::run_now(!log.is_recent(end - 1), || disk_watch::on_log(log, &mut read));
        read.map_err(|error| Trouble::Local(error.to_string())).map(|()| bytes)
    }

    /// Returns the end offset of a confirmed gap at the end of the source's log, or 0. Only compaction leaves
    /// such a gap (KAFKA-17076).
    fn proven_gap(&mut self, is_silent: bool, is_starved: bool, high_watermark: Offset) -> Offset {
        if !is_silent || !self.partition.log().config().cleanup_policy.compact {
            self.gap = None;
            return 0;
        }
        let (since, answers, _) = self.gap.get_or_insert((time::now(), 0, high_watermark));
        *answers += u32::from(!is_starved);
        let is_proven =
            !is_starved && *answers >= GAP_PROOF.1 && time::now() >= *since + GAP_PROOF.0;
        self.gap.take_if(|_| is_proven).map_or(0, |(.., end)| high_watermark.min(end))
    }

    fn append(
        &mut self,
        fetched: ForeignBatches,
        (source_start, gap_end): (Offset, Offset),
        sent_ms: TimestampMs,
    ) -> Result<usize, Trouble> {
        let (log, now_ms) =
            (self.partition.log().clone(), self.partition.log().with_clock(|it| it.now_ms()));
        let (settings, start, end) = (log.config(), log.first_offset(), log.end_offset());
        let is_late = verdict::is_late(self.current_ms, now_ms, settings.delete_retention_ms)
            && (settings.cleanup_policy.compact || self.compaction != Compaction::Known(false));
        let needs_open = source_start > end || (is_late && source_start.max(start) >= end);
        let open = if needs_open { self.partition.open_transactions() } else { Vec::new() };
        let open: Vec<_> = open.iter().map(|it| (it.producer_id, it.producer_epoch)).collect();
        let (follows_start, is_compacted) = (
            self.topic.follows_start && !settings.keeps_own_start,
            settings.cleanup_policy.compact,
        );
        let source_epoch = self.source_epoch();
        let begins_epoch = log.epoch_of(end - 1) != Some(self.leader_epoch)
            && (end > 0 || self.leader_epoch > self.row.first_epoch);
        let local = Local {
            start,
            end,
            is_late,
            follows_start,
            is_compacted,
            open: &open,
            source_epoch,
            begins_epoch,
        };
        let mut plan = match verdict::plan(&local, fetched.bytes, source_start, gap_end, now_ms) {
            Err(Failure::MissedDeletions { .. })
                if is_late && !is_compacted && self.compaction != Compaction::Known(true) =>
            {
                self.compaction = Compaction::Asked;
                return Err(Trouble::Source(
                    "its offsets have a gap; asking the source whether the topic is compacted"
                        .to_owned(),
                ));
            }
            plan => plan?,
        };
        if start == end || (follows_start && source_start >= end) {
            // The copy begins anew, so no earlier deletion concerns it.
            self.current_ms = if open.is_empty() { sent_ms } else { self.current_ms };
        }
        if follows_start || start == end {
            self.start = self.start.max(source_start);
        }
        self.new_epochs = plan.split_at_new_epoch(&self.row.source_epochs, self.leader_epoch);
        if let Some(epochs) = &mut self.new_epochs {
            epochs.prune(self.partition.high_watermark());
        }
        let size = plan.batches.len();
        if size == 0 {
            return Ok(0);
        }
        let appended = self.partition.append_mirrored(self.leader_epoch, &mut plan.batches, end);
        appended.map_err(|error| Trouble::Local(error.message))?;
        self.uncommitted.push_back((log.end_offset(), size));
        self.converted += if self.new_epochs.is_none() { fetched.converted } else { 0 };
        if plan.skipped > 0 {
            warn!(
                partition = %log.name(), from = end, offsets = plan.skipped,
                "the source deleted records before they were copied"
            );
            self.skipped = self.skipped.saturating_add(plan.skipped.min(log.end_offset() - end));
        }
        Ok(size)
    }
}
