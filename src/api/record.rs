//! Record batches v2, Kafka's unit of everything: how to look at one, check one, make one.

internals!(kontiki_protocol::record);
pub use kontiki_protocol::record::{
    Batch, BatchBuilder, BatchHeader, Compression, DECOMPRESSED_SIZE_MAX, EndMarker, HEADER_SIZE,
    KeyedRecord, LENGTH_OVERHEAD, ProduceRules, Record, RecordError, Records, Refusal,
    STORED_SIZE_MAX, Selection, Validated, assign_offset, batches, end_marker, records, select,
    set_log_append_time, validate, visit_timestamps, without_records,
};
