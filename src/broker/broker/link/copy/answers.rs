//! Handles the responses that a link's copier receives from the source cluster and from the controller.

use std::sync::atomic::Ordering;
use std::time::Duration;

use super::cursor::{Compaction, Cursor, Stage, Trouble};
use super::{Answer, Asked, Copier, Done, Lane};
use crate::broker::disk_watch;
use crate::controller::Refusal;
use crate::link::source::{self, Layout};
use crate::link::verdict::{self, Failure};
use crate::protocol::ErrorCode;
use crate::protocol::kafka::{FetchResponse, Records};
use crate::types::{LeaderEpoch, TopicId, TopicIdPartition, time};

/// The backoff after a failed request to a source broker, or after the controller did not accept a
/// mirror's metadata update.
const RETRY: Duration = Duration::from_millis(200);
/// The pause after a fetch that appended nothing, so that a source which answers at once is not polled in a busy loop.
const EMPTY_PAUSE: Duration = Duration::from_millis(2);
/// The longest pause between fetches that the source's quota throttling can impose.
const THROTTLE_MAX: Duration = Duration::from_secs(30);
/// A mirror partition fails once the source cluster has kept reporting an older leader epoch than before for this many
/// times `SUSPICION_MIN`, the wait before a topic's deletion is believed. This wait is longer, because a deposed leader
/// can serve stale metadata for that long.
const EPOCH_PATIENCE: u32 = 6;

impl Copier {
    pub(super) fn finish(&mut self, done: Done) {
        let now = time::now();
        match done {
            Done::Routed(names, layout, compacted) => {
                for cursor in
                    self.cursors.values_mut().filter(|it| it.compaction == Compaction::Asked)
                {
                    let known = compacted.get(&*cursor.partition.name().topic);
                    cursor.compaction =
                        known.map_or(Compaction::Asked, |it| Compaction::Known(*it));
                }
                self.route(&names, &layout);
                let is_healthy =
                    |it: &Cursor| it.route.is_some() && it.progress.lock().problem.is_none();
                if self.cursors.values().all(is_healthy) {
                    self.reroute.reset();
                }
                self.routed = Some((now, self.reroute.next_pause()));
            }
            Done::Updated(ids, rows) => {
                let mut is_taken = rows.is_ok();
                for (index, id) in ids.iter().enumerate() {
                    let Some(cursor) = self.cursors.get_mut(id) else { continue };
                    match rows.as_ref().map(|rows| rows.get(index)) {
                        Ok(Some(Some(row))) => cursor.on_row(row),
                        Ok(_) => {}
                        Err(refusal) => {
                            cursor.report(format!("the controller does not answer: {refusal}"))
                        }
                    }
                    is_taken &= cursor.update().is_none();
                }
                self.update_at = Some(if is_taken { now } else { now + RETRY });
            }
            Done::Lane(broker, asked, answer) => {
                let (channel, answer) =
                    answer.map_or_else(|it| (None, Err(it)), |(it, answer)| (Some(it), Ok(answer)));
                let pause = answer.and_then(|answer| self.on_answer(broker, &asked, answer));
                let pause = pause.unwrap_or_else(|refusal| {
                    self.of_lane(broker)
                        .for_each(|it| it.on_trouble(Trouble::Source(refusal.message.clone())));
                    RETRY
                });
                if let Some(lane) = self.lanes.get_mut(&broker) {
                    (lane.channel, lane.is_busy, lane.ready_at) = (channel, false, now + pause);
                }
            }
        }
    }

    fn of_lane(&mut self, broker: i32) -> impl Iterator<Item = &mut Cursor> {
        self.cursors
            .values_mut()
            .filter(move |it| it.route.is_some_and(|(leader, _)| leader.broker == broker))
    }

    fn route(&mut self, names: &[String], layout: &Result<Layout, Refusal>) {
        for cursor in self.cursors.values_mut() {
            if names.binary_search_by(|it| it.as_str().cmp(&cursor.partition.name().topic)).is_err()
            {
                continue;
            }
            match layout {
                Ok(layout) => route(cursor, layout),
                Err(refusal) if cursor.route.is_none() => {
                    cursor.end_doubt();
                    cursor.report(refusal.message.clone());
                }
                Err(_) => {}
            }
        }
        let Ok(layout) = layout else { return };
        for (broker, address) in &layout.brokers {
            let ready_at = time::now();
            let new = || Lane { address: address.clone(), channel: None, is_busy: false, ready_at };
            self.lanes.entry(*broker).or_insert_with(new).address.clone_from(address);
        }
        let used: Vec<_> =
            self.cursors.values().filter_map(|it| Some(it.route?.0.broker)).collect();
        self.lanes.retain(|broker, lane| lane.is_busy || used.contains(broker));
    }

    /// Returns the cursor (the copy state) of a partition that a response from the source cluster names. `None` if the
    /// cursor was removed or reset since the request was sent.
    fn cursor(
        &mut self,
        asked: &Asked,
        topic_id: Option<&TopicId>,
        partition: i32,
    ) -> Option<&mut Cursor> {
        let id = TopicIdPartition { topic_id: *topic_id?, partition };
        self.cursors.get_mut(&id).filter(|it| asked.tickets.get(&id) == Some(&it.ticket))
    }

    /// Handles a response from source broker `broker`. Returns the pause before the next request to that broker.
    fn on_answer(
        &mut self,
        broker: i32,
        asked: &Asked,
        answer: Answer,
    ) -> Result<Duration, Refusal> {
        match answer {
            Answer::Connected => self.of_lane(broker).for_each(Cursor::recheck),
            Answer::Epochs(response) => {
                for (topic, row) in response
                    .topics
                    .iter()
                    .flat_map(|it| it.partitions.iter().map(move |row| (it, row)))
                {
                    let cursor =
                        self.cursor(asked, asked.by_name.get(topic.topic.as_str()), row.partition);
                    let Some(cursor) = cursor.filter(|it| it.stage == Stage::Epoch) else {
                        continue;
                    };
                    let answer = (LeaderEpoch(row.leader_epoch), row.end_offset);
                    let checked = match cursor.last_epoch() {
                        // Before Kafka 2.3, only brokers may ask.
                        _ if row.error_code == ErrorCode::ClusterAuthorizationFailed.code() => {
                            Ok(())
                        }
                        _ if row.error_code != 0 => check(cursor, row.error_code),
                        Some(last) => verdict::check_epoch(last, answer, cursor.end(), || {
                            cursor.ends_with_records()
                        })
                        .map_err(Into::into),
                        None => Ok(()),
                    };
                    match checked {
                        Ok(()) => cursor.begin_comparison(),
                        Err(trouble) => cursor.on_trouble(trouble),
                    }
                }
                self.give_up_unanswered(asked, |stage| stage == Stage::Epoch);
            }
            Answer::Starts(response) => {
                for (topic, row) in response
                    .topics
                    .iter()
                    .flat_map(|it| it.partitions.iter().map(move |row| (it, row)))
                {
                    if let Some(cursor) = self.cursor(
                        asked,
                        asked.by_name.get(topic.name.as_str()),
                        row.partition_index,
                    ) && let Stage::OutOfRange(offset) = cursor.stage
                        && let Err(trouble) = check(cursor, row.error_code)
                            .and_then(|()| cursor.on_start(offset, row.offset))
                    {
                        cursor.on_trouble(trouble);
                    }
                }
                self.give_up_unanswered(asked, |stage| matches!(stage, Stage::OutOfRange(_)));
            }
            Answer::Fetched(response) => {
                source::check(response.error_code, || "serve a fetch".to_owned())?;
                let throttle =
                    Duration::from_millis(response.throttle_time_ms.try_into().unwrap_or(0));
                let size = disk_watch::append_together(|| self.on_fetched(asked, response));
                return Ok(throttle.min(THROTTLE_MAX).max(if size == 0 {
                    EMPTY_PAUSE
                } else {
                    Duration::ZERO
                }));
            }
        }
        Ok(Duration::ZERO)
    }

    fn give_up_unanswered(&mut self, asked: &Asked, is_unanswered: fn(Stage) -> bool) {
        for id in asked.tickets.keys() {
            let cursor = self.cursor(asked, Some(&id.topic_id), id.partition);
            if let Some(cursor) = cursor.filter(|it| is_unanswered(it.stage)) {
                cursor.on_trouble(Trouble::Source(
                    "the source leaves it out of its answer".to_owned(),
                ));
            }
        }
    }

    /// Appends the records of a fetch response to their mirror partitions. Returns the number of bytes appended.
    fn on_fetched(&mut self, asked: &Asked, response: FetchResponse) -> usize {
        let (mut received, mut appended) = (0, 0);
        for topic in response.responses {
            let topic_id = match topic.topic_id.is_zero() {
                true => asked.by_name.get(topic.topic.as_str()),
                false => asked.by_source_id.get(&topic.topic_id),
            };
            for row in topic.partitions {
                let size = if let Records::Bytes(bytes) = &row.records { bytes.len() } else { 0 };
                let is_starved = received > 0;
                received += size;
                self.turn += 1;
                let turn = self.turn;
                let cursor = self.cursor(asked, topic_id, row.partition_index);
                let Some(cursor) =
                    cursor.filter(|it| matches!(it.stage, Stage::Compare | Stage::Copy))
                else {
                    continue;
                };
                if row.error_code == ErrorCode::OffsetOutOfRange.code() {
                    cursor.stage = Stage::OutOfRange(cursor.fetch_offset());
                    continue;
                }
                match check(cursor, row.error_code)
                    .and_then(|()| cursor.on_fetched(row, is_starved, asked.sent_ms))
                {
                    Ok(0) => {}
                    Ok(size) => (appended, cursor.served) = (appended + size, turn),
                    Err(trouble) => cursor.on_trouble(trouble),
                }
            }
        }
        self.running.copied_bytes.fetch_add(appended as u64, Ordering::Relaxed);
        if let Some(rate) = self.bytes_per_second {
            let pause = Duration::from_micros((received as u64).saturating_mul(1_000_000) / rate);
            self.fetch_at = self.fetch_at.max(time::now()) + pause;
        }
        appended
    }
}

fn check(cursor: &Cursor, code: i16) -> Result<(), Trouble> {
    source::check(code, || format!("serve {}", cursor.partition.name()))
        .map_err(|it| Trouble::Source(source::needing("Read on the topic", it).message))
}

fn route(cursor: &mut Cursor, layout: &Layout) {
    let name = cursor.partition.name().clone();
    let source_id = layout.topic(&name.topic).map_or(TopicId::ZERO, |it| it.topic_id);
    let leader = match layout.leader(&name) {
        _ if !cursor.topic.has_source(source_id) => {
            return cursor.suspect(Failure::Recreated, 1);
        }
        Err(refusal) if refusal.code == ErrorCode::UnknownTopicOrPartition => {
            let has_topic = layout.topic(&name.topic).is_ok();
            return cursor
                .suspect(if has_topic { Failure::Recreated } else { Failure::Deleted }, 1);
        }
        Err(refusal) => {
            cursor.end_doubt();
            return cursor.on_trouble(Trouble::Source(refusal.message));
        }
        Ok((leader, _)) => leader,
    };
    if cursor.route.is_some_and(|(known, _)| leader.epoch < known.epoch) {
        return;
    }
    if leader.epoch.0 >= 0 && cursor.last_epoch() > Some(leader.epoch) {
        return cursor.suspect(Failure::EpochWentBack, EPOCH_PATIENCE);
    }
    cursor.end_doubt();
    if cursor.route.replace((leader, source_id)) != Some((leader, source_id)) {
        cursor.recheck();
    }
}
