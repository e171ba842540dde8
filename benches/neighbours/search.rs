//! `make bench-search`: compares searches through 1 GB of JSON with `kontiki consume`, and measures produce latency
//! during a search.
//!
//! One broker leads both topics and runs the searches. The variable `MB` sets another size.

use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use kontiki::client::{NewTopic, ProducerConfig, Record};
use kontiki_protocol::types::{NodeId, time};

use super::harness::{Cluster, kontiki, request};
use super::{Leader, RECORD_SIZE, ROUNDS, compare, latencies};

const TOPIC: &str = "orders";
const RATIO_MAX: f64 = 2.0;
/// The name and query string of each search. Each matches exactly one record.
const SEARCHES: [(&str, &str); 4] = [
    ("text", "grep=Lovelace"),
    ("regular expression", "grep=love%5Ba-z%5D%2Bce&regex=true&ignore_case=true"),
    ("JSON field with text", "field=customer.name=Lovelace"),
    ("JSON field with a number", "field=id=7"),
];

pub(super) async fn run(cluster: &Cluster, leader: &Leader) {
    let megabytes = std::env::var("MB").map_or(1000, |it| it.parse().expect("MB is a number"));
    let (id, count) = (cluster.leader(super::TOPIC, 0).await, megabytes * 1_000_000 / RECORD_SIZE);
    fill(cluster, id, count).await;
    rustix::fs::sync();
    let (port, never) = (cluster.admin_port(id), AtomicBool::new(false));
    let consumed = median(|| consume(leader));
    println!("kontiki consume of {megabytes} MB to /dev/null: {consumed:.2?}");
    let mut ratios = Vec::new();
    for (name, query) in SEARCHES {
        let searched = median(|| assert_eq!(search(port, query, &never), (count as u64, 1)));
        let ratio = searched.div_duration_f64(consumed);
        println!("search by {name}: {searched:.2?}, x {ratio:.2}");
        ratios.push(ratio);
    }
    let (mut alone, mut beside) = (Vec::new(), Vec::new());
    for (_, query) in SEARCHES {
        alone.extend(latencies(leader));
        let stop = AtomicBool::new(false);
        thread::scope(|scope| {
            scope.spawn(|| {
                while !stop.load(Ordering::Relaxed) {
                    search(port, query, &stop);
                }
            });
            beside.extend(latencies(leader));
            stop.store(true, Ordering::Relaxed);
        });
    }
    ratios.push(compare("a search", alone, beside));
    assert!(ratios.iter().all(|it| *it <= RATIO_MAX), "a ratio is over {RATIO_MAX}");
}

async fn fill(cluster: &Cluster, broker: i32, count: usize) {
    let client = cluster.client().await;
    let assignments = [(0, vec![NodeId(broker)])].into();
    let topic = NewTopic { assignments, ..NewTopic::new(TOPIC) };
    client.admin().create_topic(topic).await.expect("created");
    let producer = client.producer(ProducerConfig::default());
    for id in 1..=count {
        let name = if id == count { "Lovelace" } else { "Lovell" };
        let item = format!(r#"{{"sku":"A-{id}","count":2,"title":"a lovely lace tablecloth"}}"#);
        let items = [item.as_str(); 14].join(",");
        let head = format!(r#"{{"id":{id},"items":[{items}],"customer":{{"name":"{name}"}}"#);
        let value = format!("{head:width$}}}", width = RECORD_SIZE - 1);
        // Each search checks that all records are there.
        drop(
            producer.send(Record::to(TOPIC).key(id.to_string()).value(value)).await.expect("taken"),
        );
    }
    producer.flush().await;
}

fn consume(leader: &Leader) {
    let mut command = std::env::var_os("BIN").map_or_else(kontiki, Command::new);
    let bootstrap = format!("127.0.0.1:{}", leader.port);
    command.args([
        "consume",
        TOPIC,
        "--from",
        "earliest",
        "--until-end",
        "--bootstrap",
        &bootstrap,
    ]);
    assert!(command.stdout(Stdio::null()).status().expect("it starts").success());
}

/// Runs a search page by page, and returns the numbers of scanned and of matching records.
fn search(port: u16, query: &str, stop: &AtomicBool) -> (u64, usize) {
    let (mut position, mut scanned, mut found) = ("until=latest".to_owned(), 0, 0);
    loop {
        let path = format!("/v1/topics/{TOPIC}/records?decode=true&{query}&{position}");
        let page = request(port, "GET", &path, None).expect("an answer").json();
        scanned += page["progress"]["scanned_records"].as_u64().unwrap_or_else(|| panic!("{page}"));
        found += page["records"].as_array().map_or(0, Vec::len);
        if page["at_end"] == true || stop.load(Ordering::Relaxed) {
            return (scanned, found);
        }
        position = format!("cursor={}", page["cursor"].as_str().expect("a cursor"));
    }
}

fn median(run: impl Fn()) -> Duration {
    let mut times = [(); ROUNDS].map(|()| {
        let start = time::now();
        run();
        start.elapsed()
    });
    times.sort();
    times[ROUNDS / 2]
}
