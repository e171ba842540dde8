//! Records the last scheduled backup.

use serde::{Deserialize, Serialize};

use crate::controller::envelope::{Access, Request};
use crate::controller::{DecisionContext, Refusal};
use crate::metadata::tier::LastBackup;
use crate::metadata::{MetadataImage, MetadataRecord};
use crate::protocol::envelope::{Message, Schema};

/// A request to record the last scheduled backup in the metadata. It replaces the stored one even if its generation
/// (sequence number) is lower, because an emptied backup folder counts from 1 again.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct NoteBackup(pub LastBackup);

impl Message for NoteBackup {
    const SCHEMA: Schema = Schema { name: "NoteBackup", number: 20, version: 1, level: 7 };
}

impl Request for NoteBackup {
    type Reply = ();

    fn access(&self) -> Access {
        Access::NodesOnly
    }

    fn is_change(&self) -> bool {
        true
    }

    fn summary(&self) -> String {
        format!("record generation {} of the scheduled backups", self.0.generation)
    }

    fn decide(
        &self,
        _: &MetadataImage,
        context: &DecisionContext<'_>,
        _: &str,
    ) -> Result<(Vec<MetadataRecord>, ()), Refusal> {
        Ok((vec![MetadataRecord::put_row(&context.defaults.cluster_id, &self.0)], ()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::testing::Golden;
    use crate::metadata::tier::BucketFault;

    #[test]
    fn the_duties_match_their_golden_bytes() {
        Golden::new("tier-duties")
            .with::<NoteBackup>("NoteBackup")
            .with::<BucketFault>("BucketFault")
            .check();
    }
}
