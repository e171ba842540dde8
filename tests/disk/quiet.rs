//! Nothing happens to a busy cluster that nobody disturbs: no election, no fencing, no demotion, no change of an ISR
//! (replication.md 2.12). `make quiet-run MINUTES=30`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use kontiki::client::Admin;
use kontiki_protocol::types::time;

use crate::POSSIBLE;
use crate::disks::Disks;
use crate::volume::Volume;
use crate::workload::Load;

const TOPIC: &str = "orders";
/// Disks do nothing for a second, one after the other, with this between.
const STALL: Duration = Duration::from_secs(1);
const PAUSE: Duration = Duration::from_secs(4);

/// Keeps every core busy until it is dropped.
struct Burners(Arc<AtomicBool>);

impl Burners {
    fn start() -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        for _ in 0..std::thread::available_parallelism().map_or(2, Into::into) {
            let stop = stop.clone();
            std::thread::spawn(move || {
                while !stop.load(Ordering::Relaxed) {
                    std::hint::spin_loop();
                }
            });
        }
        Self(stop)
    }
}

impl Drop for Burners {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// Whatever an election, a fencing or a change of an ISR changes.
async fn seen(admin: &Admin) -> BTreeMap<String, String> {
    let (quorum, view) = (admin.quorum_status().await, admin.describe_cluster().await);
    let (quorum, view) = (quorum.expect("a status"), view.expect("a description"));
    let mut seen = BTreeMap::new();
    seen.insert("quorum".to_owned(), format!("term {}, {:?}", quorum.term, quorum.leader_id));
    for broker in view.brokers.values() {
        let state = format!("epoch {}, fenced {}", broker.broker_epoch, broker.fenced);
        seen.insert(format!("broker {}", broker.node_id), state);
    }
    for partition in view.topics.values().flat_map(|topic| &topic.partitions) {
        seen.insert(format!("partition {}", partition.partition), format!("{partition:?}"));
    }
    seen
}

#[tokio::test(flavor = "multi_thread")]
async fn on_busy_cores_and_slow_disks_nobody_is_taken_for_dead() {
    let minutes = std::env::var("KONTIKI_QUIET_MINUTES").ok().and_then(|text| text.parse().ok());
    let duration =
        minutes.map_or(Duration::from_secs(20), |minutes: u64| Duration::from_secs(60 * minutes));
    // Leaders go home when their brokers have been there for a while: that is no accident.
    let settled = ("auto.leader.rebalance.enable", "false");
    let disks =
        Disks::whole(|_| Volume::new(8192, "defaults", None).expect(POSSIBLE), &[settled]).await;
    let mut disks = disks;
    disks.cluster.create_topic(TOPIC, 6).await;
    let load = Load::start(&disks.cluster, TOPIC).await;
    load.progress().await;
    disks.cluster.in_sync().await;
    let admin = disks.cluster.client().await.admin();
    let burners = Burners::start();
    let (before, start) = (seen(&admin).await, time::now());
    let mut stalls = 0;
    while start.elapsed() < duration {
        let victim = 1 + stalls % 3;
        disks.volume(victim).freeze().expect(POSSIBLE);
        tokio::time::sleep(STALL).await;
        disks.volume(victim).thaw().expect(POSSIBLE);
        tokio::time::sleep(PAUSE).await;
        stalls += 1;
        assert_eq!(seen(&admin).await, before, "after {:?}, {stalls} stalls", start.elapsed());
        for id in disks.cluster.ids() {
            let log = disks.cluster.node(id).log();
            assert_eq!(log.lines().find(|line| line.contains("demoting a broker")), None);
        }
    }
    drop(burners);
    load.progress().await;
    let ledger = load.check(&disks.cluster).await;
    eprintln!("quiet for {:?} with {stalls} stalls of a disk: {ledger}", start.elapsed());
    disks.cluster.finish();
}
