//! Hooks and queries with which the simulator checks tiered storage.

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
    /// True if the leader lets a new replica skip these records; false if a replica deletes them.
    pub is_skip: bool,
}

/// A callback that the simulator runs for each eviction by the nodes on this thread.
pub type EvictionCheck = Box<dyn Fn(&Eviction)>;

thread_local! {
    static EVICTION_CHECK: RefCell<Option<EvictionCheck>> = const { RefCell::new(None) };
}

/// Installs `check` as this thread's eviction callback, or removes the callback if `None`.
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
    /// Returns the names of the bucket objects needed to read these records once their local copy is gone. `get` must
    /// return the content of every list object (an index of other objects) that was ever stored.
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

/// A partition's tiered storage state: the version of its object list, its log start offset, and the end offset of its
/// tiered records. `None` if it was never tiered.
pub fn position(image: &MetadataImage, id: TopicIdPartition) -> Option<(u64, Offset, Offset)> {
    super::state_of(image, id).map(|it| (it.row.generation, it.row.start, it.row.end()))
}

/// Whether objects of a deleted topic are still to be removed.
pub fn is_purging(image: &MetadataImage) -> bool {
    !image.rows::<Purge>().is_empty()
}

/// Returns the names of all objects that the tier metadata in `image` refers to.
///
/// # Errors
/// If one of them is missing or corrupt, or a list has a gap.
pub fn referenced(
    image: &MetadataImage,
    get: &dyn Fn(&str) -> Option<Bytes>,
) -> Result<BTreeSet<String>, String> {
    closure(image.rows::<Tier>().iter(), get)
}

/// Returns the names of the two files of a backup pin, in the order in which a backup writes them. A pin keeps the
/// tiered objects that a backup refers to from being deleted.
pub fn pin_names(cluster_id: ClusterId, random: u64) -> [String; 2] {
    let name = PinName { generation: 1, random };
    [name.begun(), name.rows()].map(|it| format!("{cluster_id}/{BACKUPS}/{PINS}/{it}"))
}

/// Returns the encoded tiered storage metadata that a backup stores in its pin, the file that keeps the objects it
/// refers to from being deleted. `None` if the broker cannot provide it.
pub async fn note_rows(broker: &Broker) -> Option<Bytes> {
    broker.rows_to_pin().await.ok().map(|(pins, _)| pins.encode().into())
}

/// Returns the names of all tiered objects that a backup's pin file protects from deletion.
///
/// # Errors
/// If the pin cannot be decoded, an object is missing or corrupt, or a list has a gap.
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
