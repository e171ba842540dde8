//! The state that all connections of one HTTP port share, whether it serves the admin API or the schema registry.

use std::sync::Arc;

use hyper::HeaderMap;
use prometheus_client::registry::Registry;
use tokio::runtime::Handle;

use super::problem::Problem;
use super::{Access, Memory, origin};
use crate::cluster::BrokerAccess;
use crate::service::Service;

#[derive(Debug, Clone)]
pub(crate) struct Front {
    pub(crate) service: Service,
    pub(crate) access: Arc<Access>,
    pub(crate) registry: Arc<Registry>,
    pub(crate) brokers: Option<Arc<BrokerAccess>>,
    /// The advertised host of the admin port. It is kept here because the cluster metadata lacks
    /// that of a dedicated controller.
    pub(crate) host: Option<Arc<str>>,
    /// Runs the `/v1` handlers. `None` runs them on the listener's runtime.
    pub(crate) api_runtime: Option<Handle>,
    pub(crate) memory: Memory,
    /// True if the port serves the schema registry instead of the admin API.
    pub(crate) is_registry: bool,
    pub(crate) link_tasks: Arc<super::links::tasks::Tasks>,
}

impl Front {
    pub(super) fn check_origin(&self, headers: &HeaderMap) -> Result<(), Problem> {
        origin::check(headers, &self.access.host_names, |name| self.is_own_host(name))
    }

    pub(super) fn is_own_host(&self, name: &str) -> bool {
        self.host.as_ref().is_some_and(|host| host.eq_ignore_ascii_case(name))
            || self.access.host_names.iter().any(|host| host.eq_ignore_ascii_case(name))
            || self.service.is_cluster_host(name)
    }
}
