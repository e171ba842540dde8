//! Limits of topics and prefixes: setting, lifting and listing them.

use schemars::JsonSchema;
use serde::Serialize;

use super::{ClusterService, Result};
use crate::client::{Admin, ClusterView};
use crate::controller::topic_limits::{ChangeLimits, LimitsChanged, check_replicas};
use crate::metadata::protection::Scope;
use crate::metadata::topic_limits::Limits;
use crate::service::topic_limits::{ListLimits, ListedLimits};
use crate::service::{AclOperation, RequestContext, Resource};
use crate::types::NodeId;

#[derive(Debug, Serialize, JsonSchema)]
pub struct LimitsUpdate {
    pub scope: Scope,
    /// The limits after the request, or those that a dry run would leave.
    pub limits: Limits,
    pub previous: Limits,
    /// How many existing topics the limits apply to.
    pub topic_count: usize,
    pub partition_count: usize,
    /// False in a dry run, and if the limits were set already.
    pub changed: bool,
    pub warnings: Vec<String>,
}

/// The limits that the user of `admin` may see, sorted.
pub async fn listed(admin: &Admin) -> Result<Vec<ListedLimits>> {
    Box::pin(admin.call_enveloped(&ListLimits)).await
}

impl ClusterService {
    pub async fn list_limits(&self, context: &RequestContext) -> Result<Vec<ListedLimits>> {
        self.source.call(context, ListLimits).await
    }

    pub async fn change_limits(
        &self,
        context: &RequestContext,
        request: ChangeLimits,
    ) -> Result<LimitsUpdate> {
        self.policy.authorize(context, AclOperation::Alter, Resource::Cluster)?;
        let LimitsChanged { previous, limits, topic_count, partition_count, warnings } =
            self.source.request(context, &request).await?;
        Ok(LimitsUpdate {
            scope: request.scope,
            limits,
            previous,
            topic_count,
            partition_count,
            changed: limits != previous && !request.dry_run,
            warnings,
        })
    }

    /// Gives the verdict of the limits on the dry run of a move, which does not reach the controller. The partition has
    /// `present` replicas.
    pub(crate) async fn check_move_limits(
        &self,
        context: &RequestContext,
        cluster: &ClusterView,
        (topic, present): (&str, usize),
        target: &[NodeId],
    ) -> Result<()> {
        if target.len() >= present {
            return Ok(());
        }
        let listed = self.list_limits(context).await?.into_iter();
        let limits = listed.filter(|it| it.applies_to(topic)).map(|it| (it.scope, it.limits));
        let running = cluster.brokers.iter().filter(|(_, it)| !it.fenced).map(|(id, _)| *id);
        Ok(check_replicas(&Vec::from_iter(limits), topic, present, target, running)?)
    }
}
