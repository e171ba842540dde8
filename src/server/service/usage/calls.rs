//! Native calls that ask one broker about its clients, the use of topics, and the growth of its disks.
//!
//! Invariant: a reply names only topics, groups and transactional ids that the caller may describe.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::broker::usage::ClientPage;
use crate::broker::usage::disks::DiskForecast;
use crate::broker::usage::entry::ClientKey;
use crate::broker::usage::last_use::UseReport;
use crate::controller::Refusal;
use crate::controller::envelope::Access;
use crate::protocol::envelope::{Message, Schema};
use crate::service::AclOperation::Describe;
use crate::service::content_calls::BrokerAnswer;
use crate::service::envelope::ClientCall;
use crate::service::{BrokerService, RequestContext, Resource};
use crate::types::TopicId;

impl BrokerService {
    /// Returns the test for the topics that exist, and that the caller may describe.
    fn visibility(&self, context: &RequestContext) -> impl FnMut(TopicId) -> bool {
        let (image, mut known) = (self.broker.image(), BTreeMap::new());
        move |id| {
            let is_visible = || {
                image
                    .live_topic(id)
                    .is_some_and(|it| self.allows(context, Describe, Resource::Topic(&it.name)))
            };
            *known.entry(id).or_insert_with(is_visible)
        }
    }
}

/// Asks for the page of clients that follows the key `after`.
#[derive(Debug, Serialize, Deserialize)]
pub struct ReportClients {
    pub after: Option<ClientKey>,
}

impl Message for ReportClients {
    const SCHEMA: Schema = Schema { name: "ReportClients", number: 140, version: 1, level: 8 };
}

impl ClientCall for ReportClients {
    type Reply = BrokerAnswer<ClientPage>;

    fn access(&self) -> Access {
        Access::Cluster(Describe)
    }

    async fn serve(
        self,
        service: &BrokerService,
        context: &RequestContext,
    ) -> Result<Self::Reply, Refusal> {
        let (mut page, mut is_visible) =
            (service.broker.clients().page(self.after.as_ref()), service.visibility(context));
        for client in &mut page.clients {
            client.topics.retain(|it| is_visible(it.0));
            client
                .habits
                .groups
                .retain(|it| service.allows(context, Describe, Resource::Group(it)));
            client
                .habits
                .transactional_ids
                .retain(|it| service.allows(context, Describe, Resource::TransactionalId(it)));
        }
        Ok(BrokerAnswer::new(service, page))
    }
}

/// Asks for the last use of these topics, or of all.
#[derive(Debug, Serialize, Deserialize)]
pub struct DescribeUses {
    pub topics: Option<BTreeSet<TopicId>>,
}

impl Message for DescribeUses {
    const SCHEMA: Schema = Schema { name: "DescribeUses", number: 141, version: 1, level: 8 };
}

impl ClientCall for DescribeUses {
    type Reply = BrokerAnswer<BTreeMap<TopicId, UseReport>>;

    fn access(&self) -> Access {
        Access::AnyClient
    }

    async fn serve(
        self,
        service: &BrokerService,
        context: &RequestContext,
    ) -> Result<Self::Reply, Refusal> {
        let (image, mut is_visible, mut reports) =
            (service.broker.image(), service.visibility(context), BTreeMap::new());
        for id in self.topics.unwrap_or_else(|| image.topics.keys().copied().collect()) {
            if is_visible(id) {
                reports.insert(id, service.broker.use_of(&image, id));
            }
            tokio::task::coop::consume_budget().await;
        }
        Ok(BrokerAnswer::new(service, reports))
    }
}

/// Asks when each file system of the broker will be full. The reply is empty until the broker has enough samples.
#[derive(Debug, Serialize, Deserialize)]
pub struct ForecastDisks;

impl Message for ForecastDisks {
    const SCHEMA: Schema = Schema { name: "ForecastDisks", number: 142, version: 1, level: 8 };
}

impl ClientCall for ForecastDisks {
    type Reply = BrokerAnswer<Vec<DiskForecast>>;

    fn access(&self) -> Access {
        Access::Cluster(Describe)
    }

    async fn serve(
        self,
        service: &BrokerService,
        context: &RequestContext,
    ) -> Result<Self::Reply, Refusal> {
        let (mut forecasts, mut is_visible) =
            (service.broker.disk_forecasts(), service.visibility(context));
        forecasts.iter_mut().for_each(|disk| disk.topics.retain(|it| is_visible(it.0)));
        Ok(BrokerAnswer::new(service, forecasts))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::testing::Golden;
    use crate::service::usage::lag::ReportLag;

    #[test]
    fn the_calls_and_their_replies_match_their_golden_bytes() {
        Golden::new("usage")
            .with::<ReportClients>("ReportClients")
            .with::<<ReportClients as ClientCall>::Reply>("ClientPage")
            .with::<DescribeUses>("DescribeUses")
            .with::<<DescribeUses as ClientCall>::Reply>("UseReports")
            .with::<ForecastDisks>("ForecastDisks")
            .with::<<ForecastDisks as ClientCall>::Reply>("DiskForecasts")
            .with::<ReportLag>("ReportLag")
            .with::<<ReportLag as ClientCall>::Reply>("LagReport")
            .check();
    }
}
