//! Lists the protections of topics.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::AclOperation::Describe;
use super::envelope::Query;
use super::{RequestContext, Resource, Service};
use crate::controller::Refusal;
use crate::controller::envelope::Access;
use crate::metadata::protection::{Protection, Scope};
use crate::protocol::envelope::{Message, Schema};

/// A call that returns [`Service::protections`].
#[derive(Debug, Serialize, Deserialize)]
pub struct ListProtections;

#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct ListedProtection {
    pub protection: Scope,
    /// How many existing topics it covers, of those that the caller may describe.
    pub topic_count: usize,
}

impl Message for ListProtections {
    const SCHEMA: Schema = Schema { name: "ListProtections", number: 130, version: 1, level: 8 };
}

impl Query for ListProtections {
    type Reply = Vec<ListedProtection>;

    fn access(&self) -> Access {
        Access::AnyClient
    }

    fn answer(self, service: &Service, context: &RequestContext) -> Result<Self::Reply, Refusal> {
        Ok(service.protections(context))
    }
}

impl Service {
    /// The protections, names first and each kind sorted. A caller without Describe on the cluster gets only those that
    /// cover a topic which it may describe.
    pub fn protections(&self, context: &RequestContext) -> Vec<ListedProtection> {
        let (image, sees_all) =
            (self.node.image(), self.allows(context, Describe, Resource::Cluster));
        let mut listed = Vec::new();
        for protection in image.rows::<Protection>().keys() {
            let is_visible = |name: &&str| self.allows(context, Describe, Resource::Topic(name));
            let topic_count = image.topics_in(&protection).filter(is_visible).count();
            if sees_all || topic_count > 0 {
                listed.push(ListedProtection { protection, topic_count });
            }
        }
        listed.sort_by(|a, b| a.protection.cmp(&b.protection));
        listed
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::testing::Golden;

    #[test]
    fn the_call_matches_its_golden_bytes() {
        Golden::new("protection-list")
            .with::<ListProtections>("ListProtections")
            .with::<ListedProtection>("ListedProtection")
            .check();
    }
}
