//! Logs the findings about the changes that a node forwards, because Kafka's protocol has no field for warnings.
//!
//! Only the checks that need no other node are made, so no records are counted.

use super::configs::{self, may_delete, shown, topic_key};
use super::{Concern, Review, names, slip};
use crate::controller::{
    ConfigChange, ConfigOperation, ControllerReply, ControllerRequest, CreatableTopic, QuotaChange,
    SecurityReply, SecurityRequest, TopicSelector,
};
use crate::service::{RequestContext, Service};
use crate::types::ConfigResource;
use crate::types::log::warn;

/// The most lines that one request adds to the log.
const LINES_MAX: usize = 10;

impl Service {
    /// Reviews each item of `request`. Call it before the change is made, while the old values are in force.
    pub(in crate::service) fn review_items(&self, request: &ControllerRequest) -> Vec<Review> {
        use {ControllerRequest as R, SecurityRequest as S};
        match request {
            _ if request.is_validate_only() => Vec::new(),
            R::CreateTopics { topics, .. } => {
                topics.iter().map(|it| self.review_creation(it)).collect()
            }
            R::AlterConfigs { changes, .. } => {
                changes.iter().map(|it| self.review_configs(it)).collect()
            }
            R::DeleteTopics { topics } => Vec::from_iter(topics.iter().map(|it| match it {
                TopicSelector::Name(name) => names::deleted_topic(name),
                TopicSelector::Id(id) => names::deleted_topic(&self.topic_label(*id)),
            })),
            R::Security(S::CreateAcls(acls)) => acls.iter().map(names::new_acl).collect(),
            R::Security(S::AlterQuotas { changes, .. }) => {
                changes.iter().map(review_quota).collect()
            }
            R::Security(S::AlterUsers(changes)) => Vec::from_iter(changes.iter().map(|it| {
                let is_set = it.credentials.iter().any(|(_, credential)| credential.is_some());
                if is_set { names::new_user(&it.name) } else { Review::default() }
            })),
            _ => Vec::new(),
        }
    }

    /// Logs the `reviews` of those items that the controller has accepted.
    pub(in crate::service) fn log_reviews(
        &self,
        context: &RequestContext,
        reviews: Vec<Review>,
        reply: &ControllerReply,
    ) {
        fn accepted<T, E>(reviews: Vec<Review>, results: &[Result<T, E>]) -> Review {
            reviews.into_iter().zip(results).filter(|it| it.1.is_ok()).map(|it| it.0).collect()
        }
        let review = match reply {
            ControllerReply::CreateTopics { results, .. } => accepted(reviews, results),
            ControllerReply::AlterConfigs { results, .. } => accepted(reviews, results),
            ControllerReply::DeleteTopics { results, .. } => accepted(reviews, results),
            ControllerReply::Security { reply: SecurityReply::Altered(results), .. } => {
                accepted(reviews, results)
            }
            ControllerReply::Security { reply: SecurityReply::DeletedAcls(results), .. } => {
                results.iter().flatten().flatten().map(names::removed_acl).collect()
            }
            _ => return,
        };
        log(context, &review);
    }

    /// Logs the topics that relied on a subject which was deleted, in whole or in part.
    pub(in crate::service) fn log_subject_deletion(&self, context: &RequestContext, subject: &str) {
        let image = self.node.image();
        let topics =
            crate::metadata::config::schemas::validating_topics(&image).filter_map(|topic| {
                let configs = image
                    .topic_configs(topic)?
                    .iter()
                    .map(|(key, value)| (key.clone(), value.clone()));
                Some((topic, configs.collect()))
            });
        let topics = Vec::from_iter(topics);
        log(
            context,
            &names::deleted_subject(
                subject,
                topics.iter().map(|(topic, configs)| (*topic, configs)),
            ),
        );
    }

    fn review_creation(&self, topic: &CreatableTopic) -> Review {
        let set = topic
            .configs
            .iter()
            .filter_map(|(key, value)| Some((key.clone(), ConfigOperation::Set(value.clone()?))));
        let (resource, operations) =
            (ConfigResource::Topic(topic.name.as_str().into()), Vec::from_iter(set));
        let (replicas, defaults) = (
            usize::try_from(topic.replication_factor).ok(),
            std::cell::LazyCell::new(|| self.topic_defaults()),
        );
        about(
            &resource,
            configs::values(&resource, &operations, replicas, |key| defaults.get(key).cloned()),
        )
    }

    fn review_configs(&self, ConfigChange { resource, operations }: &ConfigChange) -> Review {
        let present =
            std::cell::LazyCell::new(|| self.node.describe_configs(resource).unwrap_or_default());
        let old = |name: &str| {
            present.iter().find(|it| topic_key(resource, &it.name) == Some(name))?.value.clone()
        };
        let replicas = match resource {
            ConfigResource::Topic(name) => {
                self.node.image().topic(name).map(|it| it.replication_factor())
            }
            _ => None,
        };
        let mut review = configs::values(resource, operations, replicas, old);
        for (key, operation) in operations {
            if let (Some(name), ConfigOperation::Set(new)) = (topic_key(resource, key), operation)
                && let Some(old) = old(name)
                && may_delete(name, Some(&old), Some(new))
            {
                let (old, new) = (shown(key, &old), shown(key, new));
                review.add(
                    Concern::Loss,
                    [format!("{key}: {old} -> {new}; this may delete records")],
                );
            }
        }
        about(resource, review)
    }
}

fn review_quota(QuotaChange { entity, operations }: &QuotaChange) -> Review {
    let set = Vec::from_iter(
        operations.iter().filter_map(|(key, value)| Some((key, value.as_ref()?.get()))),
    );
    let mut review = if set.is_empty() { Review::default() } else { names::quota_entity(entity) };
    review.add(
        Concern::Warning,
        set.iter().filter_map(|(key, value)| slip(key, &value.to_string(), None)),
    );
    review
}

/// Puts the name of `resource` before each finding.
fn about(resource: &ConfigResource, mut review: Review) -> Review {
    for it in &mut review.findings {
        it.text = match resource {
            ConfigResource::Topic(name) => format!("topic {name}: {}", it.text),
            ConfigResource::Group(name) => format!("group {name}: {}", it.text),
            ConfigResource::Broker(id) => format!("broker {id}: {}", it.text),
            ConfigResource::Cluster => format!("all brokers: {}", it.text),
            ConfigResource::ClientMetrics(_) | ConfigResource::KeptThrottles => continue,
        };
    }
    review
}

fn log(context: &RequestContext, review: &Review) {
    let (texts, principal) = (review.texts(), context.principal().as_str());
    for warning in texts.iter().take(LINES_MAX) {
        warn!(principal, warning, "a change was made with a warning");
    }
    if texts.len() > LINES_MAX {
        warn!(principal, omitted = texts.len() - LINES_MAX, "the change has more warnings");
    }
}
