//! The views of clients, made by adding up the reports of all brokers.

use std::collections::BTreeMap;
use std::sync::Arc;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::broker::usage::entry::{ClientKey, ClientReport, Count, TopicTraffic, remember};
use crate::broker::usage::{Measure, id_pattern};
use crate::types::{NodeId, TimestampMs, TopicId};

/// The rate by which clients are sorted, highest first.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum ClientOrder {
    /// The sum of the bytes in and out.
    #[default]
    Bytes,
    BytesIn,
    BytesOut,
    Requests,
    Errors,
    NewProducers,
    NewConnections,
}

#[derive(Debug, Clone, Default, Deserialize, JsonSchema)]
pub struct ClientFilter {
    /// Only the clients that have written or read this topic. Their byte rates and totals are then those of the topic.
    pub topic: Option<String>,
    /// Only the clients of this user, with or without `User:`.
    pub user: Option<String>,
    /// Only the clients with this user, client id or address.
    pub name: Option<String>,
    #[serde(default)]
    pub sort: ClientOrder,
}

/// A counter, summed over the brokers.
#[derive(Debug, Clone, Copy, Serialize, JsonSchema)]
#[schemars(rename = "ClientCounter")]
pub struct Counter {
    /// Since each broker first saw the client. A broker forgets its clients when it restarts.
    pub total: u64,
    /// The average of the last minute.
    pub per_second: f64,
}

impl From<Measure> for Counter {
    fn from(it: Measure) -> Self {
        Self { total: it.total, per_second: it.milli_rate as f64 / 1000.0 }
    }
}

/// The connections with the same principal, client id pattern, address, listener and software.
#[derive(Debug, Serialize, JsonSchema)]
pub struct ClientView {
    /// `(no login)` for failed logins. `(other)` for the clients that found no room in a broker's table.
    pub principal: Arc<str>,
    /// The client id, with `*` in place of UUIDs and trailing digits. `(other)` for the principal's clients that found no room.
    pub client_id: String,
    /// The client id of a recent connection, as it was sent.
    pub latest_client_id: String,
    pub address: String,
    pub listener: String,
    /// `unknown` if the client does not say.
    pub software: String,
    pub software_version: String,
    /// The brokers that have seen the client.
    pub brokers: Vec<NodeId>,
    /// The open connections.
    pub connections: u64,
    pub last_seen_ms: TimestampMs,
    /// The bytes of appended record batches.
    pub bytes_in: Counter,
    /// The bytes of fetched record batches.
    pub bytes_out: Counter,
    pub requests: Counter,
    /// The responses with an error code, and the refused connections.
    pub errors: Counter,
    /// The producer ids that began to write. A producer counts once for each broker that it writes to.
    pub new_producers: Counter,
    pub new_connections: Counter,
    /// The time for which quotas held the connections.
    pub throttled_ms: Counter,
    pub last_error: Option<ClientError>,
    /// The values of `acks` with which it has produced.
    pub acks: Vec<i16>,
    /// The oldest version of Kafka's Produce request that it has sent.
    pub oldest_produce_version: Option<i16>,
    pub oldest_fetch_version: Option<i16>,
    /// The latest eight.
    pub groups: Vec<String>,
    /// The latest eight.
    pub transactional_ids: Vec<String>,
    /// The busiest first.
    pub topics: Vec<ClientTopic>,
    /// True if a broker had no room to count further topics.
    pub has_more_topics: bool,
}

#[derive(Debug, Serialize, JsonSchema)]
pub struct ClientError {
    pub time_ms: TimestampMs,
    /// The name of the request, or `login`.
    pub request: String,
    pub version: Option<i16>,
    pub error: String,
}

#[derive(Debug, Serialize, JsonSchema)]
pub struct ClientTopic {
    pub name: Arc<str>,
    pub bytes_in: Counter,
    pub bytes_out: Counter,
    pub last_write_ms: Option<TimestampMs>,
    pub last_read_ms: Option<TimestampMs>,
}

/// Adds up the reports on each client.
#[derive(Debug, Default)]
pub struct ClientSums(BTreeMap<ClientKey, (Vec<NodeId>, ClientReport)>);

impl ClientSums {
    pub fn add(&mut self, broker: NodeId, reports: Vec<ClientReport>) {
        for mut report in reports {
            let (brokers, sum) = self.0.entry(std::mem::take(&mut report.key)).or_default();
            brokers.push(broker);
            if report.last_seen_ms >= sum.last_seen_ms {
                (sum.last_seen_ms, sum.latest_id) = (report.last_seen_ms, report.latest_id);
            }
            sum.connections += report.connections;
            sum.measures.iter_mut().zip(report.measures).for_each(|(sum, it)| *sum += it);
            sum.last_error = sum.last_error.take().max(report.last_error);
            let (habits, more) = (&mut sum.habits, report.habits);
            habits.acks.iter_mut().zip(more.acks).for_each(|(sum, it)| *sum |= it);
            for (oldest, version) in habits.oldest_versions.iter_mut().zip(more.oldest_versions) {
                *oldest = oldest.iter().copied().chain(version).min();
            }
            more.groups.iter().for_each(|it| remember(&mut habits.groups, it));
            more.transactional_ids
                .iter()
                .for_each(|it| remember(&mut habits.transactional_ids, it));
            sum.topics.append(&mut report.topics);
            sum.has_more_topics |= report.has_more_topics;
        }
    }

    /// The clients that pass `filter`, in its order. Only the topics in `names` are shown.
    pub fn into_views(
        self,
        names: &BTreeMap<TopicId, Arc<str>>,
        filter: &ClientFilter,
    ) -> Vec<ClientView> {
        let pattern = filter.name.as_deref().map(id_pattern);
        let mut views = Vec::new();
        for (key, (brokers, sum)) in self.0 {
            let is_user = |name: &String| {
                *key.principal == **name || key.principal.strip_prefix("User:") == Some(name)
            };
            let is_named = |name| {
                is_user(name) || key.address == *name || pattern.as_ref() == Some(&key.client_id)
            };
            if !filter.user.as_ref().is_none_or(is_user)
                || !filter.name.as_ref().is_none_or(is_named)
            {
                continue;
            }
            let mut view = ClientView::new(key, brokers, sum, names);
            if let Some(name) = &filter.topic {
                view.topics.retain(|it| *it.name == **name);
                let Some(topic) = view.topics.first() else { continue };
                (view.bytes_in, view.bytes_out) = (topic.bytes_in, topic.bytes_out);
            }
            views.push(view);
        }
        let rank = |it: &ClientView| match filter.sort {
            ClientOrder::Bytes => rank(&[it.bytes_in, it.bytes_out]),
            ClientOrder::BytesIn => rank(&[it.bytes_in]),
            ClientOrder::BytesOut => rank(&[it.bytes_out]),
            ClientOrder::Requests => rank(&[it.requests]),
            ClientOrder::Errors => rank(&[it.errors]),
            ClientOrder::NewProducers => rank(&[it.new_producers]),
            ClientOrder::NewConnections => rank(&[it.new_connections]),
        };
        views.sort_by_cached_key(rank);
        views
    }
}

/// A key that sorts by the sum of the rates, then by that of the totals, highest first.
fn rank(counters: &[Counter]) -> impl Ord + use<> {
    let (rate, total) =
        counters.iter().fold((0.0, 0), |sum, it| (sum.0 + it.per_second, sum.1 + it.total));
    // The bits of a positive number have its order.
    std::cmp::Reverse((f64::to_bits(rate), total))
}

impl ClientView {
    fn new(
        key: ClientKey,
        mut brokers: Vec<NodeId>,
        sum: ClientReport,
        names: &BTreeMap<TopicId, Arc<str>>,
    ) -> Self {
        let mut by_name = BTreeMap::<&Arc<str>, TopicTraffic>::new();
        for (name, traffic) in sum.topics.iter().filter_map(|(id, it)| Some((names.get(id)?, it))) {
            let topic = by_name.entry(name).or_default();
            for direction in 0..2 {
                topic.bytes[direction] += traffic.bytes[direction];
                topic.last_ms[direction] = topic.last_ms[direction].max(traffic.last_ms[direction]);
            }
        }
        let mut topics = Vec::from_iter(by_name.into_iter().map(|(name, it)| ClientTopic {
            name: name.clone(),
            bytes_in: it.bytes[0].into(),
            bytes_out: it.bytes[1].into(),
            last_write_ms: it.last_ms[0],
            last_read_ms: it.last_ms[1],
        }));
        topics.sort_by_key(|it| rank(&[it.bytes_in, it.bytes_out]));
        brokers.sort_unstable();
        let counter = |count: Count| Counter::from(sum.measures[count as usize]);
        Self {
            principal: key.principal,
            client_id: key.client_id,
            address: key.address,
            listener: key.listener,
            software: key.software,
            software_version: key.software_version,
            brokers,
            connections: sum.connections,
            last_seen_ms: sum.last_seen_ms,
            bytes_in: counter(Count::BytesIn),
            bytes_out: counter(Count::BytesOut),
            requests: counter(Count::Requests),
            errors: counter(Count::Errors),
            new_producers: counter(Count::NewProducers),
            new_connections: counter(Count::NewConnections),
            throttled_ms: counter(Count::ThrottledMs),
            latest_client_id: sum.latest_id,
            last_error: sum.last_error.map(|it| ClientError {
                time_ms: it.at_ms,
                request: it.request,
                version: it.version,
                error: it.error,
            }),
            acks: (-1..)
                .zip(sum.habits.acks)
                .filter_map(|(acks, is_used)| is_used.then_some(acks))
                .collect(),
            oldest_produce_version: sum.habits.oldest_versions[0],
            oldest_fetch_version: sum.habits.oldest_versions[1],
            groups: sum.habits.groups,
            transactional_ids: sum.habits.transactional_ids,
            topics,
            has_more_topics: sum.has_more_topics,
        }
    }
}
