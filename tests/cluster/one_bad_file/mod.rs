//! Property: whichever single file or directory of one node is stale, missing, extra or wrong, and in whichever order the
//! nodes start, every replica ends up with every acknowledged record and no consumer sees a hole.
//!
//! `KONTIKI_DAMAGE_SEED` is the first seed and `KONTIKI_DAMAGE_SEEDS` their number; `make damage` sets both.

mod content;
mod damage;
#[path = "../../../src/testbed/chaos/tamper.rs"]
mod tamper;

use std::time::Duration;

use kontiki::client::{Client, Error};
use kontiki_protocol::types::NodeId;
use kontiki_protocol::types::random::Seeded;

use self::content::Content;
use self::damage::Disks;
use super::harness::{Cluster, eventually, kontiki};

const SETTINGS: [(&str, &str); 3] = [
    ("offsets.topic.num.partitions", "1"),
    ("transaction.state.log.num.partitions", "1"),
    ("auto.leader.rebalance.enable", "false"),
];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Ending {
    Stop,
    Kill,
    StopAll,
    KillAll,
}

#[tokio::test(flavor = "multi_thread")]
async fn no_single_file_of_one_node_costs_an_acknowledged_record() {
    let number = |name: &str, default: u64| match std::env::var(name) {
        Ok(text) if !text.is_empty() => text.parse().expect("a number"),
        _ => default,
    };
    let first = number("KONTIKI_DAMAGE_SEED", 1);
    for seed in first..first + number("KONTIKI_DAMAGE_SEEDS", 4) {
        Box::pin(run(seed)).await;
    }
}

async fn run(seed: u64) {
    let mut random = Seeded(seed);
    let [victim, first_leader, last_leader] = [(); 3].map(|()| [1, 2, 3][random.below(3)]);
    // A damaged leader can do the most harm.
    let last_leader = [victim, last_leader][random.below(2)];
    let endings = [Ending::Stop, Ending::Kill, Ending::StopAll, Ending::KillAll, Ending::KillAll];
    let ending = endings[random.below(endings.len())];
    let mut cluster = Cluster::start_with(&SETTINGS).await;
    let path = |name: String| cluster.directory().join(name);
    let disks = Disks { node: path(format!("node-{victim}")), old: path("old-copy".to_owned()) };
    let client = cluster.client().await;
    let mut content = Content::create(&client).await;

    content.write(&client).await;
    // A restart leaves every kind of checkpoint and snapshot on the disk.
    cluster.stop(victim).await;
    tamper::copy(&disks.node, &disks.old).expect("copied");
    cluster.restart(victim).await;
    lead_everything(&client, first_leader).await;
    content.write(&client).await;
    if random.below(2) == 0 {
        cluster.pause(victim);
        tamper::remove(&disks.old).expect("removed");
        tamper::copy(&disks.node, &disks.old).expect("copied");
        cluster.resume(victim);
    }
    lead_everything(&client, last_leader).await;
    content.write(&client).await;
    cluster.in_sync().await;

    let mut down = match ending {
        Ending::Stop | Ending::Kill => vec![victim],
        Ending::StopAll | Ending::KillAll => cluster.ids(),
    };
    down.sort_by_cached_key(|_| random.number());
    for &id in &down {
        match ending {
            Ending::Stop | Ending::StopAll => cluster.stop(id).await,
            Ending::Kill | Ending::KillAll => cluster.kill(id),
        }
    }
    print!("seed {seed}: node {last_leader} leads; {ending:?} {down:?}; node {victim}: ");
    let damage = disks.damage(Seeded(random.number()));
    down.sort_by_cached_key(|_| random.number());
    let delays_ms = [0, [0, 500][random.below(2)], [0, 1000, 3000][random.below(3)]];
    let starts: Vec<(i32, u64)> = down.into_iter().zip(delays_ms).collect();
    println!("{damage}; starts {starts:?}");
    if disks.node.join("meta").exists() && !disks.node.join("meta/log").exists() {
        reset_as_advised(&mut cluster, victim).await;
    }
    if disks.node.exists() && !disks.node.join("logs").exists() {
        // Otherwise the node waits for the volume to be mounted.
        cluster.node(victim).set("log.dirs.accept.lost", "true");
    }
    for (id, delay_ms) in starts {
        // The delay is part of the fault; no step relies on it.
        tokio::time::sleep(Duration::from_millis(delay_ms)).await;
        cluster.launch(id);
    }
    cluster.ready().await;
    cluster.in_sync().await;

    lead_everything(&client, victim).await;
    content.check(&client).await;
    content.write(&client).await;
    for id in cluster.ids() {
        lead_everything(&client, id).await;
        content.check(&client).await;
    }
    for id in cluster.ids() {
        // ERROR lines about the damage are expected.
        assert!(!cluster.node(id).log().contains("panicked at"), "node {id} panicked");
    }
}

/// Starts a node that has lost its metadata log directory, checks that it exits and advises `kontiki quorum reset`, and
/// runs that command.
async fn reset_as_advised(cluster: &mut Cluster, id: i32) {
    cluster.launch(id);
    let node = cluster.node(id);
    let log = node.exit().await.log;
    assert!(log.contains("kontiki quorum reset"), "{log}");
    let reset = kontiki().args(["quorum", "reset", node.setting("data.dir")]).output();
    assert!(reset.as_ref().is_ok_and(|reset| reset.status.success()), "{reset:?}");
}

/// Makes the node the leader of every partition, and so the group and transaction coordinator.
async fn lead_everything(client: &Client, id: i32) {
    let admin = client.admin();
    let mut replicas = [1, 2, 3].map(NodeId).to_vec();
    replicas.sort_by_key(|replica| replica.0 != id);
    let led_by_others = async || -> Result<Vec<String>, Error> {
        let mut topics = admin.describe_cluster().await?.topics;
        topics.retain(|_, topic| topic.partitions[0].leader.0 != id);
        for name in topics.keys() {
            admin.reassign(name, vec![(0, Some(replicas.clone()))]).await?;
        }
        admin.elect_preferred(None).await?;
        Ok(topics.into_keys().collect())
    };
    eventually(&format!("node {id} leads everything"), || async {
        let topics = led_by_others().await.map_err(|error| error.to_string())?;
        if topics.is_empty() { Ok(()) } else { Err(format!("not {topics:?}")) }
    })
    .await;
}
