//! Brings a deleted topic back, under its former name or another.

use serde::{Deserialize, Serialize};

use super::{deletion, find, is_kept, is_system_topic};
use crate::controller::envelope::{Access, Request};
use crate::controller::request::{invalid, refuse};
use crate::controller::topic_limits::Guard;
use crate::controller::topics::{check_new_name, collision_key};
use crate::controller::{DecisionContext, Refusal};
use crate::metadata::deleted::{SoftDeletion, UNDELETE_WINDOW, UndeletedAfter, Undeletion, schema};
use crate::metadata::security::AclOperation;
use crate::metadata::topic_use::TopicUse;
use crate::metadata::{MetadataImage, MetadataRecord};
use crate::protocol::ErrorCode;
use crate::protocol::envelope::{Form, Message, Schema};
use crate::types::{LeaderEpoch, TopicId};

/// A client's request to undelete one topic.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct UndeleteTopic {
    pub topic_id: TopicId,
    pub former_name: String,
    pub name: String,
    /// The id of the topic that has `name` now. It is deleted in the same batch, and can be undeleted in turn.
    pub replaces: Option<TopicId>,
    /// If true, the caller must be the principal that deleted the topic, and needs no permission on the cluster.
    pub as_deleter: bool,
    pub is_dry_run: bool,
}

impl Message for UndeleteTopic {
    const SCHEMA: Schema = schema("UndeleteTopic", 100);
}

impl Request for UndeleteTopic {
    type Reply = ();

    fn access(&self) -> Access {
        let on = |operation, name: &String| Access::Topic(operation, name.clone());
        let mut all = if self.as_deleter {
            vec![on(AclOperation::Read, &self.former_name), on(AclOperation::Create, &self.name)]
        } else {
            vec![Access::Cluster(AclOperation::Alter)]
        };
        all.extend(self.replaces.map(|_| on(AclOperation::Delete, &self.name)));
        Access::All { topic: self.name.clone(), all }
    }

    fn is_change(&self) -> bool {
        !self.is_dry_run
    }

    fn summary(&self) -> String {
        let Self { topic_id, former_name, name, .. } = self;
        let replaced = self.replaces.map(|id| format!(" in place of {id}")).unwrap_or_default();
        format!("undelete topic {former_name} with id {topic_id} as {name}{replaced}")
    }

    fn decide(
        &self,
        image: &MetadataImage,
        context: &DecisionContext<'_>,
        principal: &str,
    ) -> Result<(Vec<MetadataRecord>, ()), Refusal> {
        let ((topic, row), name) = (find(image, self.topic_id, &self.former_name)?, &self.name);
        if self.as_deleter && row.principal != principal {
            let message = format!(
                "another user deleted {}; without being that user, {principal} needs Alter on the cluster",
                row.name
            );
            return refuse(ErrorCode::ClusterAuthorizationFailed, message);
        }
        check_name(image, name)?;
        let mut records = match image.topic(name) {
            None => Vec::new(),
            Some(other) if self.replaces != Some(other.topic_id) => {
                let message = format!(
                    "the name {name} is taken by the topic with id {}; choose another name with --as, or delete that \
                     topic with --replace",
                    other.topic_id
                );
                return refuse(ErrorCode::TopicAlreadyExists, message);
            }
            Some(_) if !is_kept(image.undelete_window_ms(), name) => {
                let message = format!(
                    "{UNDELETE_WINDOW} is 0, so the present {name} would be lost for good; delete it first, or use --as"
                );
                return refuse(ErrorCode::PolicyViolation, message);
            }
            Some(other) => deletion(image, context.now_ms, principal, other)?,
        };
        let epoch_floor = last_epoch(image, name).max(topic.highest_epoch());
        let undeletion = Undeletion { name: name.clone(), epoch_floor };
        records.push(MetadataRecord::remove_row::<SoftDeletion>(&self.topic_id));
        records.push(MetadataRecord::put_row(&self.topic_id, &undeletion));
        Guard::of(image).check_undeletion(&row.name, name, &records)?;
        if image.form() == Form::Current {
            let is_later = |(id, ms): &(TopicId, _)| *id != self.topic_id && *ms >= row.deleted_ms;
            let had_successor = image.topic(name).is_some()
                || image.former_topics(name).iter().any(is_later)
                || image
                    .rows::<UndeletedAfter>()
                    .get(&self.topic_id)
                    .is_some_and(|it| it.had_successor);
            let after =
                UndeletedAfter { epoch: epoch_floor, time_ms: context.now_ms, had_successor };
            records.push(MetadataRecord::put_row(&self.topic_id, &after));
        }
        // Nobody could use the topic while it was deleted, so the observation of its use begins again.
        if let Some(row) = image.rows::<TopicUse>().get(&self.topic_id) {
            records.push(MetadataRecord::put_row(
                &self.topic_id,
                &TopicUse { since_ms: context.now_ms, ..row },
            ));
        }
        Ok((records, ()))
    }
}

fn check_name(image: &MetadataImage, name: &str) -> Result<(), Refusal> {
    check_new_name(name)?;
    if is_system_topic(name) {
        return invalid(format!("{name} is the name of an internal topic"));
    }
    let key = collision_key(name);
    if name.contains(['.', '_'])
        && image.topic_ids.keys().any(|other| {
            other.len() == name.len() && **other != *name && collision_key(other) == key
        })
    {
        let message = format!(
            "{name} collides with another topic's name, because metrics show '.' as '_'; choose another name with --as"
        );
        return refuse(ErrorCode::InvalidTopicException, message);
    }
    Ok(())
}

/// The highest leader epoch that clients may have seen under `name`, as far as the metadata still tells.
fn last_epoch(image: &MetadataImage, name: &str) -> LeaderEpoch {
    let present = image.topic(name).map_or(LeaderEpoch::NONE, |topic| topic.highest_epoch());
    present.max(image.former_epoch(name))
}
