//! Copies the source cluster's ACLs through the controller, and removes the copies of ACLs that
//! the source no longer has.

use super::{Note, Pass, Subject};
use crate::controller::Refusal;
use crate::controller::link::SyncAcls;
use crate::link::plan::{AclChanges, Plan};
use crate::link::source::{Source, needing};
use crate::metadata::MetadataImage;
use crate::security::acl::AclSettings;
use crate::types::text::count;

/// Returns true if every broker has an authorizer. A node without one refuses to start in a cluster that has ACLs.
fn enforces_acls(image: &MetadataImage) -> bool {
    image.brokers.values().all(|it| AclSettings::fingerprint_of(&it.registration).is_some())
}

pub(in crate::broker::link) async fn planned_acls(
    source: &Source,
    plan: &Plan<'_>,
    notes: &mut Vec<Note>,
) -> Result<AclChanges, Refusal> {
    if !plan.link.options.syncs_acls {
        return Ok(AclChanges::default());
    }
    let remedy = "Describe on the source cluster, or set acl.sync.enable=false";
    let acls = source.acls(plan.source).await.map_err(|it| needing(remedy, it))?;
    Ok(plan.acls(acls, enforces_acls(plan.here), notes))
}

pub(super) async fn sync(pass: &Pass<'_>) -> Vec<Note> {
    let mut notes = Vec::new();
    if let Err(refusal) = copy(pass, &mut notes).await {
        notes.push(Subject::Link.problem(refusal.message));
    }
    notes
}

async fn copy(pass: &Pass<'_>, notes: &mut Vec<Note>) -> Result<(), Refusal> {
    let image = pass.broker.image();
    let AclChanges { mut added, mut removed, .. } =
        planned_acls(pass.source, &pass.plan(&image), notes).await?;
    let expected = added.clone();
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
