//! The node processes, directories and network proxies of one cluster under test. Dropping the
//! `Site` stops them.

use std::collections::BTreeMap;
use std::fs::{self, OpenOptions};
use std::io::{self, Write};
use std::net::Ipv4Addr;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::Arc;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use tokio::time::sleep;

use super::faults::needs_volume;
use super::trial::Options;
use crate::chaos::disks::Disks;
use crate::chaos::network::Network;
use crate::chaos::partial::Stalls;
use crate::chaos::peers;
use crate::cli::error::Failure;
use crate::cli::lifeline::SYNC_DELAY;
use crate::dev::apart;
use crate::model::{FaultKind, Setup};
use crate::types::{HostPort, NodeId, time};

/// The value of `log.dirs.min.free`.
pub(super) const RESERVE: u64 = 16 << 20;
const STOP_MAX: Duration = Duration::from_secs(15);
const POLL: Duration = Duration::from_millis(10);

#[derive(Debug)]
pub(super) struct Site {
    /// The absolute path of the directory with the nodes' data and log files.
    pub(super) directory: PathBuf,
    pub(super) nodes: BTreeMap<NodeId, Node>,
    /// The proxies between the nodes; `None` for a single node.
    pub(super) network: Option<Network>,
    /// The nodes' fault-injectable disks; `None` if no fault of the seed needs them.
    pub(super) disks: Option<Arc<Disks>>,
    base_port: u16,
    has_registry: bool,
    /// The settings that all nodes share.
    settings: Vec<(String, String)>,
}

#[derive(Debug)]
pub(super) struct Node {
    number: u16,
    roles: &'static str,
    /// The names of the node's log directories; empty for a dedicated controller.
    pub(super) log_dirs: Vec<String>,
    /// The node's process, while it runs. Closing its standard input stops it, and a line written there injects a
    /// wrong clock or slow syncs (`cli::lifeline`).
    process: Option<Child>,
    pub(super) stalls: Option<Stalls>,
    pub(super) fault: Option<FaultKind>,
    /// True if an injected fault allows the node to exit with the code for a failed disk.
    pub(super) may_give_up: bool,
    /// True if the node is being decommissioned, so that it may exit permanently.
    pub(super) is_leaving: bool,
}

impl Site {
    /// Starts the cluster's node processes. Dedicated controllers get the lowest ids.
    pub(super) fn start(
        setup: &Setup,
        directory: &Path,
        options: &Options,
    ) -> Result<Self, Failure> {
        let cannot = |error: io::Error| {
            Failure::refused(format!("cannot start a cluster in {}: {error}", directory.display()))
        };
        fs::create_dir_all(directory).map_err(cannot)?;
        let directory = directory.canonicalize().map_err(cannot)?;
        let controllers = u16::try_from(setup.shape.dedicated_controllers).unwrap_or(1);
        let count = controllers + u16::try_from(setup.shape.brokers).unwrap_or(1);
        let voters = if controllers > 0 { controllers } else { count.min(3) };
        let node = |number: u16| {
            let (roles, log_dirs) = match number {
                _ if number <= controllers => ("controller", 0),
                _ if number <= voters => ("broker,controller", setup.log_dirs),
                _ => ("broker", setup.log_dirs),
            };
            let log_dirs = (0..log_dirs).map(|index| format!("logs-{index}")).collect();
            let node = Node {
                number,
                roles,
                log_dirs,
                process: None,
                stalls: None,
                fault: None,
                may_give_up: false,
                is_leaving: false,
            };
            (NodeId(number.into()), node)
        };
        if count > 1 {
            Network::check_addresses(count)
                .map_err(|why| Failure::refused(format!("cannot run the mixed workload: {why}")))?;
        }
        let ids: Vec<i32> = (1..=i32::from(count)).collect();
        let disks = setup
            .faults
            .iter()
            .any(|it| needs_volume(*it))
            .then(|| Disks::make(&directory, &ids, 0));
        let mut site = Self {
            nodes: (1..=count).map(node).collect(),
            network: (count > 1)
                .then(|| Network::start(&peers(count, options.base_port)))
                .transpose()?,
            disks: disks.transpose().map_err(cannot)?.map(Arc::new),
            directory,
            base_port: options.base_port,
            has_registry: options.has_registry,
            settings: Vec::new(),
        };
        let voters: Vec<String> =
            (1..=voters).map(|it| format!("{it}@{}", site.advertised_peer(it))).collect();
        let mut settings = setup.settings();
        settings.extend([
            ("controller.quorum.voters", voters.join(",")),
            ("controlled.shutdown.timeout.ms", "1000".to_owned()),
            ("log.dirs.min.free", RESERVE.to_string()),
        ]);
        site.settings.extend(settings.into_iter().map(|(key, value)| (key.to_owned(), value)));
        site.settings.extend(options.set.iter().cloned());
        ids.into_iter().try_for_each(|id| site.spawn(NodeId(id))).map_err(cannot)?;
        Ok(site)
    }

    fn advertised_peer(&self, number: u16) -> String {
        let host =
            if self.network.is_some() { apart::seen_at(number) } else { Ipv4Addr::LOCALHOST };
        format!("{host}:{}", self.base_port + 100 + number)
    }

    fn address(&self, id: NodeId, offset: u16) -> HostPort {
        let number = self.nodes.get(&id).map_or(0, |node| node.number);
        HostPort { host: Ipv4Addr::LOCALHOST.to_string(), port: self.base_port + offset + number }
    }

    pub(super) fn client_address(&self, id: NodeId) -> HostPort {
        self.address(id, 0)
    }

    pub(super) fn admin_address(&self, id: NodeId) -> HostPort {
        self.address(id, 200)
    }

    /// Returns the node's schema registry address: its admin port on another loopback address, so
    /// that a run needs no more ports.
    pub(super) fn registry_address(&self, id: NodeId) -> HostPort {
        HostPort { host: apart::seen_at(1).to_string(), ..self.admin_address(id) }
    }

    pub(super) fn data(&self, id: NodeId) -> PathBuf {
        self.directory.join(format!("node-{id}"))
    }

    pub(super) fn log_file(&self, id: NodeId) -> PathBuf {
        self.directory.join(format!("node-{id}.log"))
    }

    /// Returns the paths of the node's log directories.
    pub(super) fn log_dirs(&self, id: NodeId) -> Vec<String> {
        let names = self.nodes.get(&id).into_iter().flat_map(|node| &node.log_dirs);
        names.map(|name| self.data(id).join(name).display().to_string()).collect()
    }

    pub(super) fn update(&mut self, id: NodeId, update: impl FnOnce(&mut Node)) {
        if let Some(node) = self.nodes.get_mut(&id) {
            update(node);
        }
    }

    pub(super) fn is_running(&self, id: NodeId) -> bool {
        self.nodes.get(&id).is_some_and(|node| node.process.is_some())
    }

    /// The running nodes that can be expected to answer with current metadata.
    pub(super) fn sound_nodes(&self) -> Vec<NodeId> {
        use FaultKind::{ClockAhead, ClockBehind, OldMetadata, SmallDisk};
        let is_sound = |node: &Node| {
            node.process.is_some()
                && !node.is_leaving
                && matches!(
                    node.fault,
                    None | Some(ClockAhead | ClockBehind | OldMetadata | SmallDisk)
                )
        };
        self.nodes.iter().filter(|(_, node)| is_sound(node)).map(|(id, _)| *id).collect()
    }

    pub(super) fn sound_brokers(&self) -> Vec<NodeId> {
        self.sound_nodes().into_iter().filter(|id| !self.log_dirs(*id).is_empty()).collect()
    }

    /// Starts the node's process, unless it is already running.
    pub(super) fn spawn(&mut self, id: NodeId) -> io::Result<()> {
        let Some(node) = self.nodes.get(&id).filter(|node| node.process.is_none()) else {
            return Ok(());
        };
        let mut own = vec![
            ("node.id", id.to_string()),
            ("process.roles", node.roles.to_owned()),
            ("data.dir", self.data(id).display().to_string()),
            ("peer.listener", self.address(id, 100).to_string()),
            ("admin.listener", self.admin_address(id).to_string()),
        ];
        if !node.log_dirs.is_empty() {
            own.push(("listeners", self.client_address(id).to_string()));
            own.push(("log.dirs", self.log_dirs(id).join(",")));
            let url = format!("http://{}", self.registry_address(id));
            own.extend(self.has_registry.then_some(("schema.registry.listeners", url)));
        }
        if self.network.is_some() {
            own.push(("advertised.peer.listener", self.advertised_peer(node.number)));
            own.push(("peer.source.address", apart::comes_from(node.number).to_string()));
        }
        let mut command = Command::new(std::env::current_exe()?);
        command.args(["server", "--exit-with-parent", "--no-env"]);
        let shared = self.settings.iter().map(|(key, value)| (key.as_str(), value));
        for (key, value) in shared.chain(own.iter().map(|(key, value)| (*key, value))) {
            command.arg("--set").arg(format!("{key}={value}"));
        }
        let log = OpenOptions::new().create(true).append(true).open(self.log_file(id))?;
        let process = command
            .stdin(Stdio::piped())
            .stdout(log.try_clone()?)
            .stderr(log)
            .process_group(0)
            .spawn()?;
        self.update(id, |node| node.process = Some(process));
        Ok(())
    }

    pub(super) fn signal(&self, id: NodeId, signal: Signal) {
        let process = self.nodes.get(&id).and_then(|node| node.process.as_ref());
        if let Some(pid) = process.and_then(|it| Pid::from_raw(i32::try_from(it.id()).ok()?)) {
            // It was not waited for yet, so the id is still its own. It may have ended a moment ago.
            let _ = kill_process(pid, signal);
        }
    }

    /// Returns the exit status if the node's process has ended. Each exit is reported only once.
    pub(super) fn reap(&mut self, id: NodeId) -> Option<ExitStatus> {
        let node = self.nodes.get_mut(&id)?;
        let status = node.process.as_mut()?.try_wait().ok()??;
        (node.process, node.stalls) = (None, None);
        Some(status)
    }

    /// Signals the nodes and waits for them to exit. Returns true if all were running and exited
    /// with 0.
    pub(super) async fn end(&mut self, ids: &[NodeId], signal: Signal) -> bool {
        let mut is_clean = ids.iter().all(|id| self.is_running(*id));
        ids.iter().for_each(|id| self.signal(*id, signal));
        let deadline = time::now() + STOP_MAX;
        for &id in ids {
            while self.is_running(id) {
                match self.reap(id) {
                    Some(status) => is_clean &= status.success(),
                    None if time::now() > deadline => self.signal(id, Signal::KILL),
                    None => {}
                }
                sleep(POLL).await;
            }
        }
        is_clean
    }

    pub(super) fn shift_clock(&mut self, id: NodeId, shift_ms: i64) {
        self.tell(id, &shift_ms.to_string());
    }

    pub(super) fn delay_syncs(&mut self, id: NodeId, delay_ms: u64) {
        self.tell(id, &format!("{SYNC_DELAY}{delay_ms}"));
    }

    pub(super) fn stall(&mut self, id: NodeId) -> io::Result<()> {
        let node = self.nodes.get_mut(&id).ok_or(io::ErrorKind::NotFound)?;
        node.stalls = node.process.as_ref().map(Pid::from_child).map(Stalls::start).transpose()?;
        Ok(())
    }

    fn tell(&mut self, id: NodeId, line: &str) {
        let process = self.nodes.get_mut(&id).and_then(|node| node.process.as_mut());
        if let Some(lifeline) = process.and_then(|it| it.stdin.as_mut()) {
            // A node that has ended starts without the fault.
            let _ = writeln!(lifeline, "{line}");
        }
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        // A process that waits for a frozen disk cannot end.
        self.disks.iter().for_each(|disks| disks.calm());
        self.nodes.values_mut().for_each(|node| node.stalls = None);
        for mut process in self.nodes.values_mut().filter_map(|node| node.process.take()) {
            let _ = process.kill();
            let _ = process.wait();
        }
    }
}
