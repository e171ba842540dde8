//! Connects requests to client quotas, and applies `consumer_byte_rate` to fetches.

use std::net::IpAddr;

use super::{BrokerService, RequestContext, Service};
use crate::broker::{FetchQuery, FetchedSlice};
use crate::protocol::native::PartitionError;
use crate::security::quota::ConnectionMeter;
use crate::storage::Slice;

impl Service {
    pub(crate) fn connection_meter(&self, context: &RequestContext) -> ConnectionMeter {
        let principal = context.principal().as_str();
        let user = principal.strip_prefix("User:").unwrap_or(principal);
        ConnectionMeter::new(self.policy.quotas.clone(), user)
    }

    /// Applies the `connection_creation_rate` quota to a new connection from `address`. The error names
    /// the quota that was exceeded.
    pub(crate) async fn admit_connection(&self, address: IpAddr) -> Result<(), String> {
        self.policy.quotas.admit_connection(address).await
    }
}

impl BrokerService {
    /// Like [`BrokerService::fetch`], but applies `consumer_byte_rate`. A client over its quota gets
    /// offsets and errors, but no records.
    pub(crate) async fn fetch_within_quota(
        &self,
        context: &RequestContext,
        mut query: FetchQuery,
    ) -> Vec<Result<FetchedSlice, PartitionError>> {
        let limit = context.meter().and_then(|meter| Some((meter, meter.fetch_size_max()?)));
        let Some((meter, size_max)) = limit else { return self.fetch(context, query).await };
        query.bytes_max = query.bytes_max.min(size_max);
        // Whole batches may not fill the limit.
        query.bytes_min = query.bytes_min.min(size_max.div_ceil(2));
        let entries = query.entries.clone();
        let mut results = self.fetch_for(context, None, query).await;
        let size: usize = results.iter().flatten().map(|fetched| fetched.slice.size).sum();
        if size > 0 && !Box::pin(meter.admit_fetched(size)).await {
            for (result, entry) in results.iter_mut().zip(&entries) {
                if let Ok(fetched) = result {
                    (fetched.slice, fetched.aborted) =
                        (Slice::empty(entry.fetch_offset), Vec::new());
                }
            }
        }
        super::usage::count_fetch(context.client(), &entries, &results);
        results
    }
}
