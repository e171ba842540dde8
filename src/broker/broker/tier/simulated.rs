//! What the simulator sees of tiered storage.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::ops::Range;

use bytes::Bytes;

use crate::broker::Broker;
use crate::metadata::MetadataImage;
use crate::metadata::tier::{Kind, Part, Purge, Tier};
use crate::storage::remote::{BACKUPS, List, Object, PINS, PinName, Pins, object_name};
use crate::types::{ClusterId, Offset, TopicIdPartition};

/// Local records that a replica is about to delete or skip.
#[derive(Debug)]
pub struct Eviction {
    root: Part,
    partition: i32,
    offsets: Range<Offset>,
    /// The leader lets a new replica skip them.
    pub is_skip: bool,
}

/// Sees each eviction of the nodes on this thread.
pub type EvictionCheck = Box<dyn Fn(&Eviction)>;

thread_local! {
    static EVICTION_CHECK: RefCell<Option<EvictionCheck>> = const { RefCell::new(None) };
}

/// Replaces the check.
pub fn check_evictions(check: Option<EvictionCheck>) {
    EVICTION_CHECK.set(check);
}

pub(super) fn note_eviction(root: Part, partition: i32, offsets: Range<Offset>) {
    note(&Eviction { root, partition, offsets, is_skip: false });
}

pub(in crate::broker) fn note_skip(root: Part, partition: i32, offsets: Range<Offset>) {
    note(&Eviction { root, partition, offsets, is_skip: true });
}

fn note(eviction: &Eviction) {
    EVICTION_CHECK.with_borrow(|check| check.iter().for_each(|check| check(eviction)));
}

impl Eviction {
    /// The names of the objects that a read of these records then needs. `get` has every list that was ever stored.
    pub fn objects(&self, get: &dyn Fn(&str) -> Bytes) -> Vec<String> {
        let (mut open, mut names) = (vec![self.root], Vec::new());
        while let Some(part) = open.pop() {
            let name = object_name(&part.id, self.partition);
            if part.id.kind != Kind::Data {
                let parts = List::of(&part, &get(&name)).expect("as it was sent").parts.into_iter();
                open.extend(
                    parts.filter(|it| it.base < self.offsets.end && it.end > self.offsets.start),
                );
            }
            names.push(name);
        }
        names
    }
}

/// The generation, log start offset and end of a partition's tier. `None` if it was never tiered.
pub fn position(image: &MetadataImage, id: TopicIdPartition) -> Option<(u64, Offset, Offset)> {
    super::state_of(image, id).map(|it| (it.row.generation, it.row.start, it.row.end()))
}

/// Whether objects of a deleted topic are still to be removed.
pub fn is_purging(image: &MetadataImage) -> bool {
    !image.rows::<Purge>().is_empty()
}

/// The names of all objects that the rows refer to.
///
/// # Errors
/// If one of them is missing or corrupt, or a list has a gap.
pub fn referenced(
    image: &MetadataImage,
    get: &dyn Fn(&str) -> Option<Bytes>,
) -> Result<BTreeSet<String>, String> {
    closure(image.rows::<Tier>().iter(), get)
}

/// The names of a pin's two files, in the order in which a backup writes them.
pub fn pin_names(cluster_id: ClusterId, random: u64) -> [String; 2] {
    let name = PinName { generation: 1, random };
    [name.begun(), name.rows()].map(|it| format!("{cluster_id}/{BACKUPS}/{PINS}/{it}"))
}

/// The content of the second file, unless the broker cannot tell.
pub async fn note_rows(broker: &Broker) -> Option<Bytes> {
    broker.rows_to_pin().await.ok().map(|(pins, _)| pins.encode().into())
}

/// As [`referenced`], for the rows of a pin.
///
/// # Errors
/// Likewise.
pub fn pinned(pin: &[u8], get: &dyn Fn(&str) -> Option<Bytes>) -> Result<BTreeSet<String>, String> {
    closure(Pins::decode(pin).map_err(|it| it.to_string())?.rows.into_iter(), get)
}

fn closure(
    rows: impl Iterator<Item = (TopicIdPartition, Tier)>,
    get: &dyn Fn(&str) -> Option<Bytes>,
) -> Result<BTreeSet<String>, String> {
    let mut names = BTreeSet::new();
    for (id, row) in rows {
        let mut open = Vec::from_iter(row.root);
        while let Some(part) = open.pop() {
            let name = object_name(&part.id, id.partition);
            let bytes = get(&name).ok_or_else(|| format!("{name} is missing"))?;
            let corrupt = |reason| format!("{name} is corrupt: {reason}");
            if part.id.kind == Kind::Data {
                Object::of(&part, bytes).map_err(corrupt)?;
            } else {
                let list = List::of(&part, &bytes).map_err(corrupt)?;
                if !list.is_contiguous() {
                    return Err(format!("{name} has a gap or an overlap"));
                }
                open.extend(list.parts);
            }
            names.insert(name);
        }
    }
    Ok(names)
}
