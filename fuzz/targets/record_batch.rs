//! Batches of clients. What is accepted can be read to its last record, and thinned out.

#![no_main]

use kontiki_protocol::record::{
    Compression, DECOMPRESSED_SIZE_MAX, ProduceRules, batches, records, select, validate,
    visit_timestamps,
};

/// Length, leader epoch and magic; then the checksum of the rest.
const CHECKSUM_AT: usize = 17;

kontiki_fuzz::target!(DECOMPRESSED_SIZE_MAX + (64 << 20), |input| {
    let Some((flags, batch)) = input.split_first() else { return };
    let mut batch = batch.to_vec();
    // Behind a right length and checksum, most of the time: a fuzzer would not find those.
    if flags & 1 == 0 && batch.len() > CHECKSUM_AT + 4 {
        let length = i32::try_from(batch.len() - 12).expect("inputs are small");
        batch[..8].fill(0);
        batch[8..12].copy_from_slice(&length.to_be_bytes());
        batch[16] = 2;
        let crc = crc32c::crc32c(&batch[CHECKSUM_AT + 4..]);
        batch[CHECKSUM_AT..CHECKSUM_AT + 4].copy_from_slice(&crc.to_be_bytes());
    }
    let codec = Compression::ALL[usize::from(flags >> 1) % Compression::ALL.len()];
    let rules = ProduceRules {
        now_ms: 1_000,
        size_max: 1 << 20,
        record_size_max: 1 << 20,
        by_coordinator: false,
        compacted: flags & 16 != 0,
        log_append_time: flags & 32 != 0,
        timestamp_before_max_ms: i64::MAX,
        timestamp_after_max_ms: i64::MAX,
        compression: (flags & 64 != 0).then(|| (codec, codec.default_level())),
    };
    let accepted = validate(&mut batch, &rules, None).map(|valid| {
        if let Some(rewritten) = valid.rewritten {
            batch = rewritten;
        }
        valid.header.record_count
    });
    for found in batches(&batch).map_while(Result::ok) {
        let read = records(&found, DECOMPRESSED_SIZE_MAX)
            .and_then(|records| records.iter().try_fold(0, |count, record| record.map(|_| count + 1)));
        if let Ok(count) = accepted {
            assert_eq!(read.expect("it was accepted"), count);
        }
        let _ = visit_timestamps(&found, |_, _| ());
        if let Ok(selection) = select(&found, DECOMPRESSED_SIZE_MAX, |record| record.has_value) {
            let kept = selection.encode(Some(5));
            assert!(batches(&kept).all(|batch| batch.is_ok_and(|it| it.check_crc().is_ok())));
        }
    }
});
