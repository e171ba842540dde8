//! The bounds on one schema and on one record.

use super::{Error, Result};

/// The memory limit, in bytes, for one schema with its references, and for the decoded values of
/// one record.
pub(super) const MEMORY_MAX: usize = 32 << 20;
pub(super) const JSON_SIZE_MAX: usize = 8 << 20;
pub(super) const REFERENCES_MAX: usize = 100;
/// The size limit of a name, including its namespace, in bytes.
pub(super) const NAME_SIZE_MAX: usize = 1024;

/// A running estimate of the memory that a schema library will allocate. It is charged, and checked
/// against the limit, before the library runs.
#[derive(Debug, Default)]
pub(super) struct Budget {
    pub(super) spent: usize,
}

impl Budget {
    /// Charges the estimated memory for parsing the JSON `text`. Objects, arrays and items cost far
    /// more than their size as text.
    pub(super) fn spend_on_json(&mut self, text: &[u8]) -> Result<()> {
        let size = |byte: &u8| match byte {
            b'{' | b'[' => 700,
            b',' => 64,
            _ => 1,
        };
        self.spend(text.iter().map(size).sum())
    }

    pub(super) fn spend(&mut self, bytes: usize) -> Result<()> {
        self.spent = self.spent.saturating_add(bytes);
        if self.spent > MEMORY_MAX { Err(too_large()) } else { Ok(()) }
    }
}

pub(super) fn too_large() -> Error {
    Error::invalid(format!("needs more than {} MiB of memory", MEMORY_MAX >> 20))
}

pub(super) fn too_deep(depth_max: usize) -> Error {
    Error::invalid(format!("nested more than {depth_max} levels deep"))
}

pub(super) fn check_name_size(size: usize) -> Result<()> {
    if size > NAME_SIZE_MAX {
        return Err(Error::invalid(format!("a name is longer than {NAME_SIZE_MAX} bytes")));
    }
    Ok(())
}

pub(super) fn check_reference_count(count: usize) -> Result<()> {
    if count > REFERENCES_MAX {
        return Err(Error::invalid(format!("more than {REFERENCES_MAX} references")));
    }
    Ok(())
}
