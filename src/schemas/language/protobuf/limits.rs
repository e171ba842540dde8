//! Limits on the size and complexity of one Protobuf schema, including its imports.

use std::cell::Cell;

use super::Result;

pub(super) const IMPORTS_MAX: usize = 200;
const NAME_SIZE_MAX: usize = 1024;
const OUTPUT_SIZE_MAX: usize = 1 << 20;
const DEPTH_MAX: usize = 40;
const COST_MAX: usize = 96 << 20;

/// A running estimate of the bytes allocated or hashed for one schema. It never decreases, so its limit
/// bounds CPU time as well as memory.
#[derive(Default)]
pub(super) struct Budget(Cell<usize>);

impl Budget {
    pub(super) fn spend(&self, bytes: usize) -> Result<()> {
        self.0.set(self.0.get().saturating_add(bytes));
        ensure!(self.0.get() <= COST_MAX, "the schema and its imports are too large");
        Ok(())
    }
}

pub(super) fn check_name_size(size: usize) -> Result<()> {
    ensure!(size <= NAME_SIZE_MAX, "a name is longer than {NAME_SIZE_MAX} bytes");
    Ok(())
}

pub(super) fn check_output_size(size: usize) -> Result<()> {
    ensure!(size <= OUTPUT_SIZE_MAX, "the schema is over 1 MiB when printed or serialized");
    Ok(())
}

pub(super) fn deeper(depth: usize) -> Result<usize> {
    ensure!(depth < DEPTH_MAX, "nested more than {DEPTH_MAX} levels deep");
    Ok(depth + 1)
}
