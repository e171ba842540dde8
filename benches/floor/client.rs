//! The producers and consumers of the minimal replicated log, all in one thread.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::io;
use std::time::{Duration, Instant};

use crate::wire::{HEADER, Links, frames, header};

const LENGTH: Duration = Duration::from_secs(2);
const RECORD: usize = 1000;
/// The size in bytes of a transaction state record or a transaction marker.
const CONTROL: usize = 100;
/// The maximum number of operations in flight, so that blocking writes fit into the socket buffers
/// after a stall.
const WINDOW: usize = 500;

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Load {
    /// A fixed rate in records per second, and the number of records sent together. Latency counts
    /// from when a record was due.
    Rate(u32, usize),
    OneAtATime,
    /// Each operation is a transaction of four replicated steps in sequence: a transaction state record, ten data
    /// records, another state record, and the commit markers.
    Transactions,
}

#[derive(Clone, Copy)]
pub(crate) struct Shape {
    pub(crate) partitions: usize,
    pub(crate) producers: usize,
    pub(crate) consumers: usize,
    pub(crate) load: Load,
}

impl Shape {
    /// Returns the number of logs in the benchmark: one per partition, plus a transaction state log per transactional
    /// producer.
    pub(crate) fn logs(self) -> usize {
        self.partitions + if self.load == Load::Transactions { self.producers } else { 0 }
    }
}

struct Operation {
    due: Instant,
    producer: usize,
    step: usize,
    awaited: usize,
}

#[derive(Default)]
pub(crate) struct Outcome {
    pub(crate) operations: usize,
    pub(crate) elapsed: Duration,
    pub(crate) latencies: Vec<Duration>,
    /// The header (size, partition, operation id) of every batch that was sent, for verifying the logs afterwards.
    pub(crate) sent: Vec<[usize; 3]>,
}

/// Overwrites `frame` with the batch for `header`, whose payload is derived from the header.
pub(crate) fn fill(frame: &mut Vec<u8>, header: [usize; 3]) {
    header.map(usize::to_ne_bytes).as_flattened().clone_into(frame);
    frame.resize(header[0], header[2].to_le_bytes()[0] | 1);
}

/// The payload size and partition of each batch to send in the current step of `operation`, such as one phase of a
/// transaction. Empty after the last step.
fn batches(shape: Shape, id: usize, operation: &Operation) -> Vec<(usize, usize)> {
    let partition = |record: usize| {
        let mut hasher = DefaultHasher::new();
        (id, record).hash(&mut hasher);
        (hasher.finish() >> 32) as usize % shape.partitions
    };
    match (shape.load, operation.step) {
        (Load::Transactions, 0 | 2) => vec![(CONTROL, shape.partitions + operation.producer)],
        (Load::Transactions, step @ (1 | 3)) => {
            let mut chosen: [usize; 10] = std::array::from_fn(partition);
            chosen.sort_unstable();
            let size = |records| if step == 1 { records * RECORD } else { CONTROL };
            chosen.chunk_by(usize::eq).map(|it| (size(it.len()), it[0])).collect()
        }
        (_, 0) => vec![(RECORD, partition(0))],
        _ => Vec::new(),
    }
}

/// Runs the workload against the nodes. `links` has a connection to every node for each consumer,
/// then for each producer.
pub(crate) fn run(mut links: Links, shape: Shape, nodes: usize) -> io::Result<Outcome> {
    let (mut buffer, mut frame, mut outcome) = (vec![1; 1 << 18], Vec::new(), Outcome::default());
    let (mut operations, mut ready) = (Vec::new(), Vec::new());
    let mut idle: Vec<_> = (0..shape.producers).collect();
    let start = Instant::now();
    let (end, mut due) = (start + LENGTH, start);
    while due < end || outcome.operations < operations.len() {
        let (now, known) = (Instant::now(), operations.len());
        let begin = |due, producer| Operation { due, producer, step: 0, awaited: 0 };
        let mut timeout = None;
        if let Load::Rate(rate, together) = shape.load {
            let gap = Duration::from_secs(1) / rate;
            while due < end && operations.len() - outcome.operations < WINDOW {
                timeout = (due + gap.mul_f64((together - 1) as f64)).checked_duration_since(now);
                if timeout.is_some() {
                    break;
                }
                for _ in 0..together {
                    operations.push(begin(due, operations.len() % shape.producers));
                    due += gap;
                }
            }
        } else if due < end {
            operations.extend(idle.drain(..).map(|producer| begin(now, producer)));
            due = now;
        }
        ready.extend((known..operations.len()).map(|id| (id, batches(shape, id, &operations[id]))));
        for (id, batches) in ready.drain(..) {
            operations[id].awaited = batches.len() * (1 + shape.consumers);
            for (size, partition) in batches {
                fill(&mut frame, [HEADER + size, partition, id]);
                outcome.sent.push(header(&frame));
                links.send(
                    (shape.consumers + operations[id].producer) * nodes + partition % nodes,
                    &frame,
                );
            }
        }
        links.flush()?;
        for link in links.epoll.wait(timeout)? {
            let bytes = links.read(link, &mut buffer)?.ok_or(io::ErrorKind::UnexpectedEof)?;
            if link < shape.consumers * nodes {
                links.acknowledge(link, 0);
            }
            for [size, _, id] in frames(bytes).map(header) {
                let operation = &mut operations[id];
                if size > HEADER {
                    outcome.latencies.push(operation.due.elapsed());
                }
                operation.awaited -= 1;
                if operation.awaited > 0 {
                    continue;
                }
                operation.step += 1;
                let next = batches(shape, id, operation);
                if next.is_empty() {
                    outcome.operations += 1;
                    idle.push(operation.producer);
                    outcome
                        .latencies
                        .extend((shape.consumers == 0).then(|| operation.due.elapsed()));
                } else {
                    ready.push((id, next));
                }
            }
        }
    }
    outcome.elapsed = start.elapsed();
    Ok(outcome)
}
