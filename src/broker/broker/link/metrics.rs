//! The metrics of cluster links. Each broker reports on the mirror partitions that it leads. The broker that
//! coordinates a link also reports on the link's metadata sync.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::Ordering;
use std::sync::{OnceLock, Weak};
use std::time::Duration;

use prometheus_client::encoding::DescriptorEncoder;

use super::{Running, View};
use crate::broker::Broker;
use crate::metadata::link::MirrorState;
use crate::types::metrics::{counters, gauges};
use crate::types::{TimestampMs, time};

#[derive(Debug, Default)]
pub(in crate::broker) struct LinkMetrics(pub(in crate::broker) OnceLock<Weak<Broker>>);

/// The metric values of one link on this broker.
#[derive(Default)]
struct Figures {
    states: BTreeMap<MirrorState, usize>,
    lag: i64,
    lag_ms: TimestampMs,
    stalled: usize,
    skipped: i64,
    copied_bytes: u64,
    /// The metrics of the link's metadata sync. `None` unless this broker is the link coordinator.
    sync: Option<SyncFigures>,
}

struct SyncFigures {
    is_source_up: bool,
    problems: usize,
    offsets_age_ms: Option<TimestampMs>,
    unmirrored: i64,
}

impl Figures {
    /// Collects the metric values of one link. Takes no partition's lock, so a hung disk cannot delay a scrape.
    fn of(broker: &Broker, view: &View, running: &Running) -> Self {
        let now_ms = time::wall_ms();
        let mut own =
            Self { copied_bytes: running.copied_bytes.load(Ordering::Relaxed), ..Self::default() };
        let sync = running
            .sync
            .status()
            .filter(|_| view.image.link_coordinator() == Some(broker.node_id()));
        let mut unmirrored = 0_i64;
        for (id, row) in view.partitions_of(&running.name) {
            let Some(state) = view.mirrors.state(id) else { continue };
            if state == MirrorState::Stopped
                && let Some((end, cut_over)) =
                    sync.as_ref().and_then(|it| it.source_ends.get(&id)).zip(row.cut_over.as_ref())
            {
                unmirrored = unmirrored.saturating_add((end - cut_over.offset).max(0));
            }
            let is_led = view.image.partition(id).is_some_and(|it| it.leader == broker.node_id());
            let Some(partition) = broker.partition(id).filter(|_| is_led) else { continue };
            *own.states.entry(state).or_default() += 1;
            own.skipped = own.skipped.saturating_add(row.skipped);
            let progress = running.progress.lock().get(&id).and_then(Weak::upgrade);
            let Some(progress) = progress.map(|it| it.lock().clone()) else { continue };
            let high_watermark = partition.log().high_watermark_checkpoint();
            own.lag = own
                .lag
                .saturating_add(progress.source_end.map_or(0, |end| (end - high_watermark).max(0)));
            own.lag_ms = own.lag_ms.max(progress.behind_since_ms.map_or(0, |since| now_ms - since));
            own.stalled += usize::from(progress.problem.is_some());
        }
        let link = view.mirrors.links.get(&running.name);
        let copies_offsets =
            link.is_some_and(|it| it.options.syncs_offsets && !it.is_paused && !it.is_cut_over);
        own.sync = sync.map(|it| SyncFigures {
            is_source_up: it.source_problem.is_none(),
            problems: it.notes.iter().filter(|note| note.is_problem).count(),
            offsets_age_ms: copies_offsets
                .then(|| now_ms - it.offsets_read_ms.unwrap_or(running.started_ms)),
            unmirrored,
        });
        own
    }
}

fn seconds(ms: TimestampMs) -> f64 {
    Duration::from_millis(ms.max(0).cast_unsigned()).as_secs_f64()
}

impl LinkMetrics {
    pub(in crate::broker) fn encode(&self, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
        let mut links = BTreeMap::new();
        if let Some(broker) = self.0.get().and_then(Weak::upgrade) {
            let (view, running) = (broker.links.view(), broker.links.running.lock().clone());
            links.extend(
                running.into_iter().map(|(name, it)| (name, Figures::of(&broker, &view, &it))),
            );
        }
        let each = || links.iter().map(|(name, it)| ([("link", name.as_str())], it));
        let synced = || each().filter_map(|(labels, it)| Some((labels, it.sync.as_ref()?)));
        let states = links.iter().flat_map(|(name, it)| {
            let count = |state| it.states.get(&state).copied().unwrap_or(0);
            MirrorState::ALL
                .map(|state| ([("link", name.as_str()), ("state", state.name())], count(state)))
        });
        gauges(
            encoder,
            "kontiki_link_partitions",
            "Mirror partitions that this broker leads",
            states,
        )?;
        let help = "Offsets that the active mirrors lack";
        gauges(encoder, "kontiki_link_lag", help, each().map(|(labels, it)| (labels, it.lag)))?;
        let help = "Longest time since an active mirror had all of its source";
        gauges(
            encoder,
            "kontiki_link_lag_seconds",
            help,
            each().map(|(labels, it)| (labels, seconds(it.lag_ms))),
        )?;
        let help = "Active mirrors whose last attempt to copy failed";
        gauges(
            encoder,
            "kontiki_link_stalled_partitions",
            help,
            each().map(|(labels, it)| (labels, it.stalled)),
        )?;
        let help = "Offsets that the source deleted before they were copied";
        gauges(
            encoder,
            "kontiki_link_skipped_offsets",
            help,
            each().map(|(labels, it)| (labels, it.skipped)),
        )?;
        let help = "Bytes appended to mirrors";
        counters(
            encoder,
            "kontiki_link_copied_bytes",
            help,
            each().map(|(labels, it)| (labels, it.copied_bytes)),
        )?;
        let series = synced().map(|(labels, it)| (labels, i64::from(it.is_source_up)));
        gauges(encoder, "kontiki_link_source_up", "1 if the source answers", series)?;
        let series = synced().map(|(labels, it)| (labels, it.problems));
        gauges(
            encoder,
            "kontiki_link_sync_problems",
            "Topics, groups and ACLs that cannot be copied",
            series,
        )?;
        let series =
            synced().filter_map(|(labels, it)| Some((labels, seconds(it.offsets_age_ms?))));
        gauges(
            encoder,
            "kontiki_link_group_offsets_age_seconds",
            "Age of the copied group offsets",
            series,
        )?;
        let series = synced().map(|(labels, it)| (labels, it.unmirrored));
        gauges(
            encoder,
            "kontiki_link_unmirrored_offsets",
            "Offsets at the source beyond the cut-over",
            series,
        )
    }
}
