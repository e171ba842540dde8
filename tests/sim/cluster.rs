//! The nodes, their lives and their disks.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::Deref;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use kontiki_control::metadata::MetadataImage;
use kontiki_control::metadata::config::Durability;
use kontiki_client::net::{Identity, Reply};
use kontiki_protocol::protocol::native::{Frame, Kind, NodeHello, WireError};
use kontiki_broker::quorum::log_store::LogStore;
use kontiki_broker::quorum::raft::{TypeConfig, Vote};
use kontiki_broker::quorum::state_machine::Fault;
use kontiki_broker::quorum::transport::Transport;
use kontiki_broker::quorum::{MetaDirectory, Quorum, QuorumConfig, database};
use kontiki_storage::storage::Error;
use kontiki_storage::storage::tape::{Crash, Tape};
use kontiki_protocol::types::random::Seeded;
use kontiki_protocol::types::simulation::{Group, random, with_world};
use kontiki_protocol::types::tasks::sleep;
use kontiki_protocol::types::{BrokerEpoch, NodeId, RaftNodeId};
use openraft::raft::{VoteRequest, VoteResponse};
use openraft::storage::RaftLogReader;
use parking_lot::Mutex;
use tokio::sync::oneshot;

use crate::broker::Broker;
use crate::invariants::Witness;
use crate::network::{Wire, address};
use crate::truth::Truth;

pub(crate) mod wrong_disk;

/// What a seed draws before anything happens.
#[derive(Debug, Clone)]
pub(crate) struct Plan {
    pub(crate) nodes: i32,
    pub(crate) durability: Durability,
    pub(crate) partitions: i32,
    pub(crate) snapshot_entries: u64,
    pub(crate) delay_us_max: usize,
    pub(crate) loss_permille: usize,
    pub(crate) repeated_permille: usize,
    /// Between two faults, at most.
    pub(crate) fault_pause_ms_max: usize,
    pub(crate) faults: usize,
    /// Whether replicas are moved.
    pub(crate) moves: bool,
    /// Whether the cluster runs at the newest format level, or at level 1.
    pub(crate) is_upgraded: bool,
}

impl Plan {
    pub(crate) fn draw(random: &mut Seeded) -> Self {
        let pick = |random: &mut Seeded, choices: &[usize]| choices[random.below(choices.len())];
        let nodes = [1, 3, 3, 3, 5][random.below(5)];
        let durability = [Durability::Fsync, Durability::Fsync, Durability::PageCache];
        Self {
            nodes,
            durability: durability[random.below(3)],
            partitions: 1 + i32::try_from(random.below(2)).expect("small"),
            snapshot_entries: [12, 60, 1000][random.below(3)],
            delay_us_max: pick(random, &[300, 2000, 10_000]),
            loss_permille: pick(random, &[0, 2, 20]),
            repeated_permille: pick(random, &[0, 20, 200]),
            fault_pause_ms_max: pick(random, &[150, 600, 1500]),
            faults: 4 + random.below(8),
            moves: nodes > 1 && random.below(3) > 0,
            is_upgraded: random.below(8) > 0,
        }
    }

    /// Whether disks are rolled back and lose files. A move may leave a partition with a single copy.
    pub(crate) fn spoils_disks(&self) -> bool {
        self.is_upgraded && self.nodes > 1 && !self.moves
    }

    pub(crate) fn node_ids(&self) -> impl Iterator<Item = NodeId> + use<> {
        (1..=self.nodes).map(NodeId)
    }

    pub(crate) fn replicas(&self) -> usize {
        usize::try_from(self.nodes.min(3)).expect("a few")
    }
}

/// Cheap to clone.
#[derive(Clone)]
pub(crate) struct Cluster(Arc<Inner>);

impl Deref for Cluster {
    type Target = Inner;

    fn deref(&self) -> &Inner {
        &self.0
    }
}

pub(crate) struct Inner {
    pub(crate) plan: Plan,
    pub(crate) witness: Witness,
    pub(crate) truth: Mutex<Truth>,
    root: PathBuf,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    lives: BTreeMap<NodeId, Life>,
    disks: BTreeMap<NodeId, Disk>,
    next_group: Group,
    /// Messages from the first to the second are lost.
    cuts: BTreeSet<(NodeId, NodeId)>,
    /// Dead nodes whose machine is gone too: nobody refuses a connection there.
    silent: BTreeSet<NodeId>,
    /// Lives that ended with their machine: it closed no connection.
    lost_power: BTreeSet<Group>,
    /// Metadata disks that were made to fail: their node may stop.
    failing: BTreeSet<NodeId>,
    /// What happens to whoever does this next.
    ambush: Option<(Moment, Strike)>,
    /// See [`Cluster::keep_backup`].
    backup: Option<wrong_disk::Backup>,
    nemesis_is_done: bool,
    clients_stop: bool,
}

/// When a fault hurts most.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Moment {
    /// Has promised its vote.
    Votes,
    /// Has told the administrator, as the active controller, that a change is made.
    Decides,
    /// Has acknowledged records.
    Acknowledges,
}

type Strike = Box<dyn FnOnce(Cluster, NodeId) + Send>;

/// What outlives a process.
pub(crate) struct Disk {
    /// The group of the present life; 0: none.
    life: Group,
    /// Of the log directory of the present life, or the last one.
    tape: Option<Tape>,
    path: PathBuf,
    /// The registration of the last life, if nothing that counted can be lost since.
    previous_broker_epoch: BrokerEpoch,
    /// The last vote that was granted from here.
    granted: Option<Vote>,
}

#[derive(Clone)]
pub(crate) struct Life {
    pub(crate) group: Group,
    pub(crate) identity: Arc<Identity>,
    pub(crate) quorum: Quorum,
    pub(crate) broker: Option<Arc<Broker>>,
}

impl Cluster {
    pub(crate) fn new(plan: Plan, root: PathBuf) -> Self {
        let state = Mutex::new(State { next_group: 1, ..State::default() });
        let (witness, truth) = (Witness::default(), Mutex::default());
        Self(Arc::new(Inner { plan, witness, truth, root, state }))
    }

    /// Nothing of this run holds anything of it any more.
    pub(crate) fn end(&self) {
        let nodes: Vec<_> = self.plan.node_ids().collect();
        nodes.iter().for_each(|node| _ = self.stop(*node));
        *self.state.lock() = State::default();
    }

    pub(crate) fn start_all(&self) {
        for node in self.plan.node_ids() {
            self.start(node);
        }
    }

    /// Begins another life of a node that has none.
    pub(crate) fn start(&self, node: NodeId) {
        let (group, logs) = {
            let mut state = self.state.lock();
            if state.disks.get(&node).is_some_and(|disk| disk.life != 0) {
                return;
            }
            state.silent.remove(&node);
            state.failing.remove(&node);
            let group = state.next_group;
            state.next_group += 1;
            let disk = state.disks.entry(node).or_insert_with(|| Disk {
                life: 0,
                tape: None,
                path: self.root.join(format!("{node}/logs-0")),
                previous_broker_epoch: BrokerEpoch::NONE,
                granted: None,
            });
            if disk.tape.is_none() {
                std::fs::create_dir_all(&disk.path).expect("a directory");
                disk.tape = Some(Tape::record(&disk.path));
            }
            (group, (disk.path.clone(), disk.previous_broker_epoch))
        };
        self.note(|| format!("{node} starts, life {group}"));
        let directory = MetaDirectory::open_or_format(self.root.join(format!("{node}/meta")), node)
            .expect("a sound directory");
        let identity = Arc::new(Identity::new(node, directory.directory_id(), None));
        let mut config = QuorumConfig::new(directory, address(node));
        config.snapshot_entries = self.plan.snapshot_entries;
        let (cluster, boot) = (self.clone(), self.clone());
        config.fault = Fault::new(move |reason| cluster.on_fault(node, group, reason));
        let wire = Wire { from: identity.clone(), cluster: self.clone() };
        let seeds: Vec<_> = self.plan.node_ids().map(|node| (node, address(node))).collect();
        let log = self.root.join(format!("{node}/meta/log"));
        let booting = async move {
            boot.check_vote(node, &log).await;
            let transport = Transport::Router(Arc::new(wire));
            let opened = Quorum::open_on(config, identity.clone(), transport).await;
            let quorum = opened.unwrap_or_else(|error| panic!("{node} cannot open: {error}"));
            let (images, metadata_at_start) = (quorum.images(), quorum.image());
            let life = Life { group, identity: identity.clone(), quorum, broker: None };
            boot.witness.watch(node, images);
            boot.state.lock().lives.insert(node, life.clone());
            if let Err(error) = life.quorum.form_or_join(&seeds).await {
                panic!("{node} does not join: {error}");
            }
            let broker = match Broker::start(boot.clone(), life, &logs.0, logs.1, metadata_at_start)
            {
                Ok(broker) => broker,
                // Its only disk has failed while it started.
                Err(error @ Error::Io { .. }) => return boot.end_life(node, group, &error),
                Err(error) => panic!("{node} cannot open its logs: {error}"),
            };
            if let Some(life) = boot.state.lock().lives.get_mut(&node) {
                life.broker = Some(broker);
            }
        };
        with_world(|world| world.spawn_in(group, booting));
        // Until it is open it is a life that can be killed.
        self.state.lock().disks.get_mut(&node).expect("made above").life = group;
    }

    /// Ends the process. False when there is none.
    pub(crate) fn stop(&self, node: NodeId) -> bool {
        let (life, group) = {
            let mut state = self.state.lock();
            let group = state.disks.get(&node).map_or(0, |disk| disk.life);
            (state.lives.remove(&node), group)
        };
        if group == 0 {
            return false;
        }
        drop(with_world(|world| world.kill(group)));
        self.truth.lock().forget_life(node);
        drop(life);
        true
    }

    /// kill -9, or with a `crash` the power of the machine.
    pub(crate) fn kill(&self, node: NodeId, crash: Option<Crash>) {
        let epoch = self.life(node).map(|life| life.identity.broker_epoch());
        if !self.stop(node) {
            return;
        }
        let kept = crash.unwrap_or(Crash::Killed);
        let mut state = self.state.lock();
        if crash.is_some() {
            state.silent.insert(node);
        }
        let disk = state.disks.get_mut(&node).expect("it lived");
        let life = std::mem::take(&mut disk.life);
        let target = self.root.join(format!("{node}/logs-{life}"));
        if let Some(tape) = disk.tape.take() {
            std::fs::create_dir_all(&target).expect("a directory");
            tape.restore(tape.len(), kept, &target);
            let _ = std::fs::remove_dir_all(&disk.path);
            disk.path = target;
        }
        if let Some(epoch) = epoch.filter(|epoch| *epoch != BrokerEpoch::NONE) {
            disk.previous_broker_epoch = epoch;
        }
        if crash.is_some() && self.plan.durability == Durability::PageCache {
            disk.previous_broker_epoch = BrokerEpoch::NONE;
        }
        if crash.is_some() {
            state.lost_power.insert(life);
        }
        drop(state);
        random(|random| database::crash(&self.root.join(format!("{node}/meta")), random));
        self.note(|| format!("{node} dies: {kept:?}"));
    }

    /// Lets the next sync of the metadata disk fail.
    pub(crate) fn fail_metadata(&self, node: NodeId) {
        if self.broker(node).is_none() {
            return;
        }
        self.state.lock().failing.insert(node);
        database::fail(&self.root.join(format!("{node}/meta")));
    }

    pub(crate) fn with_tape(&self, node: NodeId, change: impl FnOnce(&Tape)) {
        if let Some(tape) = self.state.lock().disks.get(&node).and_then(|disk| disk.tape.as_ref()) {
            change(tape);
        }
    }

    /// A node says that it may not go on.
    fn on_fault(&self, node: NodeId, group: Group, reason: &str) {
        let is_expected = self.state.lock().failing.contains(&node);
        assert!(is_expected, "{node} stops itself: {reason}");
        self.end_life(node, group, reason);
    }

    /// The process ends by itself, if it is still that one.
    fn end_life(&self, node: NodeId, group: Group, reason: impl fmt::Display) {
        // Where it lies is not the same in each run.
        let reason = reason.to_string().replace(&*self.root.to_string_lossy(), "");
        self.note(|| format!("{node} stops itself: {reason}"));
        let cluster = self.clone();
        let dying = async move {
            let is_same = cluster.life(node).is_some_and(|life| life.group == group);
            if is_same {
                cluster.kill(node, None);
            }
        };
        with_world(|world| world.spawn_in(0, dying));
    }

    /// Has a node serve a frame, in its own time. `None`: nobody is there.
    pub(crate) fn serve(
        &self,
        node: NodeId,
        from: NodeHello,
        frame: Frame,
    ) -> Option<oneshot::Receiver<Result<Reply, WireError>>> {
        let life = self.life(node)?;
        let (sender, reply) = oneshot::channel();
        let cluster = self.clone();
        let serving = async move {
            let asked = (frame.kind == Kind::RaftVote).then(|| frame.clone());
            let reply = life.quorum.on_frame(Some(from), frame).await;
            if let (Some(asked), Ok(reply)) = (asked, &reply) {
                cluster.on_vote(node, &asked, reply);
            }
            let _ = sender.send(reply);
        };
        with_world(|world| world.spawn_in(life.group, serving));
        Some(reply)
    }

    /// Remembers what a node has promised.
    fn on_vote(&self, node: NodeId, asked: &Frame, reply: &Reply) {
        type Ballot = (RaftNodeId, (bool, VoteRequest<TypeConfig>));
        let (_, (is_pre_vote, request)): Ballot = asked.body().expect("it was answered");
        let answer: VoteResponse<TypeConfig> =
            kontiki_protocol::codec::decode("vote", &reply.body, 1 << 16).expect("an answer");
        if is_pre_vote || !answer.vote_granted {
            return;
        }
        if let Some(disk) = self.state.lock().disks.get_mut(&node) {
            disk.granted = Some(request.vote);
        }
        self.on_moment(Moment::Votes, node);
    }

    pub(crate) fn lie_in_wait(
        &self,
        moment: Moment,
        strike: impl FnOnce(Self, NodeId) + Send + 'static,
    ) {
        self.state.lock().ambush = Some((moment, Box::new(strike)));
    }

    pub(crate) fn lies_in_wait(&self) -> bool {
        self.state.lock().ambush.is_some()
    }

    pub(crate) fn give_up_ambush(&self) {
        self.state.lock().ambush = None;
    }

    /// Strikes the node if that is what is waited for.
    pub(crate) fn on_moment(&self, moment: Moment, node: NodeId) {
        let ambush = self.state.lock().ambush.take_if(|(wanted, _)| *wanted == moment);
        let Some((_, strike)) = ambush else { return };
        self.note(|| format!("{node} {moment:?}, and is struck"));
        let cluster = self.clone();
        let striking = async move {
            if !cluster.nemesis_is_done() {
                strike(cluster, node);
            }
        };
        with_world(|world| world.spawn_in(0, striking));
    }

    /// A vote that was granted is known for ever (B19).
    async fn check_vote(&self, node: NodeId, log: &Path) {
        let granted = self.state.lock().disks.get(&node).and_then(|disk| disk.granted);
        let mut store = LogStore::open(log).expect("a sound log");
        let known = store.read_vote().await.expect("a sound log");
        assert!(known >= granted, "{node} has granted {granted:?}, and knows of {known:?} only");
    }

    pub(crate) fn life(&self, node: NodeId) -> Option<Life> {
        self.state.lock().lives.get(&node).cloned()
    }

    pub(crate) fn lives(&self) -> Vec<(NodeId, Life)> {
        self.state.lock().lives.iter().map(|(node, life)| (*node, life.clone())).collect()
    }

    pub(crate) fn brokers(&self) -> Vec<Arc<Broker>> {
        self.state.lock().lives.values().filter_map(|life| life.broker.clone()).collect()
    }

    pub(crate) fn broker(&self, node: NodeId) -> Option<Arc<Broker>> {
        self.state.lock().lives.get(&node)?.broker.clone()
    }

    pub(crate) fn identity(&self, node: NodeId) -> Option<(Arc<Identity>, Group)> {
        self.life(node).map(|life| (life.identity, life.group))
    }

    pub(crate) fn group(&self, node: NodeId) -> Option<Group> {
        self.life(node).map(|life| life.group)
    }

    /// The active controller, as any node knows it.
    pub(crate) fn controller(&self) -> Option<NodeId> {
        self.lives().into_iter().find_map(|(_, life)| life.quorum.status().leader_id)
    }

    pub(crate) fn is_silent(&self, node: NodeId) -> bool {
        self.state.lock().silent.contains(&node)
    }

    pub(crate) fn has_lost_power(&self, life: Group) -> bool {
        self.state.lock().lost_power.contains(&life)
    }

    pub(crate) fn is_cut(&self, from: NodeId, to: NodeId) -> bool {
        self.state.lock().cuts.contains(&(from, to))
    }

    pub(crate) fn cut(&self, from: NodeId, to: NodeId) {
        self.note(|| format!("cut {from} {to}"));
        self.state.lock().cuts.insert((from, to));
    }

    pub(crate) fn join_network(&self) {
        self.note(|| "network joined".to_owned());
        self.state.lock().cuts.clear();
    }

    pub(crate) fn loss_permille(&self) -> usize {
        if self.state.lock().nemesis_is_done { 0 } else { self.plan.loss_permille }
    }

    pub(crate) fn nemesis_is_done(&self) -> bool {
        self.state.lock().nemesis_is_done
    }

    pub(crate) fn set_nemesis_done(&self) {
        self.state.lock().nemesis_is_done = true;
    }

    pub(crate) fn clients_stop(&self) -> bool {
        self.state.lock().clients_stop
    }

    pub(crate) fn stop_clients(&self) {
        self.state.lock().clients_stop = true;
    }

    /// Every fault ends. What failed in a way that only a restart mends is restarted.
    pub(crate) fn heal(&self) {
        self.note(|| "everything heals".to_owned());
        self.state.lock().ambush = None;
        self.join_network();
        for node in self.plan.node_ids() {
            self.with_tape(node, Tape::mend);
            if let Some(group) = self.group(node) {
                with_world(|world| {
                    world.resume(group);
                    world.set_wall_ahead(group, 0);
                });
            }
            let is_broken = self.broker(node).is_some_and(|broker| broker.is_offline())
                || self.state.lock().failing.contains(&node);
            if is_broken {
                self.kill(node, None);
            }
            self.start(node);
        }
    }

    /// The image of the largest index that any node has applied: all of it is committed.
    pub(crate) fn latest_image(&self) -> Arc<MetadataImage> {
        let state = self.state.lock();
        let images = state.lives.values().map(|life| life.quorum.image());
        images.max_by_key(|image| image.index).unwrap_or_default()
    }

    pub(crate) fn note(&self, text: impl FnOnce() -> String) {
        with_world(|world| world.note(text));
    }
}

/// A pause that the world's chance decides.
pub(crate) async fn pause_up_to(milliseconds: usize) {
    let wait = random(|random| random.below(milliseconds * 1000));
    sleep(Duration::from_micros(u64::try_from(wait).expect("a pause"))).await;
}
