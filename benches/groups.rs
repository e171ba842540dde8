//! `make bench-groups`: many groups of consumers on three nodes, and how fast a coordinator loads a million offsets.
//!
//! Half of the groups speak the classic protocol, half the consumer protocol. Each member has a connection of its own and
//! sends heartbeats as clients do. All of it shares the cores of this machine.

#![allow(dead_code, unused_imports, reason = "the harness has more than the benchmark needs")]

#[path = "../tests/support/harness/mod.rs"]
mod harness;

use std::time::Duration;

use bytes::Bytes;
use harness::Cluster;
use harness::kafka::AsyncConnection;
use kontiki_protocol::protocol::ErrorCode;
use kontiki_protocol::protocol::kafka::*;
use kontiki_protocol::types::time;
use tokio::sync::Mutex;

const GROUPS: usize = 1_000;
const MEMBERS: usize = 10;
const HEARTBEATS: Duration = Duration::from_secs(4);
const REBALANCES: usize = 1_000;
const IDLE: Duration = Duration::from_secs(30);
/// Each commits all partitions of a topic.
const COMMITTERS: usize = 10_000;
const PARTITIONS: i32 = 100;

#[tokio::main]
async fn main() {
    if std::env::args().all(|argument| argument != "load") {
        rebalances().await;
    }
    load().await;
}

/// The port of each group's coordinator.
async fn coordinators(cluster: &Cluster, groups: &[Text]) -> Vec<u16> {
    let mut link = AsyncConnection::to(cluster.client_port(1)).await;
    let request =
        FindCoordinatorRequest { coordinator_keys: groups.to_vec(), ..Default::default() };
    loop {
        let found = link.call(4, &request).await.coordinators;
        if found.iter().all(|it| it.error_code == 0) {
            return found.iter().map(|it| u16::try_from(it.port).expect("a port")).collect();
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

struct Member {
    link: AsyncConnection,
    id: Text,
    epoch: i32,
    assigned: Option<Vec<TopicIdPartitions>>,
}

struct Group {
    name: Text,
    is_classic: bool,
    members: Vec<Member>,
    round: u8,
}

impl Group {
    async fn start(name: Text, is_classic: bool, port: u16) -> Self {
        let mut members = Vec::new();
        for number in 0..MEMBERS {
            let id = if is_classic { Text::default() } else { format!("{name}-{number}").into() };
            members.push(Member {
                link: AsyncConnection::to(port).await,
                id,
                epoch: 0,
                assigned: None,
            });
        }
        let mut group = Self { name, is_classic, members, round: 0 };
        group.rebalance().await;
        group
    }

    /// Until all have a share of the same generation.
    async fn rebalance(&mut self) {
        self.round = self.round.wrapping_add(1);
        while !(if self.is_classic { self.join().await } else { self.reconcile().await }) {}
    }

    async fn join(&mut self) -> bool {
        // Another subscription each time: so it is a change, whoever comes first.
        let subscription = [&b"\0\0\0\0\0\x01\0\x04load\0\0\0\x01"[..], &[self.round]].concat();
        for member in &mut self.members {
            let protocols = vec![JoinGroupProtocol {
                name: "range".into(),
                metadata: Bytes::from(subscription.clone()),
            }];
            let request = JoinGroupRequest {
                group_id: self.name.clone(),
                session_timeout_ms: 1_800_000,
                rebalance_timeout_ms: 60_000,
                member_id: member.id.clone(),
                protocol_type: "consumer".into(),
                protocols,
                ..Default::default()
            };
            member.link.send(5, &request).await;
        }
        let (mut leader, mut is_whole) = (None, true);
        for (number, member) in self.members.iter_mut().enumerate() {
            let joined = member.link.receive::<JoinGroupRequest>(5).await;
            is_whole &= joined.error_code == 0;
            (member.id, member.epoch) = (joined.member_id, joined.generation_id);
            if joined.leader == member.id && joined.members.len() == MEMBERS {
                leader = Some(number);
            }
        }
        let Some(leader) = leader.filter(|_| is_whole) else { return false };
        let share = |member: &Member| SyncGroupAssignment {
            member_id: member.id.clone(),
            assignment: Bytes::from_static(&[0; 10]),
        };
        let assignments: Vec<_> = self.members.iter().map(share).collect();
        for (number, member) in self.members.iter_mut().enumerate() {
            let request = SyncGroupRequest {
                group_id: self.name.clone(),
                generation_id: member.epoch,
                member_id: member.id.clone(),
                assignments: if number == leader { assignments.clone() } else { Vec::new() },
                ..Default::default()
            };
            member.link.send(3, &request).await;
        }
        for member in &mut self.members {
            is_whole &= member.link.receive::<SyncGroupRequest>(3).await.error_code == 0;
        }
        is_whole
    }

    /// One round of heartbeats of the consumer protocol, in which the first member subscribes to something else.
    async fn reconcile(&mut self) -> bool {
        let other: Text = format!("other-{}", self.round).into();
        for (number, member) in self.members.iter_mut().enumerate() {
            let names =
                if number == 0 { vec!["load".into(), other.clone()] } else { vec!["load".into()] };
            let request = ConsumerGroupHeartbeatRequest {
                group_id: self.name.clone(),
                member_id: member.id.clone(),
                member_epoch: member.epoch,
                rebalance_timeout_ms: 60_000,
                subscribed_topic_names: Some(names),
                topic_partitions: Some(member.assigned.clone().unwrap_or_default()),
                ..Default::default()
            };
            member.link.send(1, &request).await;
        }
        let mut is_settled = true;
        for member in &mut self.members {
            let reply = member.link.receive::<ConsumerGroupHeartbeatRequest>(1).await;
            // It is not known whether that was written: the member says the same again.
            if reply.error_code == ErrorCode::CoordinatorNotAvailable.code() {
                is_settled = false;
                continue;
            }
            assert_eq!(reply.error_code, 0, "{reply:?}");
            let assigned = reply.assignment.0.map(|it| it.topic_partitions);
            is_settled &= member.epoch == reply.member_epoch && member.assigned == assigned;
            (member.epoch, member.assigned) = (reply.member_epoch, assigned);
        }
        let epoch = self.members[0].epoch;
        let held: usize = self
            .members
            .iter()
            .flat_map(|it| it.assigned.iter().flatten())
            .map(|it| it.partitions.len())
            .sum();
        is_settled && held == MEMBERS && self.members.iter().all(|member| member.epoch == epoch)
    }

    async fn heartbeat(&mut self) {
        for member in &mut self.members {
            if self.is_classic {
                let request = HeartbeatRequest {
                    group_id: self.name.clone(),
                    generation_id: member.epoch,
                    member_id: member.id.clone(),
                    ..Default::default()
                };
                member.link.send(3, &request).await;
            } else {
                let request = ConsumerGroupHeartbeatRequest {
                    group_id: self.name.clone(),
                    member_id: member.id.clone(),
                    member_epoch: member.epoch,
                    ..Default::default()
                };
                member.link.send(1, &request).await;
            }
        }
        for member in &mut self.members {
            let code = if self.is_classic {
                member.link.receive::<HeartbeatRequest>(3).await.error_code
            } else {
                member.link.receive::<ConsumerGroupHeartbeatRequest>(1).await.error_code
            };
            assert_eq!(code, 0, "a heartbeat in {}", self.name);
        }
    }
}

async fn rebalances() {
    let settings = [
        // A first generation without some of the members would wait for the others' next request.
        ("group.initial.rebalance.delay.ms", "2000"),
        ("group.consumer.session.timeout.ms", "1800000"),
        ("group.consumer.assignment.interval.ms", "0"),
    ];
    let cluster = Cluster::start_with(&settings).await;
    cluster.create_topic("load", i32::try_from(MEMBERS).expect("few")).await;
    let names: Vec<Text> = (0..GROUPS).map(|number| format!("group-{number}").into()).collect();
    let ports = coordinators(&cluster, &names).await;
    let start = time::now();
    let mut forming = tokio::task::JoinSet::new();
    for (number, (name, port)) in names.into_iter().zip(ports).enumerate() {
        forming.spawn(async move { (number, Group::start(name, number % 2 == 0, port).await) });
    }
    let mut groups = forming.join_all().await;
    groups.sort_by_key(|(number, _)| *number);
    let groups: Vec<_> = groups.into_iter().map(|(_, group)| Mutex::new(group)).collect();
    println!("{GROUPS} groups of {MEMBERS} members, {:.0?} to form", start.elapsed());

    let silent = idle(&cluster).await;
    println!("nobody says anything: {silent:.1}% of a core for all three nodes");
    let beat = async {
        let mut pace = tokio::time::interval(HEARTBEATS / u32::try_from(GROUPS).expect("few"));
        for group in groups.iter().cycle() {
            pace.tick().await;
            group.lock().await.heartbeat().await;
        }
    };
    let measure = async {
        let beating = idle(&cluster).await;
        println!(
            "a heartbeat of each member every {HEARTBEATS:?}: {beating:.1}% of a core for all three nodes"
        );
        for (protocol, first) in [("classic", 0), ("consumer", 1)] {
            let mut times = Vec::new();
            for number in 0..REBALANCES {
                let mut group = groups[(first + 2 * number) % GROUPS].lock().await;
                let start = time::now();
                group.rebalance().await;
                times.push(start.elapsed());
            }
            times.sort();
            let at = |percent: usize| times[(times.len() * percent / 100).min(times.len() - 1)];
            println!(
                "a group of the {protocol} protocol rebalances: p50 {:.2?}  p99 {:.2?}  worst {:.2?}",
                at(50),
                at(99),
                at(100)
            );
        }
    };
    tokio::select! { () = beat => {}, () = measure => {} }
    cluster.finish();
}

/// Per cent of a core that the nodes take for a while.
async fn idle(cluster: &Cluster) -> f64 {
    let before = cluster.cpu_seconds();
    tokio::time::sleep(IDLE).await;
    100.0 * (cluster.cpu_seconds() - before) / IDLE.as_secs_f64()
}

/// One shard gets a million offsets; its leader dies, and another one loads them.
async fn load() {
    let mut cluster = Cluster::start_with(&[("offsets.topic.num.partitions", "1")]).await;
    cluster.create_topic("many", PARTITIONS).await;
    let names: Vec<Text> =
        (0..COMMITTERS).map(|number| format!("committer-{number}").into()).collect();
    let port = coordinators(&cluster, &names[..1]).await[0];
    // A connection has one request in work at a time, so there are many.
    let mut committers = tokio::task::JoinSet::new();
    for names in names.chunks(COMMITTERS / 100) {
        committers.spawn(commit(names.to_vec(), port));
    }
    committers.join_all().await;
    cluster.in_sync().await;
    let leader = cluster.leader("__consumer_offsets", 0).await;
    cluster.kill(leader);
    let next = cluster.other_leader("__consumer_offsets", 0, &[leader]).await;
    let line = harness::eventually("the next coordinator is loaded", || {
        let log = cluster.node(next).log();
        let line = log.lines().rfind(|line| line.contains("a coordinator is loaded"));
        let line = line.map(str::to_owned).ok_or_else(|| "not yet".to_owned());
        async { line }
    })
    .await;
    println!("{} offsets: {line}", COMMITTERS * usize::try_from(PARTITIONS).expect("few"));
}

async fn commit(groups: Vec<Text>, port: u16) {
    let mut link = AsyncConnection::to(port).await;
    for group_id in groups {
        let partition = |partition_index| OffsetCommitPartition {
            partition_index,
            committed_offset: 7,
            ..Default::default()
        };
        let topic = OffsetCommitTopic {
            name: "many".into(),
            partitions: (0..PARTITIONS).map(partition).collect(),
            ..Default::default()
        };
        let request = OffsetCommitRequest {
            group_id,
            generation_id_or_member_epoch: -1,
            topics: vec![topic],
            ..Default::default()
        };
        let done = link.call(8, &request).await;
        assert!(done.topics[0].partitions.iter().all(|row| row.error_code == 0));
    }
}
