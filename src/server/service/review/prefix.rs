//! What `apply --prefix` and `export --prefix` must know, for callers that have no permission on the cluster.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::controller::Refusal;
use crate::controller::envelope::Access;
use crate::metadata::protection::Scope;
use crate::metadata::security::{PatternType, ResourceType};
use crate::protocol::envelope::{Message, Schema};
use crate::service::AclOperation::{Describe, DescribeConfigs};
use crate::service::envelope::ClientCall;
use crate::service::{BrokerService, RequestContext, Resource};

/// A call that returns the [`PrefixFacts`] of the topics whose names start with `prefix`.
#[derive(Debug, Serialize, Deserialize)]
pub struct ReadPrefix {
    pub prefix: String,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct PrefixFacts {
    /// Whether the caller has Describe on the cluster, and so may read ACLs, roles and users.
    pub describes_cluster: bool,
    /// Whether the caller has DescribeConfigs on the cluster, and so may read quotas.
    pub describes_cluster_configs: bool,
    /// Whether the caller may describe every name with the prefix. It follows from the ACLs alone, so it reveals no
    /// hidden topic.
    pub describes_all: bool,
    /// The topics that belong to a cluster link, of those that the caller may describe.
    pub linked_topics: BTreeSet<String>,
    /// As [`super::facts::Facts::defaults`].
    pub defaults: BTreeMap<String, String>,
}

impl Message for ReadPrefix {
    const SCHEMA: Schema = Schema { name: "ReadPrefix", number: 111, version: 1, level: 8 };
}

impl ClientCall for ReadPrefix {
    type Reply = PrefixFacts;

    fn access(&self) -> Access {
        Access::AnyClient
    }

    async fn serve(
        self,
        service: &BrokerService,
        context: &RequestContext,
    ) -> Result<PrefixFacts, Refusal> {
        let image = service.node.image();
        let is_visible = |name: &str| service.allows(context, Describe, Resource::Topic(name));
        // Names that match the same ACLs get the same answer, so one of each kind is enough.
        let any_with = |prefix: &str| format!("{prefix}\0");
        let mut samples = BTreeSet::from([any_with(&self.prefix)]);
        for acl in image.acls().keys() {
            if acl.resource_type == ResourceType::Topic
                && acl.resource_name.starts_with(&self.prefix)
            {
                samples.insert(match acl.pattern_type {
                    PatternType::Literal => acl.resource_name,
                    PatternType::Prefixed => any_with(&acl.resource_name),
                });
            }
        }
        let defaults = service.review_facts(context, Some(&any_with(&self.prefix))).defaults;
        let scope = Scope::Prefix(self.prefix);
        let linked = image.topics_in(&scope).filter(|name| {
            image.mirror_topic(name).is_some_and(|it| it.link.is_some()) && is_visible(name)
        });
        Ok(PrefixFacts {
            describes_cluster: service.allows(context, Describe, Resource::Cluster),
            describes_cluster_configs: service.allows(context, DescribeConfigs, Resource::Cluster),
            describes_all: samples.iter().all(|name| is_visible(name)),
            linked_topics: linked.map(str::to_owned).collect(),
            defaults,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::testing::Golden;

    #[test]
    fn the_call_matches_its_golden_bytes() {
        Golden::new("review-prefix")
            .with::<ReadPrefix>("ReadPrefix")
            .with::<PrefixFacts>("PrefixFacts")
            .check();
    }
}
