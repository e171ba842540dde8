//! The request with which a node asks whether it was decommissioned, when it receives no metadata that would tell it.

use serde::{Deserialize, Serialize};

use crate::controller::envelope::{Access, Request};
use crate::controller::{DecisionContext, Refusal};
use crate::metadata::{MetadataImage, MetadataRecord};
use crate::protocol::envelope::{Message, Schema};
use crate::types::{NodeId, RaftNodeId};

#[derive(Debug, Serialize, Deserialize)]
pub struct CheckRemoval {
    pub node_id: NodeId,
    pub disk: RaftNodeId,
}

impl Message for CheckRemoval {
    const SCHEMA: Schema = Schema { name: "CheckRemoval", number: 63, version: 1, level: 7 };
}

impl Request for CheckRemoval {
    type Reply = bool;

    fn access(&self) -> Access {
        Access::NodesOnly
    }

    fn is_change(&self) -> bool {
        false
    }

    fn summary(&self) -> String {
        format!("check whether node {} is decommissioned", self.node_id)
    }

    fn decide(
        &self,
        image: &MetadataImage,
        _: &DecisionContext<'_>,
        _: &str,
    ) -> Result<(Vec<MetadataRecord>, bool), Refusal> {
        Ok((Vec::new(), image.is_removed(self.node_id, self.disk)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::testing::Golden;

    #[test]
    fn the_request_matches_its_golden_bytes() {
        Golden::new("removal").with::<CheckRemoval>("CheckRemoval").check();
    }
}
