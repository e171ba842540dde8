//! What a review needs to know and a client cannot find out otherwise, or only at the risk of a denial in the audit log.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::configs::{RETENTION_CONFIGS, SIZE_CONFIGS, SYNC_CONFIGS, SYNC_CONTEXT, topic_key};
use crate::controller::Refusal;
use crate::controller::envelope::Access;
use crate::protocol::envelope::{Message, Schema};
use crate::security::acl::AclSettings;
use crate::service::envelope::ClientCall;
use crate::service::{AclOperation, BrokerService, RequestContext, Resource, Service};
use crate::types::ConfigResource;

pub const CHECK_INTERVAL: &str = "log.retention.check.interval.ms";

/// A call that returns the [`Facts`] for a change of `topic`, or for a change that concerns no single topic.
#[derive(Debug, Serialize, Deserialize)]
pub struct ReadFacts {
    pub topic: Option<String>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Facts {
    /// The caller's principal.
    pub principal: String,
    /// The names of the caller's groups.
    pub groups: Vec<String>,
    /// Whether a broker takes groups from tokens. Without one, the ACLs of groups match no client.
    pub reads_groups: bool,
    /// The caller's IP address, as this node sees it.
    pub address: String,
    /// This node's defaults for retention, segment size and syncs, by the name of the topic config, and its [`CHECK_INTERVAL`].
    /// Empty without DescribeConfigs on the topic or the cluster.
    pub defaults: BTreeMap<String, String>,
}

impl Message for ReadFacts {
    const SCHEMA: Schema = Schema { name: "ReadFacts", number: 110, version: 1, level: 8 };
}

impl ClientCall for ReadFacts {
    type Reply = Facts;

    fn access(&self) -> Access {
        Access::AnyClient
    }

    async fn serve(
        self,
        service: &BrokerService,
        context: &RequestContext,
    ) -> Result<Facts, Refusal> {
        Ok(service.review_facts(context, self.topic.as_deref()))
    }
}

impl Service {
    pub fn review_facts(&self, context: &RequestContext, topic: Option<&str>) -> Facts {
        let mut resources = topic.map(Resource::Topic).into_iter().chain([Resource::Cluster]);
        let is_told = resources.any(|it| self.allows(context, AclOperation::DescribeConfigs, it));
        Facts {
            principal: context.principal().as_str().to_owned(),
            groups: context.groups().to_vec(),
            reads_groups: (self.node.image().brokers.values())
                .any(|it| AclSettings::reads_groups(&it.registration)),
            address: context.address().to_string(),
            defaults: if is_told { self.topic_defaults() } else { BTreeMap::new() },
        }
    }

    /// The values of [`Facts::defaults`]. Checks no permission.
    pub(super) fn topic_defaults(&self) -> BTreeMap<String, String> {
        let this_node = ConfigResource::Broker(self.node.quorum_status().node_id);
        let configs = self.node.describe_configs(&this_node);
        let configs = configs.or_else(|_| self.node.describe_configs(&ConfigResource::Cluster));
        let known = configs.unwrap_or_default().into_iter().filter_map(|it| {
            let needed = [&RETENTION_CONFIGS[..], &SIZE_CONFIGS, &SYNC_CONFIGS, &SYNC_CONTEXT];
            let is_needed = |key: &&str| needed.iter().any(|it| it.contains(key));
            let key = topic_key(&this_node, &it.name).filter(is_needed);
            let key = key.or((it.name == CHECK_INTERVAL).then_some(CHECK_INTERVAL))?;
            Some((key.to_owned(), it.value?))
        });
        known.collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::testing::Golden;

    #[test]
    fn the_call_matches_its_golden_bytes() {
        Golden::new("review-facts").with::<ReadFacts>("ReadFacts").with::<Facts>("Facts").check();
    }
}
