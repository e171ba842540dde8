//! Connects requests to client quotas, and applies `consumer_byte_rate` to fetches.

use std::net::IpAddr;

use super::{RequestContext, Service};
use crate::broker::{FetchPartition, FetchQuery, FetchedSlice};
use crate::protocol::native::PartitionError;
use crate::security::quota::{ConnectionMeter, Meter};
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

/// Limits the size of `query` to what `consumer_byte_rate` allows. Returns the caller's meter if it has that quota.
pub(super) fn limit_fetch<'a>(
    context: &'a RequestContext,
    query: &mut FetchQuery,
) -> Option<&'a Meter> {
    let meter = context.meter()?;
    let size_max = meter.fetch_size_max()?;
    query.bytes_max = query.bytes_max.min(size_max);
    // Whole batches may not fill the limit.
    query.bytes_min = query.bytes_min.min(size_max.div_ceil(2));
    Some(meter)
}

/// Charges the records in `results` to `meter`, or removes them if the quota does not admit them in time.
pub(super) async fn charge_fetch(
    meter: &Meter,
    entries: &[FetchPartition],
    results: &mut [Result<FetchedSlice, PartitionError>],
) {
    let size: usize = results.iter().flatten().map(|fetched| fetched.slice.size).sum();
    if size > 0 && !Box::pin(meter.admit_fetched(size)).await {
        for (result, entry) in results.iter_mut().zip(entries) {
            if let Ok(fetched) = result {
                (fetched.slice, fetched.aborted) = (Slice::empty(entry.fetch_offset), Vec::new());
            }
        }
    }
}
