//! Kontiki's partition logs on disk.
//!
//! An internal crate without a stable interface: programs depend on `kontiki` or `kontiki-client`.

pub mod storage;

use kontiki_control::metadata;
use kontiki_protocol::{codec, protocol, record, types};
