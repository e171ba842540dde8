//! Kafka record batches (format v2): parsing, validation and building.

internals!(kontiki_protocol::record);
pub use kontiki_protocol::record::{
    Batch, BatchBuilder, BatchHeader, Compression, DECOMPRESSED_SIZE_MAX, EndMarker, HEADER_SIZE,
    KeyedRecord, LENGTH_OVERHEAD, ProduceRules, Record, RecordError, Records, Refusal,
    STORED_SIZE_MAX, Selection, Validated, assign_offset, batches, end_marker, records, select,
    set_log_append_time, validate, visit_timestamps, without_records,
};
