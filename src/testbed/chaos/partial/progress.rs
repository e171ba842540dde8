//! The Progress check: every partition takes writes steadily while one node is faulty.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::chaos::probe::Probe;
use crate::client::{NewTopic, Security};
use crate::protocol::ErrorCode;
use crate::types::tasks::boxed;
use crate::types::{HostPort, time};

const INTERVAL: Duration = Duration::from_millis(400);
/// Writes are steady if the last `STEADY` had no gap longer than `GAP_MAX`.
pub(super) const STEADY: Duration = Duration::from_secs(4);
const GAP_MAX: Duration = Duration::from_millis(2500);
/// The shortest gap between writes that counts as a disturbance in the reported recovery time.
const GAP_MIN: Duration = Duration::from_secs(1);

/// Tasks that send probe writes to every replica of each partition, so that a new leader is found at once.
/// Dropping this value stops them.
#[derive(Debug)]
pub(super) struct Writers {
    partitions: Vec<(String, Arc<Mutex<Writes>>)>,
    _tasks: JoinSet<()>,
}

impl Writers {
    pub(super) fn start(
        topic: &NewTopic,
        brokers: &BTreeMap<i32, HostPort>,
        security: &Security,
    ) -> Self {
        let (mut partitions, mut tasks) = (Vec::new(), JoinSet::new());
        for (&index, replicas) in &topic.assignments {
            let writes = Arc::new(Mutex::new(Writes::default()));
            for id in replicas.iter().map(|it| it.0) {
                let mut probe = Probe::new(&brokers[&id], security, &topic.name, index);
                let writes = writes.clone();
                tasks.spawn(boxed(async move {
                    loop {
                        match probe.write().await {
                            Ok(it) => writes.lock().acknowledged.push((time::now(), it.latency)),
                            Err(code) => _ = writes.lock().errors.insert(id, code),
                        }
                        sleep(INTERVAL).await;
                    }
                }));
            }
            partitions.push((format!("{}/{index}", topic.name), writes));
        }
        Self { partitions, _tasks: tasks }
    }

    pub(super) fn have_all_written(&self) -> bool {
        self.partitions.iter().all(|(_, writes)| !writes.lock().acknowledged.is_empty())
    }

    /// Returns a message for each partition whose writes are not steady, or whose median latency is at least
    /// `slow`.
    pub(super) fn problems(&self, slow: Duration) -> Vec<String> {
        let problems = self.partitions.iter().filter_map(|(name, writes)| {
            Some(format!("{name} {}", writes.lock().problem(time::now(), slow)?))
        });
        problems.collect()
    }

    /// Returns the time from `began` to the end of the last gap in the writes or the last slow write.
    pub(super) fn disturbed_for(&self, began: Instant, slow: Duration) -> Duration {
        let ends = self.partitions.iter().filter_map(|(_, it)| it.lock().last_disturbance(slow));
        ends.max().map_or(Duration::ZERO, |end| end.saturating_duration_since(began))
    }
}

#[derive(Debug, Default)]
struct Writes {
    /// The time and latency of each acknowledged write, oldest first.
    acknowledged: Vec<(Instant, Duration)>,
    /// The last error from each broker.
    errors: BTreeMap<i32, ErrorCode>,
}

impl Writes {
    fn problem(&self, now: Instant, slow: Duration) -> Option<String> {
        let (mut later, mut latencies) = (now, Vec::new());
        for &(at, latency) in self.acknowledged.iter().rev() {
            if later - at > GAP_MAX {
                break;
            }
            latencies.push(latency);
            if now - at >= STEADY {
                latencies.sort_unstable();
                let median = latencies[latencies.len() / 2];
                return (median >= slow).then(|| format!("has a median latency of {median:.0?}"));
            }
            later = at;
        }
        let errors = self.errors.iter().map(|(id, code)| format!("node {id}: {}", code.name()));
        let state = if latencies.is_empty() { "no writes" } else { "writes only at times" };
        Some(format!("takes {state} ({})", errors.collect::<Vec<_>>().join(", ")))
    }

    fn last_disturbance(&self, slow: Duration) -> Option<Instant> {
        let mut pairs = self.acknowledged.windows(2);
        pairs.rfind(|it| it[1].0 - it[0].0 > GAP_MIN || it[1].1 >= slow).map(|it| it[1].0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_steady_and_fast_writes_are_progress() {
        let began = time::now();
        let problem = |seconds: &[u64], latency_ms| {
            let write =
                |it: &u64| (began + Duration::from_secs(*it), Duration::from_millis(latency_ms));
            let writes =
                Writes { acknowledged: seconds.iter().map(write).collect(), ..Writes::default() };
            writes.problem(began + Duration::from_secs(10), Duration::from_millis(400))
        };
        assert_eq!(problem(&[0, 6, 7, 8, 9], 5), None);
        assert!(problem(&[], 5).unwrap().contains("no writes"));
        assert!(problem(&[0, 1, 2, 3, 4, 5, 6], 5).unwrap().contains("no writes"));
        assert!(problem(&[4, 5, 9, 10], 5).unwrap().contains("only at times"));
        assert!(problem(&[6, 7, 8, 9], 600).unwrap().contains("600ms"));
    }
}
