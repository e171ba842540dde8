//! What the simulator sees of tiered storage.

use std::collections::BTreeSet;

use bytes::Bytes;

use crate::broker::Broker;
use crate::metadata::MetadataImage;
use crate::metadata::tier::{Kind, Purge, Tier};
use crate::storage::remote::{BACKUPS, List, Object, PINS, PinName, Pins, object_name};
use crate::types::{ClusterId, Offset, TopicIdPartition};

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
