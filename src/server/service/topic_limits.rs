//! Lists the limits of topics and prefixes, with their present use.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::AclOperation::Describe;
use super::envelope::Query;
use super::{RequestContext, Resource, Service};
use crate::controller::Refusal;
use crate::controller::envelope::Access;
use crate::metadata::protection::Scope;
use crate::metadata::topic_limits::{FOREVER, Limits, is_limitable, partition_sum};
use crate::protocol::envelope::{Message, Schema};

/// A call that returns [`Service::topic_limits`].
#[derive(Debug, Serialize, Deserialize)]
pub struct ListLimits;

/// The limits of a topic or a prefix. The figures cover all its topics, also those that the caller may not describe.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct ListedLimits {
    pub scope: Scope,
    pub limits: Limits,
    pub topic_count: usize,
    pub partition_count: usize,
    /// Null without topics.
    pub lowest_replication_factor: Option<usize>,
    /// -1 is unlimited. Null without topics.
    pub longest_retention_ms: Option<i64>,
    /// A sentence for each limit that the topics exceed.
    pub exceeded: Vec<String>,
}

impl ListedLimits {
    pub fn applies_to(&self, topic: &str) -> bool {
        self.scope.covers(topic) && is_limitable(topic)
    }
}

impl Message for ListLimits {
    const SCHEMA: Schema = Schema { name: "ListLimits", number: 155, version: 1, level: 8 };
}

impl Query for ListLimits {
    type Reply = Vec<ListedLimits>;

    fn access(&self) -> Access {
        Access::AnyClient
    }

    fn answer(self, service: &Service, context: &RequestContext) -> Result<Self::Reply, Refusal> {
        Ok(service.topic_limits(context))
    }
}

impl Service {
    /// The limits, names first and each kind sorted. A caller without Describe on the cluster gets those that cover a
    /// topic which it may describe. The scope's own name counts as a topic, so a team sees them before it has topics.
    pub fn topic_limits(&self, context: &RequestContext) -> Vec<ListedLimits> {
        let (image, sees_all) =
            (self.node.image(), self.allows(context, Describe, Resource::Cluster));
        let is_visible = |name: &str| self.allows(context, Describe, Resource::Topic(name));
        let mut listed = Vec::new();
        for (scope, limits) in image.rows::<Limits>().iter() {
            if !sees_all && !is_visible(scope.name()) && !image.topics_in(&scope).any(is_visible) {
                continue;
            }
            let topics = image.extents_in(&scope);
            let longest = topics.iter().map(|(_, it)| it.retention_ms).max();
            listed.push(ListedLimits {
                scope: scope.clone(),
                limits,
                topic_count: topics.len(),
                partition_count: partition_sum(&topics),
                lowest_replication_factor: topics.iter().map(|(_, it)| it.factor).min(),
                longest_retention_ms: longest.map(|it| if it == FOREVER { -1 } else { it }),
                exceeded: limits.excesses(&scope, &topics, &is_visible),
            });
        }
        listed.sort_by(|a, b| a.scope.cmp(&b.scope));
        listed
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::testing::Golden;

    #[test]
    fn the_call_matches_its_golden_bytes() {
        Golden::new("topic-limits-list")
            .with::<ListLimits>("ListLimits")
            .with::<ListedLimits>("ListedLimits")
            .check();
    }
}
