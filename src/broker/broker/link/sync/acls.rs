//! Has the controller add the source's ACLs, and remove those that the source no longer has.

use std::collections::BTreeSet;

use super::{Note, Pass, Subject};
use crate::controller::Refusal;
use crate::controller::link::SyncAcls;
use crate::link::copied_settings;
use crate::link::source::{Layout, Source, needing};
use crate::metadata::MetadataImage;
use crate::metadata::link::{LinkOptions, LinkedAcl};
use crate::metadata::security::AclBinding;
use crate::security::acl::AclSettings;
use crate::types::text::count;

/// A node without an authorizer refuses to start in a cluster that has ACLs.
fn enforces_acls(image: &MetadataImage) -> bool {
    image.brokers.values().all(|it| AclSettings::fingerprint_of(&it.registration).is_some())
}

/// The ACLs that this cluster is to have from the source. What is left out goes to `notes`.
pub(in crate::broker::link) async fn wanted_acls(
    (source, layout): (&Source, &Layout),
    options: &LinkOptions,
    image: &MetadataImage,
    notes: &mut Vec<Note>,
) -> Result<Vec<AclBinding>, Refusal> {
    let remedy = "Describe on the source cluster, or set acl.sync.enable=false";
    let acls = source.acls(layout).await.map_err(|it| needing(remedy, it))?;
    let (mut acls, left_out) = copied_settings::acls(acls, options);
    notes.extend(left_out.into_iter().map(|text| Subject::Link.remark(text)));
    if !acls.is_empty() && !enforces_acls(image) {
        let text = format!(
            "not copied: {}, because a broker here has no authorizer; set authorizer.class.name on every node",
            count(acls.len(), "ACL")
        );
        notes.push(Subject::Link.remark(text));
        acls.retain(|acl| image.acls().get(acl).is_some());
    }
    Ok(acls.into_iter().collect())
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
    let mut added =
        wanted_acls((pass.source, pass.layout), &pass.link.options, &image, notes).await?;
    let marked = image.rows::<LinkedAcl>().keys().collect::<Vec<_>>().into_iter();
    let own = marked.filter(|(link, _)| link == pass.name).map(|(_, acl)| acl);
    let (kept, mut removed): (Vec<_>, Vec<_>) =
        own.partition(|acl| added.binary_search(acl).is_ok());
    let (kept, adopts) = (BTreeSet::from_iter(kept), pass.link.options.adopts_acls);
    added.retain(|acl| image.acls().get(acl).is_none() || (adopts && !kept.contains(acl)));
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
