//! The state of a rolling upgrade, and its finalisation.

use schemars::JsonSchema;
use serde::Serialize;

use super::{ClusterService, Error, Result};
use crate::metadata::FORMAT_LEVEL_MAX;
use crate::service::{AclOperation, RequestContext, Resource};
use crate::types::NodeId;

#[derive(Debug, Serialize, JsonSchema)]
pub struct UpgradeStatus {
    pub level: i16,
    pub newest_level: i16,
    pub can_finalize: bool,
    pub blocked_by: Option<String>,
    pub nodes: Vec<NodeLevels>,
    #[serde(skip)]
    pub warning: Option<String>,
}

#[derive(Debug, Serialize, JsonSchema)]
pub struct NodeLevels {
    node_id: NodeId,
    min_level: Option<i16>,
    max_level: Option<i16>,
    state: &'static str,
}

#[derive(Debug, Serialize, JsonSchema)]
pub struct Finalization {
    pub previous_level: i16,
    pub level: i16,
    dry_run: bool,
}

impl ClusterService {
    pub async fn upgrade_status(&self, context: &RequestContext) -> Result<UpgradeStatus> {
        let admin = self.admin_for(context, AclOperation::Describe, Resource::Cluster).await?;
        let warning = self.staleness_warning(context).await;
        let levels = admin.format_levels().await?;
        let (level, newest_level) = (levels.finalized, levels.newest().max(FORMAT_LEVEL_MAX));
        let blocked_by = if warning.is_some() && level < newest_level {
            warning.clone()
        } else {
            match admin.finalize_format(&levels, newest_level, true).await {
                Ok(()) => None,
                Err(Error::Refused(refusal)) => Some(refusal.message),
                Err(error) => return Err(error),
            }
        };
        let nodes = levels.supported.iter().map(|(&node_id, supported)| NodeLevels {
            node_id,
            min_level: supported.as_ref().map(|it| *it.start()),
            max_level: supported.as_ref().map(|it| *it.end()),
            state: match supported {
                Some(supported) if supported.contains(&newest_level) => "up to date",
                Some(_) => "needs upgrade",
                None => "unreachable",
            },
        });
        let can_finalize = level < newest_level && blocked_by.is_none();
        Ok(UpgradeStatus {
            level,
            newest_level,
            can_finalize,
            blocked_by,
            nodes: nodes.collect(),
            warning,
        })
    }

    /// Raises the cluster's format level, which enables the features of a newer release, to `level` or to the newest.
    pub async fn finalize_upgrade(
        &self,
        context: &RequestContext,
        level: Option<i16>,
        dry_run: bool,
    ) -> Result<Finalization> {
        let admin = self.admin_for(context, AclOperation::Alter, Resource::Cluster).await?;
        let levels = admin.format_levels().await?;
        let level = level.unwrap_or(levels.newest().max(FORMAT_LEVEL_MAX));
        admin.finalize_format(&levels, level, dry_run).await?;
        Ok(Finalization { previous_level: levels.finalized, level, dry_run })
    }
}
