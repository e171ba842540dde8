//! The beginning of a log: which segments go because they are old, because there is enough without them, or because the
//! log starts behind them (replication.md 3.8).
//!
//! ```text
//! retain, raise_start_offset: the log start moves, in memory --> housekeeper: log-start checkpoint --> drop_below_start
//! ```
//! Files go after the checkpoint is on disk, so that no crash makes a log with a hole, or brings back what was deleted.
//! Never above the high watermark. A log is looked at again when its oldest segment will have expired, when it has
//! grown enough, when its configs change: never just because time has passed.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use super::super::housekeeper::LOOK_AGAIN_MAX;
use super::super::segment::Segment;
use super::super::{AppendError, Result, fs};
use super::truncate::into_error;
use super::{PartitionLog, Writer};
use crate::metadata::config::TopicConfig;
use crate::types::log::info;
use crate::types::time::now;
use crate::types::{Offset, TimestampMs};

impl PartitionLog {
    /// Never goes back, nor beyond the end. Files follow later.
    pub fn raise_start_offset(&self, start: Offset) -> Result<(), AppendError> {
        let writer = self.writer.lock();
        self.check_writable(&writer)?;
        Ok(self.raise_start(start.min(self.end_offset()))?)
    }

    /// The caller holds the writer lock.
    fn raise_start(&self, start: Offset) -> Result<()> {
        if start <= self.start_offset() {
            return Ok(());
        }
        let passed = {
            let flush = self.flush.lock();
            flush.unsealed().map(|it| it.next_offset()).filter(|end| *end <= start).max()
        };
        if let Some(end) = passed {
            self.sync_snapshot(end).map_err(|error| self.on_write_failed(error))?;
        }
        self.keep_skipped_offsets(start);
        self.start_offset.fetch_max(start, Ordering::AcqRel);
        self.epochs.lock().truncate_from_start(start);
        self.on_start_moved();
        Ok(())
    }

    /// Needed before a complete segment that ends at `end` lies below the log start. Any checkpoint may record that start,
    /// and recovery then removes the segment unread: only the snapshot has its producers.
    pub(super) fn sync_snapshot(&self, end: Offset) -> Result<()> {
        fs::Change::of(self.path()).needs([self.snapshot_path(end)]).sync()
    }

    /// Has the log start written, and then what is below deleted.
    pub(super) fn on_start_moved(&self) {
        if let Some(me) = self.me.upgrade() {
            self.dir().chores.add(|chores| {
                chores.log_starts = true;
                chores.moved_starts.push(me);
            });
        }
    }

    /// The first offset that may be read after a crash, too.
    pub fn durable_start_offset(&self) -> Offset {
        self.start_offset().min(self.start_offset_written.load(Ordering::Acquire))
    }

    /// The checkpoint file says `offset` now.
    pub(in super::super) fn on_start_offset_written(&self, offset: Offset) {
        self.start_offset_written.store(offset, Ordering::Release);
    }

    /// Gets rid of the segments that are wholly below the log start, as it was written.
    pub(in super::super) fn drop_below_start(&self) -> Result<(), AppendError> {
        let mut writer = self.writer.lock();
        self.check_writable(&writer)?;
        let start = self.durable_start_offset();
        let segments = self.segments.load_full();
        let next_bases = segments.iter().skip(1).map(|segment| segment.base_offset);
        let dropped = next_bases.take_while(|&next_base| next_base <= start).count();
        if dropped > 0 {
            self.segments.store(segments[dropped..].to_vec().into());
            self.discard(&segments[..dropped])?;
            // Nobody replays from before the first segment.
            let first_base = segments[dropped].base_offset;
            let old = writer.snapshots.partition_point(|&offset| offset < first_base);
            self.remove_oldest_snapshots(&mut writer, old)?;
        }
        Ok(self.reclaim_active(&mut writer)?)
    }

    /// The configs by which retention and compaction may delete at `now_ms`, and the time from which others hold.
    pub fn expiry_config(&self, now_ms: TimestampMs) -> (Arc<TopicConfig>, Option<TimestampMs>) {
        if crate::types::probes::regressed!(EndWaitsAlone) && self.is_short_of_space() {
            return (self.config(), None);
        }
        self.config().in_force(now_ms)
    }

    /// The configs by which records may be deleted now. Every wait counts while the time is not confirmed.
    pub fn present_expiry_config(&self) -> Arc<TopicConfig> {
        self.expiry_config(self.with_clock(|it| it.expiry_ms()).unwrap_or(TimestampMs::MIN)).0
    }

    /// The bytes that the end of its waits could free: what would expire, or all that compaction would look at.
    pub fn held_by_waits(&self, now_ms: TimestampMs) -> u64 {
        let (config, segments) = (self.config(), self.segments.load_full());
        let (in_force, Some(_)) = config.clone().in_force(now_ms) else { return 0 };
        let expired = |config: &TopicConfig| match config.cleanup_policy.delete {
            true => self.look(config, now_ms).map_or(0, |it| it.expired),
            false => 0,
        };
        let compacts_more = config.cleanup_policy.compact
            && (!in_force.cleanup_policy.compact || config.min_compaction_lag_ms < in_force.min_compaction_lag_ms);
        let end = expired(&config).max(if compacts_more { segments.len().saturating_sub(1) } else { 0 });
        segments.iter().take(end).skip(expired(&in_force)).map(|it| it.size()).sum()
    }

    /// Raises the log start over segments that have expired. Returns when to look again.
    pub(in super::super) fn retain(
        &self,
        now_ms: TimestampMs,
    ) -> Result<Option<Duration>, AppendError> {
        self.adopt_follower_start(now_ms)?;
        let mut writer = self.writer.lock();
        self.check_writable(&writer)?;
        writer.retention_slack = u64::MAX;
        let (config, change_ms) = self.expiry_config(now_ms);
        if let Some(left) = change_ms.map(|it| Duration::from_millis(it.abs_diff(now_ms))) {
            let due = now() + left.min(LOOK_AGAIN_MAX);
            self.dir().chores.add(|chores| chores.retention.bring_forward(&self.name, due));
        }
        // The leader of a tiered partition decides for all its replicas.
        if !config.cleanup_policy.delete || self.is_tiered() {
            return Ok(None);
        }
        // Older metadata has forgotten the tiering. A deletion here would leave a gap above the bucket's records.
        if self.has_uploads() {
            return Ok(Some(Duration::from_secs(10)));
        }
        let look = self.look(&config, now_ms)?;
        if look.expired > 0 {
            if !self.applies_retention() {
                // It may lead by the next check.
                return Ok(Some(Duration::ZERO));
            }
            let segments = self.segments.load_full();
            let start = match segments.get(look.expired) {
                Some(oldest) => oldest.base_offset,
                None => {
                    // All of it has expired, and a log has an active segment.
                    let (active, end) = (&segments[look.expired - 1], self.end_offset());
                    match self.roll(&mut writer, active, end, now_ms) {
                        // Without room for new files, `reclaim_active` frees it.
                        Err(error) if !error.is_full() => return Err(self.on_write_failed(error).into()),
                        _ => {}
                    }
                    end
                }
            };
            info!(
                log = %self.name, segments = look.expired, from = self.start_offset(), to = start,
                "log start offset advanced by retention"
            );
            self.raise_start(start)?;
        }
        writer.retention_slack = look.slack;
        Ok(look.next)
    }

    /// What has expired at `now_ms`, and what would have to happen for more.
    fn look(&self, config: &TopicConfig, now_ms: TimestampMs) -> Result<Look> {
        let segments = self.segments.load_full();
        let high_watermark = self.high_watermark_checkpoint();
        let retention_bytes = u64::try_from(config.retention_bytes).unwrap_or(u64::MAX);
        let mut total = self.size();
        let mut look = Look { expired: 0, slack: u64::MAX, next: None };
        for (index, segment) in segments.iter().enumerate() {
            let next_base = segments.get(index + 1).map(|next| next.base_offset);
            let size = segment.size();
            if size == 0 && next_base.is_none() {
                break;
            }
            let is_too_much = total - size >= retention_bytes;
            let left_ms = match config.retention_ms {
                ..0 => None,
                retention_ms => {
                    Some(age_base_ms(segment)?.saturating_add(retention_ms).saturating_sub(now_ms))
                }
            };
            let is_too_old = left_ms.is_some_and(|left_ms| left_ms < 0);
            if !is_too_much && !is_too_old {
                if next_base.is_some() {
                    look.slack = retention_bytes - (total - size);
                }
                look.next = left_ms
                    .and_then(|left_ms| u64::try_from(left_ms).ok())
                    .map(|left_ms| Duration::from_millis(left_ms.saturating_add(1)));
                break;
            }
            if next_base.unwrap_or(self.end_offset()) > high_watermark {
                // Perhaps it may go at the next opportunity.
                look.next = Some(Duration::ZERO);
                break;
            }
            look.expired += 1;
            total -= size;
        }
        Ok(look)
    }

    /// Has retention look at the log, at the end of the interval in which `due` is.
    pub(super) fn retain_by(&self, due: Instant) {
        let Some(due) = self.dir().end_of_interval(due) else { return };
        self.dir().chores.add(|chores| chores.retention.bring_forward(&self.name, due));
    }

    /// What was scheduled by the earlier time is due at another moment now.
    pub(in super::super) fn on_time_step(&self) {
        if self.is_configured.load(Ordering::Relaxed) {
            self.retain_by(now());
            self.compact_soon();
        }
    }

    /// After `size` bytes were appended to a segment, that was empty before if it `is_first`.
    pub(super) fn on_grown(&self, writer: &mut Writer, size: usize, is_first: bool) {
        let slack = writer.retention_slack.checked_sub(size as u64);
        writer.retention_slack = slack.unwrap_or(u64::MAX);
        if (is_first || slack.is_none()) && self.is_configured.load(Ordering::Relaxed) {
            self.retain_by(now());
        }
    }
}

/// The result of a look.
struct Look {
    /// Segments at the front that may go.
    expired: usize,
    /// Bytes that may be appended before another one may go.
    slack: u64,
    /// When another one may have expired.
    next: Option<Duration>,
}

/// The largest timestamp, or if there is none, when the file was written.
fn age_base_ms(segment: &Segment) -> Result<TimestampMs> {
    let largest = segment.largest_timestamp_ms().map_err(|error| into_error(error, segment))?;
    if largest >= 0 { Ok(largest) } else { segment.modified_ms() }
}
