//! Tests record sets from other clusters that are truncated, damaged, or in message formats 0 and
//! 1.

use super::*;
use crate::record::{BatchBuilder, assign_offset, batches, select};

fn batch(offset: Offset, values: &[&str]) -> Vec<u8> {
    let mut builder = BatchBuilder::new(Compression::Gzip);
    values.iter().for_each(|value| builder.push(7, Some(b"k"), Some(value.as_bytes()), &[]));
    let mut batch = builder.build();
    assign_offset(&mut batch, offset, LeaderEpoch(3));
    batch
}

fn message(magic: u8, offset: Offset, attributes: u8, timestamp_ms: i64, value: &[u8]) -> Vec<u8> {
    let sized = |bytes: &[u8]| [&u32::try_from(bytes.len()).unwrap().to_be_bytes(), bytes].concat();
    let time = if magic == 1 { timestamp_ms.to_be_bytes().to_vec() } else { Vec::new() };
    let body = [vec![magic, attributes], time, vec![0xff; 4], sized(value)].concat();
    let mut crc = flate2::Crc::new();
    crc.update(&body);
    [offset.to_be_bytes().to_vec(), sized(&[&crc.sum().to_be_bytes(), &body[..]].concat())].concat()
}

fn compressed(compression: Compression, messages: &[Vec<u8>]) -> Vec<u8> {
    let mut out = Vec::new();
    compression.compress(&messages.concat(), &mut out);
    out
}

fn contents(bytes: &[u8]) -> Vec<(Offset, i64, String)> {
    let mut found = Vec::new();
    for batch in batches(bytes) {
        for record in records(&batch.unwrap(), 1 << 20).unwrap().iter() {
            let record = record.unwrap();
            let value = String::from_utf8(record.value.unwrap().to_vec()).unwrap();
            found.push((record.offset, record.timestamp_ms, value));
        }
    }
    found
}

#[test]
fn formats_alternate_and_keep_their_offsets() {
    let inner = [message(0, 4, 0, 0, b"c"), message(0, 6, 0, 0, b"d")];
    let mut wrong_checksum = compressed(Compression::Lz4, &inner);
    wrong_checksum[6] ^= 0x55;
    let relative = [message(1, 0, 0, 30, b"e"), message(1, 2, 0, 20, b"f")];
    let set = [
        batch(0, &["a"]),
        message(0, 1, 0, 0, b"b"),
        message(0, 6, 3, 0, &wrong_checksum),
        message(1, 12, 1, 30, &compressed(Compression::Gzip, &relative)),
        batch(13, &["g"]),
        message(1, 22, 2 | 8, 99, &compressed(Compression::Snappy, &relative)),
    ];
    let read = ForeignBatches::read(set.concat()[..].into()).unwrap();
    let expected = [
        (0, 7, "a"),
        (1, -1, "b"),
        (4, -1, "c"),
        (6, -1, "d"),
        (10, 30, "e"),
        (12, 20, "f"),
        (13, 7, "g"),
        (20, 99, "e"),
        (22, 99, "f"),
    ];
    assert_eq!(contents(&read.bytes), expected.map(|(at, ms, value)| (at, ms, value.to_owned())));
    assert_eq!(read.converted, 4);
}

#[test]
fn only_whole_and_correct_batches_are_taken() {
    for first in [batch(0, &["a"]), message(1, 0, 0, 5, b"a")] {
        let second = batch(1, &["b"]);
        let set = [&first[..], &second].concat();
        for cut in 0..set.len() {
            let read = ForeignBatches::read(set[..cut].into()).unwrap();
            assert_eq!(contents(&read.bytes).len(), usize::from(cut >= first.len()));
        }
        // The checksum covers neither the offset nor the leader epoch.
        for at in 21..first.len() {
            let mut damaged = set.clone();
            damaged[at] ^= 1;
            assert!(ForeignBatches::read(damaged[..].into()).is_err(), "{at}");
        }
        let read = ForeignBatches::read([&second[..], &first].concat()[..].into()).unwrap();
        assert_eq!(read.bytes, second);
    }
    assert!(ForeignBatches::read(batch(Offset::MAX - 5, &["a"])[..].into()).is_err());
}

#[test]
fn a_compacted_batch_has_no_conflict_and_is_produced_without_gaps() {
    let (whole, other) = (batch(5, &["a", "b", "c"]), batch(5, &["a", "b", "x"]));
    let view = |bytes| Batch::split_first(bytes).unwrap().0;
    let thinned = select(&view(&whole), 1 << 20, |it| it.offset != 6).unwrap().encode(Some(900));
    assert_eq!(first_conflict(&view(&whole), &view(&thinned)), Ok(None));
    assert_eq!(first_conflict(&view(&other), &view(&thinned)), Ok(Some(7)));

    let produced = as_produced(&view(&thinned), (11, 2), 40).unwrap();
    assert_eq!(contents(&produced), [(0, 7, "a".to_owned()), (1, 7, "c".to_owned())]);
    let header = view(&produced).header;
    assert_eq!((header.producer_id, header.last_sequence(), header.attributes), (11, 41, 1));
    view(&produced).check_crc().unwrap();
}
