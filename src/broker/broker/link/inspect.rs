//! Inspects a source cluster before a link is created or altered: what would be mirrored, what would not,
//! and what prevents the link.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::join3;
use serde::{Deserialize, Serialize};

use super::questions::ANSWER_MAX;
use super::sync::{Note, Subject, bounded, planned_acls, planned_settings};
use crate::broker::Broker;
use crate::controller::Refusal;
use crate::controller::link::unknown_link;
use crate::link::plan::Plan;
use crate::link::source::Source;
use crate::metadata::TopicImage;
use crate::metadata::link::{AddedOptions, Link, LinkOptions, SourceAccess, Start};
use crate::metadata::security::AclOperation;
use crate::protocol::ErrorCode;
use crate::protocol::envelope::{Message, Schema};
use crate::types::gather::Gather;
use crate::types::tasks::timeout;
use crate::types::text::count;
use crate::types::{TopicIdPartition, time};

/// A call that has a broker inspect a link's source cluster.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct InspectSource {
    pub access: SourceAccess,
    /// The link options to evaluate. If `None`, only the source's cluster id is looked up.
    pub options: Option<LinkOptions>,
    /// The local topics that may become mirrors although they have records, as when a link is reversed.
    pub taken_over: Vec<String>,
    /// The part of `options` that their encoding leaves out.
    pub added_options: AddedOptions,
    /// The name of the link being altered, if any. Its address and credentials apply unless the request gives others.
    pub link: Option<String>,
    /// If true, the source topics to mirror are selected again as for a new link, even if the link was cut over.
    pub selects: bool,
}

impl Message for InspectSource {
    const SCHEMA: Schema = Schema { name: "InspectSource", number: 42, version: 3, level: 9 };
}

impl InspectSource {
    /// The inspection for a new link.
    pub fn new(access: SourceAccess, options: Option<LinkOptions>) -> Self {
        let added_options = options.as_ref().map(|it| it.added.clone()).unwrap_or_default();
        Self { access, options, taken_over: Vec::new(), added_options, link: None, selects: true }
    }
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Inspection {
    pub cluster_id: String,
    /// The source topics that would become mirrors.
    pub topics: Vec<InspectedTopic>,
    pub group_count: usize,
    pub acl_count: usize,
    /// The findings of the inspection. Each note marked as a problem is a reason to refuse the link.
    pub notes: Vec<Note>,
    /// The existing, empty local topics that would become mirrors of the source topics with the same names.
    pub adopted: BTreeMap<String, Start>,
    /// The replication factor that each of `topics` would have as a mirror.
    pub factors: Vec<usize>,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct InspectedTopic {
    pub name: String,
    pub partitions: usize,
    /// The size in bytes of one replica of all the topic's partitions, if the source reports it.
    pub size: Option<u64>,
}

impl Broker {
    pub async fn inspect_source(&self, call: &InspectSource) -> Result<Inspection, Refusal> {
        let (link, before) = self.inspected_link(call)?;
        let servers = link.access.servers();
        let found = timeout(ANSWER_MAX, Box::pin(self.inspect(call, &link, &before)))
            .await
            .unwrap_or_else(|_| {
                let message = format!(
                    "the source {servers} did not answer within {} s",
                    ANSWER_MAX.as_secs()
                );
                Err(Refusal::new(ErrorCode::NetworkException, message))
            });
        found.map_err(|mut refusal| {
            if refusal.code == ErrorCode::NetworkException {
                refusal.message += match link.access.security.is_empty() {
                    true => "; check the address, and pass --source-config if it needs TLS or SASL",
                    false => "; check the address and the settings in --source-config",
                };
            }
            refusal
        })
    }

    /// Returns the cluster link as it would be with the address and options that `call` proposes, and the link's
    /// options before that change.
    fn inspected_link(&self, call: &InspectSource) -> Result<(Link, LinkOptions), Refusal> {
        let image = self.image();
        let mut link = match &call.link {
            Some(name) => image.link(name).ok_or_else(|| unknown_link(name))?,
            None => Link::default(),
        };
        if !call.access.bootstrap.is_empty() {
            link.access = call.access.clone();
        }
        let options = LinkOptions {
            added: call.added_options.clone(),
            ..call.options.clone().unwrap_or_default()
        };
        let before = std::mem::replace(&mut link.options, options);
        link.pending.retain(|name, _| link.options.has_topic(name));
        if call.selects {
            (link.is_cut_over, link.options.creates_topics) = (false, true);
            link.released.retain(|name| {
                !link.options.topics.contains(name) || image.mirror_topic(name).is_some()
            });
        }
        Ok((link, before))
    }

    async fn inspect(
        &self,
        call: &InspectSource,
        link: &Link,
        before: &LinkOptions,
    ) -> Result<Inspection, Refusal> {
        let cluster_id = call.link.as_ref().map(|_| link.source_cluster_id.clone());
        let source = Source::new(self.links.make_connector, &link.access, cluster_id)?;
        let layout = source.layout_with_rights(None).await?;
        if self.identity.cluster_id().is_some_and(|id| id.to_string() == layout.cluster_id) {
            let message =
                format!("{} is this cluster; give the address of the source cluster", layout.asked);
            return Err(Refusal::new(ErrorCode::InvalidRequest, message));
        }
        let mut found =
            Inspection { cluster_id: layout.cluster_id.clone(), ..Inspection::default() };
        if call.options.is_none() {
            return Ok(found);
        }
        let image = self.image();
        let plan =
            self.link_plan((call.link.as_deref().unwrap_or_default(), link), &layout, &image);
        inspect_topics(&source, &plan, &mut found).await?;
        self.inspect_conflicts(&call.taken_over, &mut found).await;
        // A reversal takes over patterns that the operator gave long ago.
        let before = if call.taken_over.is_empty() { before } else { &link.options };
        let inspected = inspect_groups(&source, &plan, before, &mut found);
        let ((), sizes, brokers) =
            Box::pin(join3(inspected, source.sizes(&layout), source.broker_configs(&layout))).await;
        let notes = &mut found.notes;
        match sizes {
            Ok(sizes) => found
                .topics
                .iter_mut()
                .for_each(|it| it.size = Some(sizes.get(&it.name).map_or(0, |it| *it))),
            Err(refusal) => notes.push(
                Subject::Link.remark(format!("the space needed is unknown: {}", refusal.message)),
            ),
        }
        plan.brokers(&brokers.unwrap_or_default(), self.config.creates_topics, notes);
        planned_settings(&source, &plan, notes).await;
        match planned_acls(&source, &plan, true, notes).await {
            Ok(acls) => found.acl_count = acls.count,
            Err(refusal) => notes.push(Subject::Link.problem(refusal.message)),
        }
        if let Some(factor) = link
            .options
            .added
            .replication_factor
            .filter(|it| usize::from(it.unsigned_abs()) > image.brokers.len())
        {
            notes.push(Subject::Link.problem(format!(
                "mirror.replication.factor={factor}, and this cluster has {}",
                count(image.brokers.len(), "broker")
            )));
        }
        found.notes = bounded(found.notes);
        found.factors = found.topics.iter().map(|it| plan.factor(&it.name)).collect();
        Ok(found)
    }

    async fn inspect_conflicts(&self, taken_over: &[String], found: &mut Inspection) {
        let image = self.image();
        let ids = |topic: &TopicImage| {
            let topic_id = topic.topic_id;
            Vec::from_iter(
                (0..)
                    .take(topic.partitions.len())
                    .map(|partition| TopicIdPartition { topic_id, partition }),
            )
        };
        let clashing = found.topics.iter().filter(|it| !taken_over.contains(&it.name));
        let clashing: Vec<_> =
            clashing.filter_map(|it| Some((it, image.topic(&it.name)?))).collect();
        let ends = self
            .high_watermarks_of(clashing.iter().flat_map(|(_, local)| ids(local)).collect())
            .await;
        for (topic, local) in clashing {
            let ends: Option<Vec<_>> = ids(local).iter().map(|id| ends.get(id).copied()).collect();
            let problem = match (image.following_mirror(&topic.name).and_then(|it| it.link), ends) {
                (Some(other), _) => format!("it is a mirror of link {other}"),
                (_, None) => "it exists here, and a partition has no leader".to_owned(),
                (_, Some(ends)) if ends.iter().any(|end| *end > 0) => {
                    "it has records of its own here".to_owned()
                }
                (_, Some(ends)) if ends.len() > topic.partitions => {
                    "it has more partitions here".to_owned()
                }
                (_, Some(ends)) => {
                    let start =
                        Start::Adopt { topic_id: local.topic_id, ends, since_ms: time::wall_ms() };
                    found.adopted.insert(topic.name.clone(), start);
                    continue;
                }
            };
            let command = if taken_over.is_empty() { "" } else { " to `kontiki link alter` first" };
            let remedy = match self.is_registry_topic(&topic.name) {
                true => {
                    "two registries can have given one id to different schemas, so use a cluster without schemas"
                }
                false => "delete it",
            };
            let text =
                format!("{problem}; {remedy}, or pass --exclude-topic {}{command}", topic.name);
            found.notes.push(Subject::Topic(topic.name.clone()).problem(text));
        }
        let added = found
            .topics
            .iter()
            .filter(|it| image.topic(&it.name).is_none())
            .map(|it| it.partitions);
        let total = image.user_partition_count() + added.sum::<usize>();
        if let Some((max, broker)) = image.partition_limit().filter(|(max, _)| total > *max) {
            let text = format!(
                "the cluster would have {total} partitions, over max.partitions={max} of broker {broker}"
            );
            found.notes.push(Subject::Link.problem(text));
        }
    }
}

async fn inspect_topics(
    source: &Source,
    plan: &Plan<'_>,
    found: &mut Inspection,
) -> Result<(), Refusal> {
    let notes = &mut found.notes;
    let mut topics = plan.topics(notes);
    // These hold up a promotion, and no change of the link.
    notes.iter_mut().for_each(|it| it.is_problem = false);
    if plan.source.topics.is_empty() && plan.link.options.topics.is_empty() {
        notes.push(
            Subject::Link.remark("the source has no topic that the link's user may describe"),
        );
    }
    topics.retain(|it| it.present.is_none() && !plan.link.pending.contains_key(it.name));
    let names = Vec::from_iter(topics.iter().map(|it| it.name));
    let mut configs = source.configs(plan.source, &names).await?;
    for it in topics {
        let subject = Subject::Topic(it.name.to_owned());
        let lacks = |right| {
            subject.clone().problem(format!("the link's user lacks {right} on it at the source"))
        };
        notes.extend(it.topic.is_denied(AclOperation::Read).then(|| lacks("Read")));
        match configs.remove(it.name).transpose() {
            Err(refusal) if refusal.code == ErrorCode::TopicAuthorizationFailed => {
                notes.push(lacks("DescribeConfigs"))
            }
            Err(refusal) => notes.push(subject.remark(refusal.message)),
            Ok(configs) => _ = plan.configs(&it, &configs.unwrap_or_default(), notes),
        }
        found.topics.push(InspectedTopic {
            name: it.name.to_owned(),
            partitions: it.topic.leaders.len(),
            size: None,
        });
    }
    Ok(())
}

/// Inspects the source's consumer groups. Every source broker is asked, so this also finds brokers that
/// this cluster cannot reach.
async fn inspect_groups(
    source: &Source,
    plan: &Plan<'_>,
    before: &LinkOptions,
    found: &mut Inspection,
) {
    let ((groups, failures), notes) = (source.groups(plan.source).await, &mut found.notes);
    let names = Vec::from_iter(groups.iter().map(|it| it.name.as_str()));
    plan.patterns(before, failures.is_empty().then_some(&names[..]), notes);
    notes.extend(failures.into_iter().map(|it| Subject::Link.remark(it.message)));
    if plan.link.options.syncs_offsets {
        let mut offsets = source.group_offsets(plan.source, &groups).await;
        // Other errors pass.
        offsets.retain(|_, it| {
            it.as_ref().err().is_none_or(|it| it.code == ErrorCode::GroupAuthorizationFailed)
        });
        let new = found.topics.iter().map(|it| it.name.as_str()).gather::<BTreeSet<_>>();
        found.group_count = plan.groups(offsets, |it| new.contains(it), notes).len();
    }
}
