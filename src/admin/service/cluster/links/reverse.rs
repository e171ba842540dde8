//! Turns a link around: its source becomes a mirror of this cluster.

use std::collections::{BTreeMap, BTreeSet};

use super::Calls;
use super::create::{LinkPlan, NewLink, Reversed, invalid};
use crate::broker::link::status::LinkStatus;
use crate::link::copied_settings;
use crate::link::source::SourceAcls;
use crate::metadata::link::{LinkOptions, MirrorState};
use crate::metadata::security::{AclBinding, AclFilter};
use crate::protocol::ErrorCode;
use crate::service::cluster::acls::AclChange;
use crate::service::cluster::{ClusterService, Result, refused};
use crate::service::{AclOperation, RequestContext};

/// The ACLs of a cluster that a link with these options would copy.
async fn selected_acls(calls: Calls<'_>, options: &LinkOptions) -> Result<BTreeSet<AclBinding>> {
    let known = match Box::pin(calls.admin.describe_acls(AclFilter::ANY)).await {
        Err(error) if error.lacks_security() => Vec::new(),
        acls => acls?,
    };
    Ok(copied_settings::acls(SourceAcls { known, unknown: 0 }, options).0)
}

/// The ACLs at the old source that were revoked here. Each ACL that only the old source has gets a warning.
async fn revoked_acls(
    (here, there): (Calls<'_>, Calls<'_>),
    status: LinkStatus,
    warnings: &mut Vec<String>,
) -> Result<Vec<AclBinding>> {
    if !status.options.syncs_acls {
        return Ok(Vec::new());
    }
    let (kept, mut revoked) =
        (selected_acls(here, &status.options).await?, BTreeSet::from_iter(status.revoked_acls));
    let old = selected_acls(there, &status.options).await?;
    revoked.retain(|it| old.contains(it));
    warnings.extend(old.difference(&kept).map(|it| {
        let (permission, operation, kind) =
            (it.permission.name(), it.operation.name(), it.resource_type.name());
        let fate = match revoked.contains(it) {
            true => "was revoked here, and is removed at the old source",
            false => "was never copied here, and stays at the old source",
        };
        format!(
            "the ACL {permission} {} {operation} on {kind} {:?} {fate}",
            it.principal, it.resource_name
        )
    }));
    Ok(Vec::from_iter(revoked))
}

impl ClusterService {
    /// Makes the link's source, which `other` is connected to, a mirror of this cluster, and deletes the link here.
    /// `settings` say how the source reaches this cluster.
    pub async fn reverse_link(
        &self,
        context: &RequestContext,
        (other, other_context): (&Self, &RequestContext),
        NewLink { name, mut settings, sets_aside, .. }: NewLink,
        dry_run: bool,
    ) -> Result<LinkPlan> {
        let calls = self.link_calls(context, AclOperation::Alter, &name).await?;
        let status = calls.status().await?;
        if !status.is_cut_over || status.mirrors.iter().any(|it| it.state != MirrorState::Stopped) {
            let message = format!(
                "first run `kontiki link promote {name}` or `kontiki link failover {name}` for all topics"
            );
            return Err(refused(ErrorCode::InvalidRequest, message));
        }
        let there = other.link_calls(other_context, AclOperation::Alter, &name).await?;
        let id_of = |view: &crate::client::ClusterView| {
            view.cluster_id.map(|it| it.to_string()).unwrap_or_default()
        };
        let (own_id, other_id) =
            (id_of(&*calls.admin.refresh().await?), id_of(&*there.admin.refresh().await?));
        if other_id != status.source_cluster_id {
            return Err(invalid(format!(
                "{} is cluster {other_id}, and the link's source is {}",
                status.servers, status.source_cluster_id
            )));
        }
        let mut reverses = BTreeMap::new();
        for mirror in &status.mirrors {
            let new = || Reversed { cut_over_offsets: Vec::new(), cut_over_ms: mirror.current_ms };
            let topic = reverses.entry(mirror.name.topic.to_string()).or_insert_with(new);
            topic.cut_over_offsets.extend(mirror.cut_over.as_ref().map(|it| it.offset));
            topic.cut_over_ms = topic.cut_over_ms.min(mirror.current_ms);
        }
        let topics: Vec<_> = reverses.keys().cloned().collect();
        for (id, end) in calls.ends(&topics).await? {
            if end.is_err_and(|it| it.code == ErrorCode::InconsistentTopicId) {
                // It was created again, so it does not continue at any offset.
                reverses.entry(id.topic.to_string()).and_modify(|it| it.cut_over_offsets.clear());
            }
        }
        let options = LinkOptions { adopts_acls: true, ..status.options };
        settings.configs = options.settings().into_iter().chain(settings.configs).collect();
        (settings.topics, settings.exclude_topics, settings.groups) =
            (Some(options.topics), Some(options.excluded_topics), Some(options.groups));
        let mut plan = match there.status().await {
            // An earlier attempt came this far.
            Ok(known) if known.source_cluster_id == own_id && !known.is_cut_over => LinkPlan {
                name: name.clone(),
                source: known.servers,
                source_cluster_id: own_id,
                dry_run,
                ..LinkPlan::default()
            },
            _ => {
                let new = NewLink { name: name.clone(), settings, reverses, sets_aside };
                Box::pin(other.create_link(other_context, new, dry_run)).await?
            }
        };
        // The new link has adopted the ACLs that both clusters have, so it follows every later removal.
        let acls =
            Box::pin(revoked_acls((calls, there), calls.status().await?, &mut plan.warnings))
                .await?;
        if !dry_run {
            let change = AclChange {
                acls,
                changed: false,
                opens_resources: false,
                warnings: BTreeSet::new(),
            };
            Box::pin(other.remove_acls(other_context, change)).await?;
            // The mirrors refuse writes themselves, and a fence would outlast the next promotion.
            calls.set_fence(&topics, false).await?;
            self.delete_link(context, &name, false).await?;
        }
        Ok(plan)
    }
}
