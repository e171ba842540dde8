//! Confirms the losses that the cluster has recorded.

use schemars::JsonSchema;
use serde::Serialize;

use super::{ClusterService, Result};
use crate::controller::losses::ConfirmLosses;
use crate::service::{AclOperation, RequestContext, Resource};

#[derive(Debug, Serialize, JsonSchema)]
pub struct LossConfirmation {
    /// The number of losses that were unconfirmed.
    pub count: usize,
    /// The first 100 of them, oldest first.
    pub losses: Vec<String>,
    /// False in a dry run.
    pub confirmed: bool,
}

impl ClusterService {
    /// Ends the condition `data-lost`.
    pub async fn confirm_losses(
        &self,
        context: &RequestContext,
        dry_run: bool,
    ) -> Result<LossConfirmation> {
        self.policy.authorize(context, AclOperation::Alter, Resource::Cluster)?;
        let found = self.source.request(context, &ConfirmLosses { dry_run }).await?;
        let losses = found.first.iter().map(ToString::to_string).collect();
        Ok(LossConfirmation { count: found.count, losses, confirmed: !dry_run })
    }
}
