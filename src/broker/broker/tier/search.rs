//! Finds records in the bucket by their timestamps. The timestamps in the object lists and indexes narrow the search
//! down to one block, which is then read.

use std::cmp::Reverse;
use std::ops::Range;
use std::sync::Arc;

use super::Replica;
use super::cache::Waiting;
use super::read::{Look, Looked, Miss};
use crate::metadata::tier::{Kind, Part, Tier};
use crate::storage::TimestampedOffset;
use crate::storage::remote::Index;
use crate::types::{Offset, TimestampMs};

/// A node of the timestamp search: an object list, a data object, or one block of a data object.
struct Node {
    part: Part,
    block: Option<(Arc<Index>, usize)>,
    offsets: Range<Offset>,
    max_timestamp_ms: TimestampMs,
}

impl Node {
    fn of(part: &Part) -> Self {
        let (offsets, max_timestamp_ms) = (part.base..part.end, part.max_timestamp_ms);
        Self { part: *part, block: None, offsets, max_timestamp_ms }
    }
}

struct Search<'a> {
    look: Look<'a>,
    offsets: Range<Offset>,
    /// The search finds the first record at or after this time. If `None`, it finds the first record
    /// with the largest timestamp.
    from_ms: Option<TimestampMs>,
    best: Option<TimestampedOffset>,
}

impl Replica {
    /// Searches the tiered records at `offsets` for the first with a timestamp at or after `from_ms`, or, if that is
    /// `None`, for the first that has the largest timestamp. `best` is the match found in the local log.
    pub(in crate::broker) fn search(
        &self,
        (row, offsets): (&Tier, Range<Offset>),
        from_ms: Option<TimestampMs>,
        best: Option<TimestampedOffset>,
        waiting: &mut Waiting,
    ) -> Looked<Option<TimestampedOffset>> {
        let Some(root) = row.live_root().filter(|_| !offsets.is_empty()) else { return Ok(best) };
        if root.end < offsets.end {
            let end = root.end;
            return Err(Miss::Failed(format!(
                "offset {end} is neither on this broker nor in the bucket"
            )));
        }
        let mut search = Search { look: self.look(Some(waiting)), offsets, from_ms, best };
        search.visit(&Node::of(root)).map(|()| search.best)
    }
}

/// Returns a sort key for the records that match a search by timestamp. The better match has the higher key.
fn rank(from_ms: Option<TimestampMs>, timestamp_ms: TimestampMs, offset: Offset) -> impl Ord {
    (from_ms.unwrap_or(timestamp_ms), Reverse(offset))
}

impl Search<'_> {
    fn visit(&mut self, node: &Node) -> Looked<()> {
        let from_ms = self.from_ms;
        let bound = |node: &Node| rank(from_ms, node.max_timestamp_ms, node.offsets.start);
        let overlaps =
            node.offsets.start < self.offsets.end && self.offsets.start < node.offsets.end;
        let is_beaten =
            self.best.is_some_and(|it| rank(from_ms, it.timestamp_ms, it.offset) >= bound(node));
        if !overlaps || is_beaten || node.max_timestamp_ms < from_ms.unwrap_or(0) {
            return Ok(());
        }
        let mut children = match (&node.block, node.part.id.kind) {
            (Some((index, number)), _) => {
                let (block, best) = (self.look.block(&node.part, index, *number)?, &mut self.best);
                let of = |it: &TimestampedOffset| rank(from_ms, it.timestamp_ms, it.offset);
                let mut take = |record: TimestampedOffset| {
                    *best = Some(best.filter(|best| of(best) >= of(&record)).unwrap_or(record));
                };
                let visited = block.visit(&self.offsets, from_ms.unwrap_or(0), &mut take);
                return visited.map_err(|error| Miss::Failed(error.to_string()));
            }
            (None, Kind::Data) => blocks_of(&node.part, &self.look.index(&node.part)?),
            (None, _) => self.look.list(&node.part)?.parts.iter().map(Node::of).collect(),
        };
        children.sort_unstable_by_key(|child| Reverse(bound(child)));
        children.iter().try_for_each(|child| self.visit(child))
    }
}

fn blocks_of(part: &Part, index: &Arc<Index>) -> Vec<Node> {
    let mut base = part.base;
    let nodes = index.blocks.iter().enumerate().map(|(number, entry)| Node {
        part: *part,
        block: Some((index.clone(), number)),
        offsets: std::mem::replace(&mut base, entry.end)..entry.end,
        max_timestamp_ms: entry.max_timestamp_ms,
    });
    nodes.collect()
}
