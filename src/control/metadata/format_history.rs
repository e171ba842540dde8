//! The ways in which stored metadata depends on the format level at which it was written.
//!
//! Old logs and snapshots are replayed for good, so these rules cover every level, also those below
//! [`FORMAT_LEVEL_MIN`](super::FORMAT_LEVEL_MIN).

use super::{FORMAT_LEVEL_MAX, MetadataImage, PartitionImage};
use crate::protocol::envelope::Schema;
use crate::types::NodeId;

impl MetadataImage {
    /// [`MetadataImage::is_unverified`] for replay. At level 1, `last_known_elr` holds the last leader instead.
    pub(super) fn was_unverified(&self, state: &PartitionImage, node: NodeId) -> bool {
        self.format_level() >= 2 && self.is_unverified(state, node)
    }

    /// Whether the replicas may last have run below level 8, where each applied retention by itself. A migration ends at
    /// level 8.
    pub(crate) fn may_be_migrated(&self) -> bool {
        self.format_level() <= 8
    }

    /// The version of this image's snapshot. All levels write one layout, but each under its own version, which the
    /// binaries of lower levels refuse.
    pub(super) fn snapshot_version(&self) -> u16 {
        self.format_level().min(FORMAT_LEVEL_MAX).unsigned_abs() + 3
    }
}

/// Checks that metadata at format level `level` can hold a row of this kind. The error gives the reason.
pub(super) fn check_row_level(schema: &Schema, level: i16) -> Result<(), String> {
    let Schema { name, level: needed, .. } = *schema;
    if needed > level {
        return Err(format!(
            "{name} needs format level {needed} and the cluster is at level {level}"
        ));
    }
    Ok(())
}
