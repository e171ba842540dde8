//! Admin requests for long-running cluster operations, and for the log directories of one broker.

use std::collections::BTreeMap;

use super::exchange::{Exchange, Whom};
use super::{Admin, Error};
use crate::controller::{ControllerReply, ControllerRequest, Refusal};
use crate::metadata::deleted::ALL_DELETED;
use crate::protocol::ErrorCode;
use crate::protocol::kafka::{
    AlterReplicaLogDir, AlterReplicaLogDirsRequest, DescribeLogDirsRequest, DescribeLogDirsResult,
    NamedPartitions, TopicPartitions,
};
use crate::types::HostPort;

const DESCRIBE_VERSION: i16 = 4;
const ALTER_VERSION: i16 = 2;

#[doc(hidden)]
impl Admin {
    pub async fn call_controller(
        &self,
        request: ControllerRequest,
    ) -> Result<ControllerReply, Error> {
        Ok(self.submit(request).await?.reply)
    }

    /// The log directories of `broker`, also with the replicas of deleted topics.
    pub async fn log_dirs(&self, broker: &HostPort) -> Result<Vec<DescribeLogDirsResult>, Error> {
        let (whom, mut exchange) =
            (Whom::Broker(broker.clone()), Exchange::new(self.cluster.clone()));
        let deleted = TopicPartitions { topic: ALL_DELETED.into(), partitions: Vec::new() };
        let mut dirs: Vec<DescribeLogDirsResult> = Vec::new();
        for topics in [None, Some(vec![deleted])] {
            let request = DescribeLogDirsRequest { topics };
            for dir in exchange
                .attempt(&whom, DESCRIBE_VERSION, &request, |it| it.error_code)
                .await?
                .results
            {
                match dirs.iter_mut().find(|it| it.log_dir == dir.log_dir) {
                    Some(known) => known.topics.extend(dir.topics),
                    None => dirs.push(dir),
                }
            }
        }
        Ok(dirs)
    }

    /// Moves replicas between the log directories of `broker`. Each move is `(directory, topic, partition)`. A replica
    /// that the broker does not host yet is later created in the given directory.
    pub async fn alter_log_dirs(
        &self,
        broker: &HostPort,
        moves: Vec<(&str, &str, i32)>,
    ) -> Result<(), Error> {
        let mut dirs: BTreeMap<&str, BTreeMap<&str, Vec<i32>>> = BTreeMap::new();
        for (path, topic, partition) in moves {
            dirs.entry(path).or_default().entry(topic).or_default().push(partition);
        }
        let topic = |(name, partitions): (&str, _)| NamedPartitions {
            name: name.to_owned().into(),
            partitions,
        };
        let dirs = dirs.into_iter().map(|(path, topics)| AlterReplicaLogDir {
            path: path.to_owned().into(),
            topics: topics.into_iter().map(topic).collect(),
        });
        let request = AlterReplicaLogDirsRequest { dirs: dirs.collect() };
        let mut exchange = Exchange::new(self.cluster.clone());
        let response =
            exchange.attempt(&Whom::Broker(broker.clone()), ALTER_VERSION, &request, |_| 0).await?;
        for topic in &response.results {
            for partition in &topic.partitions {
                let code = ErrorCode::from_code(partition.error_code);
                if !matches!(code, ErrorCode::None | ErrorCode::NotLeaderOrFollower) {
                    let (name, number) = (&topic.topic_name, partition.partition_index);
                    return Err(Refusal::new(code, format!("cannot move {name}-{number}")).into());
                }
            }
        }
        Ok(())
    }
}
