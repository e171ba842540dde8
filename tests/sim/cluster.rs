//! The cluster of the core workload.

use std::ops::Deref;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use kontiki_verify::model::Shape;
use kontiki_node::simulated::SimulatedNode;
use kontiki_broker::broker::Broker;
use kontiki_quorum::database;
use kontiki_control::metadata::{FORMAT_LEVEL_MAX, FORMAT_LEVEL_MIN, MetadataImage};
use kontiki_control::metadata::config::Durability;
use kontiki_protocol::types::NodeId;
use kontiki_protocol::types::random::Seeded;
use kontiki_protocol::types::simulation::{Group, random, with_world};
use kontiki_protocol::types::tasks::sleep;
use kontiki_storage::storage::tape::Tape;
use parking_lot::Mutex;

use crate::invariants::Witness;
use crate::truth::Truth;
use crate::world::{self, Layout};

pub(crate) mod wrong_disk;

/// What a seed draws before anything happens.
#[derive(Debug, Clone)]
pub(crate) struct Plan {
    pub(crate) nodes: i32,
    pub(crate) durability: Durability,
    pub(crate) partitions: i32,
    /// Between two faults, at most.
    pub(crate) fault_pause_ms_max: usize,
    pub(crate) faults: usize,
    /// Whether replicas are moved.
    pub(crate) moves: bool,
    /// Whether the cluster starts at the newest format level, or is finalised to it during the faults.
    pub(crate) is_upgraded: bool,
    /// Whether the brokers have `log.sync.replicas=majority`.
    pub(crate) syncs_majority: bool,
    /// Whether five nodes have five replicas, and not three.
    is_wide: bool,
}

impl Plan {
    pub(crate) fn draw(random: &mut Seeded) -> Self {
        let pick = |random: &mut Seeded, choices: &[usize]| choices[random.below(choices.len())];
        let nodes = [1, 3, 3, 3, 5][random.below(5)];
        let durability = [Durability::Fsync, Durability::Fsync, Durability::PageCache];
        let plan = Self {
            nodes,
            durability: durability[random.below(3)],
            partitions: 1 + i32::try_from(random.below(2)).expect("small"),
            fault_pause_ms_max: pick(random, &[150, 600, 1500]),
            faults: 4 + random.below(8),
            moves: nodes > 1 && random.below(3) > 0,
            is_upgraded: random.below(8) > 0,
            syncs_majority: false,
            is_wide: false,
        };
        let has_choice = nodes > 1 && plan.durability == Durability::Fsync;
        if !has_choice || random.below(2) == 0 {
            return plan;
        }
        // Only five nodes have a controller while one of three replicas is back. Moves often leave fewer than three.
        let (nodes, moves) = ([3, 5, 5][random.below(3)], plan.moves && random.below(2) == 0);
        Self { nodes, moves, syncs_majority: true, is_wide: random.below(4) == 0, ..plan }
    }

    /// Whether disks are rolled back and lose files. A move may leave a partition with a single copy, and so may a
    /// power loss under `log.sync.replicas=majority`.
    pub(crate) fn spoils_disks(&self) -> bool {
        self.nodes > 1 && !self.moves && !self.syncs_majority
    }

    pub(crate) fn node_ids(&self) -> impl Iterator<Item = NodeId> + use<> {
        (1..=self.nodes).map(NodeId)
    }

    pub(crate) fn replicas(&self) -> usize {
        usize::try_from(if self.is_wide { self.nodes } else { self.nodes.min(3) }).expect("a few")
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
    nodes: world::Cluster,
    state: Mutex<State>,
}

impl Deref for Inner {
    type Target = world::Cluster;

    fn deref(&self) -> &world::Cluster {
        &self.nodes
    }
}

#[derive(Default)]
struct State {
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

impl Cluster {
    pub(crate) fn new(plan: Plan, root: PathBuf) -> Self {
        let brokers = plan.node_ids().count();
        let shape = Shape { brokers, dedicated_controllers: 0 };
        let durability = if plan.durability == Durability::Fsync { "fsync" } else { "page-cache" };
        let mut settings = vec![("log.durability", durability.to_owned())];
        if plan.syncs_majority {
            settings.extend(crate::majority::SETTINGS.map(|(key, value)| (key, value.to_owned())));
        }
        let first_level = if plan.is_upgraded { FORMAT_LEVEL_MAX } else { FORMAT_LEVEL_MIN };
        let layout = Layout {
            shape,
            voters: brokers,
            flush_pause_ms: 12,
            interrupts_truncations: true,
            first_level,
        };
        let nodes = world::Cluster::new(layout, settings, root);
        let (witness, truth) = (Witness::default(), Mutex::default());
        Self(Arc::new(Inner { plan, witness, truth, nodes, state: Mutex::default() }))
    }

    /// Nothing of this run holds anything of it any more.
    pub(crate) fn end(&self) {
        self.nodes.end();
        *self.state.lock() = State::default();
    }

    /// One step of the world, and the checks. False when nothing can happen any more.
    pub(crate) fn step(&self) -> bool {
        let goes_on = self.nodes.step();
        let (vote, opened) = {
            let mut state = self.nodes.state.lock();
            assert!(state.findings.is_empty(), "{}", state.findings[0]);
            (state.vote.take(), state.opened.take())
        };
        if let Some((node, (_, life))) = opened.and_then(|node| Some((node, self.life(node)?))) {
            self.witness.watch(node, life.quorum().images());
        }
        if let Some((node, vote)) = vote {
            self.host(node, |host| host.granted = Some(vote));
            self.on_moment(Moment::Votes, node);
        }
        self.check(self.nodes.node_of(with_world(|world| world.last_group())));
        goes_on
    }

    pub(crate) fn start_all(&self) {
        for node in self.plan.node_ids() {
            self.start(node);
        }
    }

    /// Lets the next sync of the metadata disk fail.
    pub(crate) fn fail_metadata(&self, node: NodeId) {
        if self.broker(node).is_some() {
            self.host(node, |host| {
                host.is_failing = true;
                database::fail(&host.home.join("meta"));
            });
        }
    }

    pub(crate) fn fail_tape(&self, node: NodeId, change: impl FnOnce(&Tape)) {
        self.host(node, |host| {
            if let (Some(tape), Some(_)) = (&host.tape, host.group) {
                host.is_failing = true;
                change(tape);
            }
        });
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

    pub(crate) fn lives(&self) -> Vec<(NodeId, Arc<SimulatedNode>)> {
        self.plan.node_ids().filter_map(|node| Some((node, self.life(node)?.1))).collect()
    }

    pub(crate) fn brokers(&self) -> Vec<Arc<Broker>> {
        self.plan.node_ids().filter_map(|node| self.broker(node)).collect()
    }

    pub(crate) fn group(&self, node: NodeId) -> Option<Group> {
        self.host(node, |host| host.group)
    }

    /// The active controller, as any node knows it.
    pub(crate) fn controller(&self) -> Option<NodeId> {
        self.lives().into_iter().find_map(|(_, life)| life.quorum().status().leader_id)
    }

    pub(crate) fn cut(&self, from: NodeId, to: NodeId) {
        if !self.links.lock().cuts.contains(&(from, to)) {
            self.note(|| format!("cut {from} {to}"));
            self.links.lock().cuts.push((from, to));
        }
    }

    pub(crate) fn join_network(&self) {
        self.note(|| "network joined".to_owned());
        self.links.lock().cuts.clear();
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
        self.calm_down();
        for node in self.plan.node_ids() {
            if let Some(group) = self.group(node) {
                with_world(|world| {
                    world.resume(group);
                    world.set_wall_ahead(group, 0);
                });
            }
            if self.host(node, |host| host.is_failing) {
                self.kill(node, None);
            }
            self.start(node);
        }
    }

    /// The image of the largest index that any node has applied: all of it is committed.
    pub(crate) fn latest_image(&self) -> Arc<MetadataImage> {
        let images = self.lives().into_iter().map(|(_, life)| life.quorum().image());
        images.max_by_key(|image| image.index).unwrap_or_default()
    }

    pub(crate) fn note(&self, text: impl FnOnce() -> String) {
        world::note(text());
    }
}

/// A pause that the world's chance decides.
pub(crate) async fn pause_up_to(milliseconds: usize) {
    let wait = random(|random| random.below(milliseconds * 1000));
    sleep(Duration::from_micros(u64::try_from(wait).expect("a pause"))).await;
}
