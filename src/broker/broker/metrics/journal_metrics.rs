//! The journals of the log directories as metrics, summed over the directories. Documented in `docs/metrics.md`.

use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::registry::Unit;

use crate::storage::LogDirs;
use crate::storage::journal::JournalFigures;

/// Exports the journal metrics of the log directories. Exports nothing until the broker has opened its logs.
#[derive(Debug, Clone, Default)]
pub(in crate::broker) struct JournalMetrics(Arc<OnceLock<Vec<Arc<JournalFigures>>>>);

impl JournalMetrics {
    pub(in crate::broker) fn observe(&self, logs: &LogDirs) {
        let _ = self.0.set(logs.journal_figures());
    }
}

impl Collector for JournalMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder) -> Result<(), fmt::Error> {
        let Some(journals) = self.0.get() else { return Ok(()) };
        let sum = |figure: fn(&JournalFigures) -> &AtomicU64| -> u64 {
            journals.iter().map(|journal| figure(journal).load(Ordering::Relaxed)).sum()
        };
        let bytes = Some(&Unit::Bytes);
        for (name, help, unit, value) in [
            ("journal_syncs", "Frames written to journals", None, sum(|it| &it.syncs)),
            ("journal_written", "Bytes of those frames", bytes, sum(|it| &it.written_bytes)),
            ("journal_checkpoints", "Checkpoints completed", None, sum(|it| &it.checkpoints)),
            ("journal_overflows", "Flushes that found it full", None, sum(|it| &it.overflows)),
        ] {
            let counter = ConstCounter::new(value);
            counter.encode(encoder.encode_descriptor(
                name,
                help,
                unit,
                counter.metric_type(),
            )?)?;
        }
        for (name, help, value) in [
            ("journal_used", "Bytes that a replay would read", sum(|it| &it.used_bytes)),
            ("journal_size", "Bytes of the journal files", sum(|it| &it.size_bytes)),
        ] {
            let gauge = ConstGauge::new(i64::try_from(value).unwrap_or(i64::MAX));
            gauge.encode(encoder.encode_descriptor(name, help, bytes, gauge.metric_type())?)?;
        }
        Ok(())
    }
}
