//! Protections in a restore: those of the backup, and those of the target cluster.

use super::manifest::{Manifest, Topic};
use super::{Error, Part, Result, Selection};
use crate::client::{self, Admin, ClusterView};
use crate::controller::envelope::Request;
use crate::controller::protection::{ChangeProtection, check_unprotected};
use crate::metadata::protection::Scope;
use crate::protections::{covering, scopes};

async fn protect(admin: &Admin, scope: &Scope, dry_run: bool) -> Result<(), client::Error> {
    let request = ChangeProtection { scope: scope.clone(), is_protected: true, dry_run };
    Box::pin(admin.call_controller(request.to_request())).await.map(drop)
}

/// Reduces the backup's protections to those that the target lacks and can have after the restore, and checks that it
/// accepts them. Returns a warning if `selection` leaves them out.
pub(super) async fn adapt(
    admin: &Admin,
    manifest: &mut Manifest,
    view: &ClusterView,
    selection: &Selection,
) -> Result<Option<String>> {
    let (present, topics) = (scopes(admin).await?, &manifest.topics);
    let exists =
        |name: &String| view.topics.contains_key(name) || topics.iter().any(|it| it.name == *name);
    let wanted = &mut manifest.settings.protections;
    wanted.retain(|it| !present.contains(it) && !matches!(it, Scope::Topic(name) if !exists(name)));
    let Some(Scope::Topic(first) | Scope::Prefix(first)) = wanted.first() else { return Ok(None) };
    if !selection.has(Part::Acls) {
        wanted.clear();
        return Ok(Some("with --skip acls, protections of topics are not restored".to_owned()));
    }
    // A name would be refused until its topic exists.
    protect(admin, &Scope::Prefix(first.clone()), true).await.map_err(|error| {
        Error::Refused(format!(
            "{error}; to restore without protections and ACLs, pass --skip acls"
        ))
    })?;
    Ok(None)
}

/// Refuses to write topics that the target protects, because a restore trims them and shortens their retention.
pub(super) async fn check_targets(admin: &Admin, written: Vec<&Topic>) -> Result<()> {
    let present = scopes(admin).await?;
    for Topic { name, .. } in written {
        check_unprotected(&covering(&present, name), "restore", name)
            .map_err(|refusal| Error::Refused(refusal.message))?;
    }
    Ok(())
}

pub(super) async fn write(admin: &Admin, protections: &[Scope]) -> Result<()> {
    for scope in protections {
        protect(admin, scope, false).await?;
    }
    Ok(())
}
