//! The native calls for cluster links whose schemas have format level 8.

use serde::{Deserialize, Serialize};

use super::since_level_7::DescribeLinksV2;
use crate::broker::link::status::{AddedStatus, LinkStatus};
use crate::controller::Refusal;
use crate::controller::envelope::Access;
use crate::metadata::link::{AddedOptions, LinkedRole};
use crate::protocol::envelope::{Message, Schema};
use crate::service::envelope::ClientCall;
use crate::service::{BrokerService, RequestContext};

/// Version 3 of the call that describes links. For each link, it returns `role.sync.enable`, the changed roles, and the reply
/// of version 2.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct DescribeLinksV3(pub DescribeLinksV2);

impl Message for DescribeLinksV3 {
    const SCHEMA: Schema = Schema { version: 3, level: 8, ..DescribeLinksV2::SCHEMA };
}

impl ClientCall for DescribeLinksV3 {
    type Reply = Vec<(bool, Vec<(String, LinkedRole)>, (AddedOptions, AddedStatus, LinkStatus))>;

    fn access(&self) -> Access {
        self.0.access()
    }

    async fn serve(
        self,
        service: &BrokerService,
        context: &RequestContext,
    ) -> Result<Self::Reply, Refusal> {
        let links = self.0.serve(service, context).await?;
        Ok(links.into_iter().map(|it| (it.0.syncs_roles, it.1.changed_roles.clone(), it)).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::testing::Golden;

    #[test]
    fn the_call_matches_its_golden_bytes() {
        Golden::new("link-role-calls").with::<DescribeLinksV3>("DescribeLinksV3").check();
    }
}
