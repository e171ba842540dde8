//! Reverses a cluster link: its source becomes a mirror of this cluster.

use std::collections::BTreeSet;

use super::create::{LinkPlan, NewLink, Reversed, invalid};
use super::divergence::{Rejoining, cut_overs};
use super::{Calls, refusal};
use crate::broker::link::status::LinkStatus;
use crate::client::ClusterView;
use crate::controller::link::{ChangeLink, LinkChange};
use crate::link::plan::is_copied_acl;
use crate::metadata::InternalTopic;
use crate::metadata::link::{LinkOptions, MirrorState};
use crate::metadata::security::{AclBinding, AclFilter};
use crate::protocol::ErrorCode;
use crate::service::{AclOperation, RequestContext};
use crate::types::text::count;
use crate::{ClusterService, Error, Result, refused};

/// The ACLs of a cluster that a link with these options would copy.
async fn selected_acls(calls: Calls<'_>, options: &LinkOptions) -> Result<BTreeSet<AclBinding>> {
    let known = match Box::pin(calls.admin.describe_acls(AclFilter::ANY)).await {
        Err(error) if error.lacks_security() => Vec::new(),
        acls => acls?,
    };
    Ok(known.into_iter().filter(|it| is_copied_acl(it, options)).collect())
}

/// Returns the ACLs that the old source still has although they were revoked in this cluster. Adds a warning for
/// each ACL that only the old source has.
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

/// Returns a warning that lists this cluster's topics which the reversed link will not mirror, because they
/// are not in `followed`.
fn left_behind(own: &ClusterView, followed: &BTreeSet<String>, link: &str) -> Option<String> {
    let is_left = |name: &&str| InternalTopic::of_name(name).is_none() && !followed.contains(*name);
    let left = Vec::from_iter(own.topics.keys().map(String::as_str).filter(is_left));
    (!left.is_empty()).then(|| {
        format!(
            "the new link does not select {} here, which will not go back: {:.500}; \
             to add one, run `kontiki link alter {link}` at the old source",
            count(left.len(), "topic"),
            left.join(", ")
        )
    })
}

/// Marks a message from the old source, in which "here" and "this cluster" do not mean the local cluster.
fn attribute_to_old_source(text: &mut String) {
    text.insert_str(0, "the old source says: ");
}

impl ClusterService {
    /// Resumes an interrupted reversal on the old source, which already has the new link: turns the remaining
    /// topics into mirrors.
    async fn continue_reversal(
        &self,
        context: &RequestContext,
        known: LinkStatus,
        NewLink { name, mut reverses, on_divergence, .. }: NewLink,
        dry_run: bool,
    ) -> Result<LinkPlan> {
        let calls = self.link_calls(context, AclOperation::Alter, &name).await?;
        for it in &known.mirrors {
            reverses.remove(&*it.name.topic);
        }
        let mut rest = Box::pin(Rejoining::plan(calls.admin, &reverses, on_divergence)).await?;
        if known.is_paused {
            rest.problems.push(format!("link {name} is paused here; resume it first"));
        }
        if !dry_run {
            if !rest.problems.is_empty() {
                return Err(refusal(&format!("link {name} was not reversed"), &rest.problems));
            }
            rest.rewind_groups(calls.admin).await?;
            let change = LinkChange::Alter { access: None, options: known.options };
            self.change_link(context, rest.request(&name, change, false)).await?;
            let problems = calls.await_topics(&[]).await?;
            if !problems.is_empty() {
                return Err(refusal(
                    &format!("link {name} keeps trying to create its topics here"),
                    &problems,
                ));
            }
        }
        Ok(LinkPlan {
            name,
            source: known.servers,
            source_cluster_id: known.source_cluster_id,
            dry_run,
            problems: rest.problems,
            warnings: rest.warnings,
            ..LinkPlan::default()
        })
    }

    /// Makes the link's source, which `other` is connected to, a mirror of this cluster, and deletes the link here.
    /// `settings` say how the source reaches this cluster.
    pub async fn reverse_link(
        &self,
        context: &RequestContext,
        (other, other_context): (&Self, &RequestContext),
        NewLink { name, mut settings, on_divergence, .. }: NewLink,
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
        let id_of =
            |view: &ClusterView| view.cluster_id.map(|it| it.to_string()).unwrap_or_default();
        let (own_id, other_id) =
            (id_of(&*calls.admin.refresh().await?), id_of(&*there.admin.refresh().await?));
        if other_id != status.source_cluster_id {
            return Err(invalid(format!(
                "{} is cluster {other_id}, and the link's source is {}",
                status.servers, status.source_cluster_id
            )));
        }
        let mut topics = status.choose(&[])?;
        let mut reverses = cut_overs(&status, &topics, &calls.ends(&topics).await?);
        reverses.extend(status.deleted.iter().map(|it| (it.clone(), Reversed::default())));
        let mut options = LinkOptions { adopts_acls: true, ..status.options };
        // The selection may have moved on to the next application since a topic's cut-over.
        let earlier = Vec::from_iter(
            topics.iter().filter(|it| !LinkOptions::selects(&options.topics, it)).cloned(),
        );
        options.topics.extend(earlier);
        let had_defaults = options.added.replication_factor.take().is_some()
            | !std::mem::take(&mut options.added.defaults).is_empty();
        let selection = options.clone();
        settings.exclude_groups = Some(options.added.excluded_groups.clone());
        settings.configs = options.settings().into_iter().chain(settings.configs).collect();
        (settings.topics, settings.exclude_topics, settings.groups) =
            (Some(options.topics), Some(options.excluded_topics), Some(options.groups));

        let new = NewLink { name: name.clone(), settings, reverses, on_divergence };
        // What the old source mirrors, or will.
        let mut followed = BTreeSet::new();
        let mut plan = match there.status().await {
            Ok(known) if known.source_cluster_id == own_id && !known.is_cut_over => {
                followed.extend(known.mirrors.iter().map(|it| it.name.topic.to_string()));
                followed.extend(known.pending.iter().cloned());
                let own = calls.admin.describe_cluster().await?;
                let is_wanted =
                    |name: &&String| known.options.creates_topics && known.options.has_topic(name);
                followed.extend(own.topics.keys().filter(is_wanted).cloned());
                let reverses = new
                    .reverses
                    .into_iter()
                    .filter(|it| selection.has_topic(&it.0) && own.topics.contains_key(&it.0))
                    .collect();
                Box::pin(other.continue_reversal(
                    other_context,
                    known,
                    NewLink { reverses, ..new },
                    dry_run,
                ))
                .await
            }
            _ => Box::pin(other.create_link(other_context, new, dry_run)).await,
        };
        match &mut plan {
            Ok(plan) => {
                plan.problems.iter_mut().chain(&mut plan.warnings).for_each(attribute_to_old_source)
            }
            Err(Error::Refused(refusal)) => attribute_to_old_source(&mut refusal.message),
            Err(_) => {}
        }
        let mut plan = plan?;
        let (old, own) =
            (there.admin.describe_cluster().await?, calls.admin.describe_cluster().await?);
        for topic in old.topics.keys() {
            let fate = match (own.topics.contains_key(topic), selection.has_topic(topic)) {
                (false, _) if status.deleted.contains(topic) => "was deleted here",
                (false, true) => "was never copied here",
                (true, false) if topics.contains(topic) => "is excluded from the link",
                _ => continue,
            };
            plan.warnings
                .push(format!("topic {topic} {fate}, and stays writable at the old source"));
        }
        followed.extend(plan.topics.iter().map(|it| it.name.clone()).chain(topics.iter().cloned()));
        plan.warnings.extend(left_behind(&own, &followed, &name));
        if had_defaults {
            plan.warnings.push(
                "the new link does not get mirror.replication.factor and mirror.default.*"
                    .to_owned(),
            );
        }
        topics.extend(status.fenced);
        // The new link has adopted the ACLs that both clusters have, so it follows every later removal.
        let acls =
            Box::pin(revoked_acls((calls, there), calls.status().await?, &mut plan.warnings))
                .await?;
        if !dry_run {
            let (copies, role_copies) = (status.changed_settings, status.changed_roles);
            if !copies.is_empty() || !role_copies.is_empty() {
                let options = there.status().await?.options;
                let added = (!role_copies.is_empty()).then(|| options.added.clone());
                let change = LinkChange::Alter { access: None, options };
                let mut request = ChangeLink::new(&name, change, false).with_options(added);
                (request.copies, request.role_copies) = (copies, role_copies);
                other.change_link(other_context, request).await?;
            }
            Box::pin(other.delete_acls(other_context, &acls)).await?;
            // The mirrors refuse writes themselves, and a fence would outlast the next promotion.
            calls.set_fence(&topics, false).await?;
            self.delete_link(context, &name, false).await?;
            if !acls.is_empty() {
                other.confirm_revocation(other_context).await?;
            }
        }
        Ok(plan)
    }
}
