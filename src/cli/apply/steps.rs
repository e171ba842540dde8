//! Sends the changes of a `kontiki apply` plan to the cluster in batches, to validate or to apply
//! them.

use std::collections::BTreeMap;
use std::mem::discriminant;

use kontiki_schemas::registry::Call;
use serde_json::Value;

use super::Target;
use super::plan::Change;
use crate::cli::schema::remote::Remote;
use crate::client::{Error, NewTopic};
use crate::cluster::deletion::DeleteRequest;
use crate::controller::roles::{ChangeRole, RoleChange};
use crate::controller::topic_limits::ChangeLimits;
use crate::controller::{ConfigOperation, QuotaChange, Refusal};
use crate::metadata::protection::Scope;
use crate::metadata::security::AclBinding;
use crate::metadata::topic_limits::Limits;
use crate::service::user_edit::{NewPassword, UserEdit};
use crate::service::{AclOperation, Resource};
use crate::types::ConfigResource;

/// Maximum number of metadata records per request, well within the controller's limit.
const BATCH_SIZE: usize = 2000;
/// The partition count assumed, when sizing a batch, for a topic that uses the cluster's default.
const DEFAULT_PARTITIONS: usize = 10;

/// The messages of the refused changes, by their index.
pub(super) type Refusals = BTreeMap<usize, Refusal>;

pub(super) enum Step {
    CreateTopic(NewTopic),
    AddPartitions(String, i32),
    Configure(ConfigResource, Vec<(String, ConfigOperation)>),
    DeleteTopic(String),
    Registry(Call),
    CreateUser(String, NewPassword),
    SetPassword(String, NewPassword),
    /// The user, and the roles in which the file lists its name.
    DeleteUser(String, Vec<String>),
    Quota(QuotaChange),
    Protect {
        scope: Scope,
        is_new_topic: bool,
    },
    Limit {
        scope: Scope,
        limits: Limits,
        eases: bool,
    },
    Role(String, RoleChange),
    AddAcl(AclBinding),
    RemoveAcl(AclBinding),
}

impl Step {
    fn size(&self) -> usize {
        match self {
            Self::CreateTopic(it) => {
                1 + it.configs.len()
                    + it.partitions.map_or(DEFAULT_PARTITIONS, |it| it.unsigned_abs() as usize)
            }
            Self::AddAcl(_) | Self::RemoveAcl(_) => 1,
            _ => BATCH_SIZE,
        }
    }
}

/// Sends the changes in batches and returns the refusals. Unless `validate_only`, stops after the
/// first batch with a refusal.
pub(super) async fn run(
    target: &Target,
    all: &[Change],
    validate_only: bool,
) -> Result<Refusals, Error> {
    let (mut changes, mut problems) = (all, Refusals::new());
    while let Some(first) = changes.first()
        && (validate_only || problems.is_empty())
    {
        let mut size = 0;
        let alike = changes.iter().take_while(|it| {
            size += it.step.size();
            size <= BATCH_SIZE && discriminant(&it.step) == discriminant(&first.step)
        });
        let start = all.len() - changes.len();
        let batch;
        (batch, changes) = changes.split_at(alike.count().max(1));
        let refusals = match Box::pin(send(target, batch, validate_only)).await {
            Err(Error::Refused(refusal)) => vec![Some(refusal)],
            refusals => refusals?,
        };
        let refusals = (start..start + batch.len()).zip(refusals);
        problems.extend(refusals.filter_map(|(index, it)| Some((index, it?))));
    }
    Ok(problems)
}

fn refusals<T>(results: Vec<Result<T, Refusal>>) -> Vec<Option<Refusal>> {
    results.into_iter().map(Result::err).collect()
}

async fn send(
    target @ Target { admin, service, context }: &Target,
    batch: &[Change],
    validate_only: bool,
) -> Result<Vec<Option<Refusal>>, Error> {
    let acls = batch.iter().filter_map(|it| match &it.step {
        Step::AddAcl(acl) | Step::RemoveAcl(acl) => Some(acl.clone()),
        _ => None,
    });
    match &batch[0].step {
        Step::CreateTopic(_) => {
            let topics = batch.iter().filter_map(|it| {
                if let Step::CreateTopic(topic) = &it.step { Some(topic.clone()) } else { None }
            });
            return admin.create_topics(&Vec::from_iter(topics), validate_only).await.map(refusals);
        }
        Step::AddPartitions(name, count) => {
            admin.create_partitions(name, *count, validate_only).await?
        }
        Step::Configure(topic, operations) => {
            admin.alter_configs(topic.clone(), operations.clone(), validate_only).await?
        }
        Step::DeleteTopic(name) => {
            let request = DeleteRequest {
                names: vec![name.clone()],
                if_exists: true,
                permanent: false,
                dry_run: validate_only,
            };
            service.delete_topics(context, request).await?;
        }
        Step::Quota(change) => {
            return admin.alter_quotas(vec![change.clone()], validate_only).await.map(refusals);
        }
        Step::Protect { scope, is_new_topic } => {
            super::protections::send(target, scope, *is_new_topic, validate_only).await?
        }
        Step::Limit { scope, limits, .. } => {
            let request = ChangeLimits::replacing(scope.clone(), *limits, validate_only);
            service.change_limits(context, request).await?;
        }
        Step::Role(name, change) => {
            let request =
                ChangeRole { name: name.clone(), change: change.clone(), dry_run: validate_only };
            service.submit_role(context, &request).await?;
        }
        Step::Registry(call) if validate_only => Remote::new(admin).authorize(call).await?,
        Step::Registry(call) => _ = Remote::new(admin).ask::<Value>(call.clone()).await?,
        _ if validate_only => {
            service.check_access(context, AclOperation::Alter, Resource::Cluster).await?
        }
        Step::CreateUser(name, new) => _ = service.create_user(context, name, new).await?,
        Step::SetPassword(name, new) => {
            _ = service.edit_user(context, name, UserEdit::SetPassword(new)).await?
        }
        Step::DeleteUser(name, roles) => {
            _ = service.delete_user_from(context, name, None, roles).await?
        }
        Step::AddAcl(_) => return admin.create_acls(acls.collect()).await.map(refusals),
        Step::RemoveAcl(_) => {
            return admin.delete_acls(acls.map(Into::into).collect()).await.map(refusals);
        }
    }
    Ok(Vec::new())
}
