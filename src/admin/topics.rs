//! The routes under `/v1/topics` that take a body or a number.

use std::collections::BTreeMap;

use hyper::StatusCode;
use hyper::header::{HeaderValue, LOCATION};
use serde::Deserialize;

use super::call::{Answer, Call, json, no_content};
use super::problem::Problem;
use crate::controller::CreatableTopic;
use crate::protocol::ErrorCode;
use crate::types::{NodeId, TopicId};

/// The body of a creation.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct CreateTopicBody {
    name: String,
    /// Left out: the cluster's default.
    partition_count: Option<i32>,
    /// Left out: the cluster's default.
    replication_factor: Option<i16>,
    /// Partition to replicas, preferred leader first, instead of the two above.
    #[serde(default)]
    assignments: BTreeMap<i32, Vec<i32>>,
    #[serde(default)]
    configs: BTreeMap<String, String>,
    /// Checks everything and creates nothing.
    #[serde(default)]
    validate_only: bool,
}

impl CreateTopicBody {
    fn into_request(self) -> CreatableTopic {
        let replicas = |replicas: Vec<i32>| replicas.into_iter().map(NodeId).collect();
        CreatableTopic {
            name: self.name,
            // The service chooses it.
            topic_id: TopicId::ZERO,
            partition_count: self.partition_count.unwrap_or(-1),
            replication_factor: self.replication_factor.unwrap_or(-1),
            assignments: self.assignments.into_iter().map(|(p, r)| (p, replicas(r))).collect(),
            configs: self.configs.into_iter().map(|(key, value)| (key, Some(value))).collect(),
        }
    }
}

pub(super) async fn create(call: Call) -> Answer {
    let body: CreateTopicBody = call.body.json()?;
    let validate_only = body.validate_only;
    let created = call.node.create_topic(&call.context, body.into_request(), validate_only).await?;
    let mut response = json(&created);
    if !validate_only {
        *response.status_mut() = StatusCode::CREATED;
        // Topic names have no character that a header or a path would have to escape.
        if let Ok(location) = HeaderValue::from_str(&format!("/v1/topics/{}", created.name)) {
            response.headers_mut().insert(LOCATION, location);
        }
    }
    Ok(response)
}

pub(super) async fn delete(call: Call) -> Answer {
    call.body.require_empty()?;
    call.node.delete_topic(&call.context, &call.name).await?;
    Ok(no_content())
}

pub(super) async fn explain(call: Call) -> Answer {
    let partition = call.partition.parse().map_err(|_| {
        let detail = format!("{} has no partition {:?}", call.name, call.partition);
        Problem::not_found(ErrorCode::UnknownTopicOrPartition, detail)
    })?;
    Ok(json(&call.cluster.explain_partition(&call.context, &call.name, partition).await?))
}
