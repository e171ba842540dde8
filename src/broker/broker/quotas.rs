//! The limits of one broker, their metrics, and the warning when one refuses requests.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;

use crate::metadata::{MetadataImage, partition_limit};
use crate::types::log::warn;
use crate::types::quota::Quota;
#[cfg(feature = "simulation")]
use crate::types::simulation::tokio;

const REPORT_EVERY: Duration = Duration::from_secs(2);

/// The resource limits of one broker and their current use. Cheap to clone: all clones share the same counters.
#[derive(Debug, Clone)]
pub struct Quotas {
    /// The limit on partitions (`max.partitions`). The active controller enforces it.
    pub partitions_max: u32,
    pub groups: Arc<Quota>,
    pub offsets: Arc<Quota>,
    pub producer_ids: Arc<Quota>,
    pub transactional_ids: Arc<Quota>,
    /// The limit on the memory of group members, in bytes (`max.broker.member.bytes`).
    pub members: Arc<Quota>,
    pub transaction_partitions: Arc<Quota>,
}

impl super::Broker {
    pub fn quotas(&self) -> Option<&Quotas> {
        self.quotas.as_ref()
    }
}

impl Quotas {
    /// Returns true if this broker's coordinators are over the limit on group member memory, or over the limit on
    /// partitions in transactions.
    pub(super) fn are_overdrawn(&self) -> bool {
        [&self.members, &self.transaction_partitions].into_iter().any(|it| it.used() > it.max)
    }

    pub fn counted(&self) -> [&Quota; 6] {
        [
            &self.groups,
            &self.offsets,
            &self.producer_ids,
            &self.transactional_ids,
            &self.members,
            &self.transaction_partitions,
        ]
    }

    /// Periodically logs a warning for each limit that has refused requests. Most coordinator responses have no
    /// field for an error message.
    pub(super) async fn report_refusals(self) {
        let mut reported = [0; 6];
        loop {
            tokio::time::sleep(REPORT_EVERY).await;
            for (quota, reported) in self.counted().into_iter().zip(&mut reported) {
                let refusals = quota.refusals() - *reported;
                *reported += refusals;
                if refusals > 0 {
                    warn!(refusals, used = quota.used(), "requests refused: {}", quota.exceeded());
                }
            }
        }
    }

    pub(super) fn encode(
        &self,
        image: &MetadataImage,
        encoder: &mut DescriptorEncoder,
    ) -> fmt::Result {
        let limit = image.partition_limit().map_or(self.partitions_max as usize, |(max, _)| max);
        let max = self.counted().map(|quota| (quota.setting, quota.max));
        let used = self.counted().map(|quota| (quota.setting, quota.used()));
        for (name, help, partitions, others) in [
            ("limit", "Value of a limit", limit, max),
            ("limit_used", "Current use of a limit", image.user_partition_count(), used),
        ] {
            let mut family = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
            let partitions = (partition_limit::NAME, partitions as u64);
            for (setting, value) in others.into_iter().chain([partitions]) {
                let gauge = ConstGauge::new(i64::try_from(value).unwrap_or(i64::MAX));
                gauge.encode(family.encode_family(&[("setting", setting)])?)?;
            }
        }
        let (name, help) = ("limit_refusals", "Refusals because a limit was reached");
        let mut family = encoder.encode_descriptor(name, help, None, MetricType::Counter)?;
        for quota in self.counted() {
            let counter = ConstCounter::new(quota.refusals());
            counter.encode(family.encode_family(&[("setting", quota.setting)])?)?;
        }
        Ok(())
    }
}
