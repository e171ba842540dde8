//! The faults, drawn one after the other. Placed so that what must survive can: in page-cache mode a machine loses its
//! power only while everybody else has everything.

use std::time::Duration;

use kontiki_control::metadata::config::Durability;
use kontiki_storage::storage::tape::{Crash, Fault, Kind};
use kontiki_protocol::types::NodeId;
use kontiki_protocol::types::random::Seeded;
use kontiki_protocol::types::simulation::{random, with_world};
use kontiki_protocol::types::tasks::sleep;
use rustix::io::Errno;

use crate::clients::{self, CLIENT, TOPIC};
use crate::cluster::{Cluster, Moment, pause_up_to};

pub(crate) fn start(cluster: &Cluster) {
    let cluster = cluster.clone();
    let faults = async move {
        for _ in 0..cluster.plan.faults {
            pause_up_to(cluster.plan.fault_pause_ms_max).await;
            if cluster.plan.spoils_disks() && pick(&[true, false, false]) {
                cluster.keep_backup();
            }
            if cluster.plan.syncs_majority && pick(&[true, false, false, false]) {
                crate::majority::lose_power_behind_slow_disks(&cluster).await;
                continue;
            }
            strike(&cluster);
            // What lies in wait comes to its moment soon, or is given up.
            for _ in 0..40 {
                if !cluster.lies_in_wait() {
                    break;
                }
                sleep(Duration::from_millis(50)).await;
            }
            cluster.give_up_ambush();
        }
        // The quorum must outlive the loss of two replicas.
        if cluster.plan.nodes == 5 && random(|random| random.below(8)) == 0 {
            alternate_leaders(&cluster).await;
        }
        pause_up_to(2000).await;
        cluster.set_nemesis_done();
    };
    with_world(|world| world.spawn_in(0, faults));
}

pub(crate) fn pick<T: Copy>(choices: &[T]) -> T {
    choices[random(|random| random.below(choices.len()))]
}

fn later(cluster: &Cluster, milliseconds: usize, then: impl FnOnce(Cluster) + Send + 'static) {
    let cluster = cluster.clone();
    let mending = async move {
        sleep(Duration::from_millis(u64::try_from(milliseconds).expect("small"))).await;
        if !cluster.nemesis_is_done() {
            then(cluster);
        }
    };
    with_world(|world| world.spawn_in(0, mending));
}

pub(crate) fn crash() -> Crash {
    match random(|random| random.below(4)) {
        0 => Crash::PowerLost,
        1 => Crash::Torn(random(|random| random.below(1000))),
        _ => Crash::Reordered(random(Seeded::number)),
    }
}

/// What it loses is nothing that counts, or somebody else has it.
fn may_lose_power(cluster: &Cluster, node: NodeId) -> bool {
    cluster.plan.durability == Durability::Fsync || cluster.is_backed(node)
}

/// In fsync mode only.
fn lose_power_everywhere(cluster: &Cluster) {
    for node in cluster.plan.node_ids() {
        cluster.kill(node, Some(crash()));
        let after = random(|random| random.below(1500));
        later(cluster, after, move |cluster| cluster.start(node));
    }
}

fn pause(cluster: &Cluster, node: NodeId, milliseconds: usize) {
    if let Some(group) = cluster.group(node) {
        with_world(|world| world.pause(group));
        later(cluster, milliseconds, move |_| with_world(|world| world.resume(group)));
    }
}

fn isolate(cluster: &Cluster, node: NodeId) {
    for other in cluster.plan.node_ids() {
        cluster.cut(other, node);
        cluster.cut(node, other);
    }
}

/// Clients still reach the leader, and nobody else does until others lead in its place. Then it comes back, with records
/// that nobody has and with clients that wait for them.
fn depose(cluster: &Cluster, leader: NodeId) {
    let cluster = cluster.clone();
    let deposing = async move {
        for _ in 0..200 {
            if cluster.nemesis_is_done() {
                return;
            }
            if !cluster.is_leader(leader) {
                break;
            }
            isolate(&cluster, leader);
            sleep(Duration::from_millis(20)).await;
        }
        later(&cluster, random(|random| random.below(300)), |cluster| cluster.join_network());
    };
    with_world(|world| world.spawn_in(0, deposing));
}

/// One leader after the other dies young, with records that not everybody has: logs end in epochs that others never saw.
fn topple_in_a_row(cluster: &Cluster) {
    let cluster = cluster.clone();
    let toppling = async move {
        for _ in 0..6 {
            if cluster.nemesis_is_done() {
                return;
            }
            let Some(leader) = cluster.any_leader() else { break };
            let others: Vec<_> = cluster.plan.node_ids().filter(|node| *node != leader).collect();
            if others.is_empty() {
                break;
            }
            cluster.join_network();
            let deaf = pick(&others);
            cluster.cut(leader, deaf);
            cluster.cut(deaf, leader);
            sleep(Duration::from_millis(pick(&[10, 30, 90]))).await;
            if cluster.nemesis_is_done() {
                return;
            }
            cluster.kill(leader, None);
            cluster.start(leader);
            for _ in 0..400 {
                if cluster.nemesis_is_done() {
                    return;
                }
                if !cluster.is_leader(leader) {
                    break;
                }
                sleep(Duration::from_millis(2)).await;
            }
        }
        cluster.join_network();
    };
    with_world(|world| world.spawn_in(0, toppling));
}

/// Two replicas lead in turns and never reach each other, so that each log has leader epochs that the other lacks.
async fn alternate_leaders(cluster: &Cluster) -> Option<()> {
    let partition = || Some(cluster.latest_image().topic(TOPIC)?.partition(0)?.clone());
    // The earlier faults heal.
    sleep(Duration::from_secs(4)).await;
    let state = partition()?;
    let first = state.leader.known()?;
    let second = *state.isr.iter().find(|node| **node != first)?;
    for (producer, turn) in (100..).zip([&[first, second][..], &[second], &[first], &[second]]) {
        cluster.join_network();
        for node in state.replicas.iter().filter(|node| !turn.contains(node)) {
            isolate(cluster, *node);
        }
        for _ in 0..100 {
            sleep(Duration::from_millis(50)).await;
            if partition().is_some_and(|now| {
                now.isr.iter().all(|node| turn.contains(node)) && turn.contains(&now.leader)
            }) {
                break;
            }
        }
        sleep(Duration::from_millis(200)).await;
        clients::write_alone(cluster, turn[0], producer).await;
        sleep(Duration::from_millis(100)).await;
    }
    cluster.join_network();
    Some(())
}

/// The controller falls silent right after an answer, before the others know that it is decided. Whoever takes over
/// hears nobody for a moment, and is asked.
fn take_over_unaware(cluster: Cluster, controller: NodeId) {
    pause(&cluster, controller, pick(&[900, 2500]));
    let taking_over = async move {
        for _ in 0..4000 {
            sleep(Duration::from_micros(300)).await;
            if cluster.nemesis_is_done() {
                return;
            }
            let next = cluster.lives().into_iter().find(|(node, life)| {
                *node != controller && life.quorum().status().leader_id == Some(*node)
            });
            if let Some((next, _)) = next {
                cluster.note(|| format!("{next} takes over from {controller}"));
                isolate(&cluster, next);
                clients::look_at(&cluster, next);
                return later(&cluster, pick(&[40, 250]), |cluster| cluster.join_network());
            }
        }
    };
    with_world(|world| world.spawn_in(0, taking_over));
}

/// A follower loses records with its power while nobody writes. Its leader goes on believing that it has all of them, and
/// hears of its next life from the controller only.
fn forget(cluster: &Cluster, follower: NodeId) {
    let controller = cluster.controller();
    let leader = cluster.any_leader().filter(|it| *it != follower && Some(*it) != controller);
    let Some(leader) = leader else { return };
    cluster.cut(CLIENT, leader);
    later(cluster, 60, move |cluster| {
        if may_lose_power(&cluster, follower) {
            cluster.cut(leader, follower);
            cluster.cut(follower, leader);
            cluster.kill(follower, Some(crash()));
            later(&cluster, 5, move |cluster| cluster.start(follower));
        }
    });
    later(cluster, 2500, |cluster| cluster.join_network());
}

fn strike(cluster: &Cluster) {
    let nodes: Vec<NodeId> = cluster.plan.node_ids().collect();
    let other = pick(&nodes);
    // Leaders have more to lose.
    let leader = cluster.any_leader().filter(|_| random(|random| random.below(3)) == 0);
    let node = leader.unwrap_or_else(|| pick(&nodes));
    let duration = pick(&[5, 40, 150, 400, 900, 2500]);
    let kind = random(|random| random.below(100));
    cluster.note(|| format!("fault {kind} at {node}, for {duration} ms"));
    match kind {
        0..7 | 16..22 => {
            let loses_power = kind >= 16 && cluster.plan.durability == Durability::Fsync;
            cluster.interrupt(node, loses_power.then(crash));
            later(cluster, duration + 200, move |cluster| {
                cluster.kill(node, None);
                cluster.start(node);
            });
        }
        7..14 => {
            cluster.kill(node, None);
            later(cluster, duration, move |cluster| cluster.start(node));
        }
        // It is heard late. Who has lost records in page-cache mode by then would be the only one left to lead, and moves
        // may have left a partition with nobody else.
        14..16
            if cluster.plan.durability == Durability::Fsync
                && !cluster.plan.moves
                && cluster.is_dispensable(node) =>
        {
            clients::unregister(cluster, node);
        }
        22..29 => {
            cluster.kill(node, may_lose_power(cluster, node).then(crash));
            later(cluster, duration, move |cluster| cluster.start(node));
        }
        29..32 => topple_in_a_row(cluster),
        32..37 if cluster.plan.durability == Durability::Fsync => lose_power_everywhere(cluster),
        32..37 | 95..97 => forget(cluster, other),
        37..42 => {
            let node = cluster.controller().unwrap_or(node);
            cluster.kill(node, None);
            later(cluster, duration, move |cluster| cluster.start(node));
        }
        42..47 => {
            isolate(cluster, node);
            later(cluster, duration, |cluster| cluster.join_network());
        }
        47..53 => depose(cluster, cluster.any_leader().unwrap_or(node)),
        53..59 => {
            cluster.cut(node, other);
            later(cluster, duration, |cluster| cluster.join_network());
        }
        59..65 => {
            // Two halves, that may have one node in common.
            let middle = pick(&nodes);
            for from in &nodes {
                for to in &nodes {
                    if (*from < middle) != (*to < middle) && *to != other && *from != other {
                        cluster.cut(*from, *to);
                    }
                }
            }
            later(cluster, duration, |cluster| cluster.join_network());
        }
        65..72 => pause(cluster, node, duration),
        72..75 => {
            let ahead = pick(&[-3_600_000, 3_600_000, -50]);
            if let Some(group) = cluster.group(node) {
                with_world(|world| world.set_wall_ahead(group, ahead));
            }
        }
        75..83 if may_lose_power(cluster, node) => {
            let after = random(|random| random.below(6));
            let errno = pick(&[Errno::IO, Errno::NOSPC]);
            let kind = pick(&[Kind::Sync, Kind::Sync, Kind::Write]);
            let is_partial = kind == Kind::Write;
            // Segments are synced rarely, so that fault gets more time.
            let is_of_segment = pick(&[true, false, false]);
            let duration = if is_of_segment { pick(&[900, 2500]) } else { duration };
            cluster.fail_tape(node, |tape| match is_of_segment {
                true => tape.fail_segment_sync(errno),
                false => tape.fail(Fault { kind, after, errno, is_partial }),
            });
            later(cluster, duration, move |cluster| {
                // What the disk still says then must not have been believed by anybody.
                let everywhere = random(|random| random.below(2)) == 0;
                if everywhere && cluster.plan.durability == Durability::Fsync {
                    return lose_power_everywhere(&cluster);
                }
                let crash = may_lose_power(&cluster, node).then(crash);
                cluster.kill(node, crash);
            });
            later(cluster, duration + 300, move |cluster| cluster.start(node));
        }
        83..89 => {
            let moment = pick(&[Moment::Votes, Moment::Decides, Moment::Acknowledges]);
            cluster.lie_in_wait(moment, move |cluster, node| {
                cluster.kill(node, None);
                let after = random(|random| random.below(duration));
                later(&cluster, after, move |cluster| cluster.start(node));
            });
            if moment == Moment::Votes {
                // There has to be an election.
                let node = cluster.controller().unwrap_or(node);
                cluster.kill(node, None);
                later(cluster, duration, move |cluster| cluster.start(node));
            }
        }
        89..91 => {
            cluster.fail_metadata(node);
            later(cluster, duration + 500, move |cluster| {
                cluster.kill(node, None);
                cluster.start(node);
            });
        }
        91..95 => cluster.lie_in_wait(Moment::Decides, take_over_unaware),
        97..99 if may_lose_power(cluster, other) => {
            // A follower begins another life while its leader stands still, and remembers the one before.
            let leader = cluster.any_leader().filter(|leader| *leader != other).unwrap_or(node);
            pause(cluster, leader, pick(&[300, 500, 650]));
            cluster.kill(other, Some(crash()));
            later(cluster, pick(&[5, 40]), move |cluster| cluster.start(other));
        }
        _ => {
            for node in nodes {
                pause(cluster, node, random(|random| random.below(1500)));
            }
        }
    }
}
