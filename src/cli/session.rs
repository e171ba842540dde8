//! What an admin command needs to call the cluster: a `ClusterService` over a client connection, and the output format.

use super::connect::Connect;
use super::error::Failure;
use super::output::{Output, warn};
use crate::client::Client;
use crate::cluster::ClusterService;
use crate::service::RequestContext;

pub(super) struct Session {
    pub(super) service: ClusterService,
    pub(super) context: RequestContext,
    pub(super) output: Output,
}

impl Session {
    pub(super) async fn open(connect: &Connect) -> Result<Self, Failure> {
        Ok(Self::over(&connect.client().await?, connect.output))
    }

    pub(super) fn over(client: &Client, output: Output) -> Self {
        let (service, context) = ClusterService::remote(client.admin());
        Self { service, context, output }
    }

    /// Warns if the broker's metadata may be stale, and returns true if so. Call it before reading
    /// metadata.
    pub(super) async fn warn_if_stale(&self) -> bool {
        let warning = self.service.staleness_warning(&self.context).await;
        warn(&warning);
        warning.is_some()
    }
}
