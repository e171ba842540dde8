//! Starting and stopping a broker.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;

use super::coordinator::keep_replicated;
use super::log_reporter::LogReporter;
use super::membership::isolation::Isolation;
use super::membership::lifecycle::Phase;
use super::producer_limit::keep_counted;
use super::reconciler::Reconciler;
use super::registry::Registry;
use super::streams::alter_partition::AlterPartitionSender;
use super::streams::quorum_changes::QuorumChanges;
use super::ticks::Ticks;
use super::wiring::Wiring;
use super::{Broker, BrokerConfig, BrokerResources, ControlPlane, link, schemas};
use crate::metadata::MetadataImage;
use crate::net::{BoxFuture, Identity, Peers};
use crate::storage::{self, LogDirs};
use crate::types::BrokerEpoch;
use crate::types::log::{error, info};
#[cfg(feature = "simulation")]
use crate::types::simulation::tokio;
use crate::types::tasks::{boxed, spawn_on};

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
    pub fn start(
        config: BrokerConfig,
        resources: BrokerResources,
        identity: Arc<Identity>,
        control: Arc<dyn ControlPlane>,
        peers: Peers,
    ) -> BoxFuture<'static, Result<Arc<Self>, Error>> {
        Box::pin(async move {
            let (wiring, recovered) = Wiring::open(&config, &resources, identity, control.clone(), peers).await?;
            let work = wiring.partition_work(recovered);
            let live_settings = work.reconciler.settings.subscribe();
            let thread = PartitionsThread::start(work, control.images())?;
            let broker = Arc::new_cyclic(|it| wiring.broker(it.clone(), thread, live_settings));
            let control = &resources.control;
            broker.metrics.workload.start(&broker);
            broker.tiering.start();
            spawn_on(control, boxed(wiring.lifecycle().run()));
            spawn_on(control, boxed(wiring.offline_reporter().run()));
            spawn_on(control, boxed(keep_producer_ids(Arc::downgrade(&broker))));
            spawn_on(&broker.data, boxed(wiring.markers.run(Arc::downgrade(&broker))));
            spawn_on(&broker.data, boxed(link::supervise(Arc::downgrade(&broker))));
            spawn_on(&broker.data, boxed(schemas::follow(Arc::downgrade(&broker))));
            spawn_on(&broker.data, boxed(super::relief::keep_room(Arc::downgrade(&broker))));
            spawn_on(&broker.data, boxed(super::transactions::write_kept_outcomes(Arc::downgrade(&broker))));
            spawn_on(&broker.data, boxed(super::usage::last_use::report_deleted(Arc::downgrade(&broker))));
            spawn_on(&broker.data, boxed(super::usage::last_use::keep_reported(Arc::downgrade(&broker))));
            spawn_on(control, boxed(keep_replicated(Arc::downgrade(&broker))));
            if let Some(quotas) = broker.quotas.clone() {
                let (registry, metrics) = (Arc::downgrade(&broker.registry), broker.metrics.clone());
                spawn_on(
                    &broker.data,
                    boxed(keep_counted(quotas.producer_ids.clone(), registry, metrics)),
                );
                spawn_on(control, boxed(quotas.report_refusals()));
            }
            Ok(broker)
        })
    }

    /// Moves leaderships away, then closes the logs cleanly. Partitions are served until they have moved, or until the
    /// configured bound. Nothing is served afterwards.
    pub async fn shut_down(&self) {
        self.signals.stop();
        let stopped = self.signals.wait_for(|phase| *phase == Phase::Stopped);
        futures_util::future::join(stopped, Box::pin(self.report_last_uses())).await;
        let thread = self.partitions_thread.lock().take();
        let Some(thread) = thread else { return };
        self.tiering.stop();
        let (registry, logs, links) = (self.registry.clone(), self.logs.clone(), self.links.clone());
        // A broker that stops before it has registered has changed nothing since its last shutdown.
        let broker_epoch = match self.identity.broker_epoch() {
            BrokerEpoch::NONE => self.clean_broker_epoch,
            registered => registered,
        };
        let closing = tokio::task::spawn_blocking(move || {
            // No image is followed any more, so what is closed stays closed.
            thread.stop();
            links.stop();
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
        self.links.stop();
        self.tiering.stop();
    }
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
pub(super) struct Work {
    pub(super) reconciler: Reconciler,
    pub(super) sender: AlterPartitionSender,
    pub(super) log_reporter: Arc<LogReporter>,
    pub(super) quorum_changes: Arc<QuorumChanges>,
    pub(super) control: Arc<dyn ControlPlane>,
    pub(super) ticks: Arc<Ticks>,
    pub(super) isolation: Arc<Isolation>,
    pub(super) registry: Arc<Registry>,
    pub(super) logs: LogDirs,
}

impl Work {
    async fn run(mut self, images: watch::Receiver<Arc<MetadataImage>>) {
        let me = self.sender.identity.node_id;
        tokio::select! {
            () = self.reconciler.run(images) => {}
            () = self.sender.run() => {}
            () = self.log_reporter.run(&*self.control, |id| self.registry.get(id)) => {}
            () = self.quorum_changes.run(&*self.control, me) => {}
            () = self.ticks.run(&self.registry, &self.logs) => {}
            () = self.isolation.run(&self.registry) => {}
        }
    }
}

/// Runs everything that may wait for a partition's lock without serving anybody. Ends when this is dropped.
#[cfg(not(feature = "simulation"))]
#[derive(Debug)]
pub(super) struct PartitionsThread {
    stop: tokio::sync::oneshot::Sender<()>,
    thread: std::thread::JoinHandle<()>,
}

#[cfg(not(feature = "simulation"))]
impl PartitionsThread {
    /// With a runtime of its own, for timers only: connections stay on the control runtime.
    fn start(work: Work, images: watch::Receiver<Arc<MetadataImage>>) -> io::Result<Self> {
        let (stop, stopped) = tokio::sync::oneshot::channel();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build()?;
        let thread =
            std::thread::Builder::new().name("partitions".to_owned()).spawn(move || {
                runtime.block_on(crate::types::tasks::boxed_local(async move {
                    tokio::select! {
                        _ = stopped => {}
                        () = work.run(images) => {}
                    }
                }));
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

/// The simulator has a task in place of the thread.
#[cfg(feature = "simulation")]
#[derive(Debug)]
pub(super) struct PartitionsThread(crate::types::tasks::JoinHandle<()>);

#[cfg(feature = "simulation")]
impl PartitionsThread {
    fn start(work: Work, images: watch::Receiver<Arc<MetadataImage>>) -> io::Result<Self> {
        Ok(Self(tokio::spawn(work.run(images))))
    }

    pub(super) fn stop(self) {
        self.0.abort();
    }
}
