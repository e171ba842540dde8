//! Faults after which one node's disk is old, incomplete, wrong or duplicated.
//!
//! ```text
//! healthy -> copy -> end the node, or all -> damage -> start -> healthy -> the node leads -> read from offset 0
//! ```
//! Invariant: one node is damaged at a time. A node that does not heal ends the run with a violation.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::act::{Act, name_of};
use super::audit::Audit;
use super::clone::NodeClone;
use super::faults::Drawn;
use super::recorder::Recorder;
use super::replicas::wait_for_all_copies;
use super::tamper;
use super::victim::{Ground, Own, Victim, blocking};
use super::{ChaosArgs, load::Plan};
use crate::checker::{Event, Fault};
use crate::cli::error::Failure;
use crate::cli::output::say;
use crate::client::{Client, ClientConfig, Protocol};
use crate::controller::ConfigOperation;
use crate::types::random::Seeded;
use crate::types::{ConfigResource, NodeId};

/// The workload's segments roll at this age.
const SEGMENT_AGE: Duration = Duration::from_secs(2);
/// How long the load runs before the first damage, so that the logs have several segments and checkpoints.
const WARM_UP: Duration = Duration::from_secs(6);
const START_DELAY_MS_MAX: u64 = 3000;
/// A clone runs at least this long beside its original.
const CLONE_LIFE_MIN: Duration = Duration::from_secs(3);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Mishap {
    OldCopy,
    LostFile,
    WrongCheckpoint,
    Clone,
}

#[derive(Debug)]
pub(super) struct Mishaps<'a> {
    args: &'a ChaosArgs,
    /// The cluster under test. Its health is checked over the native protocol, whichever protocol the workload
    /// uses.
    victim: Victim,
    client: Client,
    own: Own,
    plan: Plan,
    recorder: Recorder,
    random: Seeded,
}

impl<'a> Mishaps<'a> {
    /// Makes the workload's topics roll their segments often. Returns `None` for an external cluster
    /// (`--bootstrap`).
    pub(super) async fn prepare(
        args: &'a ChaosArgs,
        seed: u64,
        victim: &Victim,
        plan: &Plan,
        recorder: &Recorder,
    ) -> Result<Option<Self>, Failure> {
        let Ground::Own(own) = victim.ground.clone() else { return Ok(None) };
        let config = ClientConfig { protocol: Protocol::Native, ..plan.bootstrap.clone() };
        let client = Client::connect_secured(config, &plan.security).await?;
        let admin = client.admin();
        for (topic, _) in plan.topics() {
            let age = ConfigOperation::Set(SEGMENT_AGE.as_millis().to_string());
            let change = vec![("segment.ms".to_owned(), age)];
            admin.alter_configs(ConfigResource::Topic(topic.into()), change, false).await?;
        }
        let voters = admin.quorum_status().await?.voter_ids();
        let victim = Victim { is_native: true, voters, ..victim.clone() };
        let (plan, recorder) = (plan.clone(), recorder.clone());
        Ok(Some(Self { args, victim, client, own, plan, recorder, random: Seeded(seed) }))
    }

    /// Damages one node's data, then waits until the cluster is healthy again and that node has served its logs
    /// as the leader.
    pub(super) async fn inflict(&mut self, mishap: Mishap, drawn: &Drawn) -> Result<(), Failure> {
        let (id, kills_all) = (drawn.targets[0], drawn.kind.is_with_kill_all());
        sleep(WARM_UP.saturating_sub(Duration::from_micros(self.recorder.now_us()))).await;
        let begin_us = self.recorder.now_us();
        let (name, target) = (name_of(&drawn.kind), format!("node {id}"));
        let mut fault = Fault { name, target, begin_us, end_us: begin_us };
        say(format_args!("{:>7.1} s  {fault}", Duration::from_micros(begin_us).as_secs_f64()));
        if matches!(mishap, Mishap::OldCopy | Mishap::Clone) {
            self.take_copy(id).await?;
            sleep(drawn.lasts).await;
        }
        let starts = self.end_nodes(mishap, id, kills_all).await?;
        let (node, copy, seed) = (self.node_path(id), self.copy_path(), self.random.number());
        let topics: Vec<String> = self.plan.topics().into_iter().map(|(name, _)| name).collect();
        let detail = on_files(move || damage(mishap, &node, &copy, &topics, Seeded(seed))).await;
        // Also when the damage failed, so that the final read has a cluster.
        let starting = self.start(&starts);
        let detail = match detail {
            Ok(detail) => detail,
            Err(failure) => return self.heal(starting).await.and(Err(failure)),
        };
        let order = starts.iter().filter(|_| kills_all);
        let order: Vec<_> = order.map(|(id, at)| format!("; {id} starts after {at:?}")).collect();
        say(format_args!("           {detail}{}", order.concat()));
        fault.target = format!("node {id} ({detail})");

        let takeover = match mishap {
            Mishap::Clone => self.run_clone(id, &starts, drawn.lasts).await?,
            _ => None,
        };
        let healed = self.heal(starting).await;
        fault.end_us = self.recorder.now_us();
        self.recorder.record(&Event::Fault(fault.clone()));
        let violation = match (takeover, healed) {
            (Some(takeover), _) => Some(takeover),
            (None, Err(failure)) => Some(format!("the cluster did not heal: {failure}")),
            (None, Ok(())) => {
                let audit = Audit { client: &self.client, within: self.args.heal_timeout };
                audit.run(NodeId(id), &self.plan.topics()).await.err()
            }
        };
        if let Some(violation) = violation {
            let violation = format!("after {fault}: {violation}");
            self.recorder.record_violation(&violation);
            return Err(Failure::refused(violation));
        }
        let copy = self.copy_path();
        on_files(move || tamper::remove(&copy)).await
    }

    fn node_path(&self, id: i32) -> PathBuf {
        self.own.data.join(format!("node-{id}"))
    }

    fn copy_path(&self) -> PathBuf {
        self.own.data.join("copy")
    }

    /// Copies a node's data directory while the node is paused, like a snapshot of a virtual machine.
    async fn take_copy(&self, id: i32) -> Result<(), Failure> {
        let (node, copy) = (self.node_path(id), self.copy_path());
        self.victim.act_on_all(Act::Pause, &[id], &self.client).await?;
        let copied = on_files(move || tamper::copy(&node, &copy)).await;
        self.victim.act_on_all(Act::Resume, &[id], &self.client).await?;
        copied?;
        wait_for_all_copies(&self.client.admin(), &self.victim, None).await
    }

    /// Stops or kills the nodes that the fault requires. Returns their ids, each with a random delay before its
    /// restart.
    async fn end_nodes(
        &mut self,
        mishap: Mishap,
        id: i32,
        kills_all: bool,
    ) -> Result<Vec<(i32, Duration)>, Failure> {
        let (act, ids) = match mishap {
            _ if kills_all => (Act::Kill, self.victim.ids.clone()),
            Mishap::Clone => return Ok(Vec::new()),
            _ => ([Act::Kill, Act::Stop][self.random.below(2)], vec![id]),
        };
        self.victim.act_on_all(act, &ids, &self.client).await?;
        Ok(ids.into_iter().map(|id| (id, self.start_delay())).collect())
    }

    fn start_delay(&mut self) -> Duration {
        Duration::from_millis(self.random.number() % (START_DELAY_MS_MAX + 1))
    }

    /// Spawns one task per node that starts the node after its delay and ends when the node is ready.
    fn start(&self, starts: &[(i32, Duration)]) -> JoinSet<Result<(), Failure>> {
        let start = |&(id, delay): &(i32, Duration)| {
            let (victim, client) = (self.victim.clone(), self.client.clone());
            async move {
                sleep(delay).await;
                victim.act_on_all(Act::Start, &[id], &client).await
            }
        };
        starts.iter().map(start).collect()
    }

    async fn heal(&self, starting: JoinSet<Result<(), Failure>>) -> Result<(), Failure> {
        let within = self.args.heal_timeout;
        let late = |what: &str| Failure::refused(format!("{what} after {within:?}"));
        let started = timeout(within, starting.join_all()).await;
        started.map_err(|_| late("a node is not ready"))?.into_iter().try_for_each(|it| it)?;
        let admin = self.client.admin();
        let in_sync = timeout(within, wait_for_all_copies(&admin, &self.victim, None)).await;
        in_sync.map_err(|_| late("a replica or a voter is missing"))?
    }

    /// Runs a clone of node `id` for a while. Returns the violation, if any, such as a change that the clone
    /// made to the live cluster.
    async fn run_clone(
        &mut self,
        id: i32,
        starts: &[(i32, Duration)],
        lasts: Duration,
    ) -> Result<Option<String>, Failure> {
        let delay = self.start_delay();
        sleep(delay).await;
        let clone = NodeClone::new(self.args, id, self.copy_path());
        // A clone that starts while its original is down looks like a node that moved, and may take its place. The
        // original must then get it back with nothing lost.
        let is_first = starts.iter().any(|(node, at)| *node == id && *at > delay);
        if !is_first && timeout(self.args.heal_timeout, clone.original_listens()).await.is_err() {
            return Ok(Some(format!("node {id} did not start")));
        }
        let _process = clone.start()?;
        let life = CLONE_LIFE_MIN + lasts;
        if is_first {
            sleep(life).await;
            return Ok(None);
        }
        Ok(timeout(life, clone.takeover(&self.client, &self.plan.security)).await.ok())
    }
}

async fn on_files<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> Result<T, Failure> {
    let failed = |error| Failure::refused(format!("cannot copy or change a node's files: {error}"));
    blocking(move || work().map_err(failed)).await
}

/// Damages the files of a stopped node, and returns a description of the damage.
fn damage(
    mishap: Mishap,
    node: &Path,
    copy: &Path,
    topics: &[String],
    mut random: Seeded,
) -> io::Result<String> {
    let draw = &mut |bound| random.below(bound);
    let detail = match mishap {
        Mishap::Clone => return Ok("a copy runs on other addresses".to_owned()),
        Mishap::OldCopy => restore(node, copy, draw)?,
        Mishap::LostFile => lose_file(node, topics, draw)?,
        Mishap::WrongCheckpoint => falsify(node, draw)?,
    };
    // Otherwise a later power loss would damage this node a second time.
    for path in tamper::list(node)?.iter().chain([&PathBuf::new()]) {
        File::open(node.join(path))?.sync_all()?;
    }
    Ok(detail)
}

fn restore(node: &Path, copy: &Path, draw: tamper::Draw<'_>) -> io::Result<String> {
    let part = ["", "", "logs", "meta"][draw(4)];
    // The directory itself may be a link to a volume.
    fs::read_dir(node.join(part))?.try_for_each(|entry| tamper::remove(&entry?.path()))?;
    tamper::copy(&copy.join(part), &node.join(part))?;
    Ok(format!("restored {}", if part.is_empty() { "the data directory" } else { part }))
}

/// Deletes one of the node's files: in half of the cases a segment of the workload's topics, otherwise any file.
fn lose_file(node: &Path, topics: &[String], draw: tamper::Draw<'_>) -> io::Result<String> {
    let mut files = tamper::list(node)?;
    files.retain(|path| node.join(path).is_file());
    let is_segment = |path: &PathBuf| {
        let text = path.to_string_lossy();
        tamper::kind_of(path) == ".log" && topics.iter().any(|topic| text.contains(topic))
    };
    if draw(2) == 0 && files.iter().any(is_segment) {
        files.retain(is_segment);
    }
    let file = tamper::pick(files, draw).ok_or(io::ErrorKind::NotFound)?;
    fs::remove_file(node.join(&file))?;
    Ok(format!("removed {}", file.display()))
}

fn falsify(node: &Path, draw: tamper::Draw<'_>) -> io::Result<String> {
    const DRAWS_MAX: usize = 100;
    let mut files = tamper::list(node)?;
    files.retain(|path| tamper::is_checkpoint(path));
    for _ in 0..DRAWS_MAX {
        let Some(file) = tamper::pick(files.clone(), draw) else { break };
        if let Some(how) = tamper::falsify_checkpoint(&node.join(&file), draw)? {
            return Ok(format!("{how} in {}", file.display()));
        }
    }
    Ok("no checkpoint has an entry yet".to_owned())
}
