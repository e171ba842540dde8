//! The connection of an admin command to the service layer.

use super::connect::Connect;
use super::error::Failure;
use super::output::{Output, warn};
use crate::service::RequestContext;
use crate::service::cluster::ClusterService;

pub(super) struct Session {
    pub(super) service: ClusterService,
    pub(super) context: RequestContext,
    pub(super) output: Output,
}

impl Session {
    pub(super) async fn open(connect: &Connect) -> Result<Self, Failure> {
        let (service, context) = ClusterService::remote(connect.client().await?.admin());
        Ok(Self { service, context, output: connect.output })
    }

    /// Call this before reading metadata.
    pub(super) async fn warn_if_stale(&self) {
        warn(self.service.staleness_warning(&self.context).await);
    }
}
