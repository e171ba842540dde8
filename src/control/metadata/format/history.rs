//! The ways in which stored metadata depends on the format level at which it was written.
//!
//! Old logs and snapshots are replayed for good, so these rules cover every level, also those below
//! [`FORMAT_LEVEL_MIN`](crate::metadata::FORMAT_LEVEL_MIN).

use super::image::SnapshotV9;
use super::level_8;
use crate::codec;
use crate::metadata::{
    AbsenceReason, FORMAT_LEVEL_MAX, MetadataBatch, MetadataImage, MetadataRecord, PartitionImage,
};
use crate::protocol::envelope::{Form, Schema};
use crate::types::NodeId;

impl MetadataImage {
    /// [`MetadataImage::is_unverified`] for replay. At level 1, `last_known_elr` holds the last leader instead.
    pub(in crate::metadata) fn was_unverified(&self, state: &PartitionImage, node: NodeId) -> bool {
        self.format_level() >= 2 && self.is_unverified(state, node)
    }

    /// Whether the replicas may last have run below level 8, where each applied retention by itself. A migration ends at
    /// level 8.
    pub(crate) fn may_be_migrated(&self) -> bool {
        self.format_level() <= 8
    }

    /// The layout in which the nodes of this cluster send messages.
    pub fn form(&self) -> Form {
        Form::at(self.format_level())
    }

    /// The version and the body of this image's snapshot. Each level has its own version, which the binaries of lower
    /// levels refuse.
    pub(in crate::metadata) fn snapshot_body(&self) -> (u16, Vec<u8>) {
        let level = self.format_level().min(FORMAT_LEVEL_MAX);
        let body = match level <= level_8::LEVEL {
            true => codec::encode(&level_8::write::snapshot(self)),
            false => codec::encode(&SnapshotV9::freeze(self)),
        };
        (snapshot_version(level), body)
    }

    /// The error gives the reason.
    pub(in crate::metadata) fn from_snapshot_body(
        version: u16,
        body: &[u8],
    ) -> Result<Self, String> {
        if version <= snapshot_version(level_8::LEVEL) {
            return level_8::read::snapshot(version, body);
        }
        let stored = codec::decode::<SnapshotV9>("image", body, body.len() as u64);
        stored.map_err(|error| error.to_string())?.thaw()
    }
}

/// The reason of the absence that `record` of `batch` begins. Up to level 8 the `summary` of its request decides, because
/// a snapshot keeps nothing else.
pub(in crate::metadata) fn absence_reason(
    batch: &MetadataBatch,
    record: &MetadataRecord,
    summary: &str,
) -> AbsenceReason {
    match record {
        _ if batch.version <= level_8::LEVEL.unsigned_abs() => {
            level_8::read::absence_reason(summary)
        }
        MetadataRecord::RegisterBroker(_) => AbsenceReason::Registered,
        _ => AbsenceReason::Fenced,
    }
}

/// Level 1 had the versions 1 to 4.
pub(in crate::metadata) const fn snapshot_version(level: i16) -> u16 {
    level.unsigned_abs() + 3
}

/// Checks that metadata at format level `level` can hold a row of this kind. The error gives the reason.
pub(in crate::metadata) fn check_row_level(schema: &Schema, level: i16) -> Result<(), String> {
    let Schema { name, level: needed, .. } = *schema;
    if needed > level {
        return Err(format!(
            "{name} needs format level {needed} and the cluster is at level {level}"
        ));
    }
    Ok(())
}
