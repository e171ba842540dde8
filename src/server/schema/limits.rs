//! The bounds on one schema and on one record.

use super::{Error, Result};

/// For a schema with its references, and for a record's values.
pub(super) const MEMORY_MAX: usize = 32 << 20;
pub(super) const JSON_SIZE_MAX: usize = 8 << 20;
pub(super) const REFERENCES_MAX: usize = 100;
/// Of a name with its namespace.
pub(super) const NAME_SIZE_MAX: usize = 1024;

/// An estimate of the memory that a library will allocate, made before it runs.
#[derive(Debug, Default)]
pub(super) struct Budget {
    pub(super) spent: usize,
}

impl Budget {
    /// For parsing this text, in which objects, arrays and items cost far more than their bytes.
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
