//! Tests of the object formats of tiered storage.

use bytes::Bytes;

use super::*;
use crate::codec::testing::Golden;
use crate::metadata::tier::{Kind, Part};
use crate::record::{Batch, BatchBuilder, Compression, assign_offset};
use crate::storage::Aborted;
use crate::types::{LeaderEpoch, Offset, Uuid};

const FOLDER: Folder = Folder { cluster_id: Uuid([1; 16]), topic_id: Uuid([2; 16]), partition: 3 };

/// Builds a data object with one batch for each offset. Each has one record of the transactional producer 7, with its
/// offset as timestamp.
fn object(
    offsets: std::ops::Range<Offset>,
    value_size: usize,
    aborted: &[Aborted],
) -> (Part, Bytes) {
    let mut object = ObjectBuilder::new(offsets.start, 0);
    for offset in offsets {
        let mut builder = BatchBuilder::new(Compression::None);
        builder.set_producer(7, 0, 0);
        builder.set_transactional(false);
        builder.push(offset, None, Some(&vec![0; value_size]), &[]);
        let mut bytes = builder.build();
        assign_offset(&mut bytes, offset, LeaderEpoch(4));
        object.push(&Batch::split_first(&bytes).unwrap().0, &AbortedRanges::new(aborted));
    }
    object.finish(FOLDER.id(1, 9, Kind::Data), 0).unwrap()
}

#[test]
fn any_changed_or_missing_byte_of_an_object_or_a_list_is_found() {
    let (part, bytes) = object(5..8, 3, &[]);
    let list = List { start: 5, parts: vec![part], ..List::default() };
    let listed = list.encode();
    let root = list.summary(FOLDER.id(1, 9, Kind::Root), &listed).unwrap();
    assert_eq!(
        (root.base, root.end, root.max_timestamp_ms, root.epochs),
        (5, 8, 7, [LeaderEpoch(4); 2])
    );
    let is_object = |bytes: &[u8]| Object::of(&part, Bytes::copy_from_slice(bytes)).is_ok();
    let is_list = |bytes: &[u8]| List::of(&root, bytes).is_ok();
    for (sound, is_sound) in
        [(&bytes[..], &is_object as &dyn Fn(&[u8]) -> bool), (&listed, &is_list)]
    {
        assert!(is_sound(sound));
        for at in 0..sound.len() {
            let mut damaged = sound.to_vec();
            damaged[at] ^= 1;
            assert!(!is_sound(&damaged) && !is_sound(&sound[..at]), "{at}");
        }
    }
    assert!(!is_object(&object(8..11, 3, &[]).1));
}

#[test]
fn a_block_has_the_aborted_transactions_of_its_batches_wherever_their_markers_are() {
    let aborted =
        Aborted { producer_id: 7, first_offset: 2, last_offset: 100, last_stable_offset: 2 };
    let (part, bytes) = object(0..5, BLOCK_SIZE * 2 / 5, &[aborted]);
    let object = Object::of(&part, bytes).unwrap();
    let counts = object.blocks().map(|(_, it)| it.within(0..Offset::MAX).len());
    assert_eq!(Vec::from_iter(counts), [0, 1, 1]);
}

#[test]
fn a_restored_object_has_restored_producers_and_the_first_epoch() {
    let aborted =
        Aborted { producer_id: 7, first_offset: 1, last_offset: 9, last_stable_offset: 1 };
    let (part, bytes) = object(0..2, 3, &[aborted]);
    let restored = Object::of(&part.restored(), bytes).unwrap();
    let (copy, bytes) = restored.copy(0, 2).finish(FOLDER.id(2, 9, Kind::Data), 0).unwrap();
    for object in [restored, Object::of(&copy, bytes).unwrap()] {
        let (bytes, aborted) = object.blocks().next().unwrap();
        let of = |it: Batch<'_>| {
            (it.header.producer_id, it.header.leader_epoch.0, it.check_crc().is_ok())
        };
        let found = Vec::from_iter(crate::record::batches(bytes).flatten().map(of));
        assert_eq!(found, [(7 | 1 << 62, 0, true); 2]);
        assert_eq!(aborted.within(0..2)[0].producer_id, 7 | 1 << 62);
    }
}

#[test]
fn a_slice_of_a_block_has_whole_batches_within_its_limits() {
    let (part, bytes) = object(10..14, 3, &[]);
    let size = usize::try_from(part.size).unwrap();
    let index = Index::of(&part, &bytes[size..]).unwrap();
    let block = Block::of(&index.blocks[0], &bytes[..size]).unwrap().unwrap();
    let next =
        |offsets, size_max, at_least_one| block.slice(offsets, size_max, at_least_one).next_offset;
    assert_eq!([next(11..13, size, false), next(11..99, size / 2, false)], [13, 13]);
    assert_eq!(
        [next(11..99, 1, false), next(11..99, 1, true), next(11..11, size, true)],
        [11, 12, 11]
    );
    let mut read = Vec::new();
    block.slice(13..99, size, true).read_into(&mut read).unwrap();
    assert_eq!(read, bytes[size / 4 * 3..size]);
}

#[test]
fn only_names_that_tiered_storage_writes_are_its_own() {
    let id = FOLDER.id(12, 255, Kind::Root);
    let name = "roots/000000000012-00000000000000ff.root";
    assert_eq!(object_name(&id, 3), format!("{FOLDER}/{name}"));
    assert_eq!(FOLDER.identify(name), Some((id, true)));
    assert_eq!(FOLDER.identify(&format!("{name}#1f")), Some((id, false)));
    for other in
        [&format!("{name}.bak"), &name.replace("roots", "data"), "roots/12-ff.root", "notes.txt"]
    {
        assert_eq!(FOLDER.identify(other), None, "{other}");
    }
}

#[test]
fn lists_and_indexes_match_their_golden_bytes() {
    Golden::new("tier-objects")
        .with::<List>("List")
        .with::<Index>("Index")
        .with::<Pins>("Pins")
        .check();
}
