//! Tests that span several parts of storage, and their fixtures.

mod crash_test;
mod damage_test;
mod flush_test;
mod full_disk_test;
mod fuzz_test;
mod inspect_test;
mod model_test;
mod move_test;
mod ownership_test;
mod producers_test;
mod recovery_test;
mod rename_test;
mod retention_test;
mod roll_test;
mod segments_test;
mod shutdown_test;
mod single_fault_test;
mod start_test;
#[cfg(feature = "long-tests")]
mod start_time_test;
pub(super) mod test_support;
mod transactions_test;
mod truncation_test;
