//! Replays a partition of `__consumer_offsets`, so that the backup has group offsets from the same
//! consistent point as the records.

use std::collections::BTreeMap;

use super::Result;
use crate::client;
use crate::coordinator::RecordView;
use crate::coordinator::group::share::stored_start_offset;
use crate::protocol::kafka::{OffsetCommitKey, OffsetCommitValue, decode_stored};
use crate::record::{Batch, DECOMPRESSED_SIZE_MAX, records};
use crate::types::{Offset, ProducerId, TopicId, TopicIdPartition};

/// The key of a committed offset: group id, topic name and partition.
pub(super) type Key = (String, String, i32);

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Commit {
    pub(super) offset: Offset,
    pub(super) metadata: String,
    /// The id of the consumed topic, or zero if the commit did not record it.
    pub(super) topic_id: TopicId,
}

/// An offset commit or a tombstone (`None`), with its position in `__consumer_offsets`. The latest wins,
/// as in the coordinator.
type Write = (Offset, Option<Commit>);

#[derive(Debug, Clone, Default)]
pub(super) struct OffsetsLog {
    latest: BTreeMap<Key, Write>,
    pending: BTreeMap<ProducerId, Vec<(Key, Write)>>,
    /// The start offsets of share groups.
    shared: BTreeMap<(String, TopicIdPartition), Offset>,
}

impl OffsetsLog {
    /// Replays one data batch. Transaction markers go to `end` instead.
    pub(super) fn add(&mut self, batch: &Batch<'_>) -> Result<()> {
        for record in records(batch, DECOMPRESSED_SIZE_MAX)?.iter() {
            let record = record?;
            let unreadable =
                |error| client::Error::Protocol(format!("a share group cannot be read: {error}"));
            let view = RecordView {
                key: record.key.unwrap_or_default(),
                value: record.value,
                transaction: None,
            };
            if let Some((key, start)) = stored_start_offset(&view).map_err(unreadable)? {
                match start {
                    Some(offset) => self.shared.insert(key, offset),
                    None => self.shared.remove(&key),
                };
            }
            // Key versions 0 and 1 are offsets; the others describe groups.
            let Some(key @ [0, 0 | 1, ..]) = record.key else { continue };
            let (key, commit) = decode(key, record.value).map_err(|error| {
                client::Error::Protocol(format!("an offset commit cannot be read: {error}"))
            })?;
            let write = (record.offset, commit);
            if batch.header.is_transactional() {
                self.pending.entry(batch.header.producer_id).or_default().push((key, write));
            } else {
                self.apply(key, write);
            }
        }
        Ok(())
    }

    /// Commits or aborts the producer's open transaction, and returns the group offsets that
    /// the transaction wrote.
    pub(super) fn end(&mut self, producer_id: ProducerId, commits: bool) -> Vec<(Key, Offset)> {
        let writes = self.pending.remove(&producer_id).unwrap_or_default();
        let written =
            writes.iter().filter_map(|(key, it)| Some((key.clone(), it.1.as_ref()?.offset)));
        let written = written.collect();
        if commits {
            for (key, write) in writes {
                self.apply(key, write);
            }
        }
        written
    }

    fn apply(&mut self, key: Key, write: Write) {
        if self.latest.get(&key).is_none_or(|latest| latest.0 < write.0) {
            self.latest.insert(key, write);
        }
    }

    pub(super) fn start_offsets(&self) -> &BTreeMap<(String, TopicIdPartition), Offset> {
        &self.shared
    }

    pub(super) fn commits(&self) -> impl Iterator<Item = (&Key, &Commit)> {
        self.latest.iter().filter_map(|(key, (_, commit))| Some((key, commit.as_ref()?)))
    }
}

fn decode(
    key: &[u8],
    value: Option<&[u8]>,
) -> Result<(Key, Option<Commit>), crate::protocol::kafka::Error> {
    let key: OffsetCommitKey = decode_stored(key, |_| Some(false))?;
    let is_flexible = |version: i16| (0..=4).contains(&version).then_some(version == 4);
    let value: Option<OffsetCommitValue> =
        value.map(|value| decode_stored(value, is_flexible)).transpose()?;
    let commit = value.map(|it| Commit {
        offset: it.offset,
        metadata: it.metadata.to_string(),
        topic_id: it.topic_id,
    });
    Ok(((key.group.to_string(), key.topic.to_string(), key.partition), commit))
}
