//! Tests groups and transactions over Kafka's protocol on two listeners, while brokers and the active controller are
//! killed.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::time::Duration;

use kontiki::client::{Client, ClientConfig, ConsumerConfig, Error, Protocol, StartAt};
use tokio::runtime::Handle;
use tokio::time::timeout;

use super::deployment::{Deployment, Listener, ids};
use crate::harness::{DEADLINE, eventually};

const CONTROLLERS: [u16; 3] = [1, 2, 3];
pub(crate) const BROKERS: [u16; 3] = [4, 5, 6];
const PARTITIONS: i32 = 3;

/// The clients of one listener. Their topic, group and transactional id have the same name.
#[derive(Default)]
struct Side {
    name: &'static str,
    bootstrap: String,
    committed: AtomicI64,
    stop: AtomicBool,
}

/// Starts a cluster with two client listeners, `inside` and `outside`. Runs the clients of each on one of `runtimes`,
/// while each node in `victims` is killed in turn.
pub(crate) async fn run(nodes: &mut Deployment, runtimes: [Handle; 2], victims: &[u16]) {
    BROKERS.into_iter().for_each(|id| nodes.configure(id, "broker", &CONTROLLERS).start());
    CONTROLLERS.into_iter().for_each(|id| nodes.configure(id, "controller", &CONTROLLERS).start());
    nodes.ready(&[CONTROLLERS, BROKERS].concat()).await;
    let sides = [("inside", Listener::Inside), ("outside", Listener::Outside)].map(|(name, it)| {
        Arc::new(Side { name, bootstrap: nodes.addresses(&BROKERS, it), ..Side::default() })
    });
    let mut clients = Vec::new();
    for (side, runtime) in sides.iter().zip(runtimes) {
        let shape = format!("--partitions {PARTITIONS} --replication-factor 3 --if-not-exists");
        nodes.run(4, &format!("topic create {} {shape}", side.name)).await;
        clients.push(runtime.spawn(side.clone().write_and_check()));
    }
    progress(&sides).await;

    for victim in victims {
        nodes.view(*victim, "/v1/cluster", |it| it["under_replicated_partitions"] == 0).await;
        nodes.node(*victim).kill();
        progress(&sides).await;
        let quorum = nodes.view(1, "/v1/quorum", |it| it["leader_id"].is_u64()).await;
        let active = CONTROLLERS.into_iter().find(|id| quorum["leader_id"] == *id);
        let active = active.expect("only controllers lead the quorum");
        nodes.node(active).kill();
        // Its registration needs a new active controller.
        nodes.node(*victim).start();
        nodes.ready(&[*victim]).await;
        progress(&sides).await;
        nodes.node(active).start();
        nodes.ready(&[active]).await;
    }

    sides.iter().for_each(|side| side.stop.store(true, Ordering::SeqCst));
    for client in clients {
        timeout(DEADLINE, client).await.expect("every record is read").expect("the check passes");
    }
    let quorum = nodes.view(4, "/v1/quorum", |_| true).await;
    assert_eq!([ids(&quorum["voters"]), ids(&quorum["learners"])], [[1, 2, 3], [4, 5, 6]]);
}

/// Waits until the clients of each listener have committed more transactions.
async fn progress(sides: &[Arc<Side>]) {
    for side in sides {
        let goal = side.committed.load(Ordering::SeqCst) + 5;
        eventually(&format!("{} clients commit", side.name), || async {
            let count = side.committed.load(Ordering::SeqCst);
            if count >= goal { Ok(()) } else { Err(format!("{count} of {goal}")) }
        })
        .await;
    }
}

impl Side {
    async fn write_and_check(self: Arc<Self>) {
        let config = ClientConfig::new(&[&self.bootstrap]).expect("addresses");
        let config = ClientConfig { protocol: Protocol::Kafka, ..config };
        let client = Client::connect_with(config).await.expect("brokers are ready");
        while let Err(error) = Box::pin(self.write(&client)).await {
            eprintln!("{} clients start over: {error}", self.name);
        }
        let count = self.committed.load(Ordering::SeqCst);
        let expected: Vec<_> = (0..count).map(|number| number.to_string()).collect();
        for partition in 0..PARTITIONS {
            let config = ConsumerConfig { committed_only: true, ..ConsumerConfig::default() };
            let mut consumer = client.consumer(config);
            consumer.assign(self.name, partition, StartAt::Offset(0)).await.expect("it exists");
            let mut values = Vec::new();
            while values.len() < expected.len() {
                let records = consumer.next().await.expect("readable").records;
                values.extend(records.into_iter().filter_map(|record| record.value));
            }
            assert_eq!(values, expected, "{}-{partition}", self.name);
        }
        eprintln!("{}: {count} transactions, each read once and in order", self.name);
    }

    /// Runs transactions until stopped. Each writes its number to every partition, and commits the next number as the
    /// group's offset.
    async fn write(&self, client: &Client) -> Result<(), Error> {
        let mut producer = client.transactional(self.name, Duration::from_secs(60)).await?;
        let mut member = client.member(self.name, self.name, Duration::from_secs(6)).await?;
        let mut number = member.committed().await?.get(&0).copied().unwrap_or(0);
        assert!(number >= self.committed.swap(number, Ordering::SeqCst), "a commit was lost");
        while !self.stop.load(Ordering::SeqCst) {
            if !member.heartbeat().await? {
                member.join().await?;
            }
            producer.send(self.name, 0, &[(None, Some(b"aborted"))]).await?;
            producer.abort().await?;
            let value = number.to_string();
            for partition in 0..PARTITIONS {
                producer.send(self.name, partition, &[(None, Some(value.as_bytes()))]).await?;
            }
            number += 1;
            producer.commit_offsets(&member, &BTreeMap::from([(0, number)])).await?;
            producer.commit().await?;
            self.committed.store(number, Ordering::SeqCst);
        }
        Ok(())
    }
}
