//! Builds record batches and legacy messages as Kafka stores them. In batches, each word of `words` is one record's
//! key and value.

use kontiki_protocol::record::{
    BatchBuilder, BatchHeader, Compression, EndMarker, without_records,
};
use kontiki_protocol::types::time::wall_ms;

use crate::harness::kafka::sized;

fn build(mut builder: BatchBuilder, words: &str) -> Vec<u8> {
    for word in words.split(' ').map(str::as_bytes) {
        builder.push(wall_ms(), Some(word), Some(word), &[]);
    }
    builder.build()
}

pub(super) fn plain(words: &str) -> Vec<u8> {
    compressed(Compression::None, words)
}

pub(super) fn compressed(compression: Compression, words: &str) -> Vec<u8> {
    build(BatchBuilder::new(compression), words)
}

pub(super) fn idempotent(producer_id: i64, epoch: i16, sequence: i32, words: &str) -> Vec<u8> {
    let mut builder = BatchBuilder::new(Compression::None);
    builder.set_producer(producer_id, epoch, sequence);
    build(builder, words)
}

/// Builds the first transactional batch of a producer, with sequence number 0.
pub(super) fn transactional(producer_id: i64, epoch: i16, words: &str) -> Vec<u8> {
    let mut builder = BatchBuilder::new(Compression::None);
    builder.set_producer(producer_id, epoch, 0);
    builder.set_transactional(false);
    build(builder, words)
}

pub(super) fn marker(producer_id: i64, epoch: i16, commits: bool) -> Vec<u8> {
    EndMarker { commits, coordinator_epoch: 40 }.batch(producer_id, epoch, wall_ms())
}

/// Removes the records from a batch, as a log cleaner does when it keeps the header of a producer's last batch.
pub(super) fn emptied(batch: &[u8]) -> Vec<u8> {
    without_records(&BatchHeader::parse(batch).unwrap())
}

/// Builds a legacy message of format 0 or 1, without a key.
pub(super) fn message(magic: u8, offset: i64, codec: Compression, value: &[u8]) -> Vec<u8> {
    let time = if magic == 1 { wall_ms().to_be_bytes().to_vec() } else { Vec::new() };
    let body = [vec![magic, codec as u8], time, vec![0xff; 4], sized(value)].concat();
    let mut crc = flate2::Crc::new();
    crc.update(&body);
    [offset.to_be_bytes().to_vec(), sized(&[&crc.sum().to_be_bytes(), &body[..]].concat())].concat()
}

/// Builds a compressed legacy wrapper message whose records start at offset `first`. Format 0 gets the wrong LZ4
/// header checksum of Kafka before 0.10.
pub(super) fn wrapper(magic: u8, first: i64, codec: Compression, words: &str) -> Vec<u8> {
    use std::io::Write;

    let offsets = (if magic == 0 { first } else { 0 })..;
    let inner: Vec<_> = offsets
        .zip(words.split(' '))
        .map(|(offset, word)| message(magic, offset, Compression::None, word.as_bytes()))
        .collect();
    let value = match codec {
        Compression::Lz4 => {
            let mut encoder = lz4::EncoderBuilder::new();
            let encoder = encoder.block_mode(lz4::BlockMode::Independent);
            let mut encoder = encoder.build(Vec::new()).unwrap();
            encoder.write_all(&inner.concat()).unwrap();
            let mut frame = encoder.finish().0;
            if magic == 0 {
                frame[6] = xxhash_rust::xxh32::xxh32(&frame[..6], 0).to_le_bytes()[1];
            }
            frame
        }
        Compression::Gzip => {
            let mut encoder = flate2::write::GzEncoder::new(Vec::new(), Default::default());
            encoder.write_all(&inner.concat()).unwrap();
            encoder.finish().unwrap()
        }
        other => panic!("no wrapper with {other:?}"),
    };
    message(magic, first + i64::try_from(inner.len()).unwrap() - 1, codec, &value)
}
