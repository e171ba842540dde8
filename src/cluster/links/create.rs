//! Creates cluster links, after inspecting the source cluster.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

pub use super::divergence::OnDivergence;
use super::divergence::Rejoining;
use super::{Calls, refusal};
use crate::broker::link::inspect::{InspectSource, Inspection};
use crate::broker::link::sync::Note;
use crate::controller::link::{ChangeLink, LinkChange, check_link_name};
use crate::link::connect::{is_security_key, shown_key};
use crate::metadata::link::{AddedOptions, LinkOptions, SourceAccess, Start};
use crate::metadata::security::SecretBytes;
use crate::protocol::ErrorCode;
use crate::service::{AclOperation, RequestContext};
use crate::types::units::Size;
use crate::types::{Offset, TimestampMs};
use crate::{ClusterService, Error, Result, refused};

const BOOTSTRAP_SERVERS: &str = "bootstrap.servers";

/// The configurable settings of a cluster link.
#[derive(Default, Clone, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct LinkSettings {
    /// The source cluster's bootstrap servers, as `HOST:PORT,...`.
    pub source: Option<String>,
    /// The Kafka client properties for connecting to the source cluster. Give keys and certificates as inline PEM.
    pub source_config: Option<BTreeMap<String, String>>,
    /// The topics to mirror, as names or as prefixes followed by `*`. Default: all topics.
    pub topics: Option<Vec<String>>,
    pub exclude_topics: Option<Vec<String>>,
    pub groups: Option<Vec<String>>,
    pub exclude_groups: Option<Vec<String>>,
    /// Allows a change to `mirror.retention=source` even if it deletes records in this cluster.
    #[serde(default)]
    pub accept_loss: bool,
    /// Link settings, such as `acl.sync.enable`.
    #[serde(default)]
    pub configs: BTreeMap<String, String>,
}

/// A local topic whose link is reversed: the other cluster mirrored it and cut over, and now becomes its source.
#[derive(Debug, Clone, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Reversed {
    /// The cut-over offset of each partition, as reported by the other cluster's link.
    pub(crate) cut_over_offsets: Vec<Offset>,
    pub(crate) cut_over_ms: TimestampMs,
}

pub struct NewLink {
    pub name: String,
    pub settings: LinkSettings,
    pub reverses: BTreeMap<String, Reversed>,
    pub on_divergence: OnDivergence,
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
    /// The disk space that all replicas need in this cluster. Null if the source cluster does not report its sizes.
    pub bytes_needed: Option<u64>,
    /// The total free disk space of this cluster's brokers.
    pub bytes_free: Option<u64>,
    /// The reasons why the link would be refused. Always empty except in a dry run.
    pub problems: Vec<String>,
    /// Warnings, such as about what will not be copied from the source cluster.
    pub warnings: Vec<String>,
}

#[derive(Debug, Serialize, JsonSchema)]
pub struct PlannedTopic {
    pub name: String,
    pub partitions: usize,
    /// The size of one copy of the topic in the source cluster.
    pub bytes: Option<u64>,
    /// What the link does with the local topic: `create` it, `continue` the existing topic, `truncate` it first, or `replace` it.
    pub action: &'static str,
}

pub(super) fn invalid(message: impl Into<String>) -> Error {
    refused(ErrorCode::InvalidConfig, message)
}

impl LinkSettings {
    /// Applies these cluster link settings to `options`, and appends any warnings to `warnings`. Returns the source
    /// cluster's address and credentials if either is given.
    pub(super) fn apply(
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
                _ if LinkOptions::is_key(&key) => options.set(&key, &value).map_err(invalid)?,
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
        let lists = [
            &mut options.topics,
            &mut options.excluded_topics,
            &mut options.groups,
            &mut options.added.excluded_groups,
        ];
        for (list, given) in lists.into_iter().zip([
            self.topics,
            self.exclude_topics,
            self.groups,
            self.exclude_groups,
        ]) {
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
        options.added.reversed = new.reverses.keys().cloned().collect();
        let create = |source_cluster_id, pending, dry_run| {
            let added = Some(options.added.clone()).filter(|it| *it != AddedOptions::default());
            let (access, options) = (access.clone(), options.clone());
            let change = LinkChange::Create { access, source_cluster_id, options, pending };
            ChangeLink::new(&new.name, change, dry_run).with_options(added)
        };
        // An existing link would otherwise be reported as a clash of each of its topics.
        self.change_link(context, create(String::new(), BTreeMap::new(), true)).await?;
        let call = InspectSource {
            taken_over: new.reverses.keys().cloned().collect(),
            ..InspectSource::new(access.clone(), Some(options.clone()))
        };
        let Inspection {
            cluster_id,
            topics,
            group_count,
            acl_count,
            notes,
            adopted: mut pending,
            factors,
        } = calls.inspect(&call).await?;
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
        let mut reverses = new.reverses.clone();
        reverses.retain(|name, _| plan.topics.iter().any(|it| it.name == *name));
        let mut rejoining =
            Box::pin(Rejoining::plan(calls.admin, &reverses, new.on_divergence)).await?;
        pending.append(&mut rejoining.starts);
        plan.problems.append(&mut rejoining.problems);
        plan.warnings.append(&mut rejoining.warnings);
        for topic in &mut plan.topics {
            match pending.get(&topic.name) {
                _ if rejoining.truncates.contains(&topic.name) => topic.action = "truncate",
                Some(Start::Adopt { .. }) => topic.action = "continue",
                Some(_) => topic.action = "replace",
                None if options.creates_topics => {}
                None => _ = pending.insert(topic.name.clone(), Start::New),
            }
        }
        Box::pin(self.add_space(calls, &factors, &mut plan)).await?;
        if dry_run {
            return Ok(plan);
        }
        if !plan.problems.is_empty() {
            return Err(refusal(&format!("link {} was not created", new.name), &plan.problems));
        }
        rejoining.rewind_groups(calls.admin).await?;
        let mut request = create(cluster_id, pending, false);
        request.truncates = rejoining.truncates;
        self.change_link(context, request).await?;
        match &calls.await_topics(&[]).await?[..] {
            [] => Ok(plan),
            problems => Err(refusal(
                &format!("link {} was created, and keeps trying to create its topics", new.name),
                problems,
            )),
        }
    }

    async fn add_space(
        &self,
        calls: Calls<'_>,
        factors: &[usize],
        plan: &mut LinkPlan,
    ) -> Result<()> {
        let mut disks: Vec<_> =
            calls.admin.refresh().await?.brokers.keys().map(|id| (*id, None)).collect();
        self.add_disk_use(None, disks.iter_mut().map(|(id, disk)| (*id, disk)).collect()).await;
        plan.bytes_needed = plan.topics.iter().zip(factors).try_fold(0_u64, |sum, (it, factor)| {
            Some(sum.saturating_add(it.bytes?.saturating_mul(*factor as u64)))
        });
        plan.bytes_free = disks.iter().map(|(_, disk)| disk.as_ref()?.free_bytes).sum();
        if let Some((needed, free)) =
            plan.bytes_needed.zip(plan.bytes_free).filter(|(needed, free)| needed > free)
        {
            let (needed, free) = (Size(needed), Size(free));
            plan.warnings.push(format!(
                "the replicas need {needed} and the brokers have {free} free; copying stops at a \
                 full disk"
            ));
        }
        Ok(())
    }
}
