//! Copies the source cluster's ACLs through the controller, and removes the copies of ACLs that
//! the source no longer has.

use std::collections::BTreeSet;

use super::{Note, Pass, Subject};
use crate::controller::Refusal;
use crate::controller::link::SyncAcls;
use crate::link::plan::{AclChanges, AclFacts, Plan, needs_groups};
use crate::link::source::{Source, needing};
use crate::metadata::MetadataImage;
use crate::metadata::link::LinkedRole;
use crate::metadata::roles::{GROUP, ROLE};
use crate::metadata::security::{AclBinding, AclPermission};
use crate::security::acl::AclSettings;
use crate::types::text::count;

/// Returns true if every broker has an authorizer. A node without one refuses to start in a cluster that has ACLs.
fn enforces_acls(image: &MetadataImage) -> bool {
    image.brokers.values().all(|it| AclSettings::fingerprint_of(&it.registration).is_some())
}

/// The roles and groups that `acls` deny something, and that lack some of their members in this cluster.
async fn unmatched(
    source: &Source,
    plan: &Plan<'_>,
    acls: &[AclBinding],
) -> Result<BTreeSet<String>, Refusal> {
    let denials = acls.iter().filter(|it| it.permission == AclPermission::Deny);
    let mut brokers = plan.here.brokers.values();
    let has_groups = brokers.all(|it| AclSettings::reads_groups(&it.registration));
    let (here, syncs_roles) = (plan.here.roles(), plan.link.options.added.syncs_roles);
    let (mut unmatched, mut of_source) = (BTreeSet::new(), None);
    for principal in BTreeSet::from_iter(denials.map(|it| &it.principal)) {
        let is_matched = match principal.strip_prefix(ROLE).map(|it| (it, here.get(it))) {
            None => principal.starts_with("User:") || (has_groups && principal.starts_with(GROUP)),
            Some((_, None)) => false,
            Some((role, Some(members))) => {
                let needs_groups = members.iter().any(|it| it.starts_with(GROUP));
                let is_copy = syncs_roles
                    && !members.is_empty()
                    && LinkedRole::is_owned(plan.here, (plan.name, role), Some(members));
                if !is_copy && of_source.is_none() {
                    of_source = Some(source.roles(plan.source).await?);
                }
                let theirs = of_source.as_ref().and_then(|all| all.get(role));
                (has_groups || !needs_groups)
                    && (is_copy || theirs.is_none_or(|it| it.is_subset(members)))
            }
        };
        unmatched.extend((!is_matched).then(|| principal.clone()));
    }
    Ok(unmatched)
}

/// `is_preview` is true for a link that is about to be created or altered.
pub(in crate::broker::link) async fn planned_acls(
    source: &Source,
    plan: &Plan<'_>,
    is_preview: bool,
    notes: &mut Vec<Note>,
) -> Result<AclChanges, Refusal> {
    if !plan.link.options.syncs_acls {
        return Ok(AclChanges::default());
    }
    let remedy = "Describe on the source cluster, or set acl.sync.enable=false";
    let acls = source.acls(plan.source).await.map_err(|it| needing(remedy, it))?;
    let mut groups = None;
    if acls.known.iter().any(needs_groups) {
        let (listed, failures) = source.groups(plan.source).await;
        groups = failures.is_empty().then(|| listed.into_iter().map(|it| it.name).collect());
    }
    let facts = AclFacts {
        unmatched: unmatched(source, plan, &acls.known).await?,
        of_source: acls,
        groups,
        is_enforced: enforces_acls(plan.here),
        is_preview,
    };
    Ok(plan.acls(facts, notes))
}

pub(super) async fn sync(pass: &Pass<'_>) -> Vec<Note> {
    let mut notes = Vec::new();
    if let Err(refusal) = copy(pass, &mut notes).await {
        notes.push(Subject::Link.problem(format!("cannot copy ACLs: {}", refusal.message)));
    }
    notes
}

async fn copy(pass: &Pass<'_>, notes: &mut Vec<Note>) -> Result<(), Refusal> {
    let image = pass.broker.image();
    let AclChanges { mut added, mut removed, .. } =
        planned_acls(pass.source, &pass.plan(&image), false, notes).await?;
    let expected = added.clone();
    // Requests are filled from the ends, so that no Allow is here without the Deny that restricts it.
    added.sort_by_key(|it| it.permission == AclPermission::Deny);
    removed.sort_by_key(|it| it.permission == AclPermission::Allow);
    while !added.is_empty() || !removed.is_empty() {
        let take =
            |acls: &mut Vec<_>| acls.split_off(acls.len().saturating_sub(SyncAcls::COUNT_MAX));
        pass.submit(SyncAcls {
            link: pass.name.to_owned(),
            added: take(&mut added),
            removed: take(&mut removed),
        })
        .await?;
    }
    let present = pass.broker.image().acls();
    let missing = expected.iter().filter(|acl| present.get(acl).is_none()).count();
    if missing > 0 {
        notes.push(Subject::Link.problem(format!(
            "this cluster did not accept {} of the source",
            count(missing, "ACL")
        )));
    }
    Ok(())
}
