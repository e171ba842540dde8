//! The request with which a reader learns how far the metadata log has got.

use serde::{Deserialize, Serialize};

use super::envelope::{Access, Request};
use super::{DecisionContext, Refusal};
use crate::metadata::{MetadataImage, MetadataRecord};
use crate::protocol::envelope::{Message, Schema};

/// See [`ControllerRequest::read_barrier`](super::ControllerRequest::read_barrier).
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct ReadBarrier;

impl Message for ReadBarrier {
    /// At level 8 it is sent as an empty `AlterConfigs`.
    const SCHEMA: Schema = Schema { name: "ReadBarrier", number: 200, version: 1, level: 8 };
}

impl Request for ReadBarrier {
    type Reply = ();

    fn access(&self) -> Access {
        Access::AnyClient
    }

    fn is_change(&self) -> bool {
        false
    }

    fn summary(&self) -> String {
        "read the index of the metadata".to_owned()
    }

    fn decide(
        &self,
        _: &MetadataImage,
        _: &DecisionContext<'_>,
        _: &str,
    ) -> Result<(Vec<MetadataRecord>, ()), Refusal> {
        Ok((Vec::new(), ()))
    }
}
