//! Copies the source cluster's users, quotas and group configs through the controller, or reports
//! those that are missing here.

use std::collections::BTreeMap;

use super::{Note, Pass, Subject};
use crate::controller::link::SyncSettings;
use crate::link::plan::{Plan, SettingKind};
use crate::link::source::Source;
use crate::metadata::link::{Setting, SettingValue};
use crate::protocol::ErrorCode;
use crate::types::gather::Gather;

pub(in crate::broker::link) async fn planned_settings(
    source: &Source,
    plan: &Plan<'_>,
    notes: &mut Vec<Note>,
) -> Vec<(Setting, Option<SettingValue>)> {
    let (options, mut changes) = (&plan.link.options, Vec::new());
    for kind in SettingKind::ALL {
        let is_copied = kind.is_copied(&options.added);
        let read = match kind {
            SettingKind::Users if is_copied => source.credentials(plan.source).await,
            SettingKind::Users => {
                let unknown =
                    |name| (Setting::User(name), SettingValue::Credentials(BTreeMap::new()));
                source
                    .scram_users(plan.source)
                    .await
                    .map(|names| names.into_iter().map(unknown).gather())
            }
            SettingKind::Quotas => source.quotas(plan.source).await,
            SettingKind::GroupConfigs => {
                source.group_configs(plan.source, |it| options.has_group(it)).await
            }
        };
        match read {
            Ok(read) => changes.extend(plan.settings(kind, read, notes)),
            Err(refusal) if is_copied => notes.push(Subject::Link.problem(format!(
                "cannot copy {}s: {}",
                kind.noun(),
                refusal.message
            ))),
            Err(refusal)
                if kind == SettingKind::Users
                    && refusal.code == ErrorCode::ClusterAuthorizationFailed =>
            {
                let text = "the link's user lacks Describe on the source cluster, so it sees only \
                            the groups that it may describe, and no SCRAM users";
                notes.push(Subject::Link.remark(text));
            }
            // The link needs no right on what it does not copy.
            Err(_) => {}
        }
    }
    changes
}

pub(super) async fn sync(pass: &Pass<'_>) -> Vec<Note> {
    let (image, mut notes) = (pass.broker.image(), Vec::new());
    let changes = planned_settings(pass.source, &pass.plan(&image), &mut notes).await;
    for chunk in changes.chunks(SyncSettings::COUNT_MAX) {
        match pass
            .submit(SyncSettings { link: pass.name.to_owned(), changes: chunk.to_vec() })
            .await
        {
            Ok(refused) => notes.extend(refused.into_iter().map(|(setting, refusal)| {
                match setting {
                    Setting::GroupConfigs(name) => Subject::Group(name)
                        .problem(format!("cannot copy its configs: {}", refusal.message)),
                    _ => {
                        Subject::Link.problem(format!("cannot copy {setting}: {}", refusal.message))
                    }
                }
            })),
            Err(refusal) => notes.push(Subject::Link.problem(refusal.message)),
        }
    }
    notes
}
