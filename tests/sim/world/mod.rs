//! The nodes of a run: their settings, their machines, and the start and end of each life (one run of a node's process).

mod crashes;
pub(crate) mod network;
mod partial;
mod storage;
mod votes;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::ops::Deref;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use kontiki_broker::broker::Broker;
use kontiki_control::metadata::MetadataImage;
use kontiki_net::simulated::install;
use kontiki_node::config::Config;
use kontiki_node::simulated::SimulatedNode;
use kontiki_protocol::types::NodeId;
use kontiki_protocol::types::simulation::{Group, Machine, random, with_world};
use kontiki_protocol::types::tasks::sleep;
use kontiki_quorum::database;
use kontiki_quorum::raft::Vote;
use kontiki_quorum::state_machine::Fault;
use kontiki_quorum::transport::Transport;
use kontiki_storage::storage::tape::{Crash, Tape};
use kontiki_verify::model::{Anomaly, Finding, Shape};
use parking_lot::Mutex;
use tokio::runtime::{Builder, Runtime};
use tracing_subscriber::EnvFilter;
use tracing_subscriber::fmt::format::Writer;

use self::crashes::{Interruption, Watch};
use self::network::{Links, Wire, peer_address};
use crate::nemesis::pick;

/// The node id of the first dedicated controller.
const FIRST_CONTROLLER: i32 = 11;
/// The free space of a disk that is not full.
pub(crate) const FREE_BYTES: u64 = 1 << 30;
/// The longest pause between two runs of a log directory's background maintenance, such as checkpoints and retention.
pub(crate) const HOUSEKEEPING_MS: usize = 200;

/// The cluster parameters that a workload chooses.
pub(crate) struct Layout {
    pub(crate) shape: Shape,
    /// The number of brokers that are voters, if there are no dedicated controllers.
    pub(crate) voters: usize,
    /// The longest pause between two runs of the task that makes a log directory's appends durable.
    pub(crate) flush_pause_ms: usize,
    /// Whether a node may be killed whenever it truncates a log.
    pub(crate) interrupts_truncations: bool,
    /// The format level at which the cluster is formed.
    pub(crate) first_level: i16,
}

/// A handle to the simulated cluster. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Cluster(Arc<Inner>);

impl Deref for Cluster {
    type Target = Inner;

    fn deref(&self) -> &Inner {
        &self.0
    }
}

pub(crate) struct Inner {
    pub(crate) layout: Layout,
    pub(crate) root: PathBuf,
    pub(crate) links: Mutex<Links>,
    pub(crate) state: Mutex<State>,
    /// A Tokio runtime that is passed to the nodes, but never run.
    pub(crate) idle: Runtime,
    /// The number of log directories per broker.
    log_dirs: usize,
    snapshot_entries: u64,
    /// The settings of every node.
    settings: Vec<(&'static str, String)>,
}

#[derive(Default)]
pub(crate) struct State {
    hosts: BTreeMap<NodeId, Host>,
    last_group: Group,
    interruptions: BTreeMap<NodeId, Interruption>,
    /// The node processes that were killed in the middle of a simulation step. Nothing that they sent in that step
    /// arrives.
    interrupted: BTreeSet<Group>,
    /// The node that opened its quorum in the current simulation step, so that the checks start to watch its metadata.
    pub(crate) opened: Option<NodeId>,
    /// The Raft vote granted in the current simulation step, with the node that granted it.
    pub(crate) vote: Option<(NodeId, Vote)>,
    /// The nodes that the test has asked to decommission. Their processes may exit without failing the test.
    pub(crate) leaving: BTreeSet<NodeId>,
    /// True if the test restored an older copy of the cluster metadata. Any node may then exit without failing the
    /// test, and is restarted.
    pub(crate) is_rolled_back: bool,
    pub(crate) findings: Vec<Finding>,
}

/// The machine of a node.
#[derive(Default)]
pub(crate) struct Host {
    /// The task group of the node's running process, if any.
    pub(crate) group: Option<Group>,
    /// The running node. `None` until its process has opened the quorum.
    node: Option<Arc<SimulatedNode>>,
    /// The parent of the metadata directory.
    pub(crate) home: PathBuf,
    /// The parent of the log directories.
    pub(crate) logs: PathBuf,
    /// The recording of the node's disk operations. It outlives a killed process, as the page cache does. Drop it
    /// before changing the files.
    pub(crate) tape: Option<Tape>,
    /// The last Raft vote that the node granted. The test checks that its stored vote is not older.
    pub(crate) granted: Option<Vote>,
    watch: Watch,
    pub(crate) machine: Machine,
    pub(crate) clock_ahead_ms: i64,
    /// True if the machine has no power, so that it neither refuses nor closes connections.
    pub(crate) is_off: bool,
    /// True if the test made a disk of this node fail. The node's process may then exit without failing the test.
    pub(crate) is_failing: bool,
    /// If true, syncs of the log directories do not complete.
    pub(crate) is_frozen: bool,
    /// True if the node was permanently lost or decommissioned, so that it is never started again.
    pub(crate) is_gone: bool,
    /// An earlier copy of the log directory.
    pub(crate) old_logs: Option<PathBuf>,
    /// An earlier copy of the metadata directory and its database.
    pub(crate) old_metadata: Option<(PathBuf, database::Db)>,
}

impl Cluster {
    pub(crate) fn new(
        layout: Layout,
        mut settings: Vec<(&'static str, String)>,
        root: PathBuf,
    ) -> Self {
        let own = [
            ("node.memory.bytes", "1073741824"),
            ("num.io.threads", "2"),
            ("num.replica.fetchers", pick(&["1", "1", "3"])),
            ("admin.listener", "127.0.0.1:7000"),
            ("log.dirs.min.free", "1048576"),
            ("log.journal.bytes", pick(&["0", "65536", "65536"])),
            ("replica.lag.time.max.ms", pick(&["1000", "3000", "10000"])),
            ("leader.imbalance.check.interval.seconds", pick(&["2", "30"])),
            // Raft's heartbeats take most of the CPU time of a run.
            ("controller.quorum.heartbeat.ms", "120"),
            ("controller.quorum.election.timeout.ms", "240"),
            ("broker.heartbeat.interval.ms", "150"),
            ("controlled.shutdown.timeout.ms", "1500"),
            ("group.consumer.session.timeout.ms", "1500"),
            ("group.consumer.min.session.timeout.ms", "1500"),
            ("group.consumer.heartbeat.interval.ms", "200"),
            ("group.consumer.min.heartbeat.interval.ms", "200"),
        ];
        settings.extend(own.map(|(key, value)| (key, value.to_owned())));
        let cluster = Self(Arc::new(Inner {
            layout,
            root,
            links: Mutex::new(Links::draw()),
            state: Mutex::default(),
            idle: Builder::new_current_thread().build().expect("a runtime"),
            log_dirs: pick(&[1, 1, 1, 2]),
            snapshot_entries: pick(&[12, 30, 1000]),
            settings,
        }));
        for node in cluster.node_ids() {
            cluster.state.lock().hosts.insert(node, Host::default());
            cluster.replace_disks(node);
        }
        install(Some(Arc::new(cluster.clone())));
        cluster
    }

    pub(crate) fn broker_ids(&self) -> Vec<NodeId> {
        (1..).take(self.layout.shape.brokers).map(NodeId).collect()
    }

    fn controller_ids(&self) -> Vec<NodeId> {
        (FIRST_CONTROLLER..).take(self.layout.shape.dedicated_controllers).map(NodeId).collect()
    }

    pub(crate) fn node_ids(&self) -> Vec<NodeId> {
        [self.broker_ids(), self.controller_ids()].concat()
    }

    /// Runs `change` on the node's host under the state lock, so `change` must not use the cluster.
    pub(crate) fn host<R>(&self, node: NodeId, change: impl FnOnce(&mut Host) -> R) -> R {
        change(self.state.lock().hosts.get_mut(&node).expect("a node of this cluster"))
    }

    /// Creates a new directory for this run. Its name has a fixed length, because paths can end up in the metadata.
    pub(crate) fn new_directory(&self) -> PathBuf {
        let path = self.root.join(format!("{:016x}", random(|random| random.number())));
        fs::create_dir_all(&path).expect("a directory");
        path
    }

    /// Gives a stopped node empty disks.
    pub(crate) fn replace_disks(&self, node: NodeId) {
        let (home, logs) = (self.new_directory(), self.new_directory());
        self.dirs_in(&logs).iter().for_each(|dir| fs::create_dir(dir).expect("a directory"));
        self.host(node, |host| {
            let machine = Machine { boots: host.machine.boots + 1, free_bytes: FREE_BYTES };
            *host = Host { home, logs, machine, ..Host::default() };
        });
    }

    pub(crate) fn dirs_in(&self, disk: &Path) -> Vec<PathBuf> {
        (0..self.log_dirs).map(|it| disk.join(it.to_string())).collect()
    }

    pub(crate) fn any_log_dir(&self, node: NodeId) -> PathBuf {
        let mut dirs = self.dirs_in(&self.host(node, |host| host.logs.clone()));
        dirs.swap_remove(random(|random| random.below(self.log_dirs)))
    }

    fn config(&self, node: NodeId) -> Config {
        let controllers = self.controller_ids();
        let mut voters = controllers.clone();
        if voters.is_empty() {
            voters.extend(self.broker_ids().into_iter().take(self.layout.voters));
        }
        let voters: Vec<_> =
            voters.iter().map(|it| format!("{it}@{}", peer_address(*it))).collect();
        let (home, logs) = self.host(node, |host| (host.home.clone(), host.logs.clone()));
        let mut settings = self.settings.clone();
        settings.extend([
            ("node.id", node.to_string()),
            ("controller.quorum.voters", voters.join(",")),
            ("data.dir", home.display().to_string()),
            (
                "log.dirs",
                Vec::from_iter(self.dirs_in(&logs).iter().map(|it| it.display().to_string()))
                    .join(","),
            ),
        ]);
        if controllers.contains(&node) {
            settings.retain(|(key, _)| *key != "schema.registry.listeners");
            settings.extend([
                ("process.roles", "controller".to_owned()),
                ("controller.listener.names", "CONTROLLER".to_owned()),
                ("listeners", format!("CONTROLLER://{}", peer_address(node))),
            ]);
        } else {
            settings.push(("listeners", format!("127.0.0.1:{}", 8000 + node.0)));
            settings.push(("peer.listener", peer_address(node).to_string()));
            settings.extend(controllers.first().map(|_| ("process.roles", "broker".to_owned())));
        }
        let settings: Vec<_> = settings.into_iter().map(|(key, it)| (key.to_owned(), it)).collect();
        Config::load(None, &settings).unwrap_or_else(|problems| panic!("{problems}"))
    }

    /// Starts a node's process, unless it is already running or the node was permanently lost or decommissioned.
    pub(crate) fn start(&self, node: NodeId) {
        if self.host(node, |host| host.group.is_some() || host.is_gone) {
            return;
        }
        let group = {
            let mut state = self.state.lock();
            state.last_group += 1;
            state.last_group
        };
        self.host(node, |host| {
            (host.group, host.is_off, host.is_failing) = (Some(group), false, false);
            host.tape.get_or_insert_with(|| Tape::record(&host.logs));
        });
        self.endanger_start(node);
        self.update_machine(node, |_| {});
        note(format!("{node} starts, life {group}"));
        let cluster = self.clone();
        let life = async move {
            if let Err(error) = cluster.live(node, group).await {
                cluster.on_exit(node, group, &error.to_string());
            }
        };
        with_world(|world| world.spawn_in(group, life));
    }

    /// Changes the clock or the disk space of a node's machine, for its current process and later ones.
    pub(crate) fn update_machine(&self, node: NodeId, change: impl FnOnce(&mut Host)) {
        self.host(node, |host| {
            change(host);
            let Some(group) = host.group else { return };
            with_world(|world| {
                world.set_machine(group, host.machine);
                world.set_wall_ahead(group, host.clock_ahead_ms);
            });
        });
    }

    async fn live(&self, id: NodeId, group: Group) -> Result<(), kontiki_node::Error> {
        self.check_vote(id).await;
        let (cluster, snapshot_entries) = (self.clone(), self.snapshot_entries);
        let node = SimulatedNode::open(
            self.config(id),
            self.idle.handle().clone(),
            move |config, from| {
                let exiting = cluster.clone();
                config.fault = Fault::new(move |reason| exiting.on_exit(id, group, reason));
                config.snapshot_entries = snapshot_entries;
                config.format_levels = *config.format_levels.start()..=cluster.layout.first_level;
                Transport::Router(Arc::new(Wire { from, cluster }))
            },
        );
        let node = Arc::new(node.await?);
        self.host(id, |host| host.node = Some(node.clone()));
        self.state.lock().opened = Some(id);
        tokio::select! {
            biased;
            () = node.decommissioned() => {}
            served = node.serve() => {
                served?;
                if let Some(broker) = node.broker() {
                    self.run_storage(id, broker);
                }
                node.decommissioned().await;
            }
        }
        self.host(id, |host| host.is_gone = true);
        node.shut_down().await;
        self.on_exit(id, group, "it is decommissioned");
        Ok(())
    }

    /// Handles a process that exits by itself. Like a supervisor, restarts it unless its disk has failed or the node is gone.
    fn on_exit(&self, node: NodeId, group: Group, reason: &str) {
        let reason = reason.replace(&*self.root.to_string_lossy(), "");
        let cluster = self.clone();
        let exit = async move {
            if cluster.host(node, |host| host.group != Some(group)) {
                return;
            }
            let text = format!("node {node} exits: {reason}");
            note(text.clone());
            cluster.kill(node, None);
            if cluster.host(node, |host| host.is_failing || host.is_gone) {
                return;
            }
            {
                let mut state = cluster.state.lock();
                if !state.is_rolled_back && !state.leaving.contains(&node) {
                    state.findings.push(Finding::new(Anomaly::NodeDown, None, text));
                }
            }
            sleep(Duration::from_millis(300)).await;
            cluster.start(node);
        };
        with_world(|world| world.spawn_in(0, exit));
    }

    /// Kills the node's process or, if `crash` is given, cuts the power of its machine.
    pub(crate) fn kill(&self, node: NodeId, crash: Option<Crash>) {
        self.kill_at(node, crash, None);
    }

    /// Like [`Cluster::kill`], but if `len` is given, only the first `len` disk operations take effect.
    fn kill_at(&self, node: NodeId, crash: Option<Crash>, len: Option<usize>) {
        self.state.lock().interruptions.remove(&node);
        let Some((group, life)) =
            self.host(node, |host| Some((host.group.take()?, host.node.take())))
        else {
            return;
        };
        drop(with_world(|world| world.kill(group)));
        drop(life);
        let target = self.new_directory();
        self.host(node, |host| {
            let tape = host.tape.take().expect("each life has a tape");
            let len = len.unwrap_or_else(|| tape.len());
            if crash.is_none() && !host.is_failing {
                host.tape = Some(tape.resume(len, &target));
            } else {
                tape.restore(len, crash.unwrap_or(Crash::Killed), &target);
            }
            fs::remove_dir_all(std::mem::replace(&mut host.logs, target)).expect("removed");
            host.is_off = crash.is_some();
            host.machine.boots += u32::from(host.is_off);
            random(|random| database::crash(&host.home.join("meta"), random));
        });
        self.close_connections(group, crash.is_some());
        note(format!("{node} ends: {:?}", crash.unwrap_or(Crash::Killed)));
    }

    /// Kills all node processes, so that nothing from the run keeps the cluster alive.
    pub(crate) fn end(&self) {
        install(None);
        let hosts = std::mem::take(&mut self.state.lock().hosts);
        for group in hosts.values().filter_map(|host| host.group) {
            drop(with_world(|world| world.kill(group)));
        }
    }

    /// The node's running process and its task group. Only tasks of that group may hold the node across an await.
    pub(crate) fn life(&self, node: NodeId) -> Option<(Group, Arc<SimulatedNode>)> {
        self.state.lock().hosts.get(&node).and_then(|host| host.group.zip(host.node.clone()))
    }

    pub(crate) fn node_of(&self, life: Group) -> Option<NodeId> {
        self.state.lock().hosts.iter().find(|(_, host)| host.group == Some(life)).map(|it| *it.0)
    }

    pub(crate) fn broker(&self, node: NodeId) -> Option<Arc<Broker>> {
        self.life(node)?.1.broker().cloned()
    }

    pub(crate) fn running_brokers(&self) -> Vec<NodeId> {
        self.broker_ids().into_iter().filter(|node| self.broker(*node).is_some()).collect()
    }

    /// The running node that leads the quorum in the highest term.
    pub(crate) fn controller(&self) -> Option<Arc<SimulatedNode>> {
        let lives = self.node_ids().into_iter().filter_map(|node| Some(self.life(node)?.1));
        let statuses = lives.map(|life| (life.quorum().status(), life));
        let leaders = statuses.filter(|(status, _)| status.leader_id == Some(status.node_id));
        leaders.max_by_key(|(status, _)| status.term).map(|(_, life)| life)
    }

    pub(crate) fn image(&self) -> Option<Arc<MetadataImage>> {
        Some(self.controller()?.quorum().image())
    }
}

/// Virtual time since the start of the run.
pub(crate) fn elapsed() -> Duration {
    with_world(|world| world.elapsed())
}

/// Adds a line to the simulation's event history and to the tracing log.
pub(crate) fn note(text: String) {
    tracing::info!(target: "sim", "{text}");
    with_world(|world| world.note(|| text));
}

/// Sets up logging, with the virtual time and the running node process on each line.
pub(crate) fn init_logging() {
    let timer: fn(&mut Writer<'_>) -> std::fmt::Result = |out| {
        let life = with_world(|world| world.current_group());
        write!(out, "{:>9.3} s life {life:<2}", elapsed().as_secs_f64())
    };
    let logs = tracing_subscriber::fmt().with_env_filter(EnvFilter::from_default_env());
    logs.with_timer(timer).with_ansi(false).init();
}
