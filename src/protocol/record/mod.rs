//! Record batches v2, Kafka's unit of everything: how to look at one, check one, make one (kafka-protocol.md 3).
//!
//! Batches travel as bytes from socket to file. This module reads fields at fixed offsets, patches the two that a
//! broker owns, and opens the body only for those who ask. Bytes are not trusted: every length is checked, and
//! decompression has a bound.
//!
//! Invariant: no I/O, no clock, and nothing here panics on foreign bytes.

mod batch;
mod builder;
mod compression;
mod decode;
mod encode;
mod error;
mod foreign;
#[cfg(test)]
mod java_framing_test;
mod legacy;
mod marker;
pub mod records;
mod rewrite;
pub mod schema_ids;
mod selection;
pub mod validate;
mod varint;
mod zstd_memory;

pub use batch::set_producer_id;
pub use batch::{
    Batch, BatchHeader, HEADER_SIZE, LENGTH_OVERHEAD, assign_offset, batches, set_log_append_time,
};
pub use builder::BatchBuilder;
pub use compression::Compression;
pub use decode::decompress;
pub use error::{RecordError, Refusal};
pub use foreign::{FOREIGN_OFFSET_MAX, ForeignBatches, as_produced, first_conflict};
pub use marker::{EndMarker, end_marker};
pub use records::{Record, Records, records, visit_timestamps};
pub use selection::{KeyedRecord, Selection, select, without_records};
pub use selection::{gap_batch, has_lost_tombstone_or_marker, with_horizon_only, without_head};
pub use validate::{ProduceRules, Validated, validate};

#[cfg(test)]
mod fuzz_test;
#[cfg(any(test, feature = "testing"))]
pub mod testing;

/// No topic takes larger batches: each has to fit into one frame between brokers.
pub const STORED_SIZE_MAX: usize = 120 << 20;

/// No batch is decompressed to more than this on a broker.
pub const DECOMPRESSED_SIZE_MAX: usize = 128 << 20;
