//! A scripted topic, which has one partition.

use std::collections::BTreeMap;

use kontiki_protocol::record::{BatchHeader, assign_offset};
use kontiki_protocol::types::{LeaderEpoch, Uuid, random};

use crate::link::batches::plain;

#[derive(Debug)]
pub(in crate::link) struct Topic {
    pub(in crate::link) start: i64,
    pub(in crate::link) end: i64,
    /// The stored batches and legacy messages, by their last offset.
    pub(in crate::link) stored: BTreeMap<i64, Vec<u8>>,
    /// If set, fetches return no records from this offset on, which simulates a slow source.
    pub(in crate::link) withheld_from: Option<i64>,
    pub(in crate::link) configs: Vec<(&'static str, &'static str)>,
    /// The number of OFFSET_OUT_OF_RANGE responses sent for this topic.
    pub(in crate::link) out_of_range: usize,
    pub(super) id: Uuid,
    /// Each leader epoch with its first offset.
    epochs: BTreeMap<i32, i64>,
}

impl Topic {
    pub(super) fn new() -> Self {
        Self {
            start: 0,
            end: 0,
            stored: BTreeMap::new(),
            withheld_from: None,
            configs: Vec::new(),
            out_of_range: 0,
            id: random::uuid(),
            epochs: [(0, 0)].into(),
        }
    }

    pub(super) fn epoch(&self) -> i32 {
        *self.epochs.last_key_value().unwrap().0
    }

    pub(in crate::link) fn append(&mut self, mut batch: Vec<u8>) -> &mut Self {
        assign_offset(&mut batch, self.end, LeaderEpoch(self.epoch()));
        self.end = BatchHeader::parse(&batch).unwrap().next_offset();
        self.stored.insert(self.end - 1, batch);
        self
    }

    /// Appends one single-record batch for each word.
    pub(in crate::link) fn write(&mut self, words: &str) -> &mut Self {
        words.split(' ').fold(self, |topic, word| topic.append(plain(word)))
    }

    /// Appends a legacy message of format 0 or 1, at the offset in its first eight bytes.
    pub(in crate::link) fn append_message(&mut self, message: Vec<u8>) -> &mut Self {
        self.end = i64::from_be_bytes(*message.first_chunk().unwrap()) + 1;
        self.stored.insert(self.end - 1, message);
        self
    }

    /// Moves the end offset to `offset`, which leaves a gap as a log cleaner does.
    pub(in crate::link) fn skip_to(&mut self, offset: i64) -> &mut Self {
        self.end = offset;
        self
    }

    pub(in crate::link) fn elect(&mut self, epoch: i32) -> &mut Self {
        self.epochs.insert(epoch, self.end);
        self
    }

    /// Simulates an unclean election: truncates the log at `end` and starts the leader epoch
    /// `epoch`.
    pub(in crate::link) fn elect_uncleanly(&mut self, epoch: i32, end: i64) -> &mut Self {
        self.stored.retain(|last, _| *last < end);
        self.epochs.retain(|_, first| *first < end);
        self.skip_to(end).elect(epoch)
    }

    /// Returns the leader epoch and end offset with which OffsetForLeaderEpoch answers for the
    /// epoch `asked`.
    pub(super) fn epoch_end(&self, asked: i32) -> (i32, i64) {
        let known = self.epochs.range(..=asked).next_back().map_or(asked, |it| *it.0);
        match self.epochs.range(asked + 1..).next() {
            _ if asked == self.epoch() => (asked, self.end),
            Some((_, first)) => (known, *first),
            None => (-1, -1),
        }
    }

    pub(super) fn read(&self, offset: i64) -> Vec<u8> {
        let served = self.stored.range(offset..);
        let served = served.take_while(|it| self.withheld_from.is_none_or(|from| *it.0 < from));
        served.flat_map(|it| it.1).copied().collect()
    }
}
