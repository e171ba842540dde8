//! A node for the simulator: the quorum and the broker of a real node, from the same settings, without listeners or threads.

use std::fmt;
use std::sync::{Arc, OnceLock};

use tokio::runtime::Handle;

use super::Error;
use super::forwarded::WithPolicy;
use super::parts::Parts;
use super::wiring::{broker_resources, plan, quorum_config};
use crate::broker::{Broker, BrokerResources, Metrics};
use crate::config::Config;
use crate::controller::{Refusal, StopCheck};
use crate::metadata::MetadataImage;
use crate::metadata::operations::Operation;
use crate::net::{Identity, Limits, PeerService, Peers};
use crate::quorum::transport::Transport;
use crate::quorum::{self, MetaDirectory, Quorum, QuorumConfig};
use crate::service::conditions::Monitor;
use crate::service::{Policy, Service};
use crate::types::roles::Roles;
use crate::types::{Endpoints, NodeId};

/// A simulated node, from one start to its stop or crash. Its tasks belong to the simulator's task group that opens it.
pub struct SimulatedNode {
    config: Config,
    identity: Arc<Identity>,
    parts: Arc<Parts>,
    policy: Policy,
    metrics: Metrics,
    idle: Handle,
    metadata_at_start: Arc<MetadataImage>,
}

impl fmt::Debug for SimulatedNode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SimulatedNode").field("identity", &self.identity).finish_non_exhaustive()
    }
}

/// Creates a peer connection pool that never opens a socket, because the simulator's network carries the calls.
fn peers(identity: &Arc<Identity>, idle: &Handle) -> Peers {
    let _entered = idle.enter();
    Peers::new(identity.clone(), Limits::DEFAULT)
}

fn endpoints(config: &Config) -> Endpoints {
    Endpoints {
        client: config.topology().client().addresses.advertised.clone(),
        peer: config.topology().peer().addresses.advertised.clone(),
        admin: config.topology().admin.advertised.clone(),
    }
}

impl SimulatedNode {
    /// Opens the node's metadata quorum. `connect` may change the quorum's configuration, and returns the transport to the
    /// other nodes. `idle` is a runtime that never runs.
    pub async fn open(
        config: Config,
        idle: Handle,
        connect: impl FnOnce(&mut QuorumConfig, Arc<Identity>) -> Transport,
    ) -> Result<Self, Error> {
        let topology = config.topology();
        let directory = MetaDirectory::open_or_format(config.metadata_dir(), config.node_id)
            .map_err(quorum::Error::from)?;
        directory.mark_controller_only(topology.roles == Roles::Controller)?;
        let (directory_id, cluster_id) = (directory.directory_id(), directory.cluster_id());
        let identity = Arc::new(Identity::new(config.node_id, directory_id, cluster_id));
        let mut quorum_config = quorum_config(&config, directory, &endpoints(&config));
        let transport = connect(&mut quorum_config, identity.clone());
        let quorum = Quorum::open(quorum_config, identity.clone(), transport).await?;
        if topology.quorum.needs_discovery {
            quorum.set_plan(plan(&config, topology))?;
        }
        let metadata_at_start = quorum.image();
        let mut policy = Policy::default();
        let (peers, sasl) = (peers(&identity, &idle), config.listeners.sasl.shared.clone());
        policy.monitor =
            Some(Monitor::new(config.node_id, &policy, quorum.clone(), &peers, idle.clone(), sasl));
        let metrics = Metrics::default();
        let parts = Arc::new(Parts { quorum, recovery: Arc::default(), broker: OnceLock::new() });
        Ok(Self { config, identity, parts, policy, metrics, idle, metadata_at_start })
    }

    /// Forms or joins the cluster, and starts the broker if the node has one.
    pub async fn serve(&self) -> Result<(), Error> {
        self.parts.quorum.enter(self.config.topology().voters()).await?;
        if self.config.topology().roles == Roles::Controller {
            return Ok(());
        }
        let peers = peers(&self.identity, &self.idle);
        let resources = broker_resources(
            &self.config,
            endpoints(&self.config),
            self.metadata_at_start.clone(),
            self.parts.recovery.clone(),
            [self.idle.clone(), self.idle.clone()],
            self.metrics.clone(),
        );
        let resources = BrokerResources {
            make_connector: crate::link::simulated::connector,
            clients_max: 16,
            ..resources
        };
        let control = Arc::new(self.parts.quorum.clone());
        let broker = Broker::start(
            self.config.broker.clone(),
            resources,
            self.identity.clone(),
            control,
            peers,
        )
        .await?;
        broker.report_to(&self.parts.quorum);
        self.policy.monitor.iter().for_each(|it| it.set_broker(&broker));
        self.parts.broker.set(broker).expect("a node is served once");
        Ok(())
    }

    pub fn identity(&self) -> &Arc<Identity> {
        &self.identity
    }

    pub fn quorum(&self) -> &Quorum {
        &self.parts.quorum
    }

    /// The node's broker. `None` on a dedicated controller, and until the logs are recovered.
    pub fn broker(&self) -> Option<&Arc<Broker>> {
        self.parts.broker.get()
    }

    /// The running cluster operation, according to the metadata that this node has applied.
    pub fn running_operation(&self) -> Option<Operation> {
        self.parts.quorum.image().running_operation()
    }

    /// The service that a real node would offer on its peer listener.
    pub fn peer_service(&self) -> Arc<dyn PeerService> {
        Arc::new(WithPolicy { parts: self.parts.clone(), policy: self.policy.clone() })
    }

    /// This broker's answer to `kontiki broker safe-to-stop` for `node`.
    pub async fn check_stop(&self, node: NodeId) -> Result<StopCheck, Refusal> {
        Service::new(self.parts.clone(), self.policy.clone()).check_stop(Some(node)).await
    }

    /// Completes when the process would exit because the node is decommissioned.
    pub async fn decommissioned(&self) {
        self.parts.quorum.decommissioned().await;
    }

    /// Performs a controlled shutdown, as SIGTERM does on a real node.
    pub async fn shut_down(&self) {
        if let Some(broker) = self.broker() {
            broker.shut_down().await;
        }
        self.parts.quorum.shut_down().await;
    }
}
