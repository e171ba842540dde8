//! Looks at a source before a link to it is created: what would be mirrored, what would not, and what stands in the way.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join4;
use serde::{Deserialize, Serialize};

use super::sync::{Note, Subject, bounded, wanted_acls};
use crate::broker::Broker;
use crate::controller::Refusal;
use crate::link::copied_settings;
use crate::link::source::{Layout, Source};
use crate::metadata::TopicImage;
use crate::metadata::link::{LinkOptions, SourceAccess, Start, schema};
use crate::metadata::security::AclOperation;
use crate::protocol::ErrorCode;
use crate::protocol::envelope::{Message, Schema};
use crate::types::tasks::timeout;
use crate::types::text::count;
use crate::types::{TopicIdPartition, time};

/// Shorter than a client waits for one answer.
const INSPECTION_MAX: Duration = Duration::from_secs(9);
/// Users that a note names.
const NAMED_MAX: usize = 20;

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct InspectSource {
    pub access: SourceAccess,
    /// `None` asks only for the cluster id.
    pub options: Option<LinkOptions>,
    /// Local topics that may have records.
    pub taken_over: Vec<String>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Inspection {
    pub cluster_id: String,
    pub topics: Vec<InspectedTopic>,
    pub group_count: usize,
    pub acl_count: usize,
    /// Each problem is a reason to refuse the link.
    pub notes: Vec<Note>,
    /// The empty local topics that become mirrors.
    pub adopted: BTreeMap<String, Start>,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct InspectedTopic {
    pub name: String,
    pub partitions: usize,
    /// Of one replica.
    pub size: Option<u64>,
}

impl Broker {
    #[doc(hidden)]
    pub async fn inspect_source(&self, asked: &InspectSource) -> Result<Inspection, Refusal> {
        let servers = asked.access.servers();
        let found =
            timeout(INSPECTION_MAX, Box::pin(self.inspect(asked))).await.unwrap_or_else(|_| {
                let message = format!(
                    "the source {servers} did not answer within {} s",
                    INSPECTION_MAX.as_secs()
                );
                Err(Refusal::new(ErrorCode::NetworkException, message))
            });
        found.map_err(|mut refusal| {
            if refusal.code == ErrorCode::NetworkException {
                refusal.message += match asked.access.security.is_empty() {
                    true => "; check the address, and pass --source-config if it needs TLS or SASL",
                    false => "; check the address and the settings in --source-config",
                };
            }
            refusal
        })
    }

    async fn inspect(&self, asked: &InspectSource) -> Result<Inspection, Refusal> {
        let source = Source::new(self.links.make_connector, &asked.access, None)?;
        let layout = source.layout_with_rights(None).await?;
        if self.identity.cluster_id().is_some_and(|id| id.to_string() == layout.cluster_id) {
            let message =
                format!("{} is this cluster; give the address of the source cluster", layout.asked);
            return Err(Refusal::new(ErrorCode::InvalidRequest, message));
        }
        let mut found =
            Inspection { cluster_id: layout.cluster_id.clone(), ..Inspection::default() };
        let Some(options) = &asked.options else { return Ok(found) };
        self.inspect_topics(&source, &layout, options, &mut found).await?;
        self.inspect_conflicts(&asked.taken_over, &mut found).await;
        let (groups, sizes, users, quotas) = Box::pin(join4(
            source.groups(&layout),
            source.sizes(&layout),
            source.scram_users(&layout),
            source.quota_count(&layout),
        ))
        .await;
        let (image, notes) = (self.image(), &mut found.notes);
        let mut remark = |text: String| notes.push(Subject::Link.remark(text));
        if options.syncs_offsets {
            found.group_count = groups.0.iter().filter(|it| options.has_group(&it.name)).count();
        }
        // Every broker is asked for its groups, so this finds one that this cluster cannot reach.
        groups.1.into_iter().for_each(|refusal| remark(refusal.message));
        match sizes {
            Ok(sizes) => found
                .topics
                .iter_mut()
                .for_each(|it| it.size = Some(sizes.get(&it.name).map_or(0, |it| *it))),
            Err(refusal) => remark(format!("the space needed is unknown: {}", refusal.message)),
        }
        if users.as_ref().is_err_and(|it| it.code == ErrorCode::ClusterAuthorizationFailed) {
            remark("the link's user lacks Describe on the source cluster, so it sees only the groups that it may \
                describe, and no SCRAM users".to_owned());
        }
        let mut missing = users.unwrap_or_default();
        missing.retain(|user| image.scram_users().get(user).is_none());
        missing.sort();
        if !missing.is_empty() {
            let (number, named) =
                (count(missing.len(), "SCRAM user"), &missing[..missing.len().min(NAMED_MAX)]);
            remark(format!(
                "not copied: {number}, because passwords cannot be read; create them with `kontiki user`: {}",
                named.join(", ")
            ));
        }
        if let Ok(quotas @ 1..) = quotas {
            remark(format!(
                "not copied: {}; set them with `kontiki quota`",
                count(quotas, "client quota")
            ));
        }
        if options.syncs_acls {
            match wanted_acls((&source, &layout), options, &image, notes).await {
                Ok(acls) => found.acl_count = acls.len(),
                Err(refusal) => notes.push(Subject::Link.problem(refusal.message)),
            }
        }
        found.notes = bounded(found.notes);
        Ok(found)
    }

    async fn inspect_topics(
        &self,
        source: &Source,
        layout: &Layout,
        options: &LinkOptions,
        found: &mut Inspection,
    ) -> Result<(), Refusal> {
        let matches_none =
            |pattern: &&String| !layout.topics.keys().any(|it| LinkOptions::matches(pattern, it));
        for pattern in options.topics.iter().filter(matches_none) {
            let text = format!(
                "--topic {pattern:?} matches no topic that the link's user may describe at the source"
            );
            found.notes.push(Subject::Link.problem(text));
        }
        for pattern in options.excluded_topics.iter().filter(matches_none) {
            found.notes.push(
                Subject::Link
                    .remark(format!("--exclude-topic {pattern:?} matches no topic at the source")),
            );
        }
        let names: Vec<_> =
            layout.topics.keys().map(String::as_str).filter(|it| options.has_topic(it)).collect();
        if names.is_empty() && options.topics.is_empty() {
            found.notes.push(
                Subject::Link.remark("the source has no topic that the link's user may describe"),
            );
        }
        let mut configs = source.configs(layout, &names).await?;
        for name in names {
            let (subject, topic) = (Subject::Topic(name.to_owned()), layout.topic(name));
            let lacks = |right| {
                subject
                    .clone()
                    .problem(format!("the link's user lacks {right} on it at the source"))
            };
            found.notes.extend(
                topic
                    .as_ref()
                    .is_ok_and(|it| it.is_denied(AclOperation::Read))
                    .then(|| lacks("Read")),
            );
            match configs.remove(name).transpose() {
                Err(refusal) if refusal.code == ErrorCode::TopicAuthorizationFailed => {
                    found.notes.push(lacks("DescribeConfigs"));
                }
                Err(refusal) => found.notes.push(subject.clone().remark(refusal.message)),
                Ok(configs) => {
                    let left_out =
                        copied_settings::configs(&configs.unwrap_or_default(), options).left_out;
                    let mut text = format!("configs not copied: {}", left_out.join(", "));
                    if left_out.iter().any(|it| it == "remote.storage.enable=true") {
                        text += "; its size lacks the source's bucket, and the mirror keeps all on disks until it is tiered";
                    }
                    found
                        .notes
                        .extend((!left_out.is_empty()).then(|| subject.clone().remark(text)));
                }
            }
            match topic {
                Ok(it) => found.topics.push(InspectedTopic {
                    name: name.to_owned(),
                    partitions: it.leaders.len(),
                    size: None,
                }),
                Err(refusal) => found.notes.push(subject.remark(refusal.message)),
            }
        }
        Ok(())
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
            let text =
                format!("{problem}; delete it, or pass --exclude-topic {}{command}", topic.name);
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

impl Message for InspectSource {
    const SCHEMA: Schema = schema("InspectSource", 42);
}
