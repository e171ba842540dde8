//! The cluster that is broken: one of our own, or a foreign one with the commands that break it.

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, BufRead, BufReader};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::timeout;

use super::act::{Act, Means, name_of};
use super::disks::Disks;
use super::network::Network;
use super::rotation;
use crate::dev::{Request, Verb, find};
use crate::cli::error::Failure;
use crate::client::{Client, Protocol};
use crate::controller::ControllerRequest;
use crate::protocol::native::{QuorumMember, QuorumStatus};
use crate::types::tasks::boxed;
use crate::types::{NodeId, time};

/// How much longer each chunk of bytes takes on a slow link: longer than a heartbeat, shorter than a session.
const SLOW: Duration = Duration::from_millis(200);
/// How long a quorum may take to agree on its members.
const QUORUM_MAX: Duration = Duration::from_secs(120);
/// How long a node may take to do as it is told: to start, it may have long logs to recover.
const OBEY_MAX: Duration = Duration::from_secs(300);
const PAUSE: Duration = Duration::from_millis(200);
/// How long a node that gives up may still be seen to run.
const ENDING_MAX: Duration = Duration::from_secs(2);
/// How a node dies that gives up because a disk failed. No other way is excused.
const GAVE_UP: &str = "exit code 70";

/// A cluster under test. Clones act on the same one.
#[derive(Debug, Clone)]
pub(super) struct Victim {
    pub(super) ids: Vec<i32>,
    pub(super) ground: Ground,
    /// Whether it can be spoken to in our protocol.
    pub(super) is_native: bool,
    /// Who votes on metadata while nothing is broken, once that was asked. Of a foreign cluster, others than `ids` may.
    pub(super) voters: Vec<NodeId>,
}

#[derive(Debug, Clone)]
pub(super) enum Ground {
    Own(Own),
    Foreign { commands: BTreeMap<Act, String> },
}

/// Run by `kontiki dev` in this directory.
#[derive(Debug, Clone)]
pub(super) struct Own {
    pub(super) data: PathBuf,
    /// Or why the nodes run without a proxy between them.
    pub(super) network: Result<Network, String>,
    pub(super) is_secure: bool,
    /// Or why there are none that could fail.
    pub(super) disks: Result<Arc<Disks>, String>,
}

impl Victim {
    pub(super) fn new(ids: Vec<i32>, ground: Ground, protocol: Protocol) -> Self {
        Self { ids, ground, is_native: protocol == Protocol::Native, voters: Vec::new() }
    }

    /// Why this cannot be done; `None` when it can.
    pub(super) fn cannot(&self, act: Act) -> Option<String> {
        let needs = |count: usize| {
            (self.ids.len() < count).then(|| format!("it needs {count} nodes or more"))
        };
        match (&self.ground, act.means()) {
            (_, Means::Quorum) if self.is_native => needs(3),
            (Ground::Foreign { commands }, _) => (!commands.contains_key(&act))
                .then(|| format!("--command {}=... is missing", name_of(&act))),
            (Ground::Own(own), Means::Volume) => own.disks.as_ref().err().cloned(),
            (Ground::Own(own), Means::Certificates) => {
                (!own.is_secure).then(|| "it needs --secure".to_owned())
            }
            (Ground::Own(_), Means::Network) => needs(2).or_else(|| self.lacks_proxy()),
            (Ground::Own(_), Means::Directory) => needs(3),
            (Ground::Own(_), Means::Quorum) => {
                Some("quorum changes need --protocol native".to_owned())
            }
            (Ground::Own(_), Means::Supervisor(_) | Means::Clock(_)) => None,
        }
    }

    /// Why our own cluster has no network proxy; `None` if it has one.
    pub(super) fn lacks_proxy(&self) -> Option<String> {
        match &self.ground {
            Ground::Own(own) => own.network.as_ref().err().cloned(),
            Ground::Foreign { .. } => None,
        }
    }

    /// Whether all vote that did when nothing was broken yet, each with the disk that it has now.
    pub(super) fn is_whole(&self, quorum: &QuorumStatus) -> bool {
        let has = |members: &[QuorumMember], id| members.iter().any(|it| it.node_id == id);
        self.voters.iter().all(|id| has(&quorum.voters, *id) && !has(&quorum.learners, *id))
    }

    /// The same to several nodes at once: a start may need the others. Returns when it is done; a start, when the node
    /// is ready.
    pub(super) async fn act_on_all(
        &self,
        act: Act,
        ids: &[i32],
        client: &Client,
    ) -> Result<(), Failure> {
        match (&self.ground, act.means()) {
            (Ground::Own(own), Means::Network) => {
                disturb(own.network.as_ref().map_err(Failure::refused)?, act, ids, &self.ids);
                return Ok(());
            }
            (_, Means::Quorum) => {
                for &id in ids {
                    change_voter(client, NodeId(id), act == Act::AddVoter).await?;
                }
                return Ok(());
            }
            _ => {}
        }
        let mut actions = JoinSet::new();
        for &id in ids {
            let ground = self.ground.clone();
            actions.spawn(boxed(async move {
                match ground {
                    Ground::Own(own) => own.act(act, id).await,
                    Ground::Foreign { commands } => {
                        let command = commands.get(&act).cloned().unwrap_or_default();
                        blocking(move || run(&command.replace("{}", &id.to_string()))).await
                    }
                }
            }));
        }
        let mut all_done = Ok(());
        while let Some(done) = actions.join_next().await {
            let done = done.unwrap_or_else(|error| Err(Failure::refused(error.to_string())));
            all_done = all_done.and(done);
        }
        all_done
    }

    /// Whatever was broken in the middle must not keep the cluster from ending.
    pub(super) fn calm(&self) {
        if let Ground::Own(own) = &self.ground {
            own.network.iter().for_each(Network::heal);
            if let Ok(disks) = &own.disks {
                disks.calm();
            }
        }
    }
}

impl Own {
    async fn act(&self, act: Act, id: i32) -> Result<(), Failure> {
        match (act.means(), act) {
            (Means::Supervisor(verb), _) => self.ask(Request::new(verb, Some(id))).await.map(drop),
            (Means::Clock(shift_s), _) => {
                let request = Request { shift_s, ..Request::new(Verb::Clock, Some(id)) };
                self.ask(request).await.map(drop)
            }
            (_, Act::RotateCertificate) => rotation::rotate(&self.data, id).await,
            (_, Act::CheckCertificate) => {
                let status = self.ask(Request::new(Verb::Status, None)).await?;
                rotation::check(&self.data, id, &status).await
            }
            (_, Act::Wipe) => {
                self.end(id).await?;
                self.wipe(id).map_err(|error| {
                    Failure::refused(format!("cannot wipe the disk of node {id}: {error}"))
                })
            }
            (_, Act::PowerOff) => {
                self.act_on_disk(act, id).await?;
                self.end(id).await
            }
            (_, Act::MendDisk | Act::PowerOn) => {
                self.end(id).await?;
                self.act_on_disk(act, id).await?;
                revive(id, |request| self.ask(request)).await
            }
            // It may have given up meanwhile.
            (_, Act::ThawDisk | Act::EmptyDisk) => {
                self.act_on_disk(act, id).await?;
                revive(id, |request| self.ask(request)).await
            }
            _ => self.act_on_disk(act, id).await,
        }
    }

    pub(super) async fn delay_syncs(&self, id: i32, delay_ms: u64) -> Result<(), Failure> {
        self.ask(Request::new(Verb::DelaySyncs { delay_ms }, Some(id))).await.map(drop)
    }

    pub(super) async fn pid(&self, id: i32) -> Result<Pid, Failure> {
        let status = self.ask(Request::new(Verb::Status, None)).await?;
        let node = status["nodes"].as_array().into_iter().flatten().find(|node| node["id"] == id);
        let pid = node.and_then(|node| Pid::from_raw(node["pid"].as_u64()?.try_into().ok()?));
        pid.ok_or_else(|| Failure::refused(format!("node {id} is not running")))
    }

    async fn act_on_disk(&self, act: Act, id: i32) -> Result<(), Failure> {
        let disks = self.disks.clone().map_err(Failure::refused)?;
        blocking(move || {
            let name = name_of(&act);
            disks
                .act(act, id)
                .map_err(|error| Failure::refused(format!("{name} of node {id}: {error}")))
        })
        .await
    }

    /// What a node has stored, but for the place where it stores.
    fn wipe(&self, id: i32) -> io::Result<()> {
        for entry in fs::read_dir(self.data.join(format!("node-{id}")))? {
            let entry = entry?;
            if entry.file_type()?.is_dir() {
                fs::remove_dir_all(entry.path())?;
            } else {
                fs::remove_file(entry.path())?;
            }
        }
        Ok(())
    }

    async fn ask(&self, request: Request) -> Result<Value, Failure> {
        let mut supervisor = find(Some(&self.data)).await?;
        let reply = timeout(OBEY_MAX, supervisor.ask(&request)).await.map_err(|_| {
            let (verb, id) = (request.command, request.id.unwrap_or_default());
            Failure::refused(format!("{verb:?} of node {id} took longer than {OBEY_MAX:?}"))
        })??;
        match reply.refused {
            Some(refused) => Err(Failure::refused(refused)),
            None => Ok(reply.status),
        }
    }

    /// It does not run, be it that it gave up before.
    async fn end(&self, id: i32) -> Result<(), Failure> {
        match self.ask(Request::new(Verb::Kill, Some(id))).await {
            Err(_) if !is_up(id, &self.ask(Request::new(Verb::Status, None)).await?)? => Ok(()),
            done => done.map(drop),
        }
    }
}

/// By what the supervisor says. Fails when the node died and did not just give up: a crash is a bug.
fn is_up(id: i32, status: &Value) -> Result<bool, Failure> {
    let mut nodes = status["nodes"].as_array().into_iter().flatten();
    let Some(node) = nodes.find(|node| node["id"] == id) else { return Ok(false) };
    match (node["state"].as_str(), node["died_of"].as_str()) {
        (Some("died"), Some(cause)) if cause != GAVE_UP => {
            Err(Failure::refused(format!("node {id} died ({cause})")))
        }
        (state, _) => Ok(!matches!(state, Some("stopped" | "killed" | "died"))),
    }
}

/// The node runs, and is ready if it did not run before. `ask` asks the supervisor.
async fn revive<A: Future<Output = Result<Value, Failure>>>(
    id: i32,
    ask: impl Fn(Request) -> A,
) -> Result<(), Failure> {
    let deadline = time::now() + ENDING_MAX;
    while is_up(id, &ask(Request::new(Verb::Status, None)).await?)? {
        if time::now() > deadline {
            return Ok(());
        }
        tokio::time::sleep(PAUSE).await;
    }
    ask(Request::new(Verb::Start, Some(id))).await.map(drop)
}

pub(super) fn disturb(network: &Network, act: Act, targets: &[i32], all: &[i32]) {
    match act {
        Act::Mute => network.cut(targets, all),
        Act::Deaf => network.cut(all, targets),
        Act::CutPair => network.cut(targets, targets),
        Act::SlowLink => {
            network.slow(targets, all, SLOW);
            network.slow(all, targets, SLOW);
        }
        Act::Join => network.heal(),
        _ => {
            network.cut(targets, all);
            network.cut(all, targets);
        }
    }
}

/// Returns when the quorum says so.
async fn change_voter(client: &Client, node_id: NodeId, is_voter: bool) -> Result<(), Failure> {
    let admin = client.admin();
    let deadline = time::now() + QUORUM_MAX;
    loop {
        let request = match is_voter {
            true => ControllerRequest::AddVoter { node_id },
            false => ControllerRequest::RemoveVoter { node_id },
        };
        let changed = admin.change_quorum(request).await;
        if let Ok(status) = admin.quorum_status().await {
            let mut voters = status.voters.iter().map(|voter| voter.node_id);
            if voters.clone().any(|voter| voter == node_id) == is_voter {
                return Ok(());
            }
            let other = voters.find(|voter| *voter != node_id);
            // Who leads the quorum cannot leave it.
            if let Some(node_id) = other.filter(|_| status.leader_id == Some(node_id)) {
                let _ =
                    admin.change_quorum(ControllerRequest::TransferController { node_id }).await;
            }
        }
        if time::now() > deadline {
            let why = changed.err().map(|error| error.to_string()).unwrap_or_default();
            let verb = if is_voter { "added" } else { "removed" };
            return Err(Failure::refused(format!("voter {node_id} could not be {verb}: {why}")));
        }
        tokio::time::sleep(PAUSE).await;
    }
}

fn run(command: &str) -> Result<(), Failure> {
    let mut shell = Command::new("sh");
    // Ctrl-C ends the faults, not the command that heals one.
    shell.args(["-c", command]).stdin(Stdio::null()).process_group(0);
    // Standard output is for the report.
    shell.stdout(io::stderr());
    match shell.status() {
        Ok(status) if status.success() => Ok(()),
        Ok(status) => Err(Failure::refused(format!("`{command}` failed with {status}"))),
        Err(error) => Err(Failure::refused(format!("cannot run sh: {error}"))),
    }
}

/// Our own cluster; it ends with this.
#[derive(Debug)]
pub(super) struct Dev {
    process: Child,
    /// Addresses for clients, with commas between.
    pub(super) bootstrap: String,
}

impl Dev {
    /// Blocks until all nodes are ready. Their network is there before them.
    pub(super) fn start(
        data: &Path,
        nodes: u16,
        base_port: u16,
        configs: &[(String, String)],
        is_secure: bool,
        has_proxy: bool,
    ) -> Result<Self, Failure> {
        let cannot = |error| Failure::refused(format!("cannot start `kontiki dev`: {error}"));
        let program = std::env::current_exe().map_err(cannot)?;
        let mut command = Command::new(program);
        command.args(["dev", "--exit-with-parent", "--output", "json", "--data"]).arg(data);
        command.args(has_proxy.then_some("--peers-apart"));
        command.args(["--nodes", &nodes.to_string(), "--base-port", &base_port.to_string()]);
        command.args(is_secure.then_some("--secure"));
        for (key, value) in configs {
            command.arg("--set").arg(format!("{key}={value}"));
        }
        let mut process = command
            // Its lifeline.
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            // Ctrl-C ends the faults, not the cluster.
            .process_group(0)
            .spawn()
            .map_err(cannot)?;
        let mut banner = String::new();
        if let Some(stdout) = process.stdout.take() {
            BufReader::new(stdout).read_line(&mut banner).map_err(cannot)?;
        }
        let banner: Value = serde_json::from_str(&banner).map_err(|_| {
            Failure::refused(format!(
                "`kontiki dev` did not start; to see why, run: kontiki dev --data {} --base-port {base_port}{}",
 data.display(), if is_secure { " --secure" } else { "" }
            ))
        })?;
        let nodes = banner["nodes"].as_array().into_iter().flatten();
        let addresses: Vec<&str> = nodes.filter_map(|node| node["kafka"].as_str()).collect();
        let bootstrap = addresses.join(",");
        Ok(Self { process, bootstrap })
    }

    /// In good order. Blocks.
    pub(super) fn stop(mut self) {
        if let Some(pid) = Pid::from_raw(i32::try_from(self.process.id()).unwrap_or(0)) {
            // It was not waited for yet, so the id is still its own. It may have ended a moment ago.
            let _ = kill_process(pid, Signal::TERM);
        }
        let _ = self.process.wait();
    }
}

/// For what blocks.
pub(super) async fn blocking<T: std::marker::Send + 'static>(
    work: impl FnOnce() -> Result<T, Failure> + std::marker::Send + 'static,
) -> Result<T, Failure> {
    spawn_blocking(work).await.map_err(|error| Failure::refused(error.to_string()))?
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use serde_json::json;

    use super::*;
    use crate::types::{HostPort, Uuid};

    /// What a supervisor is asked for while the node that it knows is in one state after the other.
    async fn asked_to_revive(states: &[Value]) -> (Result<(), Failure>, Vec<Verb>) {
        let asked = RefCell::new(Vec::new());
        let revived = revive(1, async |request: Request| {
            let node = states[asked.borrow().len().min(states.len() - 1)].clone();
            asked.borrow_mut().push(request.command);
            Ok(json!({ "nodes": [node] }))
        });
        (revived.await, asked.into_inner())
    }

    #[tokio::test]
    async fn a_node_that_is_just_giving_up_is_started_again() {
        let running = json!({ "id": 1, "state": "running" });
        let died = json!({ "id": 1, "state": "died", "died_of": "exit code 70" });
        let (revived, asked) = asked_to_revive(&[running, died]).await;
        revived.unwrap();
        assert_eq!(asked, [Verb::Status, Verb::Status, Verb::Start]);
    }

    #[tokio::test]
    async fn a_node_that_crashed_is_not_started_again() {
        let died = json!({ "id": 1, "state": "died", "died_of": "signal 6" });
        let (revived, asked) = asked_to_revive(&[died]).await;
        assert!(format!("{revived:?}").contains("node 1 died (signal 6)"), "{revived:?}");
        assert_eq!(asked, [Verb::Status]);
    }

    /// Ctrl-C goes to the process group of the terminal.
    #[test]
    fn commands_have_a_process_group_of_their_own() {
        run("kill -0 -$$").unwrap();
    }

    #[test]
    fn a_quorum_is_whole_when_all_vote_who_did_before() {
        let member = |id| QuorumMember {
            node_id: NodeId(id),
            raft_node_id: 0,
            peer: HostPort { host: String::new(), port: 0 },
            lag: None,
        };
        let quorum = |voters: &[i32], learners: &[i32]| QuorumStatus {
            cluster_id: Uuid::ZERO,
            node_id: NodeId(1),
            leader_id: None,
            term: 1,
            last_log_index: 1,
            applied_index: 1,
            voters: voters.iter().copied().map(member).collect(),
            learners: learners.iter().copied().map(member).collect(),
        };
        // Only one of three may be broken, and a fourth node never voted.
        let ground = Ground::Foreign { commands: BTreeMap::new() };
        let mut victim = Victim::new(vec![1], ground, Protocol::Native);
        victim.voters = [1, 2, 3].map(NodeId).to_vec();
        assert!(victim.is_whole(&quorum(&[1, 2, 3], &[4])));
        assert!(!victim.is_whole(&quorum(&[2, 3], &[1, 4])), "it was removed");
        assert!(!victim.is_whole(&quorum(&[1, 2, 3], &[1, 4])), "its new disk does not vote yet");
    }
}
