//! A broker: the partitions of this node, what moves them, and what clients may do with them.
//!
//! [`Broker`] is the facade that `service` calls. Below it: the registry of partitions, the
//! reconciler that makes them match the metadata image, the replica streams that move records between brokers, the
//! sender of ISR changes, and the lifecycle that registers this node and keeps it alive in the eyes of the controller.
//!
//! ```text
//! control runtime     lifecycle (register, heartbeat, controlled shutdown), waiting for other brokers
//! partitions thread   reconciler, ISR changes, ticks: may wait for a partition's lock, so for its disk
//! data runtime        replica streams, requests of clients
//! flusher threads     what became durable (see `storage`)
//! ```
//! Invariant: nothing here decides what the metadata says. The image does, and partitions follow it in its order.

mod admin;
pub mod client_metrics;
#[cfg(test)]
mod cluster_test;
mod bridge_8;
pub mod cold_read;
pub mod conditions;
mod config;
pub mod contents;
mod control_plane;
mod coordinator;
mod deferred;
mod deletions;
mod describe;
pub mod disk_watch;
mod envelope;
mod events;
pub mod link;
#[cfg(test)]
mod log_start_test;
mod log_reporter;
pub mod membership;
mod metrics;
mod offline;
#[cfg(test)]
mod older_metadata_test;
mod partition;
mod producer_ids;
mod producer_limit;
mod publication;
mod purgatory;
mod quotas;
mod reconciler;
mod registry;
mod relief;
mod renames;
mod salvage;
pub mod schemas;
mod serving;
mod settings;
pub mod share;
mod start;
mod streams;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
mod ticks;
pub mod tier;
mod transactions;
pub mod usage;
mod wiring;

use std::fmt;
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::watch;

pub use config::{BrokerConfig, BrokerResources};
pub use control_plane::{ControlPlane, Unanswered};
pub use coordinator::{Coordinators, InternalTopicConfig, InternalTopicsConfig, Pending, Shards};
#[cfg(feature = "simulation")]
pub use link::simulated as simulated_link;
#[cfg(feature = "simulation")]
pub use log_reporter::LogReporter;
pub use membership::visibility::wait_until_visible;
pub use metrics::Metrics;
pub use metrics::traffic::{TrafficCounters, TrafficReader};
pub use partition::*;
pub use purgatory::{FetchWaiter, ProduceResult, ProduceWaiter};
pub use quotas::Quotas;
#[cfg(feature = "simulation")]
pub use tier::simulated as simulated_tier;
pub use serving::{ProduceQuery, Search, WriteOrigin};
pub use start::Error;
pub use streams::outbox::Outbox;
pub use transactions::{Enlisting, HangingSearch, HangingTransaction, TransactionProtocol};

use self::membership::departures::Departures;
use self::membership::isolation::Isolation;
use self::membership::lifecycle::{Phase, Signals};
use self::membership::visibility::Visibility;
use self::producer_ids::ProducerIds;
use self::publication::Publication;
use self::registry::Registry;
use self::start::PartitionsThread;
use self::streams::stream_leader::LeaderStreams;
use self::transactions::{Completions, Demands};
use crate::metadata::{BrokerImage, MetadataImage};
use crate::net::{FrameReader, FrameWriter, Identity, Peers};
use crate::protocol::native::{NodeHello, QuorumStatus};
use crate::quorum::RecentWrites;
use crate::storage::LogDirs;
use crate::types::tasks::{boxed, spawn_on};
use crate::types::{BrokerEpoch, LeaderEpoch, NodeId, Offset, TopicIdPartition};

/// How long a broker that has just started may take to catch up before it tells clients what it knew when it stopped. Where
/// there is no quorum, that is all there is to tell.
const CATCH_UP_WAIT: Duration = Duration::from_secs(1);

/// This node's broker.
pub struct Broker {
    this: Weak<Self>,
    identity: Arc<Identity>,
    control: Arc<dyn ControlPlane>,
    publication: Arc<Publication>,
    registry: Arc<Registry>,
    departures: Arc<Departures>,
    pub recent_writes: Arc<RecentWrites>,
    isolation: Arc<Isolation>,
    work: Arc<membership::work::Work>,
    signals: Arc<Signals>,
    producer_ids: Arc<ProducerIds>,
    /// Connections of the data runtime to other brokers.
    data_peers: Peers,
    visibility: Visibility,
    logs: LogDirs,
    offline: Arc<offline::Offline>,
    coordinators: Arc<Coordinators>,
    links: Arc<link::Links>,
    tiering: Arc<tier::Tiering>,
    schemas: schemas::Schemas,
    marker_demands: Demands,
    relief: relief::Attempts,
    completions: Completions,
    config: BrokerConfig,
    live_settings: watch::Receiver<settings::live::LiveSettings>,
    /// `None`: the broker has no limits.
    quotas: Option<Quotas>,
    metrics: Metrics,
    clients: Arc<usage::ClientTable>,
    disk_forecasts: usage::disks::DiskForecasts,
    leader_streams: Arc<LeaderStreams>,
    data: Handle,
    /// The epoch of the clean shutdown before this start; NONE if there was none.
    clean_broker_epoch: BrokerEpoch,
    /// Until the broker is shut down.
    partitions_thread: Mutex<Option<PartitionsThread>>,
}

impl fmt::Debug for Broker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Broker").field("node_id", &self.node_id()).finish_non_exhaustive()
    }
}

/// A fetch of a client: waits until `bytes_min` are there or `wait` has passed.
#[derive(Debug, Clone, Default)]
pub struct FetchQuery {
    pub wait: Duration,
    pub bytes_min: usize,
    pub bytes_max: usize,
    /// Nothing of open transactions, and what is behind.
    pub committed_only: bool,
    /// Followers serve too: for readers that go back to the leader when they are refused.
    pub from_followers: bool,
    /// A leader elsewhere names a follower in this rack instead of reading, if there is one that has the offset.
    pub rack: Option<String>,
    pub entries: Vec<FetchPartition>,
}

#[derive(Debug, Clone, Copy)]
pub struct FetchPartition {
    pub partition: TopicIdPartition,
    /// As the client knows it; NONE where it does not.
    pub leader_epoch: LeaderEpoch,
    /// Of the last record the client has; NONE where it does not know.
    pub last_fetched_epoch: LeaderEpoch,
    pub fetch_offset: Offset,
    pub bytes_max: usize,
}

impl Broker {
    pub fn node_id(&self) -> NodeId {
        self.identity.node_id
    }

    /// As this node introduces itself.
    pub fn identity(&self) -> &Identity {
        &self.identity
    }

    /// The published image: what this broker's partitions are being brought in line with.
    pub fn image(&self) -> Arc<MetadataImage> {
        self.publication.image()
    }

    /// The published image for a client that asks where to go. Waits a moment for what was decided while this broker was
    /// away, and for the fence of a broker that seems to have died just now. Names no leader where this broker leads,
    /// and may have been replaced without hearing of it.
    pub async fn settled_image(&self) -> Arc<MetadataImage> {
        self.signals.caught_up(CATCH_UP_WAIT).await;
        let has_others = |image: &MetadataImage| image.brokers.len() > 1;
        if self.publication.with_image(has_others) && !self.isolation.is_suspected() {
            self.departures.settled(&self.publication).await;
        }
        self.departures.arrivals.settled(&self.publication, self.node_id()).await;
        self.isolation.as_told_to_clients(self.image())
    }

    /// Whether this broker is out of touch with the active controller, so that others may have newer metadata.
    pub fn may_be_outdated(&self) -> bool {
        self.isolation.is_suspected()
    }

    /// Returns once the cluster goes on without this process, so that another one may have taken its address.
    pub async fn left_behind(&self) {
        self.isolation.left_behind().await;
    }

    /// Whether clients may be told of the broker: it is live, or was until a moment ago.
    pub fn is_listed(&self, broker: &BrokerImage) -> bool {
        !broker.fenced || self.departures.is_lingering(broker.registration.node_id)
    }

    /// The replica that this broker holds.
    pub fn partition(&self, id: TopicIdPartition) -> Option<Arc<Partition>> {
        self.registry.get(id)
    }

    /// For health checks, and for the simulator, which does the work of storage's threads.
    pub fn logs(&self) -> &LogDirs {
        &self.logs
    }

    /// The coordinators whose partitions this broker leads.
    pub fn coordinators(&self) -> &Coordinators {
        &self.coordinators
    }

    pub fn quorum_status(&self) -> QuorumStatus {
        self.control.status()
    }

    /// Whether clients can be sent here; `Err` says why not.
    pub fn readiness(&self) -> Result<(), String> {
        if self.logs.is_all_offline()
            && let Some((dir, error)) = self.logs.offline().first()
        {
            return Err(format!("log directory {} is offline: {error}", dir.display()));
        }
        match self.signals.phase() {
            Phase::Registering { refused: None } => {
                Err("not registered yet: no active controller has answered".to_owned())
            }
            Phase::Registering { refused: Some(reason) } => {
                Err(format!("the controller refused the registration: {reason}"))
            }
            Phase::CatchingUp => Err("catching up with the cluster's metadata".to_owned()),
            Phase::Fenced => Err("fenced by the active controller".to_owned()),
            Phase::Running if self.isolation.has_stale_metadata() => {
                Err("new metadata does not reach this broker".to_owned())
            }
            Phase::Running if !self.is_unfenced() => {
                Err("waiting for the metadata that unfences this broker".to_owned())
            }
            Phase::Running
                if self.departures.arrivals.awaits_election(&self.image(), self.node_id()) =>
            {
                Err("waiting for the election of its partitions' leaders".to_owned())
            }
            Phase::Running => Ok(()),
            Phase::Unheard => Err("no active controller answers heartbeats".to_owned()),
            Phase::Stopping | Phase::Stopped => Err("shutting down".to_owned()),
        }
    }

    fn is_unfenced(&self) -> bool {
        self.publication
            .with_image(|image| image.broker(self.node_id()).is_some_and(|broker| !broker.fenced))
    }

    /// Takes over the connection of a follower.
    pub fn on_replica_stream(&self, node: NodeHello, reader: FrameReader, writer: FrameWriter) {
        spawn_on(&self.data, boxed(self.leader_streams.clone().accept(node, reader, writer)));
    }
}
