//! Checks that protect the schema registry in backups and restores. The records of other topics
//! depend on its schema ids.

use kontiki_schemas::registry::{Call, Failure};

use super::manifest::Manifest;
use super::plan::{RestoreRequest, is_being_restored};
use super::{Error, Result, Selection};
use crate::client::{Admin, ClusterView};
use crate::controller::ConfigOperation;
use crate::metadata::config::schemas::SCHEMAS_TOPIC;
use crate::protocol::ErrorCode;
use crate::service::schemas::CallRegistry;
use crate::types::ConfigResource;

const POLICY: &str = "cleanup.policy";

pub(super) fn warn_if_left_out(selection: &Selection, names: &[&str]) -> Option<String> {
    (names.contains(&SCHEMAS_TOPIC) && !selection.has_topic(SCHEMAS_TOPIC)).then(|| {
        format!(
            "{SCHEMAS_TOPIC} is left out; records with schema ids can be read only with the registry that gave those"
        )
    })
}

/// Fails if the restore includes `_schemas` and the target's schema registry already uses that topic.
pub(super) async fn check_unused(
    admin: &Admin,
    manifest: &Manifest,
    view: &ClusterView,
) -> Result<()> {
    if !has_schemas(manifest)
        || view.topics.get(SCHEMAS_TOPIC).is_none_or(|it| is_being_restored(it))
    {
        return Ok(());
    }
    let resource = ConfigResource::Topic(SCHEMAS_TOPIC.into());
    let first_step = vec![(POLICY.to_owned(), ConfigOperation::Set("delete".to_owned()))];
    match admin.alter_configs(resource, first_step, true).await {
        Err(error) if error.code() == Some(ErrorCode::PolicyViolation) => {
            Err(Error::Refused(format!(
                "this cluster's schema registry already uses {SCHEMAS_TOPIC}, and its ids may name other schemas than the backup's; restore into a cluster without schemas, or pass --exclude-topic {SCHEMAS_TOPIC} if it has the same"
            )))
        }
        // The checks of all topics report other errors.
        _ => Ok(()),
    }
}

/// Fails if `--config cleanup.policy` would let retention delete schemas: the override applies to every
/// topic, including `_schemas`.
pub(super) async fn check_policy(
    admin: &Admin,
    manifest: &Manifest,
    request: &RestoreRequest,
) -> Result<()> {
    let deletes = request.configs.iter().any(|(key, it)| key == POLICY && it.contains("delete"));
    if deletes
        && has_schemas(manifest)
        && let Ok(Ok::<String, Failure>(_)) =
            admin.call_enveloped(&CallRegistry(Call::get("/"))).await
    {
        return Err(Error::Refused(format!(
            "--config {POLICY} would let retention delete schemas; first restore with --topic {SCHEMAS_TOPIC} and without it, then pass --exclude-topic {SCHEMAS_TOPIC}"
        )));
    }
    Ok(())
}

fn has_schemas(manifest: &Manifest) -> bool {
    manifest.topics.iter().any(|it| it.name == SCHEMAS_TOPIC)
}
