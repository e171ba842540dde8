//! Limits on what clients may request, and the windows of client quotas.

use std::time::Duration;

use super::sizing;
use crate::config::keys::*;
use crate::config::{INT_MAX, Reader};
use crate::security::quota::{QuotaSettings, Windows};

/// Kafka's names for who serves consumers.
const RACK_SELECTOR: &str = "org.apache.kafka.common.replica.RackAwareReplicaSelector";
const LEADER_SELECTOR: &str = "org.apache.kafka.common.replica.LeaderSelector";

#[derive(Debug)]
pub(crate) struct RequestSettings {
    pub(crate) request_size_max: usize,
    /// The limit on the queued requests of all clients together, in bytes.
    pub(crate) requests_size_max: usize,
    pub(crate) connections_max: usize,
    pub(crate) connection_idle_max: Duration,
    pub(crate) fetch_bytes_max: usize,
    pub(crate) fetch_sessions_max: usize,
    /// Consumers read from a replica in their rack.
    pub(crate) nearest_replicas: bool,
    pub(crate) delete_topic_enable: bool,
    /// The most partitions in one DescribeTopicPartitions response.
    pub(crate) partitions_per_page_max: usize,
    pub(crate) quotas: QuotaSettings,
}

impl RequestSettings {
    pub(in crate::config) fn read(reader: &mut Reader<'_>) -> Self {
        let mut windows = |count, size| Windows {
            count: reader.clamped(count, 1, 1..=100_000),
            size: Duration::from_secs(reader.clamped(size, 1, 1..=86_400)),
        };
        let quotas = QuotaSettings {
            clients: windows(QUOTA_WINDOWS, QUOTA_WINDOW_SIZE),
            mutations: windows(MUTATION_WINDOWS, MUTATION_WINDOW_SIZE),
        };
        Self {
            request_size_max: reader.number(REQUEST_SIZE, 1024..=INT_MAX),
            requests_size_max: requests_size_max(reader),
            connections_max: reader.clamped(CONNECTIONS, 1, 1..=1_000_000),
            connection_idle_max: connection_idle_max(reader),
            fetch_bytes_max: reader.number(FETCH_BYTES, 1024..=INT_MAX),
            fetch_sessions_max: reader.clamped(FETCH_SESSIONS, 0, 0..=1_000_000),
            nearest_replicas: nearest_replicas(reader),
            delete_topic_enable: reader.boolean(DELETE_TOPICS),
            partitions_per_page_max: reader.number(PARTITIONS_PER_RESPONSE, 1..=INT_MAX),
            quotas,
        }
    }
}

/// A value of 0 or less selects the default limit, because Kafka also keeps its queue bounded at -1, by a count of
/// requests.
fn requests_size_max(reader: &mut Reader<'_>) -> usize {
    if reader.text(REQUESTS_SIZE).parse::<i64>().is_ok_and(|bytes| bytes <= 0) {
        let memory = reader.text(MEMORY).parse().unwrap_or(0);
        return usize::try_from(sizing::derived(REQUESTS_SIZE, memory)).unwrap_or(usize::MAX);
    }
    reader.clamped(REQUESTS_SIZE, 1, 1 << 20..=i64::from(u32::MAX))
}

/// A negative value means no limit, as in Kafka.
fn connection_idle_max(reader: &mut Reader<'_>) -> Duration {
    if reader.text(CONNECTIONS_IDLE).parse::<i64>().is_ok_and(i64::is_negative) {
        return Duration::from_millis(INT_MAX.unsigned_abs());
    }
    reader.duration(CONNECTIONS_IDLE)
}

fn nearest_replicas(reader: &mut Reader<'_>) -> bool {
    let selector = reader.text(REPLICA_SELECTOR);
    if !["", LEADER_SELECTOR, RACK_SELECTOR].contains(&selector) {
        let problem =
            format!("{REPLICA_SELECTOR}={selector}: expected {RACK_SELECTOR} or {LEADER_SELECTOR}");
        reader.problems.push(problem);
    }
    selector == RACK_SELECTOR
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Config;

    fn load(settings: &[(&str, &str)]) -> Result<QuotaSettings, String> {
        let settings = settings.iter().chain(&[("node.id", "1")]);
        let settings: Vec<_> = settings.map(|it| (it.0.to_owned(), it.1.to_owned())).collect();
        let config = Config::load(None, &settings).map_err(|it| it.to_string())?;
        Ok(config.requests.quotas)
    }

    #[test]
    fn quota_windows_are_read_and_must_be_positive() {
        assert_eq!(load(&[]), Ok(QuotaSettings::default()));
        let keys = [QUOTA_WINDOWS, QUOTA_WINDOW_SIZE, MUTATION_WINDOWS, MUTATION_WINDOW_SIZE];
        let read = load(&Vec::from_iter(keys.into_iter().zip(["2", "3", "4", "5"]))).unwrap();
        let read = [read.clients, read.mutations].map(|it| (it.count, it.size.as_secs()));
        assert_eq!(read, [(2, 3), (4, 5)]);
        for key in keys {
            assert!(load(&[(key, "0")]).unwrap_err().contains(key));
        }
    }
}
