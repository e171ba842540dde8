//! What format levels 1 to 8 store and send in another form than the code uses.
//!
//! They know only the config resources of Kafka's first four kinds. Everything else is stored as the configs of a
//! *carrier*: a topic with a name that no topic can have. The keys and values of tables are in Base64.
//!
//! [`read`] stays for good. [`write`](mod@write) goes when the oldest level that is served is above 8.

pub mod read;
pub mod reasons;
#[cfg(test)]
mod reasons_test;
pub mod write;

use crate::metadata::tables::TableId;

pub(in crate::metadata) const LEVEL: i16 = 8;

/// Followed by the name of a subscription.
const CLIENT_METRICS: &str = "/client-metrics/";
const KEPT_THROTTLES: &str = "/kept-throttles";
/// Followed by the number of a row type.
const ROWS: &str = "/table/";
const TABLES: [(TableId, &str); 12] = [
    (TableId::Acls, "/acls"),
    (TableId::Users, "/users"),
    (TableId::Quotas, "/quotas"),
    (TableId::Tokens, "/tokens"),
    (TableId::Seeds, "/seeds"),
    (TableId::TokenCounts, "/token-counts"),
    (TableId::RunningOperation, "/operation"),
    (TableId::OperationPlan, "/operation-plan"),
    (TableId::EndedOperations, "/ended-operations"),
    (TableId::RemovedBrokers, "/removed-brokers"),
    (TableId::Balancer, "/balancer"),
    (TableId::ChosenFactors, "/chosen-factors"),
];
