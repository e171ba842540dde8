//! Tests that compressed batches which only Java's decoders can read are accepted, and are stored in a form
//! that every client can read.

use std::io::Write;

use super::encode::Encoder;
use super::{
    Batch, BatchBuilder, BatchHeader, Compression, HEADER_SIZE, ProduceRules, Refusal, validate,
};

const RULES: ProduceRules = ProduceRules {
    now_ms: 0,
    size_max: u32::MAX,
    record_size_max: u32::MAX,
    by_coordinator: false,
    compacted: false,
    log_append_time: false,
    timestamp_before_max_ms: 1,
    timestamp_after_max_ms: 1,
    compression: None,
};

fn plain_batch(value_size: usize) -> Vec<u8> {
    let mut builder = BatchBuilder::new(Compression::None);
    builder.push(0, None, Some(&vec![7; value_size]), &[]);
    builder.build()
}

fn compress(compression: Compression, body: &[u8]) -> Vec<u8> {
    let mut encoder = Encoder::new(compression, compression.default_level(), Vec::new()).unwrap();
    encoder.write_all(body).unwrap();
    encoder.finish().unwrap()
}

/// Returns the batch body that a leader stores when it receives the header of `plain` with the
/// compressed `body`.
fn stored(plain: &[u8], compression: Compression, body: &[u8]) -> Result<Vec<u8>, Refusal> {
    let mut bytes = [&plain[..HEADER_SIZE], body].concat();
    let mut header = BatchHeader::parse(plain).unwrap();
    header.set_compression(compression);
    header.write(&mut bytes);
    let bytes = validate(&mut bytes, &RULES, None)?.rewritten.unwrap_or(bytes);
    let (batch, _) = Batch::split_first(&bytes).unwrap();
    batch.check_crc().unwrap();
    Ok(batch.body().to_vec())
}

#[test]
fn concatenated_xerial_streams_become_one() {
    let plain = plain_batch(100);
    let body = &plain[HEADER_SIZE..];
    let snappy = |part: &[u8]| compress(Compression::Snappy, part);
    for cut in [0, 1, 50, body.len()] {
        let streams = [snappy(&body[..cut]), snappy(&body[cut..])].concat();
        assert_eq!(stored(&plain, Compression::Snappy, &streams), Ok(snappy(body)), "{cut}");
        assert!(stored(&plain, Compression::Snappy, &streams[..streams.len() - 1]).is_err());
    }
}

#[test]
fn a_wrong_lz4_content_checksum_is_dropped_but_a_wrong_block_checksum_is_refused() {
    for value_size in [1, 65_525, 300_000] {
        let plain = plain_batch(value_size);
        let body = &plain[HEADER_SIZE..];
        let mut encoder = lz4::EncoderBuilder::new()
            .block_mode(lz4::BlockMode::Independent)
            .block_size(lz4::BlockSize::Max256KB)
            .block_checksum(lz4::liblz4::BlockChecksum::BlockChecksumEnabled)
            .checksum(lz4::ContentChecksum::ChecksumEnabled)
            .build(Vec::new())
            .unwrap();
        encoder.write_all(body).unwrap();
        let frame = encoder.finish().0;
        assert_eq!(stored(&plain, Compression::Lz4, &frame).unwrap(), frame);
        let flipped = |from_end: usize| {
            let mut damaged = frame.clone();
            damaged[frame.len() - from_end] ^= 1;
            stored(&plain, Compression::Lz4, &damaged)
        };
        assert_eq!(flipped(1), Ok(compress(Compression::Lz4, body)));
        assert!(flipped(9).is_err());
    }
}
