//! Tests that backups taken under transactional load restore to a state that passes the history checker.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use kontiki_protocol::types::time;
use kontiki_verify::checker::{
    Balance, Begin, Checker, Event, KeyEnd, Outcome, Poll, Send, VERSION, Verdict,
};
use serde_json::Value;

use super::site::{Server, Site};
use super::writers::{self, COPY, PARTITIONS, SOURCE, STRIDE, Shared};
use crate::harness::{Cluster, DEADLINE, eventually};

const BUMPING: u32 = 1;
const KEEPING: u32 = 2;

/// Stops the blocking writer when dropped, so that it also ends if the test fails.
struct StopOnDrop(Arc<Shared>);

impl Drop for StopOnDrop {
    fn drop(&mut self) {
        self.0.stop.store(true, Ordering::Relaxed);
    }
}

/// Returns true if the backup generation marks a transaction as rolled back. It does so if it has copied a commit
/// marker that lies after the point in time that the backup represents.
fn rolls_back(site: &Site, generation: u32) -> bool {
    let text = std::fs::read_to_string(site.path(&format!("b/manifest-{generation}")))
        .expect("a valid manifest");
    let manifest: Value = serde_json::from_str(text.split_once('\n').expect("a valid manifest").1)
        .expect("a valid manifest");
    let topics = manifest["topics"].as_array().expect("a valid manifest");
    let mut partitions =
        topics.iter().flat_map(|it| it["partitions"].as_array().expect("a valid manifest"));
    partitions.any(|it| it["rolled_back"][0].is_number())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_under_transactional_load_passes_the_checker() {
    let cluster = Cluster::start_with(&[
        ("offsets.topic.num.partitions", "3"),
        ("transaction.state.log.num.partitions", "3"),
        ("group.initial.rebalance.delay.ms", "0"),
    ])
    .await;
    for topic in [SOURCE, COPY] {
        cluster.create_topic(topic, PARTITIONS).await;
    }
    let (site, shared, client) = (Site::new(), Arc::new(Shared::default()), cluster.client().await);
    let stop = StopOnDrop(shared.clone());
    let bumping = tokio::spawn(writers::write_bumping(client.clone(), BUMPING, shared.clone()));
    let (brokers, own) = (cluster.bootstrap(), shared.clone());
    let keeping =
        tokio::task::spawn_blocking(move || writers::write_keeping(&brokers, KEEPING, &own));
    let own = client.clone();
    let copier = tokio::spawn(async move { writers::copy(&own, |_| false).await });
    eventually("all writers have committed and aborted", || async {
        let offsets = client.admin().group_offsets(COPY).await.unwrap_or_default();
        let has_aborted = |process| {
            shared
                .sends
                .lock()
                .iter()
                .any(|it| it.process == process && it.outcome == Outcome::Failed)
        };
        let is_busy = !offsets.is_empty() && has_aborted(BUMPING) && has_aborted(KEEPING);
        is_busy.then_some(()).ok_or_else(|| format!("{offsets:?}"))
    })
    .await;

    // Only generations whose cut went through transactions prove anything.
    let wanted = std::env::var("KONTIKI_BACKUP_ROUNDS").map_or(4, |it| it.parse().unwrap());
    let (mut chosen, mut last_found) = (Vec::new(), time::now());
    for generation in 1.. {
        let acknowledged = shared.sends.lock().len();
        site.run(&cluster.bootstrap().join(","), "backup create b --timeout 120", 0);
        if rolls_back(&site, generation) {
            chosen.push((generation, acknowledged));
            last_found = time::now();
        }
        if chosen.len() == wanted {
            break;
        }
        assert!(last_found.elapsed() < DEADLINE, "no cut went through a transaction");
    }
    drop(stop);
    bumping.await.unwrap();
    keeping.await.unwrap();
    copier.abort();
    cluster.finish();
    drop(cluster);

    let sends = shared.sends.lock().clone();
    for (generation, acknowledged) in chosen {
        let target = Server::start(&[]).await;
        site.refused(&target, "restore b", "--replication-factor 1");
        site.ok(&target, &format!("restore b --generation {generation} --replication-factor 1"));
        check(&target, &sends, acknowledged).await;
    }
}

/// On the restored cluster, lets the consumer group that copies `SOURCE` to `COPY` catch up, and checks both topics.
/// The first `acknowledged` of `sends` must be present.
async fn check(target: &Server, sends: &[Send], acknowledged: usize) {
    let mut checker = Checker::default();
    checker.add(Event::Begin(Begin {
        version: VERSION,
        target: "restored".to_owned(),
        workload: "transactions".to_owned(),
        seed: 0,
        started_ms: 0,
    }));
    for (index, send) in sends.iter().enumerate() {
        let is_late = index >= acknowledged && send.outcome == Outcome::Ok;
        let outcome = if is_late { Outcome::Unknown } else { send.outcome };
        checker.add(Event::Send(Send { outcome, ..send.clone() }));
    }
    let (mut ends, mut sums) = (BTreeMap::new(), BTreeMap::new());
    for partition in 0..PARTITIONS {
        let (_, end, records) = target.read(SOURCE, partition).await;
        let records: Vec<(i64, Option<u64>)> =
            records.iter().map(|it| (it.0, it.1.parse().ok())).collect();
        // Each transaction writes its value to all partitions, so their sums are equal.
        for process in [BUMPING, KEEPING] {
            let own =
                records.iter().filter_map(|it| it.1).filter(|it| it / STRIDE == u64::from(process));
            let found = i64::try_from(own.sum::<u64>()).expect("a working cluster");
            let expected = *sums.entry(process).or_insert(found);
            checker.add(Event::Balance(Balance { process, found, expected, at_us: 0 }));
        }
        let key = partition.unsigned_abs();
        checker.add(Event::Seek { process: 0, key, offset: 0 });
        checker.add(Event::Poll(Poll {
            process: 0,
            key,
            begin_us: 0,
            end_us: 0,
            records,
            next_offset: end,
        }));
        ends.insert(partition, end);
    }
    let offsets = target.client.admin().group_offsets(COPY).await.expect("a working cluster");
    assert!(!offsets.is_empty());
    assert!(
        offsets.iter().all(|(id, offset)| *offset <= ends[&id.partition]),
        "{offsets:?} {ends:?}"
    );
    writers::copy(&target.client, |positions| *positions == ends).await;
    for partition in 0..PARTITIONS {
        // The last commit is acknowledged before its markers are written.
        target.client.transactional(COPY, DEADLINE).await.expect("a working cluster");
        let values =
            target.read(COPY, partition).await.2.iter().map(|it| it.1.parse().ok()).collect();
        checker.add(Event::Copied { key: partition.unsigned_abs(), values });
    }
    let keys = ends.iter().map(|(key, offset)| KeyEnd { key: key.unsigned_abs(), offset: *offset });
    checker.add(Event::End { keys: keys.collect() });
    let report = checker.finish().expect("a working cluster");
    assert_eq!(report.verdict, Verdict::Clean, "{:#?}", report.anomalies);
    assert!(report.counts.copied > 0);
}
