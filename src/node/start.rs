//! Starts the parts of a node in order.

use std::io;
use std::net::TcpListener;
use std::sync::{Arc, OnceLock};

use tokio::runtime::{Builder, Handle, Runtime};
use tokio::sync::watch;

use super::conditions::Raised;
use super::control_thread::ControlThread;
use super::dedicated_controller::DedicatedController;
use super::descriptors::Connections;
use super::disk_metrics::DiskMetrics;
use super::forwarded::WithPolicy;
use super::gate::Gates;
use super::limits::LimitsFollower;
use super::parts::Parts;
use super::ports::{Listeners, Listening, Ports};
use super::quorum_metrics::QuorumMetrics;
use super::reconfigure::Reconfigurer;
use super::registration::WithListeners;
use super::routes::PeerRoutes;
use super::wiring::{broker_resources, plan, policy, quorum_config, server_config};
use super::{Error, Node, RUNTIME_STOP_MAX};
use crate::broker::Broker;
use crate::broker::cold_read::ColdReads;
use crate::broker::disk_watch::DiskWatch;
use crate::cluster::BrokerAccess;
use crate::config::{Config, Topology};
use crate::metadata::MetadataImage;
use crate::metadata::logins::ConsoleLogin;
use crate::net::{Acceptor, Connector, Identity, Limits, PeerGate, PeerServer, Peers};
use crate::quorum::{self, MetaDirectory, Quorum};
use crate::security::acl::AclGuard;
use crate::security::audit::Audit;
use crate::server::{self, ClientServer, ControllerListener};
use crate::service::conditions::Monitor;
use crate::service::{AdminService, BrokerService, NodeRule, Policy, Service, StandardAuthorizer};
use crate::storage::home_properties;
use crate::types::log::{info, warn};
use crate::types::roles::Roles;
use crate::types::tasks::{boxed, boxed_local};
use crate::types::{DirectoryId, Endpoints};
use crate::{admin, broker, telemetry};

/// The state that the steps of a node's start-up share. The steps run in the context of the control runtime.
struct Start<'a> {
    config: &'a Config,
    /// The listener topology, with the ports that were actually bound.
    topology: Topology,
    routes: Arc<PeerRoutes>,
    gates: Gates,
    endpoints: Endpoints,
    identity: Arc<Identity>,
    peers: Peers,
    clients: Arc<ClientServer>,
    authorizer: Option<Arc<StandardAuthorizer>>,
    policy: Policy,
    connections: Connections,
    metrics: broker::Metrics,
    server_metrics: server::Metrics,
    control: &'a ControlThread,
    data: Handle,
    disk_watch: Option<Arc<DiskWatch>>,
    stopped: watch::Receiver<bool>,
}

impl Node {
    /// Makes one attempt to start the node, for [`Node::start_unless`]. Returns `None` if `cancelled` completes before
    /// the node has found its cluster.
    pub(super) fn start_once(
        config: &Config,
        cancelled: impl Future,
    ) -> Result<Option<Self>, Error> {
        let connections = Connections::of_process(config.requests.connections_max);
        let listeners = Listeners::bind(config.topology().clone())?;
        let (endpoints, roles) = (listeners.endpoints(), listeners.topology.roles);
        let (directory, identity) = open_directory(config, roles)?;
        let reconfigurer = Reconfigurer::new(config)?;
        let data_threads =
            if roles == Roles::Controller { 1 } else { reconfigurer.running_threads };
        log_start(&identity, &listeners.topology, &endpoints, config, data_threads);
        let audit = Audit::start(config.node_id, config.access.audit.clone())?;
        let control = ControlThread::start()?;
        let disk_watch = (config.broker.log_dirs.len() > 1).then(|| DiskWatch::new(data_threads));
        let data = data_runtime(data_threads, disk_watch.clone())?;
        let (stop, stopped) = watch::channel(false);
        let server_metrics = server::Metrics::default();
        let server_config = server_config(config, &endpoints, connections, server_metrics.clone());
        let routes = PeerRoutes::new(&config.listeners.peers, &listeners.topology, config);
        let authorizer = config.access.authorizer.clone().map(StandardAuthorizer::new);
        let started = control.handle().block_on(boxed_local(async {
            let mut start = Start {
                config,
                topology: listeners.topology.clone(),
                gates: Gates::new(routes.clone(), audit.clone()),
                endpoints: endpoints.clone(),
                identity: identity.clone(),
                peers: routes.peers(identity.clone()),
                routes,
                clients: ClientServer::new(server_config, stopped.clone()),
                policy: policy(config, authorizer.clone(), audit.clone()),
                authorizer,
                connections,
                metrics: broker::Metrics::with_produce_latency(server_metrics.produce_latency()),
                server_metrics,
                control: &control,
                data: data.handle().clone(),
                disk_watch,
                stopped,
            };
            let parts = start.run(directory, listeners, reconfigurer, cancelled).await?;
            Ok::<_, Error>(parts.map(|parts| (parts, start.policy)))
        }))?;
        let Some((parts, Policy { awaited_users, acl_guard, .. })) = started else {
            control.stop(RUNTIME_STOP_MAX);
            return Ok(None);
        };
        Ok(Some(Self {
            control: Some(control),
            data: Some(data),
            parts,
            identity,
            stop,
            endpoints,
            roles,
            audit,
            awaited_users,
            acl_guard,
        }))
    }
}

impl Start<'_> {
    /// Opens the quorum and starts serving. Returns `None` if `cancelled` completes before the node
    /// has found its cluster.
    async fn run(
        &mut self,
        directory: MetaDirectory,
        listeners: Listeners,
        reconfigurer: Reconfigurer,
        cancelled: impl Future,
    ) -> Result<Option<Arc<Parts>>, Error> {
        let sasl = &self.config.listeners.sasl;
        sasl.all().for_each(|authenticator| authenticator.activate());
        sasl.provider.iter().for_each(|provider| sasl.shared.watch_provider(provider));
        sasl.shared.set_audit(self.policy.audit.clone());
        self.clients.set_authenticators(sasl.listeners());
        let parts = self.open_quorum(directory).await?;
        self.follow_quorum(&parts.quorum);
        let is_serving = self.serve(&parts, listeners, reconfigurer, cancelled).await;
        // A quorum that is dropped while it runs ends the process before the error is shown.
        if !matches!(is_serving, Ok(true)) {
            parts.quorum.shut_down().await;
        }
        Ok(is_serving?.then_some(parts))
    }

    /// Fills in the fields of `self.policy` that need the quorum, and starts the tasks that watch the metadata
    /// from the first image on.
    fn follow_quorum(&mut self, quorum: &Quorum) {
        let guards_acls = self.config.access.guards_acls;
        self.policy.acl_guard =
            guards_acls.then(|| AclGuard::new(quorum.images(), self.topology.roles));
        self.policy.quorum = Some(quorum.clone());
        self.policy.broker_peers =
            (self.topology.roles != Roles::Controller).then(|| self.peers.clone());
        let (node_id, peers) = (self.config.node_id, self.peers.clone());
        let sasl = self.config.listeners.sasl.shared.clone();
        let monitor =
            Monitor::new(node_id, &self.policy, quorum.clone(), &peers, self.data.clone(), sasl);
        self.policy.monitor = Some(monitor);
        self.policy.traffic = Some(broker::TrafficReader::new(node_id, &self.metrics, peers));
        if let Some((name, _)) = &self.topology.controller {
            self.policy.controller_listener = name.clone();
        }
        self.routes.follow(quorum);
        super::quotas::connect(&mut self.policy, quorum, &self.peers);
        tokio::spawn(boxed(super::heap_trim::run(quorum.images())));
        tokio::spawn(boxed(super::listener_check::run(quorum.images())));
    }

    /// Serves other nodes and the admin port, forms or joins the cluster, and then serves clients. Returns false if
    /// `cancelled` completes first.
    async fn serve(
        &self,
        parts: &Arc<Parts>,
        listeners: Listeners,
        reconfigurer: Reconfigurer,
        cancelled: impl Future,
    ) -> Result<bool, Error> {
        let metadata_at_start = parts.quorum.image();
        self.config
            .check_is_alone(parts.quorum.peer_directory().members().len())
            .map_err(io::Error::other)?;
        let peer_server = self.serve_peers(parts, listeners.peer, listeners.shared)?;
        self.serve_admin(parts, listeners.admin, listeners.registry)?;
        tokio::select! {
            biased; // A node that is told to stop opens no logs.
            _ = cancelled => return Ok(false),
            () = parts.quorum.decommissioned() => {
                return Err(super::decommission::refusal());
            }
            joined = parts.quorum.enter(self.config.topology().voters()) => joined?,
        }
        self.start_security(&parts.quorum, &metadata_at_start).await?;
        if self.topology.roles == Roles::Controller {
            super::min_isr_seed::spawn(self.config.controller.min_isr, &parts.quorum);
            let node = self.dedicated_controller(parts);
            let service = Service::new(node.clone(), self.policy.clone());
            self.clients.open_controller_listeners(AdminService::new(service, node));
            return Ok(true);
        }
        let broker = self.start_broker(parts, metadata_at_start).await?;
        if let Some(monitor) = &self.policy.monitor {
            monitor.set_broker(&broker);
        }
        if let Some(watch) = self.disk_watch.clone() {
            tokio::spawn(boxed(watch.run(Arc::downgrade(&broker))));
        }
        self.limits_follower().start(&broker).await;
        tokio::spawn(boxed(reconfigurer.run(Arc::downgrade(&broker))));
        if let Err(error) = self.serve_clients(parts, &broker, listeners.client, &peer_server) {
            broker.shut_down().await;
            return Err(error);
        }
        Ok(true)
    }

    async fn start_security(
        &self,
        quorum: &Quorum,
        metadata_at_start: &MetadataImage,
    ) -> Result<(), Error> {
        if let Some(guard) = &self.policy.acl_guard {
            let awaits_verdict =
                self.topology.roles != Roles::Controller && !metadata_at_start.acls().is_empty();
            super::acl_guard::start(guard, quorum, awaits_verdict).await?;
        }
        let (sasl, logins) = (&self.config.listeners.sasl, &self.config.logins);
        let (tokens, users) = (&logins.tokens, &logins.users);
        super::credentials::spawn(sasl, quorum, &self.identity, tokens.clone(), users.clone());
        tokio::spawn(boxed(super::authorizer::run(self.authorizer.clone(), quorum.clone())));
        super::security_tasks::spawn(quorum, users, tokens, &self.policy.audit);
        if let Some(console) = self.config.listeners.admin.console.clone() {
            let quorum = quorum.clone();
            tokio::spawn(boxed(async move { console.caught_up.start(&quorum).await }));
        }
        if sasl.provider.is_some() || !quorum.image().rows::<ConsoleLogin>().is_empty() {
            tokio::spawn(boxed(super::security_tasks::sweep_logins(quorum.clone())));
        }
        tokio::spawn(boxed(super::purge_audit::run(quorum.clone(), self.policy.audit.clone())));
        Ok(())
    }

    async fn open_quorum(&self, directory: MetaDirectory) -> Result<Arc<Parts>, Error> {
        let config = quorum_config(self.config, directory, &self.endpoints);
        let transport = quorum::transport::Transport::Sockets(self.peers.clone());
        let quorum = Quorum::open(config, self.identity.clone(), transport).await?;
        if self.topology.quorum.needs_discovery
            && let Err(error) = quorum.set_plan(plan(self.config, &self.topology))
        {
            quorum.halt().await;
            return Err(error.into());
        }
        Ok(Arc::new(Parts { quorum, recovery: Arc::default(), broker: OnceLock::new() }))
    }

    fn serve_peers(
        &self,
        parts: &Arc<Parts>,
        own: Vec<Listening>,
        shared: Option<Listening>,
    ) -> io::Result<PeerServer> {
        let limits = Limits { connections_max: self.connections.peers, ..Limits::DEFAULT };
        let service = Arc::new(WithPolicy { parts: parts.clone(), policy: self.policy.clone() });
        let mut server =
            PeerServer::new(self.identity.clone(), service, limits, self.stopped.clone())
                .with_timeouts_of(&self.peers)
                .with_data_runtime(self.data.clone());
        if self.topology.roles == Roles::Controller {
            server = server.taking_offers(&self.peers);
        }
        if super::offers::are_needed(&self.topology) {
            let (routes, own) = (self.routes.clone(), self.endpoints.peer.clone());
            tokio::spawn(boxed(super::offers::run(
                routes,
                self.peers.clone(),
                server.clone(),
                own,
            )));
        }
        for (position, listener) in own.into_iter().enumerate() {
            let clients = (self.topology.roles != Roles::Broker).then(|| {
                let (named, _) = &listener;
                let listener = ControllerListener {
                    has_tls: named.protocol.has_tls(),
                    unshared_address: (position > 0).then(|| named.addresses.advertised.clone()),
                };
                self.clients.on_controller_listener(listener, self.data.clone())
            });
            let server = server.behind(self.gate(&listener)).beside(clients);
            tokio::spawn(server.serve(self.acceptor(listener, self.control.handle())?));
        }
        if let Some(listener) = shared {
            let server = server.behind(self.gate(&listener));
            let acceptor = self.acceptor(listener, &self.data)?;
            self.data.spawn(self.clients.clone().serve(acceptor, Some(server)));
        }
        Ok(server)
    }

    fn serve_admin(
        &self,
        parts: &Arc<Parts>,
        listener: TcpListener,
        for_schemas: Option<TcpListener>,
    ) -> io::Result<()> {
        let (mut registry, listeners) = (telemetry::registry(), &self.config.listeners);
        if listeners.tls.all().next().is_some() {
            listeners.tls.metrics.register(&mut registry);
        }
        if listeners.sasl.all().next().is_some() {
            listeners.sasl.shared.metrics.register(&mut registry);
        }
        self.gates.register(&mut registry);
        registry.register_collector(Box::new(QuorumMetrics(parts.quorum.clone())));
        let has_broker = self.topology.roles != Roles::Controller;
        let log_dirs = if has_broker { &self.config.broker.log_dirs[..] } else { &[] };
        let disks = DiskMetrics::new(&self.config.metadata_dir(), log_dirs);
        registry.register_collector(Box::new(disks));
        self.policy.audit.register(&mut registry);
        self.policy.quotas.metrics.register(&mut registry);
        let access = admin::Access { audit: self.policy.audit.clone(), ..listeners.admin.clone() };
        let node: Arc<dyn admin::Node> = if self.topology.roles == Roles::Controller {
            self.dedicated_controller(parts)
        } else {
            self.metrics.register(&mut registry);
            self.server_metrics.register(&mut registry);
            self.clients.register_metrics(&mut registry);
            parts.clone()
        };
        let brokers = self.broker_access();
        let unrestricted = Service::new(
            node.clone(),
            Policy { audit: self.policy.audit.clone(), ..Policy::default() },
        );
        if let Some(monitor) = self.policy.monitor.clone() {
            let raised = Raised::default();
            registry.register_collector(Box::new(raised.clone()));
            let following = raised.follow(monitor, parts.quorum.clone(), unrestricted.clone());
            self.control.admin_api().spawn(boxed(following));
        }
        self.control.admin_api().spawn(boxed(super::balancer::run(
            parts.quorum.clone(),
            unrestricted,
            brokers.clone(),
        )));
        let front = admin::Front {
            service: Service::new(node, self.policy.clone()),
            access: Arc::new(access),
            registry: Arc::new(registry),
            brokers: Some(brokers),
            host: Some(self.endpoints.admin.host.as_str().into()),
            api_runtime: Some(self.control.admin_api().clone()),
            link_tasks: Arc::default(),
            is_registry: false,
            memory: admin::Memory::new(server::http_memory(self.config.sizing.requests_memory)),
        };
        let _entered = self.control.admin().enter();
        // A console login is for people at the admin port, and not for the programs that use the registry.
        let access = Arc::new(admin::Access { console: None, ..(*front.access).clone() });
        let of_schemas = admin::Front { is_registry: true, access, ..front.clone() };
        for (listener, front) in
            [(listener, front)].into_iter().chain(for_schemas.zip(Some(of_schemas)))
        {
            let acceptor = Acceptor::new("ADMIN", tokio::net::TcpListener::from_std(listener)?);
            tokio::spawn(boxed(admin::serve(
                self.connections.admin,
                acceptor.with_tls(listeners.tls.admin.clone()),
                front,
                self.stopped.clone(),
            )));
        }
        Ok(())
    }

    fn dedicated_controller(&self, parts: &Parts) -> Arc<DedicatedController> {
        Arc::new(DedicatedController {
            identity: self.identity.clone(),
            quorum: parts.quorum.clone(),
            peers: self.peers.clone(),
            statics: self.config.broker.statics.clone(),
            acl_guard: self.policy.acl_guard.clone(),
        })
    }

    async fn start_broker(
        &self,
        parts: &Parts,
        metadata_at_start: Arc<MetadataImage>,
    ) -> Result<Arc<Broker>, broker::Error> {
        let resources = broker_resources(
            self.config,
            self.endpoints.clone(),
            metadata_at_start,
            parts.recovery.clone(),
            [self.control.handle().clone(), self.data.clone()],
            self.metrics.clone(),
        );
        let topology = self.topology.clone();
        let authorizer = self.config.access.authorizer.as_ref().map(|it| it.fingerprint());
        let quorum = Arc::new(WithListeners {
            quorum: parts.quorum.clone(),
            topology,
            authorizer,
            acl_guard: self.policy.acl_guard.clone(),
        });
        let broker = Broker::start(
            self.config.broker.clone(),
            resources,
            self.identity.clone(),
            quorum,
            self.peers.clone(),
        )
        .await?;
        broker.report_to(&parts.quorum);
        Ok(broker)
    }

    fn broker_access(&self) -> Arc<BrokerAccess> {
        let routes = Arc::new(self.config.listeners.peers.to_brokers.clone());
        let own = self.topology.clients.iter().map(|it| &it.addresses);
        let own = own.map(|it| (it.advertised.clone(), it.bind.clone())).collect();
        BrokerAccess::new(
            Connector::of_client().with_routes(routes).with_own_listeners(own),
            self.topology.inter_broker.0.clone(),
        )
    }

    fn serve_clients(
        &self,
        parts: &Arc<Parts>,
        broker: &Arc<Broker>,
        ports: Ports,
        peer_server: &PeerServer,
    ) -> Result<(), Error> {
        let inter_broker = &self.topology.inter_broker.0;
        if let Some(gate) = self.gates.of(inter_broker) {
            self.clients.set_inter_broker(inter_broker.clone(), NodeRule(gate));
        }
        self.clients.open(BrokerService::new(broker.clone(), self.policy.clone()));
        for listener in ports.listen()? {
            let replicates = self.config.listeners.peers.serves_diverted
                && listener.0.name == self.topology.inter_broker.0;
            let peers =
                replicates.then(|| peer_server.replication_only().behind(self.gate(&listener)));
            self.data
                .spawn(self.clients.clone().serve(self.acceptor(listener, &self.data)?, peers));
        }
        // Only now: `/readyz` sends clients here from then on.
        parts.broker.set(broker.clone()).expect("set once, here");
        if let Some(schedule) = broker.backup_schedule() {
            let service = Service::new(parts.clone(), Policy::default());
            let backups = super::backups::run(
                schedule,
                broker.clone(),
                service,
                self.broker_access().for_backups(),
                self.config.sizing.memory_bytes,
            );
            self.control.admin_api().spawn(boxed(backups));
        }
        Ok(())
    }

    fn limits_follower(&self) -> Arc<LimitsFollower> {
        Arc::new(LimitsFollower {
            settings: self.config.listeners.connections.clone(),
            descriptors: Connections::clients_ceiling(),
            admission: self.clients.admission(),
        })
    }

    fn gate(&self, (listener, _): &Listening) -> Option<Arc<dyn PeerGate>> {
        self.gates.of(&listener.name)
    }

    fn acceptor(&self, (listener, socket): Listening, runtime: &Handle) -> io::Result<Acceptor> {
        let _entered = runtime.enter();
        let socket = tokio::net::TcpListener::from_std(socket)?;
        Ok(Acceptor::new(listener.name.as_str(), socket)
            .with_tls(self.config.listeners.tls.of(&listener.name))
            .with_optional_tls(self.topology.accepts_plaintext(&listener.name)))
    }
}

/// Locks the metadata directory, and formats it on a first start.
fn open_directory(config: &Config, roles: Roles) -> Result<(MetaDirectory, Arc<Identity>), Error> {
    let directory = MetaDirectory::open_or_format(config.metadata_dir(), config.node_id)
        .map_err(quorum::Error::from)?;
    directory.mark_controller_only(roles == Roles::Controller)?;
    publish_directory_id(config, roles, directory.directory_id());
    let identity = Identity::new(config.node_id, directory.directory_id(), directory.cluster_id());
    Ok((directory, Arc::new(identity)))
}

fn log_start(
    identity: &Identity,
    topology: &Topology,
    endpoints: &Endpoints,
    config: &Config,
    data_threads: usize,
) {
    let clients = topology.clients.iter().map(|it| it.addresses.advertised.to_string());
    info!(
        node_id = %identity.node_id,
        directory_id = %identity.directory_id,
        roles = %topology.roles,
        clients = %clients.collect::<Vec<_>>().join(","),
        peers = %endpoints.peer,
        admin = %endpoints.admin,
        memory_bytes = config.sizing.memory_bytes,
        data_threads,
        max_partitions = config.sizing.quotas.partitions_max,
        "starting"
    );
}

/// Writes the metadata directory's id to a `meta.properties` file where `kafka-metadata-quorum add-controller` looks for
/// one. Log directories have their own such file.
fn publish_directory_id(config: &Config, roles: Roles, directory_id: DirectoryId) {
    if (roles == Roles::Controller || (roles == Roles::Combined && config.has_separate_metadata()))
        && let Err(error) = home_properties::write(&config.data_dir, directory_id)
    {
        warn!(%error, "cannot write meta.properties, which kafka-metadata-quorum add-controller reads");
    }
    for dir in config.broker.log_dirs.iter().filter(|_| roles != Roles::Controller) {
        // If the file stays, opening the directory reports it.
        let _ = home_properties::remove(dir);
    }
}

fn data_runtime(threads: usize, disk_watch: Option<Arc<DiskWatch>>) -> io::Result<Runtime> {
    let mut builder = Builder::new_multi_thread();
    let (workers, cold_reads) = (threads + usize::from(disk_watch.is_some()), ColdReads::new());
    builder.worker_threads(workers).thread_name("data").enable_all().on_thread_start(move || {
        cold_reads.enrol_thread();
        if let Some(watch) = &disk_watch {
            watch.enrol_thread();
        }
    });
    builder.max_blocking_threads(ColdReads::threads_max()).build()
}
