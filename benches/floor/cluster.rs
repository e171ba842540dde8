//! Runs the small-request workloads on a minimal replicated log: connects the nodes, measures, and verifies the
//! logs.
//!
//! An operation is a record or a transaction. CPU time is that of all nodes, without the client and kernel threads.

use std::net::TcpListener;
use std::path::Path;
use std::time::Duration;
use std::{fs, io, thread};

use crate::client::{self, Load, Outcome, Shape};
use crate::node::Node;
use crate::system::in_directory;
use crate::wire::{Links, frames, header, pair};

/// The workloads: name, numbers of partitions, producers and consumers, and load. A single producer at a fixed rate
/// sends once per millisecond.
const WORKLOADS: [(&str, usize, usize, usize, Load); 7] = [
    ("5MBs-100p", 100, 1, 0, Load::Rate(5000, 5)),
    ("200-producers", 24, 200, 0, Load::Rate(2000, 1)),
    ("tail-3groups", 24, 1, 3, Load::Rate(2000, 2)),
    ("20MBs-12p", 12, 1, 1, Load::Rate(20_000, 20)),
    ("sync-1", 1, 1, 0, Load::OneAtATime),
    ("txn-1", 6, 1, 0, Load::Transactions),
    ("txn-16", 24, 16, 0, Load::Transactions),
];

/// Runs and prints the benchmarks whose name contains `wanted`, and returns their number.
pub(crate) fn run(root: &Path, wanted: &str) -> io::Result<usize> {
    let mut rows = 0;
    for (workload, partitions, producers, consumers, load) in WORKLOADS {
        let shape = Shape { partitions, producers, consumers, load };
        for (nodes, durable) in [(3, true), (3, false), (1, true), (1, false)] {
            let mode = if durable { "durable" } else { "page-cache" };
            let name = format!("log, {workload}, {nodes}-node, {mode}");
            if !name.contains(wanted) {
                continue;
            }
            let (Outcome { operations, elapsed, mut latencies, .. }, cpu) =
                in_directory(root, || measure(root, shape, nodes, durable))?;
            latencies.sort_unstable();
            let [p50, p99] =
                [50, 99].map(|it| latencies[latencies.len() * it / 100].as_secs_f64() * 1e3);
            let rate = operations as f64 / elapsed.as_secs_f64();
            let cpu = cpu.as_secs_f64() * 1e6 / operations as f64;
            println!(
                "{name:40}{rate:7.0}/s{cpu:7.1} us of CPU each, p50 {p50:.3} ms, p99 {p99:.3} ms"
            );
            rows += 1;
        }
    }
    Ok(rows)
}

fn measure(
    root: &Path,
    shape: Shape,
    nodes: usize,
    durable: bool,
) -> io::Result<(Outcome, Duration)> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    // The client's sockets come last.
    let mut sockets: Vec<_> = (0..=nodes).map(|_| Vec::new()).collect();
    let peers = (0..nodes).flat_map(|from| (0..from).map(move |to| (from, to)));
    let clients = (0..(shape.consumers + shape.producers) * nodes).map(|it| (nodes, it % nodes));
    for (from, to) in peers.chain(clients) {
        let (near, far) = pair(&listener)?;
        sockets[from].push(near);
        sockets[to].push(far);
    }
    let own = Links::new(sockets.remove(nodes))?;
    let mut threads = Vec::new();
    for (index, sockets) in sockets.into_iter().enumerate() {
        let node = Node::create(&root.join(index.to_string()), shape.logs(), durable)?;
        let links = Links::new(sockets)?;
        threads.push(thread::spawn(move || node.serve(links, nodes - 1, shape.consumers)));
    }
    let outcome = client::run(own, shape, nodes);
    let cpu = threads.into_iter().map(|it| it.join().expect("no panic")).sum::<io::Result<_>>()?;
    let outcome = outcome?;
    (0..shape.logs()).try_for_each(|log| verify(root, nodes, log, &outcome.sent))?;
    Ok((outcome, cpu))
}

/// Checks that all replicas of the log are identical, and hold exactly the batches that were sent to it.
fn verify(root: &Path, nodes: usize, log: usize, sent: &[[usize; 3]]) -> io::Result<()> {
    let read = |node| fs::read(root.join(format!("{node}/{log}")));
    let (first, mut expected) = (read(0)?, Vec::new());
    let mut sent: Vec<_> = sent.iter().filter(|it| it[1] == log).collect();
    let mut stored: Vec<_> = frames(&first).collect();
    sent.sort_unstable();
    stored.sort_by_cached_key(|it| header(it));
    let mut intact = sent.len() == stored.len();
    for (header, frame) in sent.into_iter().zip(stored) {
        client::fill(&mut expected, *header);
        intact &= expected == frame;
    }
    for node in 1..nodes {
        intact &= read(node)? == first;
    }
    if intact {
        Ok(())
    } else {
        Err(io::Error::other(format!("a replica of log {log} differs from what was sent")))
    }
}
