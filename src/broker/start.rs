//! Starting and stopping a broker.

use std::collections::HashMap;
use std::io;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{oneshot, watch};
use tracing::{error, info};

use super::coordinator::keep_replicated;
use super::events::Events;
use super::live_settings::{SettingsFollower, static_config};
use super::log_reporter::LogReporter;
use super::membership::departures::Departures;
use super::membership::isolation::Isolation;
use super::membership::lifecycle::{Lifecycle, Phase, Signals};
use super::membership::previous_life::{Lives, kept_page_cache};
use super::membership::visibility::Visibility;
use super::offline::{Offline, OfflineReporter};
use super::producer_ids::ProducerIds;
use super::producer_limit::keep_counted;
use super::publication::Publication;
use super::reconciler::Reconciler;
use super::registry::Registry;
use super::salvage::Salvages;
use super::streams::alter_partition::{AlterPartitionSender, IsrChanges};
use super::streams::stream_follower::FollowerStreams;
use super::streams::stream_leader::LeaderStreams;
use super::streams::throttle::Throttle;
use super::ticks::Ticks;
use super::transactions::{Demands, Markers};
use super::{Broker, BrokerConfig, ControlPlane, Coordinators};
use crate::metadata::MetadataImage;
use crate::net::{Identity, Peers};
use crate::quorum::RecentWrites;
use crate::replication::Timing;
use crate::storage::{self, LogDirs, PartitionLog, RecoveredLogs, StorageConfig};
use crate::types::BrokerEpoch;

/// Why a broker cannot start.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Storage(#[from] storage::Error),
    #[error("cannot start a thread: {0}")]
    Thread(#[from] io::Error),
}

impl Broker {
    /// Recovers the logs, and starts to follow the metadata and to register. Returns before the registration is
    /// accepted; [`Broker::readiness`] tells.
    pub async fn start(
        config: BrokerConfig,
        identity: Arc<Identity>,
        control: Arc<dyn ControlPlane>,
        peers: Peers,
    ) -> Result<Arc<Self>, Error> {
        let (registry, signals) = (Arc::<Registry>::default(), Arc::new(Signals::new()));
        let news = Arc::new(watch::Sender::new(()));
        let (logs, recovered) = open_logs(&config, &identity, &registry, &news).await?;
        let offline = Arc::new(Offline::new(logs.clone(), news));
        offline.warn_of_removed_directories(&config.metadata_at_start, identity.node_id);
        let lives = Arc::new(Lives::new(logs.online(), config.durability));
        let statics = static_config(&config);
        let publication = Arc::new(Publication::with_statics(identity.node_id, statics));
        let settings = SettingsFollower::new(identity.node_id, &config, logs.clone());
        let live_settings = settings.subscribe();
        config.metrics.observe_compaction(&logs);
        config.metrics.journal.observe(&logs);
        config.metrics.observe(identity.node_id, publication.clone(), logs.clone());
        let (isr_changes, ticks) = (Arc::<IsrChanges>::default(), Arc::<Ticks>::default());
        let metrics = config.metrics.clone();
        let data = config.data.clone();
        let data_peers = peers.on(data.clone());
        let visibility = Visibility {
            node_id: identity.node_id,
            peers: peers.clone(),
            publication: publication.clone(),
        };
        let isolation = Isolation::new(visibility.clone(), config.session_timeout);
        let lifecycle = Lifecycle {
            isolation: isolation.clone(),
            control: control.clone(),
            identity: identity.clone(),
            publication: publication.clone(),
            endpoints: config.endpoints,
            rack: config.rack,
            accepts_lost_dirs: config.accepts_lost_dirs,
            previous_broker_epoch: lives.previous_broker_epoch(logs.previous_broker_epoch()),
            lives: lives.clone(),
            heartbeat_interval: config.heartbeat_interval,
            controlled_shutdown_max: config.controlled_shutdown_max,
            signals: signals.clone(),
            offline: offline.clone(),
            metrics: metrics.clone(),
        };
        let log_reporter = Arc::new(LogReporter::new(
            identity.clone(),
            config.metadata_at_start.clone(),
            lifecycle.previous_broker_epoch,
            logs.previous_broker_epoch() != BrokerEpoch::NONE,
        ));
        let clean_broker_epoch = logs.previous_broker_epoch().min(lifecycle.previous_broker_epoch);
        let reporter = OfflineReporter {
            control: control.clone(),
            identity: identity.clone(),
            publication: publication.clone(),
            offline: offline.clone(),
        };
        let departures = Arc::<Departures>::default();
        let recent_writes = Arc::<RecentWrites>::default();
        let markers = Arc::<Markers>::default();
        let commit_timeout_ms = config.static_configs.get("offsets.commit.timeout.ms");
        let coordinators = Arc::new(Coordinators::new(
            identity.node_id,
            data.clone(),
            registry.clone(),
            publication.clone(),
            (config.groups, commit_timeout_ms.and_then(|text| text.parse().ok())),
            (config.transactions, markers.clone()),
            &metrics,
        ));
        let reconciler = Reconciler {
            coordinators: coordinators.clone(),
            departures: departures.clone(),
            identity: identity.clone(),
            publication: publication.clone(),
            registry: registry.clone(),
            streams: Arc::new(FollowerStreams::new(peers.clone(), data.clone(), metrics.clone())),
            signals: signals.clone(),
            ticks: ticks.clone(),
            events: Arc::new(Events {
                publication: publication.clone(),
                isr_changes: isr_changes.clone(),
                log_reporter: log_reporter.clone(),
                ticks: ticks.clone(),
                isolation: isolation.clone(),
                evictions: departures.evictions.clone(),
                recent_writes: recent_writes.clone(),
            }),
            logs: logs.clone(),
            offline,
            recovered: recovered.into_iter().map(|log| (log.id(), log)).collect::<HashMap<_, _>>(),
            metadata_at_start: config.metadata_at_start,
            timing: Timing { lag_max: config.replica_lag_max, ..Timing::default() },
            metrics: metrics.clone(),
            lives,
            durability: config.durability,
            followed: Arc::default(),
            puts_off_repair: false,
            salvages: Salvages::default(),
            deferred: Default::default(),
            settings,
        };
        let sender = AlterPartitionSender {
            control: control.clone(),
            identity: identity.clone(),
            registry: registry.clone(),
            changes: isr_changes,
            recent_writes: recent_writes.clone(),
            metrics: metrics.clone(),
        };
        let leader_streams = LeaderStreams::new(
            registry.clone(),
            publication.clone(),
            metrics.clone(),
            departures.clone(),
            Throttle::new(identity.node_id, publication.clone()),
        );
        let images = control.images();
        let work = Work {
            reconciler,
            sender,
            log_reporter,
            control: control.clone(),
            ticks,
            isolation: isolation.clone(),
            registry: registry.clone(),
            logs: logs.clone(),
        };
        let thread = PartitionsThread::start(work, images)?;
        let broker = Arc::new(Self {
            identity,
            control,
            publication,
            registry,
            signals,
            producer_ids: Arc::<ProducerIds>::default(),
            data_peers,
            visibility,
            logs,
            coordinators,
            marker_demands: Demands::default(),
            internal_topics: config.internal_topics,
            live_settings,
            leader_streams: Arc::new(leader_streams),
            departures,
            recent_writes,
            isolation,
            metrics,
            data,
            clean_broker_epoch,
            partitions_thread: Mutex::new(Some(thread)),
        });
        broker.metrics.workload.start(&broker);
        config.control.spawn(lifecycle.run());
        config.control.spawn(reporter.run());
        config.control.spawn(keep_producer_ids(Arc::downgrade(&broker)));
        broker.data.spawn(markers.run(Arc::downgrade(&broker)));
        config.control.spawn(keep_replicated(Arc::downgrade(&broker)));
        if let Some(quotas) = broker.metrics.quotas.clone() {
            let (registry, metrics) = (Arc::downgrade(&broker.registry), broker.metrics.clone());
            broker.data.spawn(keep_counted(quotas.producer_ids.clone(), registry, metrics));
            config.control.spawn(quotas.report_refusals());
        }
        Ok(broker)
    }

    /// Moves leaderships away, then closes the logs cleanly. Partitions are served until they have moved, or until the
    /// configured bound. Nothing is served afterwards.
    pub async fn shut_down(&self) {
        self.signals.stop();
        self.signals.wait_for(|phase| *phase == Phase::Stopped).await;
        let thread = self.partitions_thread.lock().take();
        let Some(thread) = thread else { return };
        let (registry, logs) = (self.registry.clone(), self.logs.clone());
        // A broker that stops before it has registered has changed nothing since its last shutdown.
        let broker_epoch = match self.identity.broker_epoch() {
            BrokerEpoch::NONE => self.clean_broker_epoch,
            registered => registered,
        };
        let closing = tokio::task::spawn_blocking(move || {
            // No image is followed any more, so what is closed stays closed.
            thread.stop();
            for partition in registry.all().values() {
                partition.close();
            }
            logs.shut_down(broker_epoch);
        });
        match closing.await {
            Ok(()) => info!("logs closed"),
            Err(error) => {
                error!(%error, "logs were not closed cleanly; the next start will recover them")
            }
        }
    }

    /// Ends like a crash, before its runtimes do: no log is closed, nobody is told. Blocks.
    pub fn abandon(&self) {
        let thread = self.partitions_thread.lock().take();
        if let Some(thread) = thread {
            thread.stop();
        }
    }
}

async fn open_logs(
    config: &BrokerConfig,
    identity: &Identity,
    registry: &Arc<Registry>,
    news: &Arc<watch::Sender<()>>,
) -> Result<(LogDirs, RecoveredLogs), Error> {
    let news = news.clone();
    let cluster_id = identity.cluster_id().expect("a broker starts in a cluster");
    let owner = storage::Owner { cluster_id, node_id: identity.node_id };
    let storage = StorageConfig {
        metadata: config.metadata_at_start.clone(),
        retention_check_interval: config.retention_check_interval,
        producer_expiration_ms: config.producer_expiration_ms,
        recovery_threads: config.data.metrics().num_workers(),
        compaction: config.compaction.clone(),
        min_free: config.log_dirs_min_free,
        progress: config.recovery.clone(),
        on_trouble: Arc::new(move || news.send_replace(())),
        ..StorageConfig::new(owner, config.log_dirs.clone(), config.durability)
    };
    let registry = registry.clone();
    let on_durable: storage::OnDurable = Arc::new(move |log: &PartitionLog| {
        if let Some(partition) = registry.get(log.id()) {
            partition.on_durable();
        }
    });
    let journal_size = config.static_configs.get(storage::journal::SIZE_KEY);
    let journal_size = journal_size.and_then(|text| text.trim().parse().ok());
    let journal_size = journal_size.unwrap_or(storage::journal::SIZE_DEFAULT);
    // Recovery reads what was not flushed cleanly: seconds, after a crash with much data.
    let opened = tokio::task::spawn_blocking(move || {
        LogDirs::open_for_broker(
            &storage,
            &on_durable,
            kept_page_cache(&storage.dirs),
            journal_size,
        )
    })
    .await;
    Ok(opened.map_err(io::Error::other)??)
}

/// After a controller did not give any.
const PRODUCER_IDS_RETRY: Duration = Duration::from_secs(1);

/// Keeps one block of producer ids in reserve.
async fn keep_producer_ids(broker: std::sync::Weak<Broker>) {
    let Some(signals) = broker.upgrade().map(|broker| broker.signals.clone()) else { return };
    signals.wait_for(|phase| matches!(phase, Phase::Running | Phase::Stopped)).await;
    loop {
        let Some(broker) = broker.upgrade() else { return };
        let (node_id, broker_epoch) = (broker.node_id(), broker.identity.broker_epoch());
        let ids = &broker.producer_ids;
        let filled = ids.fill_reserve(&*broker.control, node_id, broker_epoch).await;
        drop(broker);
        match filled {
            Ok(()) => signals.producer_ids_wanted().await,
            Err(refusal) => {
                info!(%refusal, "cannot prefetch producer ids; retrying");
                tokio::time::sleep(PRODUCER_IDS_RETRY).await;
            }
        }
    }
}

/// What the partitions thread does.
struct Work {
    reconciler: Reconciler,
    sender: AlterPartitionSender,
    log_reporter: Arc<LogReporter>,
    control: Arc<dyn ControlPlane>,
    ticks: Arc<Ticks>,
    isolation: Arc<Isolation>,
    registry: Arc<Registry>,
    logs: LogDirs,
}

/// Runs everything that may wait for a partition's lock without serving anybody. Ends when this is dropped.
#[derive(Debug)]
pub(super) struct PartitionsThread {
    stop: oneshot::Sender<()>,
    thread: JoinHandle<()>,
}

impl PartitionsThread {
    /// With a runtime of its own, for timers only: connections stay on the control runtime.
    fn start(mut work: Work, images: watch::Receiver<Arc<MetadataImage>>) -> io::Result<Self> {
        let (stop, stopped) = oneshot::channel();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build()?;
        let thread =
            std::thread::Builder::new().name("partitions".to_owned()).spawn(move || {
                runtime.block_on(async move {
                    tokio::select! {
                        _ = stopped => {}
                        () = work.reconciler.run(images) => {}
                        () = work.sender.run() => {}
                        () = work.log_reporter.run(&*work.control, |id| work.registry.get(id)) => {}
                        () = work.ticks.run(&work.registry, &work.logs) => {}
                        () = work.isolation.run(&work.registry) => {}
                    }
                });
            })?;
        Ok(Self { stop, thread })
    }

    /// Returns when the thread has ended. Blocks.
    pub(super) fn stop(self) {
        // It may have ended by itself, with the quorum.
        let _ = self.stop.send(());
        if self.thread.join().is_err() {
            error!("the partitions thread has panicked");
        }
    }
}
