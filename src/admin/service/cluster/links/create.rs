//! Creates and alters links, after a look at the source.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::views::LinkView;
use super::{Calls, ask, refusal};
use crate::broker::link::inspect::{InspectSource, Inspection};
use crate::broker::link::sync::Note;
use crate::client::source::{is_security_key, shown_key};
use crate::client::{Admin, LogReader, OffsetQuery};
use crate::controller::DEFAULT_REPLICATION_FACTOR;
use crate::controller::link::{LinkChange, check_link_name};
use crate::metadata::link::{LinkOptions, SourceAccess, Start};
use crate::metadata::security::SecretBytes;
use crate::protocol::ErrorCode;
use crate::service::cluster::{ClusterService, Error, Result, refused};
use crate::service::{AclOperation, RequestContext};
use crate::types::units::Size;
use crate::types::{Offset, TimestampMs, TopicIdPartition};

const BOOTSTRAP_SERVERS: &str = "bootstrap.servers";

/// What an operator sets of a link. It holds credentials, so it has no `Debug`.
#[derive(Default, Clone, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct LinkSettings {
    /// The source's bootstrap servers, as `HOST:PORT,...`.
    pub source: Option<String>,
    /// Kafka's client properties for the source. Keys and certificates are inline PEM.
    pub source_config: Option<BTreeMap<String, String>>,
    /// Names, or prefixes followed by `*`. Default: all.
    pub topics: Option<Vec<String>>,
    pub exclude_topics: Option<Vec<String>>,
    pub groups: Option<Vec<String>>,
    /// Link settings, such as `acl.sync.enable`.
    #[serde(default)]
    pub configs: BTreeMap<String, String>,
}

/// A local topic that was the source of a topic which is now to be its source.
#[derive(Debug, Clone, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Reversed {
    /// Of each partition, from the other cluster's link.
    pub(crate) cut_over_offsets: Vec<Offset>,
    pub(crate) cut_over_ms: TimestampMs,
}

pub struct NewLink {
    pub name: String,
    pub settings: LinkSettings,
    pub reverses: BTreeMap<String, Reversed>,
    /// A reversed topic that does not end at its cut-over offsets may be set aside and copied again.
    pub sets_aside: bool,
}

#[derive(Debug, Default, Serialize, JsonSchema)]
pub struct LinkPlan {
    pub name: String,
    pub source: String,
    pub source_cluster_id: String,
    pub dry_run: bool,
    pub topics: Vec<PlannedTopic>,
    pub group_count: usize,
    pub acl_count: usize,
    /// For all replicas here. Null if the source does not tell its sizes.
    pub bytes_needed: Option<u64>,
    /// Of all brokers here.
    pub bytes_free: Option<u64>,
    /// Why the link would be refused. Only a dry run returns any.
    pub problems: Vec<String>,
    /// What will not carry over.
    pub warnings: Vec<String>,
}

#[derive(Debug, Serialize, JsonSchema)]
pub struct PlannedTopic {
    pub name: String,
    pub partitions: usize,
    /// Of one replica at the source.
    pub bytes: Option<u64>,
    /// `create`, `continue` an existing topic, or `replace` one.
    pub action: &'static str,
}

pub(super) fn invalid(message: impl Into<String>) -> Error {
    refused(ErrorCode::InvalidConfig, message)
}

impl LinkSettings {
    /// Returns the source's address and credentials if they are given, and adds to `warnings`.
    fn apply(
        self,
        options: &mut LinkOptions,
        warnings: &mut Vec<String>,
    ) -> Result<Option<SourceAccess>> {
        let has_access = self.source.is_some() || self.source_config.is_some();
        let (mut servers, mut access, mut unused) =
            (self.source, SourceAccess::default(), Vec::new());
        for (key, value) in self.source_config.unwrap_or_default() {
            match key.as_str() {
                BOOTSTRAP_SERVERS => _ = servers.get_or_insert(value),
                _ if key.starts_with("config.providers") => {
                    return Err(invalid(
                        "a link cannot use config providers; give the values themselves",
                    ));
                }
                _ if LinkOptions::KEYS.contains(&key.as_str()) => {
                    options.set(&key, &value).map_err(invalid)?
                }
                _ if is_security_key(&key) => {
                    _ = access.security.insert(key, SecretBytes::new(value))
                }
                _ => unused.push(shown_key(&key).to_owned()),
            }
        }
        if !unused.is_empty() {
            warnings.push(format!("settings of the source with no effect: {}", unused.join(", ")));
        }
        self.configs
            .iter()
            .try_for_each(|(key, value)| options.set(key, value))
            .map_err(invalid)?;
        let lists = [&mut options.topics, &mut options.excluded_topics, &mut options.groups];
        for (list, given) in lists.into_iter().zip([self.topics, self.exclude_topics, self.groups])
        {
            *list = given.unwrap_or(std::mem::take(list));
        }
        options.check().map_err(invalid)?;
        for server in servers.iter().flat_map(|it| it.split(',')).map(str::trim) {
            // Kafka's clients ignore the name of a protocol before an address.
            let bare = server.split_once("://").map_or(server, |(_, bare)| bare);
            let problem =
                "the source must be given as HOST:PORT, or as a comma-separated list of them";
            access.bootstrap.push(
                bare.parse()
                    .ok()
                    .filter(|_| !bare.contains('@'))
                    .ok_or_else(|| invalid(problem))?,
            );
        }
        Ok(has_access.then_some(access))
    }
}

/// How each reversed topic begins.
async fn reversed_starts(
    admin: &Admin,
    new: &NewLink,
    plan: &mut LinkPlan,
) -> Result<BTreeMap<String, Start>> {
    let (reader, mut starts) = (LogReader::new(admin), BTreeMap::new());
    if new.reverses.is_empty() {
        return Ok(starts);
    }
    let view = reader.refresh().await?;
    for (name, reversed) in &new.reverses {
        let Some(topic) =
            view.topics.get(name).filter(|_| plan.topics.iter().any(|it| it.name == *name))
        else {
            continue;
        };
        let topic_id = topic.topic_id;
        let ids: Vec<_> = topic
            .partitions
            .iter()
            .map(|it| TopicIdPartition { topic_id, partition: it.partition })
            .collect();
        let ends: Vec<_> = reader.offsets(&ids, OffsetQuery::Latest).await?.into_values().collect();
        // Its commit would be acknowledged, though the cut-over has aborted its records.
        if !reader.offsets(&ids, OffsetQuery::LastStable).await?.values().eq(&ends) {
            plan.problems.push(format!(
                "topic {name} has an open transaction or is still written; stop its producers, and abort what `kontiki txn list` shows"
            ));
        }
        let start = if ends == reversed.cut_over_offsets {
            Start::Adopt { topic_id, ends, since_ms: reversed.cut_over_ms }
        } else {
            let cause = format!(
                "topic {name} does not end at its cut-over offsets, so it has records that the other cluster lacks"
            );
            match new.sets_aside {
                true => plan.warnings.push(format!("{cause}; its logs are set aside as -stray directories, and it is copied again")),
                false => plan.problems.push(format!("{cause}; pass --set-aside to keep its logs as -stray directories and copy it again")),
            }
            Start::Replace { topic_id }
        };
        starts.insert(name.clone(), start);
    }
    Ok(starts)
}

impl ClusterService {
    pub async fn create_link(
        &self,
        context: &RequestContext,
        new: NewLink,
        dry_run: bool,
    ) -> Result<LinkPlan> {
        let calls = self.link_calls(context, AclOperation::Alter, &new.name).await?;
        check_link_name(&new.name)?;
        let (mut options, mut plan) = (
            LinkOptions::default(),
            LinkPlan { name: new.name.clone(), dry_run, ..LinkPlan::default() },
        );
        let access = new
            .settings
            .clone()
            .apply(&mut options, &mut plan.warnings)?
            .filter(|it| !it.bootstrap.is_empty());
        let access = access.ok_or_else(|| invalid("give the address of the source cluster"))?;
        let create = |source_cluster_id, pending| LinkChange::Create {
            access: access.clone(),
            source_cluster_id,
            options: options.clone(),
            pending,
        };
        // An existing link would otherwise be reported as a clash of each of its topics.
        self.change_link(context, &new.name, create(String::new(), BTreeMap::new()), true).await?;
        let taken_over = new.reverses.keys().cloned().collect();
        let inspect =
            InspectSource { access: access.clone(), options: Some(options.clone()), taken_over };
        let Inspection { cluster_id, topics, group_count, acl_count, notes, adopted: mut pending } =
            Box::pin(ask(calls.admin, &inspect)).await?;
        let (problems, remarks): (Vec<Note>, Vec<Note>) =
            notes.into_iter().partition(|it| it.is_problem);
        plan.problems.extend(problems.iter().map(ToString::to_string));
        plan.warnings.extend(remarks.iter().map(ToString::to_string));
        (plan.source, plan.source_cluster_id) = (access.servers(), cluster_id.clone());
        (plan.group_count, plan.acl_count) = (group_count, acl_count);
        let planned = topics.into_iter().map(|it| PlannedTopic {
            name: it.name,
            partitions: it.partitions,
            bytes: it.size,
            action: "create",
        });
        plan.topics = planned.collect();
        pending.append(&mut Box::pin(reversed_starts(calls.admin, &new, &mut plan)).await?);
        for topic in &mut plan.topics {
            match pending.get(&topic.name) {
                Some(Start::Adopt { .. }) => topic.action = "continue",
                Some(_) => topic.action = "replace",
                None if options.creates_topics => {}
                None => _ = pending.insert(topic.name.clone(), Start::New),
            }
        }
        Box::pin(self.add_space(calls, &mut plan)).await?;
        if dry_run {
            return Ok(plan);
        }
        if !plan.problems.is_empty() {
            return Err(refusal(&format!("link {} was not created", new.name), &plan.problems));
        }
        self.change_link(context, &new.name, create(cluster_id, pending), false).await?;
        match &calls.await_topics(&[]).await?[..] {
            [] => Ok(plan),
            problems => Err(refusal(
                &format!("link {} was created, and keeps trying to create its topics", new.name),
                problems,
            )),
        }
    }

    async fn add_space(&self, calls: Calls<'_>, plan: &mut LinkPlan) -> Result<()> {
        let mut disks: Vec<_> =
            calls.admin.refresh().await?.brokers.keys().map(|id| (*id, None)).collect();
        self.add_disk_use(disks.iter_mut().map(|(id, disk)| (*id, disk)).collect()).await;
        let factor = disks.len().clamp(1, DEFAULT_REPLICATION_FACTOR) as u64;
        let sizes: Option<Vec<u64>> = plan.topics.iter().map(|it| it.bytes).collect();
        plan.bytes_needed =
            sizes.map(|it| it.into_iter().fold(0, u64::saturating_add).saturating_mul(factor));
        plan.bytes_free = disks.iter().map(|(_, disk)| disk.as_ref()?.free_bytes).sum();
        if let Some((needed, free)) =
            plan.bytes_needed.zip(plan.bytes_free).filter(|(needed, free)| needed > free)
        {
            let (needed, free) = (Size(needed), Size(free));
            plan.warnings.push(format!("{factor} replicas need {needed} and the brokers have {free} free; copying stops at a full disk"));
        }
        Ok(())
    }

    /// A new address needs the credentials again, so that stored ones cannot be sent to another host.
    pub async fn alter_link(
        &self,
        context: &RequestContext,
        name: &str,
        settings: LinkSettings,
        dry_run: bool,
    ) -> Result<LinkView> {
        let calls = self.link_calls(context, AclOperation::Alter, name).await?;
        let (mut status, mut warnings) = (calls.status().await?, Vec::new());
        if settings.source.is_some()
            && settings.source_config.is_none()
            && status.security_protocol != "PLAINTEXT"
        {
            return Err(invalid(
                "give the source's client properties again together with its new address",
            ));
        }
        let mut access = settings.apply(&mut status.options, &mut warnings)?;
        if let Some(access) = &mut access {
            if access.bootstrap.is_empty() {
                access.bootstrap =
                    status.servers.split(',').filter_map(|it| it.parse().ok()).collect();
            }
            let inspect =
                InspectSource { access: access.clone(), options: None, taken_over: Vec::new() };
            let (found, known) =
                (Box::pin(ask(calls.admin, &inspect)).await?.cluster_id, &status.source_cluster_id);
            if found != *known {
                return Err(invalid(format!(
                    "{} is cluster {found}, and the link's source is {known}",
                    access.servers()
                )));
            }
            status.servers = access.servers();
        }
        let change = LinkChange::Alter { access, options: status.options.clone() };
        self.change_link(context, name, change, dry_run).await?;
        let mut view = LinkView::of(&if dry_run { status } else { calls.status().await? });
        let options = LinkOptions {
            topics: view.topics.clone(),
            excluded_topics: view.exclude_topics.clone(),
            ..LinkOptions::default()
        };
        let deselected = view
            .mirrors
            .iter()
            .filter(|it| it.partition == 0 && it.state.follows() && !options.has_topic(&it.topic));
        warnings.extend(deselected.map(|it| format!("topic {} is no longer selected, and stays a mirror until it is cut over or deleted", it.topic)));
        view.warnings.splice(..0, warnings);
        Ok(view)
    }
}
