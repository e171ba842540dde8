//! Reads raw batches and offsets from partition leaders, across all topics.
//!
//! Partitions are addressed by topic id, so a topic that is deleted and created again is never read as the old one.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use bytes::Bytes;
use futures_util::future::join_all;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::time::Instant;

use super::admin::only;
use super::error::retriable_cause;
use super::retry::{Retry, is_retriable};
use super::{Admin, ClusterView, Error};
use crate::protocol::ErrorCode;
use crate::protocol::native::{
    FetchEntry, FetchReply, FetchRequest, Kind, ListOffsetsReply, ListOffsetsRequest, OffsetQuery,
    PartitionError,
};
use crate::types::{HostPort, LeaderEpoch, Offset, TopicIdPartition};

/// How long to wait for a partition leader's response before the leaders are refreshed and the request is retried.
const ANSWER_MAX: Duration = Duration::from_secs(15);
const FETCH_SIZE: u32 = 4 << 20;
const FETCH_WAIT_MS: u32 = 500;
const NO_LEADER: &str = "the partition has no leader";

#[derive(Debug)]
pub enum LogRead {
    /// Whole batches below the high watermark; at least one.
    Batches(Bytes),
    /// The log can no longer be read from the requested offset, because it was trimmed or truncated.
    Discontinued,
    TopicDeleted,
}

#[derive(Debug, Default)]
struct Route {
    /// The partition's name as `TOPIC-PARTITION`, for error messages.
    name: String,
    leader: Option<HostPort>,
}

#[derive(Debug)]
pub struct LogReader {
    admin: Admin,
    routes: ArcSwap<BTreeMap<TopicIdPartition, Route>>,
    /// How long a request for a partition is retried before it fails.
    patience: ArcSwap<Duration>,
}

impl LogReader {
    /// The maximum number of bytes that [`LogReader::read`] returns, unless a single batch is larger.
    pub const READ_SIZE: usize = FETCH_SIZE as usize;

    /// Creates a reader that knows no partitions until [`LogReader::refresh`] is called.
    pub fn new(admin: &Admin) -> Self {
        let patience = ArcSwap::from_pointee(admin.cluster.deadline);
        Self { admin: admin.clone(), routes: ArcSwap::default(), patience }
    }

    /// Sets how long later calls retry a partition before they fail. The default is the client's deadline.
    pub fn set_patience(&self, patience: Duration) {
        self.patience.store(Arc::new(patience));
    }

    /// Reloads the leaders of all partitions from a node that can reach the active controller, and
    /// returns the cluster view.
    pub async fn refresh(&self) -> Result<ClusterView, Error> {
        self.admin.check_quorum().await?;
        let view = self.admin.describe_cluster().await?;
        let mut routes = BTreeMap::new();
        for topic in view.topics.values() {
            for it in &topic.partitions {
                let id = TopicIdPartition { topic_id: topic.topic_id, partition: it.partition };
                let leader = view.brokers.get(&it.leader).map(|it| it.endpoints.client.clone());
                routes
                    .insert(id, Route { name: format!("{}-{}", topic.name, it.partition), leader });
            }
        }
        self.routes.store(Arc::new(routes));
        Ok(view)
    }

    /// Looks up the offsets of `partitions`, querying all leaders concurrently. Partitions of
    /// deleted topics are omitted.
    pub async fn offsets(
        &self,
        partitions: &[TopicIdPartition],
        query: OffsetQuery,
    ) -> Result<BTreeMap<TopicIdPartition, Offset>, Error> {
        let found = self.each_offset(partitions, query).await?;
        found.into_iter().map(|(id, offset)| Ok((id, offset?))).collect()
    }

    /// As [`LogReader::offsets`], with a result for each partition.
    pub async fn each_offset(
        &self,
        partitions: &[TopicIdPartition],
        query: OffsetQuery,
    ) -> Result<BTreeMap<TopicIdPartition, Result<Offset, Error>>, Error> {
        let mut retry = self.retry();
        let mut offsets = BTreeMap::new();
        loop {
            let routes = self.routes.load_full();
            let mut failed = Vec::new();
            let mut by_leader: BTreeMap<&HostPort, Vec<TopicIdPartition>> = BTreeMap::new();
            for id in partitions.iter().filter(|id| !offsets.contains_key(*id)) {
                match routes.get(id).map(|route| &route.leader) {
                    Some(Some(leader)) => by_leader.entry(leader).or_default().push(*id),
                    Some(None) => failed.push((*id, NO_LEADER.to_owned())),
                    None => {}
                }
            }
            let answers = by_leader.iter().map(|(leader, ids)| async move {
                let entries = ids.iter().map(|id| (id.topic_id, id.partition, query)).collect();
                let request = ListOffsetsRequest { entries };
                self.call::<ListOffsetsReply>(leader, Kind::ClientListOffsets, &request).await
            });
            for (ids, answer) in by_leader.values().zip(join_all(answers).await) {
                let results = match answer? {
                    Ok((reply, _)) if reply.results.len() == ids.len() => reply.results,
                    Ok(_) => {
                        return Err(Error::Protocol("expected one result per partition".into()));
                    }
                    Err(cause) => {
                        failed.extend(ids.iter().map(|id| (*id, cause.clone())));
                        continue;
                    }
                };
                for (id, result) in ids.iter().zip(results) {
                    match result.map_err(retriable_reason) {
                        Ok(listed) => _ = offsets.insert(*id, Ok(listed.offset)),
                        Err(Ok(cause)) => failed.push((*id, cause)),
                        Err(Err(error)) => _ = offsets.insert(*id, Err(error)),
                    }
                }
            }
            if failed.is_empty() || !self.pause(&mut retry).await {
                offsets.extend(failed.iter().map(|(id, it)| (*id, Err(self.timed_out(*id, it)))));
                return Ok(offsets);
            }
        }
    }

    /// Reads batches from `offset`, which must be below the high watermark. `last_epoch` is the leader epoch of the
    /// preceding batch, if known.
    pub async fn read(
        &self,
        id: TopicIdPartition,
        offset: Offset,
        last_epoch: LeaderEpoch,
    ) -> Result<LogRead, Error> {
        self.fetch(id, offset, last_epoch, FETCH_SIZE).await
    }

    /// Reads a single batch: the one that contains `offset`, or else the next one.
    pub async fn read_one(&self, id: TopicIdPartition, offset: Offset) -> Result<LogRead, Error> {
        self.fetch(id, offset, LeaderEpoch::NONE, 1).await
    }

    async fn fetch(
        &self,
        id: TopicIdPartition,
        fetch_offset: Offset,
        last_fetched_epoch: LeaderEpoch,
        bytes_max: u32,
    ) -> Result<LogRead, Error> {
        let entry = FetchEntry {
            topic_id: id.topic_id,
            partition: id.partition,
            leader_epoch: LeaderEpoch::NONE,
            last_fetched_epoch,
            fetch_offset,
            bytes_max,
        };
        let request = FetchRequest {
            wait_ms: FETCH_WAIT_MS,
            bytes_min: 1,
            bytes_max,
            committed_only: false,
            entries: vec![entry],
        };
        let mut retry = self.retry();
        loop {
            let leader = self.routes.load().get(&id).map(|route| route.leader.clone());
            let answer = match leader {
                None => return Ok(LogRead::TopicDeleted),
                Some(None) => Err(NO_LEADER.to_owned()),
                Some(Some(leader)) => {
                    self.call::<FetchReply>(&leader, Kind::ClientFetch, &request).await?
                }
            };
            let cause = match answer {
                Err(cause) => cause,
                Ok((reply, batches)) => match only(reply.results)? {
                    Ok(fetched) if fetched.diverging.is_some() => return Ok(LogRead::Discontinued),
                    Ok(_) if !batches.is_empty() => return Ok(LogRead::Batches(batches)),
                    Ok(_) => format!("the leader returns nothing at offset {fetch_offset}"),
                    Err(error) if error.code == ErrorCode::OffsetOutOfRange => {
                        return Ok(LogRead::Discontinued);
                    }
                    Err(error) => retriable_reason(error)?,
                },
            };
            if !self.pause(&mut retry).await {
                return Err(self.timed_out(id, &cause));
            }
        }
    }

    /// Sends one request to `leader`. The outer error is permanent; the inner error describes a retriable failure.
    async fn call<R: DeserializeOwned>(
        &self,
        leader: &HostPort,
        kind: Kind,
        request: &impl Serialize,
    ) -> Result<Result<(R, Bytes), String>, Error> {
        let cluster = &self.admin.cluster;
        let within = ANSWER_MAX.min(cluster.deadline);
        match cluster.peers.call(leader, kind, request, Bytes::new(), within).await {
            Ok(answer) => Ok(Ok(answer)),
            Err(error) => retriable_cause(&error).map(Err),
        }
    }

    fn retry(&self) -> Retry {
        Retry::until(Instant::now() + **self.patience.load())
    }

    /// Backs off before a retry and refreshes the partition leaders. Returns false if the deadline has passed.
    async fn pause(&self, retry: &mut Retry) -> bool {
        let goes_on = retry.pause().await;
        if goes_on {
            // Without an answer, the next attempt uses the old leaders.
            let _ = self.refresh().await;
        }
        goes_on
    }

    fn timed_out(&self, id: TopicIdPartition, cause: &str) -> Error {
        let name = self.routes.load().get(&id).map(|it| it.name.clone()).unwrap_or_default();
        let (within, cause) = (**self.patience.load(), format!("{name}: {cause}"));
        Error::Deadline { what: "reading a partition", within, cause }
    }
}

fn retriable_reason(error: PartitionError) -> Result<String, Error> {
    let is_passing = is_retriable(error.code);
    let error = Error::from(error);
    if is_passing { Ok(error.to_string()) } else { Err(error) }
}
