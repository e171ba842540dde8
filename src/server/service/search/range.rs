//! The offsets that a read covers in each partition, and the cursor that carries them from page to page.

use std::collections::BTreeMap;
use std::fmt;

use crate::client::{Admin, Error, StartAt};
use crate::controller::Refusal;
use crate::protocol::ErrorCode;
use crate::types::gather::Gather;
use crate::types::{Offset, TopicId};

#[derive(Debug)]
pub enum Start {
    At { position: StartAt, back: Offset, until: Option<StartAt> },
    Continued(Cursor),
}

/// The position of a paged read in each partition. As text, `TOPIC_ID.0-15.1-7` continues partition 0 at offset 15
/// and partition 1 at offset 7. An entry such as `0-15-99` also sets the end offset 99.
#[derive(Debug, PartialEq, Eq)]
pub struct Cursor {
    topic_id: TopicId,
    pub positions: BTreeMap<i32, Offset>,
    /// The exclusive end offset of the read in each partition. Empty if the read follows the end of the topic.
    pub ends: BTreeMap<i32, Offset>,
}

#[derive(Debug)]
pub struct Range {
    pub cursor: Cursor,
    /// The end offset of each partition that still has offsets to read.
    pub unread: BTreeMap<i32, Offset>,
    /// The number of offsets after the request's cursor that were deleted from the log before they could be read.
    pub deleted: Offset,
}

impl Cursor {
    pub fn parse(text: &str) -> Option<Self> {
        let (topic_id, entries) = text.split_once('.')?;
        let (mut positions, mut ends) = (BTreeMap::new(), BTreeMap::new());
        for entry in entries.split('.') {
            let mut numbers = entry.splitn(3, '-');
            let partition: i32 = numbers.next()?.parse().ok()?;
            positions.insert(partition, numbers.next()?.parse().ok()?);
            if let Some(end) = numbers.next() {
                ends.insert(partition, end.parse().ok().filter(|end: &Offset| *end >= 0)?);
            }
        }
        let is_whole = ends.is_empty() || ends.len() == positions.len();
        is_whole.then_some(Self { topic_id: topic_id.parse().ok()?, positions, ends })
    }

    pub fn check_topic(&self, topic_id: TopicId) -> Result<(), Refusal> {
        if topic_id == self.topic_id {
            return Ok(());
        }
        let message = "the cursor belongs to another topic, or to a deleted one of this name";
        Err(Refusal::new(ErrorCode::InconsistentTopicId, message))
    }
}

impl fmt::Display for Cursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.topic_id)?;
        for (partition, offset) in &self.positions {
            write!(f, ".{partition}-{offset}")?;
            if let Some(end) = self.ends.get(partition) {
                write!(f, "-{end}")?;
            }
        }
        Ok(())
    }
}

impl Start {
    pub fn has_end(&self) -> bool {
        match self {
            Self::At { until, .. } => until.is_some(),
            Self::Continued(cursor) => !cursor.ends.is_empty(),
        }
    }
}

impl Range {
    /// Determines the offsets to read by asking the leaders of the `chosen` partitions, or of all partitions if
    /// `chosen` is empty.
    pub async fn resolve(
        admin: &Admin,
        topic: &str,
        chosen: &[i32],
        start: &Start,
        committed_only: bool,
    ) -> Result<Self, Error> {
        let topic_id = admin.describe_topic(topic).await?.topic_id;
        let position = match start {
            Start::At { position, .. } => *position,
            Start::Continued(cursor) => cursor.check_topic(topic_id).map(|()| StartAt::Earliest)?,
        };
        let places = admin.find_readable(topic, chosen, position, committed_only).await?;
        let partitions = Vec::from_iter(places.keys().copied());
        let until = match start {
            Start::At { until: Some(until), .. } => {
                let places = admin.find_places(topic, &partitions, *until).await?;
                places.into_iter().map(|(partition, place)| (partition, place.at)).gather()
            }
            Start::At { until: None, .. } => BTreeMap::new(),
            Start::Continued(cursor) => cursor.ends.clone(),
        };
        let cursor = Cursor { topic_id, positions: BTreeMap::new(), ends: BTreeMap::new() };
        let mut range = Self { cursor, unread: BTreeMap::new(), deleted: 0 };
        for (partition, place) in places {
            let mut end = place.end;
            if start.has_end() {
                // A partition that was added since has nothing before the end.
                end = end.min(until.get(&partition).copied().unwrap_or(0));
                range.cursor.ends.insert(partition, end);
            }
            let wanted = match start {
                Start::At { back, .. } => place.at - back,
                Start::Continued(cursor) => {
                    let wanted = cursor.positions.get(&partition).copied().unwrap_or(place.start);
                    let deleted = place.start.min(end).saturating_sub(wanted).max(0);
                    range.deleted = range.deleted.saturating_add(deleted);
                    wanted
                }
            };
            // Not clamped to the end: a new leader's high watermark may be behind the cursor for a moment.
            range.advance(partition, wanted.max(place.start), end);
        }
        Ok(range)
    }

    /// Moves a partition's position to `offset`, and drops the partition from `unread` once it reaches its end.
    /// `end` is used only if the partition is not in `unread` yet.
    pub fn advance(&mut self, partition: i32, offset: Offset, end: Offset) {
        self.cursor.positions.insert(partition, offset);
        if offset >= *self.unread.entry(partition).or_insert(end) {
            self.unread.remove(&partition);
        }
    }

    pub fn remaining(&self) -> Offset {
        let left =
            self.unread.iter().map(|(partition, end)| end - self.cursor.positions[partition]);
        left.fold(0, Offset::saturating_add)
    }
}
