//! [`Call`], the argument that every HTTP handler of the admin API receives.

use std::sync::Arc;

use bytes::Bytes;
use http_body_util::Full;
use hyper::Response;
use prometheus_client::registry::Registry;

use super::Access;
use super::problem::Problem;
use crate::cluster::ClusterService;
use crate::protocol::ErrorCode;
use crate::service::logins::LoginToken;
use crate::service::{RequestContext, Service};
use crate::types::NodeId;

pub(super) type Answer = Result<Response<Full<Bytes>>, Problem>;

/// One decoded HTTP request to the admin API, with the services that can answer it.
pub(super) struct Call {
    pub(super) node: Service,
    pub(super) cluster: ClusterService,
    pub(super) registry: Arc<Registry>,
    pub(super) context: RequestContext,
    pub(super) link_tasks: Arc<super::links::tasks::Tasks>,
    pub(super) access: Arc<Access>,
    /// The token of the caller's console login, if it has one.
    pub(super) login_token: Option<LoginToken>,
    /// Whether the connection may carry passwords.
    pub(super) takes_passwords: bool,
    /// Whether the `Accept` header names OpenMetrics.
    pub(super) accepts_openmetrics: bool,
    /// The first path parameter, such as a topic, group or broker. Empty if the route has none.
    pub(super) name: String,
    /// The second path parameter, such as a partition index, a schema version or
    /// the id of a link task.
    pub(super) partition: String,
}

impl Call {
    pub(super) fn partition(&self) -> Result<i32, Problem> {
        self.partition.parse().map_err(|_| {
            let detail = format!("{} has no partition {:?}", self.name, self.partition);
            Problem::not_found(ErrorCode::UnknownTopicOrPartition, detail)
        })
    }

    pub(super) fn node_id(&self) -> Result<NodeId, Problem> {
        self.name.parse().map(NodeId).map_err(|_| {
            let detail = format!("there is no node {:?}", self.name);
            Problem::not_found(ErrorCode::BrokerIdNotRegistered, detail)
        })
    }
}
