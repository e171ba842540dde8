//! Builds the parts of a broker from its config and resources, and connects them. `start` runs them.

use std::io;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::watch;

use super::conditions::outcomes::Outcomes;
use super::deletions::Deletions;
use super::events::Events;
use super::link::Links;
use super::log_reporter::LogReporter;
use super::membership::departures::Departures;
use super::membership::isolation::Isolation;
use super::membership::lifecycle::{Lifecycle, Signals};
use super::membership::previous_life::{Lives, kept_page_cache};
use super::membership::visibility::Visibility;
use super::membership::work;
use super::offline::{Offline, OfflineReporter};
use super::publication::Publication;
use super::reconciler::Reconciler;
use super::registry::Registry;
use super::salvage::Salvages;
use super::settings::live::{LiveSettings, SettingsFollower};
use super::start::{PartitionsThread, Work};
use super::streams::alter_partition::{AlterPartitionSender, IsrChanges};
use super::streams::quorum_changes::QuorumChanges;
use super::streams::stream_follower::FollowerStreams;
use super::streams::stream_leader::LeaderStreams;
use super::streams::throttle::Throttle;
use super::ticks::Ticks;
use super::tier::Tiering;
use super::transactions::{Completions, Demands, Markers};
use super::{Broker, BrokerConfig, BrokerResources, ControlPlane, Coordinators, Error};
use crate::net::{Identity, Peers};
use crate::quorum::RecentWrites;
use crate::quorum::work::report_period;
use crate::replication::Timing;
use crate::storage::{self, LogDirs, Opener, PartitionLog, RecoveredLogs, StorageConfig};
use crate::types::BrokerEpoch;
use crate::types::cluster_clock::ClusterClock;
#[cfg(feature = "simulation")]
use crate::types::simulation::tokio;

/// The components that several parts of a broker share, held while the broker is being built.
pub(super) struct Wiring<'a> {
    config: &'a BrokerConfig,
    resources: &'a BrokerResources,
    is_rewound: bool,
    identity: Arc<Identity>,
    control: Arc<dyn ControlPlane>,
    peers: Peers,
    logs: LogDirs,
    offline: Arc<Offline>,
    lives: Arc<Lives>,
    /// The broker epoch of this broker's registration before the restart, if no record acknowledged under it can have
    /// been lost; otherwise `NONE`.
    previous_broker_epoch: BrokerEpoch,
    registry: Arc<Registry>,
    publication: Arc<Publication>,
    visibility: Visibility,
    isolation: Arc<Isolation>,
    outcomes: Arc<Outcomes>,
    clock: Arc<ClusterClock>,
    streams: Arc<FollowerStreams>,
    signals: Arc<Signals>,
    departures: Arc<Departures>,
    recent_writes: Arc<RecentWrites>,
    coordinators: Arc<Coordinators>,
    links: Arc<Links>,
    tiering: Arc<Tiering>,
    pub(super) markers: Arc<Markers>,
}

impl<'a> Wiring<'a> {
    /// Opens and recovers the logs, and creates the shared components.
    pub(super) async fn open(
        config: &'a BrokerConfig,
        resources: &'a BrokerResources,
        identity: Arc<Identity>,
        control: Arc<dyn ControlPlane>,
        peers: Peers,
    ) -> Result<(Self, RecoveredLogs), Error> {
        let node_id = identity.node_id;
        let (registry, news) = (Arc::<Registry>::default(), Arc::new(watch::Sender::new(())));
        let (logs, recovered) = open_logs(config, resources, &identity, &registry, &news).await?;
        let is_rewound = control.is_rewound();
        if is_rewound && logs.deleted().cancel_returns() {
            control.forget_rewind()?;
        }
        let clock = control.clock();
        logs.follow_clock(&clock);
        let offline = Arc::new(Offline::new(logs.clone(), news));
        offline.warn_of_removed_directories(&resources.metadata_at_start, node_id);
        let lives = Arc::new(Lives::new(logs.online(), config.durability));
        let publication =
            Arc::new(Publication::with_statics(node_id, config.statics_at(&resources.endpoints)));
        resources.metrics.observe_compaction(&logs);
        resources.metrics.journal.observe(&logs);
        resources.metrics.observe(
            node_id,
            publication.clone(),
            logs.clone(),
            resources.quotas.clone(),
        );
        let visibility =
            Visibility { node_id, peers: peers.clone(), publication: publication.clone() };
        let markers = Arc::<Markers>::default();
        let isolation = Isolation::new(visibility.clone(), config.session_timeout);
        let outcomes = Arc::new(Outcomes::new(node_id, publication.clone(), isolation.clone()));
        let coordinators = Coordinators::new(
            node_id,
            config,
            resources,
            registry.clone(),
            publication.clone(),
            markers.clone(),
            outcomes.clone(),
        );
        let tick = report_period(config.session_timeout);
        let streams = FollowerStreams::new(
            peers.clone(),
            resources.data.clone(),
            resources.metrics.clone(),
            tick,
            config.replica_streams,
        );
        let wiring = Self {
            is_rewound,
            streams: Arc::new(streams),
            previous_broker_epoch: lives.previous_broker_epoch(logs.previous_broker_epoch()),
            isolation,
            outcomes,
            clock,
            signals: Arc::new(Signals::new()),
            departures: Arc::default(),
            recent_writes: Arc::default(),
            coordinators: Arc::new(coordinators),
            links: Arc::new(Links::new(resources.make_connector)),
            tiering: Tiering::new(
                config,
                &resources.data,
                &identity,
                control.clone(),
                publication.clone(),
            )?,
            config,
            resources,
            identity,
            control,
            peers,
            logs,
            offline,
            lives,
            registry,
            publication,
            visibility,
            markers,
        };
        Ok((wiring, recovered))
    }

    pub(super) fn lifecycle(&self) -> Lifecycle {
        let (config, resources) = (self.config, self.resources);
        Lifecycle {
            isolation: self.isolation.clone(),
            control: self.control.clone(),
            identity: self.identity.clone(),
            publication: self.publication.clone(),
            endpoints: resources.endpoints.clone(),
            rack: config.rack.clone(),
            accepts_lost_dirs: config.accepts_lost_dirs,
            partitions_max: resources.quotas.as_ref().map(|quotas| quotas.partitions_max),
            has_bucket: self.tiering.has_bucket(),
            takes_backups: self.tiering.schedule().is_some(),
            previous_broker_epoch: self.previous_broker_epoch,
            lives: self.lives.clone(),
            heartbeat_interval: config.heartbeat_interval,
            controlled_shutdown_max: config.controlled_shutdown_max,
            signals: self.signals.clone(),
            offline: self.offline.clone(),
            metrics: resources.metrics.clone(),
        }
    }

    pub(super) fn offline_reporter(&self) -> OfflineReporter {
        OfflineReporter {
            control: self.control.clone(),
            identity: self.identity.clone(),
            publication: self.publication.clone(),
            offline: self.offline.clone(),
        }
    }

    pub(super) fn partition_work(&self, recovered: RecoveredLogs) -> Work {
        let (isr_changes, ticks) = (Arc::<IsrChanges>::default(), Arc::<Ticks>::default());
        let log_reporter = LogReporter::new(
            self.identity.clone(),
            self.resources.metadata_at_start.clone(),
            self.previous_broker_epoch,
            self.logs.previous_broker_epoch() != BrokerEpoch::NONE,
        );
        let log_reporter = Arc::new(log_reporter.with_empty_at_stop(self.logs.empty_at_stop()));
        let quorum_changes = Arc::<QuorumChanges>::default();
        let events = Events {
            control: self.control.clone(),
            quorum_changes: quorum_changes.clone(),
            publication: self.publication.clone(),
            isr_changes: isr_changes.clone(),
            log_reporter: log_reporter.clone(),
            ticks: ticks.clone(),
            isolation: self.isolation.clone(),
            evictions: self.departures.evictions.clone(),
            outcomes: self.outcomes.clone(),
            recent_writes: self.recent_writes.clone(),
        };
        Work {
            reconciler: self.reconciler(recovered, events),
            sender: AlterPartitionSender {
                control: self.control.clone(),
                identity: self.identity.clone(),
                registry: self.registry.clone(),
                changes: isr_changes,
                recent_writes: self.recent_writes.clone(),
                metrics: self.resources.metrics.clone(),
            },
            log_reporter,
            quorum_changes,
            control: self.control.clone(),
            ticks,
            isolation: self.isolation.clone(),
            registry: self.registry.clone(),
            logs: self.logs.clone(),
        }
    }

    fn reconciler(&self, recovered: RecoveredLogs, events: Events) -> Reconciler {
        let (config, resources) = (self.config, self.resources);
        Reconciler {
            coordinators: self.coordinators.clone(),
            links: self.links.clone(),
            tiering: self.tiering.clone(),
            mirrors: Default::default(),
            departures: self.departures.clone(),
            identity: self.identity.clone(),
            publication: self.publication.clone(),
            registry: self.registry.clone(),
            streams: self.streams.clone(),
            signals: self.signals.clone(),
            ticks: events.ticks.clone(),
            events: Arc::new(events),
            logs: self.logs.clone(),
            offline: self.offline.clone(),
            recovered: recovered.into_iter().map(|log| (log.id(), log)).collect(),
            metadata_at_start: resources.metadata_at_start.clone(),
            is_rewound: self.is_rewound,
            timing: Timing { lag_max: config.replica_lag_max, ..Timing::default() },
            metrics: resources.metrics.clone(),
            lives: self.lives.clone(),
            durability: config.durability,
            followed: Arc::default(),
            puts_off_repair: false,
            salvages: Salvages::default(),
            renames: super::renames::Renames::new(self.logs.clone(), self.offline.news.clone()),
            deferred: Default::default(),
            deletions: Deletions::new(
                self.logs.clone(),
                (config.log_dirs.len() > 1 && !cfg!(feature = "simulation"))
                    .then(|| resources.data.clone()),
            ),
            settings: SettingsFollower::new(
                self.identity.node_id,
                config,
                &resources.metadata_at_start,
                self.logs.clone(),
                self.tiering.clone(),
            ),
        }
    }

    pub(super) fn broker(
        &self,
        this: std::sync::Weak<Broker>,
        thread: PartitionsThread,
        live_settings: watch::Receiver<LiveSettings>,
    ) -> Broker {
        let (config, resources) = (self.config, self.resources);
        let leader_streams = LeaderStreams::new(
            self.registry.clone(),
            self.publication.clone(),
            resources.metrics.clone(),
            self.departures.clone(),
            Throttle::new(self.identity.node_id, self.publication.clone()),
        );
        Broker {
            work: Arc::new(work::Work {
                identity: self.identity.clone(),
                streams: self.streams.clone(),
                logs: self.logs.clone(),
                isolation: self.isolation.clone(),
                tiering: self.tiering.clone(),
                publication: self.publication.clone(),
                outcomes: self.outcomes.clone(),
                clock: self.clock.clone(),
            }),
            identity: self.identity.clone(),
            control: self.control.clone(),
            publication: self.publication.clone(),
            registry: self.registry.clone(),
            signals: self.signals.clone(),
            producer_ids: Arc::default(),
            data_peers: self.peers.on(resources.data.clone()),
            visibility: self.visibility.clone(),
            logs: self.logs.clone(),
            offline: self.offline.clone(),
            coordinators: self.coordinators.clone(),
            links: self.links.clone(),
            tiering: self.tiering.clone(),
            this,
            schemas: super::schemas::Schemas::default(),
            marker_demands: Demands::default(),
            relief: Default::default(),
            completions: Completions::default(),
            config: config.clone(),
            live_settings,
            quotas: resources.quotas.clone(),
            clients: super::usage::ClientTable::new(
                resources.clients_max,
                config.series_max,
                self.clock.clone(),
            ),
            disk_forecasts: super::usage::disks::DiskForecasts::default(),
            leader_streams: Arc::new(leader_streams),
            departures: self.departures.clone(),
            recent_writes: self.recent_writes.clone(),
            isolation: self.isolation.clone(),
            metrics: resources.metrics.clone(),
            data: resources.data.clone(),
            clean_broker_epoch: self.logs.previous_broker_epoch().min(self.previous_broker_epoch),
            partitions_thread: Mutex::new(Some(thread)),
        }
    }
}

async fn open_logs(
    config: &BrokerConfig,
    resources: &BrokerResources,
    identity: &Identity,
    registry: &Arc<Registry>,
    news: &Arc<watch::Sender<()>>,
) -> Result<(LogDirs, RecoveredLogs), Error> {
    let news = news.clone();
    let cluster_id = identity.cluster_id().expect("a broker starts in a cluster");
    let owner = storage::Owner { cluster_id, node_id: identity.node_id };
    let storage = StorageConfig {
        metadata: resources.metadata_at_start.clone(),
        retention_check_interval: config.retention_check_interval,
        producer_expiration_ms: config.producer_expiration_ms,
        recovery_threads: resources.data.metrics().num_workers(),
        compaction: config.compaction.clone(),
        min_free: config.log_dirs_min_free,
        progress: resources.recovery.clone(),
        on_trouble: Arc::new(move || news.send_replace(())),
        journal_bytes: config.journal_bytes,
        ..StorageConfig::new(owner, config.log_dirs.clone(), config.durability)
    };
    let registry = registry.clone();
    let on_durable: storage::OnDurable = Arc::new(move |log: &PartitionLog| {
        if let Some(partition) = registry.get(log.id()) {
            partition.on_durable();
        }
    });
    // Recovery reads what was not flushed cleanly: seconds, after a crash with much data.
    let opened = tokio::task::spawn_blocking(move || {
        let opener = Opener::Broker { kept_page_cache: kept_page_cache(&storage.dirs) };
        LogDirs::open(StorageConfig { opener, ..storage }, on_durable)
    })
    .await;
    Ok(opened.map_err(io::Error::other)??)
}
