//! The request with which brokers record which topics a cluster link has fenced (closed to writes) at its source
//! cluster, and which were deleted there.

use serde::{Deserialize, Serialize};

use super::{setting_aside, unknown_link};
use crate::controller::envelope::{Access, Request};
use crate::controller::{DecisionContext, Refusal};
use crate::metadata::link::{Intent, MirrorTopic, Start, level_7_schema};
use crate::metadata::{MetadataImage, MetadataRecord};
use crate::protocol::envelope::{Message, Schema};
use crate::types::TopicId;
use crate::types::text::count;

/// How many deleted mirror topics a link remembers, so that a broker that was down during a deletion still keeps the
/// topic's logs in `-stray` directories.
const SET_ASIDE_MAX: usize = 1000;

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct KeepLink {
    pub link: String,
    pub upkeep: Upkeep,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum Upkeep {
    /// Records topics as fenced at the source cluster. Sent before the fences are set.
    Fenced(Vec<String>),
    /// Records that these topics accept writes in the source cluster again. Sent after their deny ACLs are removed
    /// there.
    Unfenced(Vec<String>),
    /// The source topic was deleted, so its mirror is removed; brokers keep the logs in `-stray` directories. If the
    /// source has created the topic again, a new mirror takes its place.
    Deleted { topic_id: TopicId, is_recreated: bool },
}

impl Message for KeepLink {
    const SCHEMA: Schema = level_7_schema("KeepLink", 30);
}

impl Request for KeepLink {
    type Reply = ();

    fn access(&self) -> Access {
        Access::NodesOnly
    }

    fn is_change(&self) -> bool {
        true
    }

    fn summary(&self) -> String {
        let action = match &self.upkeep {
            Upkeep::Fenced(topics) => format!("record {}", count(topics.len(), "fence")),
            Upkeep::Unfenced(topics) => format!("forget {}", count(topics.len(), "fence")),
            Upkeep::Deleted { .. } => "follow a deletion".to_owned(),
        };
        format!("{action} at the source of link {}", self.link)
    }

    fn decide(
        &self,
        image: &MetadataImage,
        _: &DecisionContext<'_>,
        _: &str,
    ) -> Result<(Vec<MetadataRecord>, ()), Refusal> {
        let name = &self.link;
        let mut link = image.link(name).ok_or_else(|| unknown_link(name))?;
        let (mut additions, mut records) = (image.link_additions(name), Vec::new());
        match &self.upkeep {
            Upkeep::Fenced(topics) => additions.fenced.extend(topics.iter().cloned()),
            Upkeep::Unfenced(topics) => {
                topics.iter().for_each(|it| _ = additions.fenced.remove(it))
            }
            &Upkeep::Deleted { topic_id, is_recreated } => {
                let row = image.rows::<MirrorTopic>().get(&topic_id);
                let row = row.filter(|it| {
                    it.intent == Intent::Follow
                        && it.link.as_ref() == Some(name)
                        && additions.options.follows_deletions
                });
                let Some((topic, row)) = image.topic_by_id(topic_id).zip(row) else {
                    return Ok((records, ()));
                };
                crate::controller::protection::check_deletion(image, &topic.name)?;
                if is_recreated {
                    link.pending.insert(topic.name.to_string(), Start::Replace { topic_id });
                    return Ok((vec![MetadataRecord::put_row(name, &link)], ()));
                }
                records = setting_aside(image, topic);
                additions.set_aside.extend(row.replaces.into_iter().chain([topic_id]));
                additions
                    .set_aside
                    .drain(..additions.set_aside.len().saturating_sub(SET_ASIDE_MAX));
            }
        }
        records.push(MetadataRecord::put_row(name, &additions));
        Ok((records, ()))
    }
}
