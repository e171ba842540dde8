//! The log directories of brokers, and moving replicas between those of one broker.
//!
//! The broker carries such a move out by itself, and continues it after a restart. The controller has no part in it.

use std::collections::BTreeMap;
use std::num::NonZeroU64;
use std::path::Path;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tokio::task::JoinSet;

use super::space::min_free;
use super::{ClusterService, Error, Result, find_partition, refused};
use crate::client::ClusterView;
use crate::controller::ConfigOperation;
use crate::metadata::config::MOVE_RATE;
use crate::metadata::deleted::is_hidden;
use crate::protocol::ErrorCode;
use crate::protocol::kafka::DescribeLogDirsResult;
use crate::service::{AclOperation, RequestContext, Resource};
use crate::types::tasks::boxed;
use crate::types::{ConfigResource, HostPort, NodeId};

const HIDDEN_TOPIC: &str = "(hidden topic)";

pub(super) struct BrokerDirs {
    pub(super) address: HostPort,
    pub(super) dirs: Vec<DescribeLogDirsResult>,
    /// The broker's `log.dirs.min.free`. `None` if it has the default, or was not requested.
    pub(super) min_free: Option<u64>,
}

#[derive(Debug, Serialize, JsonSchema)]
pub struct LogDirs {
    pub directories: Vec<LogDir>,
    /// The queued and running replica moves between the broker's log directories.
    pub moves: Vec<LogMove>,
}

#[derive(Debug, Serialize, JsonSchema)]
pub struct LogDir {
    pub path: String,
    pub offline: bool,
    pub replicas: usize,
    pub bytes: u64,
    /// The free space on the directory's file system.
    pub free_bytes: Option<u64>,
}

#[derive(Debug, Serialize, JsonSchema)]
pub struct LogMove {
    pub topic: String,
    pub partition: i32,
    pub from: String,
    pub to: String,
    pub bytes_left: u64,
}

#[derive(Debug, Serialize, JsonSchema)]
pub struct LogMoves {
    dry_run: bool,
    pub moves: Vec<LogMove>,
}

/// A request to move replicas to the log directory `to` of the same broker. Give `from`, `topic`, or both.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct LogMoveRequest {
    pub to: String,
    /// Moves only the replicas in this log directory.
    pub from: Option<String>,
    pub topic: Option<String>,
    pub partition: Option<i32>,
    /// The copy rate limit, in bytes per second or as a string such as `50MB`. It sets the broker's
    /// `replica.alter.log.dirs.io.max.bytes.per.second`, which stays set after the move.
    #[serde(default, deserialize_with = "crate::types::units::throttle")]
    #[schemars(extend("type" = ["integer", "string", "null"]))]
    pub throttle: Option<NonZeroU64>,
}

/// A replica, or the copy of it that a move is making.
pub(super) struct Log<'a> {
    pub(super) dir: &'a str,
    pub(super) topic: &'a str,
    pub(super) partition: i32,
    pub(super) size: u64,
    pub(super) is_copy: bool,
}

impl BrokerDirs {
    pub(super) fn logs(&self) -> impl Iterator<Item = Log<'_>> {
        let topics =
            self.dirs.iter().flat_map(|dir| dir.topics.iter().map(move |topic| (dir, topic)));
        topics.flat_map(|(dir, topic)| {
            topic.partitions.iter().map(|it| Log {
                dir: &dir.log_dir,
                topic: &topic.name,
                partition: it.partition_index,
                size: u64::try_from(it.partition_size).unwrap_or(0),
                is_copy: it.is_future_key,
            })
        })
    }

    pub(super) fn moves(&self) -> Vec<LogMove> {
        let copies = self.logs().filter(|it| it.is_copy);
        let copies: BTreeMap<_, _> = copies.map(|it| ((it.topic, it.partition), it)).collect();
        let moving = self.logs().filter(|it| !it.is_copy).filter_map(|log| {
            let copy = copies.get(&(log.topic, log.partition))?;
            Some(LogMove {
                bytes_left: log.size.saturating_sub(copy.size),
                ..log.moved_to(copy.dir)
            })
        });
        moving.collect()
    }
}

impl Log<'_> {
    fn moved_to(&self, dir: &str) -> LogMove {
        let (topic, from, to) = (self.topic.to_owned(), self.dir.to_owned(), dir.to_owned());
        LogMove { topic, partition: self.partition, from, to, bytes_left: self.size }
    }
}

impl ClusterService {
    /// Describes the log directories of every unfenced broker. Returns the answers, and the errors of the
    /// brokers that failed.
    pub(super) async fn all_log_dirs(
        &self,
        cluster: &ClusterView,
    ) -> Result<(BTreeMap<NodeId, BrokerDirs>, Vec<(NodeId, Error)>)> {
        let admin = self.source.admin().await?;
        // Inside a node, only the client knows the addresses on the inter-broker listener.
        let reachable = admin.refresh().await?;
        let mut asked = JoinSet::new();
        for broker in cluster.brokers.values().filter(|it| !it.fenced) {
            let known = reachable.brokers.get(&broker.node_id).unwrap_or(broker);
            let (admin, node, address) =
                (admin.clone(), broker.node_id, known.endpoints.client.clone());
            asked.spawn(boxed(async move {
                let answer = match admin.log_dirs(&address).await {
                    Ok(dirs) => {
                        Ok(BrokerDirs { address, dirs, min_free: min_free(&admin, node).await })
                    }
                    Err(error) => Err(error),
                };
                (node, answer)
            }));
        }
        let (mut found, mut failures) = (BTreeMap::new(), Vec::new());
        for (node, answer) in asked.join_all().await {
            match answer {
                Ok(broker) => drop(found.insert(node, broker)),
                Err(error) => failures.push((node, error)),
            }
        }
        Ok((found, failures))
    }

    async fn dirs_of(
        &self,
        context: &RequestContext,
        needed: AclOperation,
        node: NodeId,
    ) -> Result<BrokerDirs> {
        let admin = self.admin_for(context, needed, Resource::Cluster).await?;
        let address = match admin.refresh().await?.brokers.get(&node) {
            Some(broker) if broker.fenced => {
                return Err(refused(
                    ErrorCode::IneligibleReplica,
                    format!("broker {node} is down"),
                ));
            }
            Some(broker) => broker.endpoints.client.clone(),
            None => {
                let message = format!("there is no broker {node}; see `kontiki broker list`");
                return Err(refused(ErrorCode::BrokerIdNotRegistered, message));
            }
        };
        Ok(BrokerDirs { dirs: admin.log_dirs(&address).await?, address, min_free: None })
    }

    /// Hides the topic names in `moves` that the caller may not describe. The moves stay listed: as in Kafka, cluster
    /// permissions cover all replicas of a log directory.
    async fn masked(
        &self,
        context: &RequestContext,
        mut moves: Vec<LogMove>,
    ) -> Result<Vec<LogMove>> {
        if !moves.is_empty() && self.omitted_topics(context).await?.is_some() {
            let visible = self.visible_metadata(context).await?.topics;
            for hidden in moves
                .iter_mut()
                .filter(|it| !visible.contains_key(&it.topic) && !is_hidden(&it.topic))
            {
                HIDDEN_TOPIC.clone_into(&mut hidden.topic);
            }
        }
        Ok(moves)
    }

    pub async fn log_dirs(&self, context: &RequestContext, node: NodeId) -> Result<LogDirs> {
        let broker = self.dirs_of(context, AclOperation::Describe, node).await?;
        let directories = broker.dirs.iter().map(|dir| {
            let logs = || broker.logs().filter(|it| it.dir == &*dir.log_dir);
            LogDir {
                path: dir.log_dir.to_string(),
                offline: dir.error_code != 0,
                replicas: logs().filter(|it| !it.is_copy).count(),
                bytes: logs().map(|it| it.size).sum(),
                free_bytes: u64::try_from(dir.usable_bytes).ok(),
            }
        });
        let directories = directories.collect();
        Ok(LogDirs { directories, moves: Box::pin(self.masked(context, broker.moves())).await? })
    }

    pub async fn move_logs(
        &self,
        context: &RequestContext,
        node: NodeId,
        request: LogMoveRequest,
        dry_run: bool,
    ) -> Result<LogMoves> {
        let LogMoveRequest { to, from, topic, partition, throttle } = request;
        let mut broker = self.dirs_of(context, AclOperation::Alter, node).await?;
        broker.min_free = min_free(self.source.admin().await?, node).await;
        if topic.is_none() && (from.is_none() || partition.is_some()) {
            return Err(refused(
                ErrorCode::InvalidRequest,
                "name a topic, or the directory to empty",
            ));
        }
        if let Some(topic) = &topic {
            let topic = self.visible_topic(context, topic).await?;
            partition.map(|partition| find_partition(&topic, partition)).transpose()?;
        }
        let target = find_dir(node, &broker, &to)?;
        let source = from.map(|from| find_dir(node, &broker, &from)).transpose()?;
        if source.is_some_and(|source| source.log_dir == target.log_dir) {
            return Err(refused(
                ErrorCode::InvalidRequest,
                "the source and the target are the same directory",
            ));
        }
        let chosen = broker.logs().filter(|log| {
            !log.is_copy
                && log.dir != &*target.log_dir
                && source.is_none_or(|source| log.dir == &*source.log_dir)
                && topic.as_ref().is_none_or(|topic| log.topic == topic)
                && partition.is_none_or(|partition| log.partition == partition)
        });
        let moves: Vec<_> = chosen.map(|log| log.moved_to(&target.log_dir)).collect();
        let sizes = moves.iter().map(|it| ((&*it.topic, it.partition), it.bytes_left));
        broker.check_room(target, sizes.collect())?;
        if let Some(rate) = throttle {
            let admin =
                self.admin_for(context, AclOperation::AlterConfigs, Resource::Cluster).await?;
            let set = vec![(MOVE_RATE.to_owned(), ConfigOperation::Set(rate.to_string()))];
            admin.alter_configs(ConfigResource::Broker(node), set, dry_run).await?;
        }
        self.send_logs(context, &broker, moves, |it| &it.to, dry_run).await
    }

    /// Cancels a broker's moves between log directories. Each replica stays in its original directory.
    pub async fn cancel_log_moves(
        &self,
        context: &RequestContext,
        node: NodeId,
        dry_run: bool,
    ) -> Result<LogMoves> {
        let broker = self.dirs_of(context, AclOperation::Alter, node).await?;
        self.send_logs(context, &broker, broker.moves(), |it| &it.from, dry_run).await
    }

    async fn send_logs(
        &self,
        context: &RequestContext,
        broker: &BrokerDirs,
        moves: Vec<LogMove>,
        dir: fn(&LogMove) -> &str,
        dry_run: bool,
    ) -> Result<LogMoves> {
        if dry_run && !moves.is_empty() {
            self.check_access(context, AclOperation::Alter, Resource::Cluster).await?;
        }
        if !dry_run && !moves.is_empty() {
            let wanted: Vec<_> =
                moves.iter().map(|it| (dir(it), &*it.topic, it.partition)).collect();
            self.source.admin().await?.alter_log_dirs(&broker.address, wanted).await?;
        }
        Ok(LogMoves { dry_run, moves: Box::pin(self.masked(context, moves)).await? })
    }
}

/// The online log directory at `path`.
pub(super) fn find_dir<'a>(
    node: NodeId,
    broker: &'a BrokerDirs,
    path: &str,
) -> Result<&'a DescribeLogDirsResult> {
    let message = match broker.dirs.iter().find(|dir| Path::new(&*dir.log_dir) == Path::new(path)) {
        Some(dir) if dir.error_code == 0 => return Ok(dir),
        Some(_) => format!("log directory {path} of broker {node} is offline"),
        None => {
            let known: Vec<&str> = broker.dirs.iter().map(|dir| &*dir.log_dir).collect();
            format!("broker {node} has no log directory {path:?}; it has {}", known.join(", "))
        }
    };
    Err(refused(ErrorCode::InvalidRequest, message))
}
