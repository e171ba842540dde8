//! Resolves a position (earliest, latest, an offset or a time) to an offset in each partition.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::sleep;

use super::{Admin, Error, OffsetQuery, StartAt};
use crate::protocol::native::ListedOffset;
use crate::types::Offset;
use crate::types::gather::Gather;

const GROWTH_CHECK: Duration = Duration::from_secs(2);

/// The offset that a position (earliest, latest, an offset or a time) resolves to in one partition, with that
/// partition's offset range.
#[derive(Debug, Clone, Copy)]
pub struct Place {
    pub start: Offset,
    /// The resolved offset, clamped to the range from `start` to the high watermark.
    pub at: Offset,
    pub end: Offset,
}

#[doc(hidden)]
impl Admin {
    /// Waits until a topic has more than `known` partitions, and returns the added ones.
    pub async fn added_partitions(&self, topic: &str, known: usize) -> Vec<i32> {
        loop {
            sleep(GROWTH_CHECK).await;
            // Fetches report an outage or a deleted topic.
            if let Ok(view) = self.describe_topic(topic).await
                && view.partitions.len() > known
            {
                return view.partitions.iter().skip(known).map(|it| it.partition).collect();
            }
        }
    }

    /// Resolves the position `at` to an offset in each `chosen` partition. If `chosen` is empty, all
    /// partitions are used.
    pub async fn find_places(
        &self,
        topic: &str,
        chosen: &[i32],
        at: StartAt,
    ) -> Result<BTreeMap<i32, Place>, Error> {
        let mut partitions = chosen.to_vec();
        if partitions.is_empty() {
            let topic = self.describe_topic(topic).await?;
            partitions.extend(topic.partitions.iter().map(|partition| partition.partition));
        }
        let starts = self.list_offsets(topic, &partitions, OffsetQuery::Earliest).await?;
        let ends = self.list_offsets(topic, &partitions, OffsetQuery::Latest).await?;
        let found = match at {
            StartAt::Time(at_ms) => {
                self.list_offsets(topic, &partitions, OffsetQuery::Timestamp(at_ms)).await?
            }
            _ => BTreeMap::new(),
        };
        let place = |partition: i32| {
            let offset =
                |listed: &BTreeMap<i32, ListedOffset>| Some(listed.get(&partition)?.offset);
            let (start, end) = (offset(&starts).unwrap_or(0), offset(&ends).unwrap_or(0));
            (partition, Place::new(at, offset(&found), start, end))
        };
        Ok(partitions.into_iter().map(place).gather())
    }

    /// Like [`Admin::find_places`], but with `committed_only`, the end offset and `latest` are the
    /// last stable offset.
    pub async fn find_readable(
        &self,
        topic: &str,
        chosen: &[i32],
        at: StartAt,
        committed_only: bool,
    ) -> Result<BTreeMap<i32, Place>, Error> {
        let mut places = self.find_places(topic, chosen, at).await?;
        if committed_only {
            let partitions = Vec::from_iter(places.keys().copied());
            let stable = self.list_offsets(topic, &partitions, OffsetQuery::LastStable).await?;
            for (partition, place) in &mut places {
                place.end = stable.get(partition).map_or(place.end, |it| it.offset.min(place.end));
                if at == StartAt::Latest {
                    place.at = place.end.max(place.start);
                }
            }
        }
        Ok(places)
    }
}

impl Place {
    /// Resolves `at` within `start..=end`. If `at` is a time, `found` is the offset that the
    /// timestamp lookup returned.
    fn new(at: StartAt, found: Option<Offset>, start: Offset, end: Offset) -> Self {
        let at = match at {
            StartAt::Earliest => start,
            StartAt::Offset(offset) => offset,
            StartAt::Latest => end,
            // All of it may be older.
            StartAt::Time(_) => found.filter(|found| *found >= 0).unwrap_or(end),
        };
        // The end may be older than the start, which goes on.
        Self { start, at: at.min(end).max(start), end }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_place_is_in_the_partition() {
        for (at, found, expected) in [
            (StartAt::Offset(3), None, 5),
            (StartAt::Offset(7), None, 7),
            (StartAt::Offset(1000), None, 9),
            (StartAt::Time(1), Some(6), 6),
            (StartAt::Time(1), Some(-1), 9),
        ] {
            assert_eq!(Place::new(at, found, 5, 9).at, expected, "{at:?}");
        }
    }
}
