//! Gauges of the metadata quorum, read at each scrape.

use std::collections::BTreeMap;
use std::fmt;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;

use super::controller_metrics;
use crate::quorum::Quorum;
use crate::types::metrics::gauges;

#[derive(Debug)]
pub(super) struct QuorumMetrics(pub(super) Quorum);

impl Collector for QuorumMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder) -> fmt::Result {
        let (status, is_connected) = (self.0.status(), self.0.readiness().is_ok());
        let is_active = is_connected && status.leader_id == Some(status.node_id);
        for (name, help, value) in [
            ("kontiki_quorum_active_controller", "1 on the active controller", is_active.into()),
            (
                "kontiki_quorum_connected",
                "1 while in contact with an active controller",
                is_connected.into(),
            ),
            (
                "kontiki_quorum_metadata_stale",
                "1 while this node's metadata, and every gauge derived from it, may be out of date",
                (!is_connected).into(),
            ),
            ("kontiki_quorum_voters", "Voters of the quorum", status.voters.len() as u64),
            ("kontiki_quorum_term", "Current Raft term", status.term),
            ("kontiki_quorum_applied_index", "Last applied metadata entry", status.applied_index),
        ] {
            let gauge = ConstGauge::new(i64::try_from(value).unwrap_or(i64::MAX));
            gauge.encode(encoder.encode_descriptor(name, help, None, gauge.metric_type())?)?;
        }
        let losses = ConstCounter::new(self.0.image().loss_count());
        let help = "Unclean elections, and other losses of records or metadata, in the life of the cluster";
        losses.encode(encoder.encode_descriptor(
            "kontiki_losses",
            help,
            None,
            losses.metric_type(),
        )?)?;
        // A node that replaces its disk is briefly a member twice.
        let members = status.learners.iter().chain(&status.voters).filter(|_| is_active);
        let lags: BTreeMap<_, _> = members.filter_map(|it| Some((it.node_id.0, it.lag?))).collect();
        let lags = lags.into_iter().map(|(node, lag)| ([("node", node)], lag));
        let help = "Metadata entries that a member is behind the active controller";
        gauges(&mut encoder, "kontiki_quorum_member_lag", help, lags)?;
        controller_metrics::encode(&mut encoder, is_active.then(|| self.0.image()).as_deref())
    }
}
