//! Logs and counts the rebalances of the groups that this broker coordinates.

use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};

use prometheus_client::encoding::DescriptorEncoder;

use crate::coordinator::group::rebalance::{Cause, Rebalance, RebalanceObserver};
use crate::types::log::info;
use crate::types::metrics::{counters, shortened};

/// The number of group rebalances, by cause.
#[derive(Debug, Default)]
pub(in crate::broker) struct Rebalances([AtomicU64; Cause::NAMES.len()]);

impl RebalanceObserver for Rebalances {
    fn on_rebalance(&self, group: &str, rebalance: &Rebalance) {
        self.0[rebalance.cause as usize].fetch_add(1, Ordering::Relaxed);
        let member = rebalance.member.as_ref();
        // Fields of type `str` are quoted and escaped.
        info!(
            target: "kontiki::coordinator",
            group = shortened(group),
            cause = rebalance.cause.name(),
            protocol = rebalance.protocol,
            generation = rebalance.generation,
            member = member.map(|it| it.id.as_str()),
            client_id = member.map(|it| it.client_id.as_str()),
            host = member.map(|it| it.host.trim_start_matches('/')),
            client_reason = rebalance.client_reason.as_deref(),
            "group rebalance"
        );
    }
}

impl Rebalances {
    pub(in crate::broker) fn encode(&self, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
        let counts = self.0.iter().map(|count| count.load(Ordering::Relaxed));
        let series = Cause::NAMES.map(|cause| [("cause", cause)]).into_iter().zip(counts);
        counters(encoder, "kontiki_group_rebalances", "Group rebalances begun", series)
    }
}
