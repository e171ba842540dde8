//! Gauges of the metadata quorum, read at each scrape.

use std::fmt;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::gauge::ConstGauge;

use crate::quorum::Quorum;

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
            ("kontiki_quorum_voters", "Voters of the quorum", status.voters.len() as u64),
            ("kontiki_quorum_term", "Current Raft term", status.term),
            ("kontiki_quorum_applied_index", "Last applied metadata entry", status.applied_index),
        ] {
            let gauge = ConstGauge::new(i64::try_from(value).unwrap_or(i64::MAX));
            gauge.encode(encoder.encode_descriptor(name, help, None, gauge.metric_type())?)?;
        }
        Ok(())
    }
}
