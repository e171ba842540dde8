//! Writing: as leader, as follower, and the roll to the next segment.

use std::borrow::Cow;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::super::checkpoint::format_topic_id;
use super::super::fs;
use super::super::room;
use super::super::segment::Segment;
use super::super::transactions::Admission;
use super::super::{AppendError, Result, ownership};
use super::copied::ProducerAges;
use super::{EPOCHS, PARTITION_METADATA, PartitionLog, Writer};
use crate::metadata::config::schemas::Validation;
use crate::metadata::config::{TimestampType, TopicConfig};
use crate::record::schema_ids::IdCheck;
use crate::record::{
    self, Batch, BatchHeader, ProduceRules, Refusal, STORED_SIZE_MAX, Validated, batches,
    end_marker,
};
use crate::types::time::{steady_ms, wall_ms};
use crate::types::{LeaderEpoch, Offset, TimestampMs};

/// A batch of a client that keeps to the rules of the topic.
#[derive(Debug)]
pub struct ValidBatch<'a> {
    bytes: &'a mut [u8],
    validated: Validated,
    now_ms: TimestampMs,
    admission: Admission,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Appended {
    pub base_offset: Offset,
    pub last_offset: Offset,
    /// -1 with `message.timestamp.type=CreateTime`.
    pub log_append_time_ms: TimestampMs,
    pub log_start_offset: Offset,
    /// The batch was there already: the offsets are those of the first copy, and nothing was written.
    pub duplicate: bool,
}

/// Checks a batch against the configs of its topic.
pub fn check_batch(
    config: &TopicConfig,
    batch: &mut [u8],
    now_ms: TimestampMs,
    by_coordinator: bool,
    ids: Option<IdCheck<'_>>,
) -> Result<Validated, AppendError> {
    let log_append_time = config.message_timestamp_type == TimestampType::LogAppendTime;
    let rules = ProduceRules {
        now_ms,
        size_max: config.max_message_bytes,
        record_size_max: config.max_decompressed_message_bytes,
        by_coordinator,
        compacted: config.cleanup_policy.compact,
        log_append_time,
        timestamp_before_max_ms: config.message_timestamp_before_max_ms,
        timestamp_after_max_ms: config.message_timestamp_after_max_ms,
        compression: config.compression(),
    };
    let validated = record::validate::validate(batch, &rules, ids)?;
    let (size, limit) = (validated.header.size as u64, u64::from(config.segment_bytes));
    if size > limit {
        return Err(AppendError::LargerThanSegment { size, limit });
    }
    Ok(validated)
}

impl PartitionLog {
    /// Of the schema ids of keys and values. Takes no share of the settings, which all threads would contend for.
    pub fn validation(&self) -> [Validation; 2] {
        self.config.load().validation
    }

    /// Validates one batch (kafka-protocol.md 3.4). Takes no lock: opening a batch, and compressing it anew where the
    /// topic wants that, is the long part of an append.
    /// `ids` checks the schema ids of its records.
    pub fn validate<'a>(
        &self,
        batch: &'a mut [u8],
        now_ms: TimestampMs,
        admission: Admission,
        ids: Option<IdCheck<'_>>,
    ) -> Result<ValidBatch<'a>, AppendError> {
        let validated =
            check_batch(&self.config.load(), batch, now_ms, admission.by_coordinator, ids)?;
        Ok(ValidBatch { bytes: batch, validated, now_ms, admission })
    }

    /// Assigns offsets and writes, unless the batch was written before. Also returns the bytes that were written.
    pub fn append_valid<'a>(
        &self,
        batch: ValidBatch<'a>,
        leader_epoch: LeaderEpoch,
    ) -> Result<(Appended, Cow<'a, [u8]>), AppendError> {
        self.append_of_client(batch, leader_epoch, || None)
    }

    /// As [`PartitionLog::append_valid`]. `undeleted_after` gives the topic's latest undelete.
    pub fn append_of_client<'a>(
        &self,
        batch: ValidBatch<'a>,
        leader_epoch: LeaderEpoch,
        undeleted_after: impl Fn() -> Option<crate::metadata::deleted::UndeletedAfter>,
    ) -> Result<(Appended, Cow<'a, [u8]>), AppendError> {
        let ValidBatch { bytes: received, validated, now_ms, admission } = batch;
        let Validated { header, mut rewritten } = validated;
        let bytes = rewritten.as_deref_mut().unwrap_or(&mut *received);
        let mut writer = self.writer.lock();
        self.check_writable(&writer)?;
        self.check_whole()?;
        self.forget_mirrored(&mut writer, header.producer_id);
        let verification = writer.verifications.get(header.producer_id);
        let undelete_since = |offset, timestamp_ms| {
            undeleted_after().filter(|it| {
                self.epoch_of(offset).map_or(timestamp_ms <= it.time_ms, |epoch| epoch <= it.epoch)
            })
        };
        let copy = writer.producers.check(&header, admission, verification, undelete_since)?;
        let (base_offset, last_offset, timestamp_ms) = match copy {
            Some(copy) => (copy.base_offset(), copy.last_offset, copy.timestamp_ms),
            None => {
                let by_coordinator = admission.by_coordinator;
                let by = if by_coordinator { room::Writer::Broker } else { room::Writer::Client };
                self.dir().room.take(&self.dir().path, bytes.len() as u64, by)?;
                let base_offset = self.end_offset();
                record::assign_offset(bytes, base_offset, leader_epoch);
                self.write(&mut writer, bytes, &self.config.load(), now_ms)?;
                let last_offset = base_offset + i64::from(header.last_offset_delta);
                (base_offset, last_offset, header.max_timestamp_ms)
            }
        };
        drop(writer);
        let appended = Appended {
            base_offset,
            last_offset,
            log_append_time_ms: if header.is_log_append_time() { timestamp_ms } else { -1 },
            log_start_offset: self.first_offset(),
            duplicate: copy.is_some(),
        };
        Ok((appended, rewritten.map_or(Cow::Borrowed(&*received), Cow::Owned)))
    }

    /// Appends batches that another log assigned offsets to, with these offsets, gaps and all: only the leader epoch
    /// becomes ours. `expected_end` is where the caller believes that this log ends. All or none are appended; none
    /// when the log ends behind them already, because an earlier attempt was not answered.
    pub fn append_imported(
        &self,
        bytes: &mut [u8],
        expected_end: Offset,
        leader_epoch: LeaderEpoch,
    ) -> Result<Appended, AppendError> {
        let mut next = expected_end;
        let mut first = None;
        let mut rest = &mut *bytes;
        while !rest.is_empty() {
            let batch = Batch::split_first(rest)?.0;
            let BatchHeader { base_offset, size, .. } = batch.header;
            if size > STORED_SIZE_MAX {
                return Err(Refusal::Huge { size }.into());
            }
            batch.check_crc()?;
            record::visit_timestamps(&batch, |_, _| ())?;
            end_marker(&batch)?;
            if base_offset < next {
                return Err(AppendError::NotNext { expected: next, found: base_offset });
            }
            first.get_or_insert(base_offset);
            next = batch.header.next_offset();
            record::assign_offset(rest, base_offset, leader_epoch);
            rest = &mut std::mem::take(&mut rest)[size..];
        }
        let base_offset = first.ok_or(Refusal::Corrupt("no batch"))?;
        let mut writer = self.writer.lock();
        self.check_writable(&writer)?;
        let end = self.end_offset();
        let duplicate = end == next;
        if !duplicate {
            if end != expected_end {
                return Err(AppendError::OtherEnd { end, expected: expected_end });
            }
            self.dir().room.take(&self.dir().path, bytes.len() as u64, room::Writer::Client)?;
            let begins_epoch =
                leader_epoch > LeaderEpoch(0) && self.epoch_of(end - 1) != Some(leader_epoch);
            if begins_epoch && base_offset > end {
                let gap = record::gap_batch(end..base_offset, leader_epoch);
                self.write(&mut writer, &gap, &self.config.load(), wall_ms())?;
            }
            self.write(&mut writer, bytes, &self.config.load(), wall_ms())?;
            self.backdate_producers(&mut writer, bytes, &|header, _| self.age_ms(header));
            self.end_backdating(&mut writer);
        }
        drop(writer);
        Ok(Appended {
            base_offset,
            last_offset: next - 1,
            log_append_time_ms: -1,
            log_start_offset: self.first_offset(),
            duplicate,
        })
    }

    /// Appends batches as they are in the leader's log, all or (if one is refused) none. Returns the new end offset.
    /// Without `ages`, the producers count as having written just now.
    pub fn append_copied(
        &self,
        bytes: &[u8],
        ages: Option<&ProducerAges>,
    ) -> Result<Offset, AppendError> {
        let mut expected = None;
        for batch in batches(bytes) {
            let batch = batch?;
            batch.check_crc()?;
            end_marker(&batch)?;
            let found = batch.header.base_offset;
            if let Some(expected) = expected.filter(|&expected| found < expected) {
                return Err(AppendError::NotNext { expected, found });
            }
            expected = Some(batch.header.next_offset());
        }
        let Some(end_offset) = expected else {
            return Ok(self.end_offset());
        };

        let mut writer = self.writer.lock();
        self.check_writable(&writer)?;
        writer.verifications.forget_sequences();
        self.take_follower_room(bytes.len() as u64)?;
        let first = Batch::split_first(bytes)?.0.header;
        let (found, expected) = (first.base_offset, self.end_offset());
        let mut restarted = Ok(());
        if found < expected {
            // The leader's first batch may begin below the log start that an empty follower was told to go on at.
            if self.start_offset() != expected || first.next_offset() <= expected {
                return Err(AppendError::NotNext { expected, found });
            }
            let inherited = writer.producers.below(found);
            restarted = self
                .restart_at(&mut writer, found, expected)
                .and_then(|()| Ok(self.begin_with(&mut writer, inherited)?));
        }
        let written =
            restarted.and_then(|()| self.write(&mut writer, bytes, &self.config.load(), wall_ms()));
        if written.is_err() && self.end_offset() < expected {
            // Without the batch, nothing may be below the log start.
            self.restart_at(&mut writer, expected, expected)?;
        }
        if let Some(ages) = ages.filter(|_| written.is_ok()) {
            self.backdate_producers(&mut writer, bytes, &|header, now_ms| {
                ages.idle_ms(header, now_ms)
            });
            if end_offset >= ages.end_offset() {
                self.end_backdating(&mut writer);
            }
        }
        written.map(|()| end_offset)
    }

    /// Writes batches that are valid and in order, as few writes as segments allow: one, but for a roll.
    pub(super) fn write(
        &self,
        writer: &mut Writer,
        bytes: &[u8],
        config: &TopicConfig,
        now_ms: TimestampMs,
    ) -> Result<(), AppendError> {
        let dir = self.dir();
        let _under_way = dir.writes.begin();
        let started = crate::types::time::now();
        let written = self.write_runs(writer, bytes, config, now_ms);
        dir.write_times.sample(started);
        if written.is_err() {
            // Bytes that were written and taken back may be on the disk.
            self.flush.lock().journal.uncover();
        } else {
            self.assert_order(writer);
        }
        self.snapshot_if_expired(writer);
        self.keep_warm();
        if self.is_page_cache() {
            self.flush_as_configured(config);
            if let Some(active) = self.segments.load().last() {
                crate::storage::early_write_back::on_appended(&dir, active, bytes.len());
            }
        } else {
            self.flush_soon();
        }
        written
    }

    fn write_runs(
        &self,
        writer: &mut Writer,
        bytes: &[u8],
        config: &TopicConfig,
        now_ms: TimestampMs,
    ) -> Result<(), AppendError> {
        let mut rest = bytes;
        while !rest.is_empty() {
            let first = BatchHeader::parse(rest)?;
            let segment = self.segment_for(writer, &first, config, now_ms)?;
            let run_size = longest_run(&segment, rest, config, now_ms);
            let (run, after) = rest.split_at(run_size);
            let is_first = segment.size() == 0;
            segment.append(run, config).map_err(|error| self.on_write_failed(error))?;
            if self.on_written(writer, &segment, run)
                && let Err(error) = segment.write_aborted()
            {
                // The batch is there. Without room, the entry waits in memory.
                self.on_write_failed(error);
            }
            self.on_grown(writer, run_size, is_first);
            rest = after;
        }
        Ok(())
    }

    /// Publishes what is in the file now, a part of `segment`. Says whether a transaction was aborted.
    fn on_written(&self, writer: &mut Writer, segment: &Segment, run: &[u8]) -> bool {
        let mut has_aborted = false;
        writer.changed = true;
        let steady_ms = steady_ms();
        let expiration_ms = self.dir().producer_expiration_in_force_ms();
        writer.producers.expire(steady_ms, expiration_ms);
        let mut epochs = self.epochs.lock();
        for batch in batches(run).map_while(std::result::Result::ok) {
            let header = &batch.header;
            epochs.assign(header.leader_epoch, header.base_offset);
            // One that cannot be read is not let in.
            let marker = end_marker(&batch).ok().flatten();
            let ended = writer.producers.on_appended(header, marker, steady_ms);
            if header.is_transactional() {
                writer.verifications.end(header.producer_id);
                let mut unstable = self.unstable.lock();
                unstable.first_open = writer.producers.first_open();
                if let Some(ended) = ended {
                    unstable.on_ended(&ended);
                    unstable.first(self.high_watermark_checkpoint());
                    has_aborted |= ended.aborted.is_some();
                    ended.aborted.into_iter().for_each(|aborted| segment.push_aborted(aborted));
                }
            }
            self.end_offset.store(header.next_offset(), Ordering::Release);
        }
        has_aborted
    }

    /// The segment that takes the batch: the active one, the next one, or the first one with its directory.
    fn segment_for(
        &self,
        writer: &mut Writer,
        header: &BatchHeader,
        config: &TopicConfig,
        now_ms: TimestampMs,
    ) -> Result<Arc<Segment>> {
        let segments = self.segments.load_full();
        // A new segment begins where the log ends, so that a gap between segments is a loss and the log start stays.
        // The first batch may begin later, where compaction has left a gap.
        let base_offset = || {
            let end = self.end_offset();
            let is_near = header.last_offset() - end <= i64::from(i32::MAX);
            if is_near { end } else { header.base_offset }
        };
        match segments.last() {
            None => self.make_directory(base_offset(), now_ms),
            Some(active) if active.must_roll(header, 0, config, now_ms) => self
                .roll(writer, active, base_offset(), now_ms)
                .map_err(|error| self.on_write_failed(error)),
            Some(active) => Ok(Arc::clone(active)),
        }
    }

    /// With the first segment. The first write makes it, or an end above 0.
    pub(super) fn make_directory(
        &self,
        base_offset: Offset,
        now_ms: TimestampMs,
    ) -> Result<Arc<Segment>> {
        let metadata = self.path().join(PARTITION_METADATA);
        self.dir().forget_outdated(&self.name)?;
        let is_new = match fs::create_dir(&self.path()) {
            Ok(()) => true,
            Err(error) if error.is_already_exists() => {
                // An attempt that found no free descriptor may have left it. Nobody else's is written into.
                ownership::check_usable(&self.path(), self.topic_id)?;
                self.dir().note_device(&self.path());
                false
            }
            Err(error) => return Err(self.dir().fail_unless_full(error)),
        };
        let make = || -> Result<Arc<Segment>> {
            // As few new names as can be: a thousand partitions may get their first records at once.
            let file = fs::create(&metadata)?;
            fs::write(&file, &metadata, format_topic_id(self.topic_id).as_bytes(), 0)?;
            let config = self.config.load();
            Ok(Arc::new(Segment::create(&self.path(), base_offset, &config, now_ms)?))
        };
        let segment = make().map_err(|error| {
            // Without a topic id in it, neither a rename nor a deletion of the log would find the directory.
            // If this fails too, the next start removes it.
            if is_new {
                let _ = ownership::remove(&self.path());
            }
            self.dir().fail_unless_full(error)
        })?;
        self.flush.lock().on_directory_made(&segment);
        self.segments.store(Arc::new(vec![Arc::clone(&segment)]));
        Ok(segment)
    }

    /// Ends the active segment and starts the next one at `base_offset`.
    pub(super) fn roll(
        &self,
        writer: &mut Writer,
        active: &Arc<Segment>,
        base_offset: Offset,
        now_ms: TimestampMs,
    ) -> Result<Arc<Segment>> {
        let end = self.end_offset();
        let must_be_synced = self.flush.lock().on_rolling(end);
        active.seal()?;
        self.write_epochs_if_changed()?;
        self.write_snapshot(writer, end)?;
        if must_be_synced {
            // Once another one follows, recovery does not look into this segment. That it was cut off here may be known
            // to the page cache only.
            let derived = self.derived(active).chain([self.path().join(EPOCHS)]);
            let file = active.file()?;
            fs::Change::of(self.path()).needs_open(&file, active.path()).needs(derived).sync()?;
        } else if end <= self.start_offset() {
            self.sync_snapshot(end)?;
        }
        let config = self.config.load();
        let segment = Arc::new(Segment::create(&self.path(), base_offset, &config, now_ms)?);
        writer.changed = true;
        self.flush.lock().on_rolled(active);
        let mut segments = self.segments.load_full().as_ref().clone();
        segments.push(Arc::clone(&segment));
        self.segments.store(Arc::new(segments));
        if let Some(me) = self.me.upgrade() {
            self.dir().chores.add(|chores| chores.sealed.push(me));
        }
        if end <= self.start_offset() {
            self.on_start_moved();
        }
        Ok(segment)
    }
}

/// Bytes of the batches at the front that `segment` takes; the first one was let in already.
fn longest_run(
    segment: &Segment,
    bytes: &[u8],
    config: &TopicConfig,
    now_ms: TimestampMs,
) -> usize {
    let mut size = 0;
    for batch in batches(bytes).map_while(std::result::Result::ok) {
        if size > 0 && segment.must_roll(&batch.header, size, config, now_ms) {
            break;
        }
        size += batch.header.size;
    }
    size
}
