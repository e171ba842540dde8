//! The stored and sent layouts of metadata, and the choice between them by format level.
//!
//! A batch has the layout of its live type. Up to level 8, rows and some config resources take the form of others, which
//! [`level_8`] converts. A reader accepts both forms.

pub(super) mod features;
pub(super) mod history;
pub(super) mod image;
pub mod level_8;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::MetadataBatch;

impl Serialize for MetadataBatch {
    /// The bytes depend only on the batch, because the digest of the metadata encodes it again.
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        match self.version <= level_8::LEVEL.unsigned_abs() {
            true => Self::serialize(&level_8::write::batch(self), to),
            false => Self::serialize(self, to),
        }
    }
}

impl<'de> Deserialize<'de> for MetadataBatch {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        Self::deserialize(from).map(level_8::read::batch)
    }
}
