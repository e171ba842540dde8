//! The active controller: sessions, evidence, registrations.

use std::time::Duration;

use kontiki_control::controller::{
    ControllerCall, ControllerReply, ControllerRequest, CreatableTopic, Refusal,
};
use kontiki_protocol::protocol::native::{Frame, Kind};
use kontiki_protocol::protocol::{ErrorCode, RefusalReason};
use kontiki_protocol::types::{NodeId, Uuid};
use tokio::task::JoinHandle;

use crate::cluster::{Cluster, Node, eventually, hello, registration};

/// Heartbeats as a broker sends them.
fn beating(node: &Node) -> JoinHandle<()> {
    let node = node.clone();
    tokio::spawn(async move {
        loop {
            let _ = node.heartbeat().await;
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    })
}

async fn unfenced(cluster: &Cluster, nodes: &[i32]) -> Vec<JoinHandle<()>> {
    let mut beats = Vec::new();
    for node in nodes {
        cluster.node(*node).register().await;
        beats.push(beating(cluster.node(*node)));
    }
    eventually("all brokers are active", async || {
        let image = cluster.node(1).quorum.image();
        nodes.iter().all(|node| image.is_active(NodeId(*node))).then_some(())
    })
    .await;
    beats
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_silent_broker_is_fenced_and_one_that_beats_is_not() {
    let cluster = Cluster::started(3).await;
    let beats = unfenced(&cluster, &[1, 2, 3]).await;
    beats[2].abort();
    eventually("node 3 is fenced", async || {
        (!cluster.node(1).quorum.image().is_active(NodeId(3))).then_some(())
    })
    .await;
    let image = cluster.node(1).quorum.image();
    assert!(image.is_active(NodeId(1)) && image.is_active(NodeId(2)));
    let again = beating(cluster.node(3));
    eventually("it comes back", async || {
        cluster.node(1).quorum.image().is_active(NodeId(3)).then_some(())
    })
    .await;
    again.abort();
    beats.iter().for_each(JoinHandle::abort);
    cluster.converged().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_broker_with_many_replicas_is_fenced_after_several_batches() {
    let cluster = Cluster::started(3).await;
    let beats = unfenced(&cluster, &[1, 2, 3]).await;
    let topic = CreatableTopic {
        name: "many".to_owned(),
        topic_id: Uuid([7; 16]),
        partition_count: 6000,
        replication_factor: 3,
        assignments: Default::default(),
        configs: Vec::new(),
    };
    let create = ControllerRequest::CreateTopics { topics: vec![topic], validate_only: false };
    cluster.node(1).submit(create).await.expect("answered").expect("accepted");
    let before = cluster.converged().await;
    beats[2].abort();
    eventually("node 3 is fenced", async || {
        (!cluster.node(1).quorum.image().is_active(NodeId(3))).then_some(())
    })
    .await;
    let after = cluster.converged().await;
    let partitions = &after.topic("many").expect("created").partitions;
    assert!(partitions.iter().all(|partition| !partition.isr.contains(&NodeId(3))));
    assert!(after.batch_count >= before.batch_count + 3, "two steps and the fence");
    beats.iter().for_each(JoinHandle::abort);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_next_controller_finishes_the_elections_of_an_unfencing() {
    let cluster = Cluster::started(3).await;
    let node = cluster.node(1).clone();
    node.register().await;
    let is_active = || node.quorum.image().is_active(NodeId(1));
    let leaderless = || {
        let image = node.quorum.image();
        let partitions = image.topics.values().flat_map(|topic| &topic.partitions);
        partitions.filter(|partition| partition.leader == NodeId::NONE).count()
    };
    let beats = beating(&node);
    for id in 1..=3 {
        let topic = CreatableTopic {
            name: format!("single-{id}"),
            topic_id: Uuid([id; 16]),
            partition_count: 8000,
            replication_factor: 1,
            assignments: Default::default(),
            configs: Vec::new(),
        };
        let create = ControllerRequest::CreateTopics { topics: vec![topic], validate_only: false };
        eventually("the topic exists", async || {
            let _ = node.submit(create.clone()).await;
            node.quorum.image().topic_by_id(Uuid([id; 16])).map(drop)
        })
        .await;
    }
    beats.abort();
    eventually("the broker is fenced", async || (!is_active()).then_some(())).await;
    assert_eq!(leaderless(), 24_000);
    // The transfer then overtakes most of the seven steps.
    cluster.delay_answers(Duration::from_millis(40));
    let beats = beating(&node);
    eventually("the broker is unfenced", async || is_active().then_some(())).await;
    let (old, node_id) = (cluster.leader().await, NodeId(cluster.follower().await));
    eventually("another node is the controller", async || {
        let _ = node.submit(ControllerRequest::TransferController { node_id }).await;
        (cluster.leader().await != old).then_some(())
    })
    .await;
    println!("{} partitions were left to the next controller", leaderless());
    eventually("every partition has a leader", async || (leaderless() == 0).then_some(())).await;
    beats.abort();
}

/// The ladder: a closed socket starts a probe, and a refused connection is a verdict (replication.md 2.12).
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_killed_broker_is_fenced_by_evidence_long_before_its_session_ends() {
    let mut cluster = Cluster::started(3).await;
    let beats = unfenced(&cluster, &[1, 2, 3]).await;
    let leader = cluster.leader().await;
    let victim = cluster.follower().await;
    beats[usize::try_from(victim - 1).expect("a small number")].abort();
    let killed = cluster.kill(victim).await;
    let watching = cluster.node(leader).clone();
    let started = tokio::time::Instant::now();
    watching.quorum.on_peer_lost(killed);
    eventually("the victim is fenced", async || {
        (!watching.quorum.image().is_active(NodeId(victim))).then_some(())
    })
    .await;
    let took = started.elapsed();
    assert!(took < Duration::from_millis(500), "fencing took {took:?}");
    beats.iter().for_each(JoinHandle::abort);
}

/// Evidence that a follower has is worth something when it takes over.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_controller_fences_the_old_one_s_broker_by_its_own_evidence() {
    let mut cluster = Cluster::started(3).await;
    let beats = unfenced(&cluster, &[1, 2, 3]).await;
    let old = cluster.leader().await;
    beats[usize::try_from(old - 1).expect("a small number")].abort();
    let killed = cluster.kill(old).await;
    for node in cluster.nodes() {
        node.quorum.on_peer_lost(killed);
    }
    let new = cluster.leader_other_than(old).await;
    eventually("the old controller's broker is fenced", async || {
        (!cluster.node(new).quorum.image().is_active(NodeId(old))).then_some(())
    })
    .await;
    beats.iter().for_each(JoinHandle::abort);
    cluster.start(old).await;
    cluster.converged().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lost_socket_of_a_living_broker_fences_nobody() {
    let cluster = Cluster::started(3).await;
    let beats = unfenced(&cluster, &[1, 2, 3]).await;
    let before = cluster.node(1).quorum.image().broker(NodeId(3)).map(|b| b.broker_epoch);
    for node in cluster.nodes() {
        node.quorum.on_peer_lost(hello(&cluster.node(3).identity));
    }
    // More requests than a fencing would take to overtake.
    for _ in 0..20 {
        cluster.node(1).allocated().await;
    }
    let image = cluster.node(1).quorum.image();
    assert!(image.is_active(NodeId(3)));
    assert_eq!(image.broker(NodeId(3)).map(|b| b.broker_epoch), before);
    beats.iter().for_each(JoinHandle::abort);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restarted_broker_takes_its_place_at_once_and_its_old_life_is_over() {
    let mut cluster = Cluster::started(3).await;
    let beats = unfenced(&cluster, &[1, 2, 3]).await;
    let victim = cluster.follower().await;
    beats[usize::try_from(victim - 1).expect("a small number")].abort();
    let killed = cluster.kill(victim).await;
    cluster.start(victim).await;
    let epoch = cluster.node(victim).register().await;
    assert!(epoch > killed.broker_epoch);
    // A request of the old life comes late, over a connection of the new one.
    let old_life = cluster.node(victim).clone();
    old_life.identity.set_broker_epoch(killed.broker_epoch);
    match old_life.allocate(crate::cluster::PATIENCE).await {
        Ok(Err(Refusal { code: ErrorCode::StaleBrokerEpoch, .. })) => {}
        other => panic!("the old life was served: {other:?}"),
    }
    cluster.node(victim).identity.set_broker_epoch(epoch);
    beats.iter().for_each(JoinHandle::abort);
    cluster.converged().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_twin_of_a_living_broker_is_refused() {
    let cluster = Cluster::started(3).await;
    let beats = unfenced(&cluster, &[1, 2, 3]).await;
    let living = &cluster.node(3).identity;
    let twin = kontiki_net::Identity::new(NodeId(3), living.directory_id, living.cluster_id());
    match cluster.node(1).submit(registration(&twin)).await {
        Ok(Err(Refusal { code: ErrorCode::DuplicateBrokerRegistration, .. })) => {}
        other => panic!("a twin was registered: {other:?}"),
    }
    match cluster.node(3).heartbeat().await {
        Ok(Ok(ControllerReply::Heartbeat(reply))) => assert!(!reply.is_fenced),
        other => panic!("the living broker was touched: {other:?}"),
    }
    beats.iter().for_each(JoinHandle::abort);
    cluster.converged().await;
}

/// On one thread, both requests reach the controller before it decides either.
#[tokio::test]
async fn a_registration_replaces_only_the_process_that_was_probed_for_it() {
    let cluster = Cluster::started(1).await;
    let node = cluster.node(1);
    node.register().await;
    let life =
        || kontiki_net::Identity::new(NodeId(9), Uuid([9; 16]), node.identity.cluster_id());
    let holder = || node.quorum.image().broker(NodeId(9)).map(|it| it.registration.incarnation);
    // First without a predecessor, and then with a dead one.
    for _ in 0..2 {
        let (a, b) = (life(), life());
        let answers = tokio::join!(node.submit(registration(&a)), node.submit(registration(&b)));
        let (winner, loser, refusal) = match answers {
            (Ok(Ok(_)), Ok(Err(refusal))) => (a, b, refusal),
            (Ok(Err(refusal)), Ok(Ok(_))) => (b, a, refusal),
            other => panic!("exactly one must be registered: {other:?}"),
        };
        assert_eq!(refusal.code, ErrorCode::DuplicateBrokerRegistration);
        assert_eq!(holder(), Some(winner.incarnation));
        assert!(matches!(node.submit(registration(&loser)).await, Ok(Ok(_))), "a new probe");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_reason_of_a_refusal_reaches_the_node_that_asked() {
    let cluster = Cluster::started(3).await;
    let beats = unfenced(&cluster, &[1, 2, 3]).await;
    let create = |name: &str, id| {
        let topic = CreatableTopic {
            name: name.to_owned(),
            topic_id: Uuid([id; 16]),
            partition_count: 1,
            replication_factor: 1,
            assignments: Default::default(),
            configs: Vec::new(),
        };
        ControllerRequest::CreateTopics { topics: vec![topic], validate_only: false }
    };
    let follower = cluster.node(cluster.follower().await);
    follower.submit(create("a.b", 7)).await.expect("answered").expect("accepted");
    let reply = follower.submit(create("a_b", 8)).await.expect("answered");
    let Ok(ControllerReply::CreateTopics { results, .. }) = reply else { panic!("{reply:?}") };
    let reason = RefusalReason::NameCollision { name: "a_b".into(), existing: Some("a.b".into()) };
    assert_eq!(results, [Err(reason.clone().into())]);

    let frame = Frame::new(Kind::Controller, 1, &ControllerCall::new("test", create("a_b", 8)));
    let leader = cluster.node(cluster.leader().await);
    let sent = leader.quorum.on_frame(Some(hello(&follower.identity)), frame).await.expect("answered");
    assert_eq!(sent.payload, kontiki_protocol::codec::encode(&vec![Some(reason)]));
    beats.iter().for_each(JoinHandle::abort);
}
