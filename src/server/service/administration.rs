//! The admin operations that Kafka's tools may send to brokers and to controllers.

use std::fmt::Debug;
use std::ops::Deref;
use std::sync::Arc;

use super::{AclOperation, BrokerService, RequestContext, Service};
use crate::broker::Broker;
use crate::controller::Refusal;
use crate::metadata::config::ConfigEntry;
use crate::net::Identity;
use crate::protocol::ErrorCode;
use crate::security::acl::AclSettings;
use crate::types::ConfigResource;

/// What [`AdminService`] needs from a node, beyond [`super::Node`].
pub trait Administered: Debug + Send + Sync {
    fn identity(&self) -> &Identity;
    fn config_entries(&self, resource: &ConfigResource) -> Result<Vec<ConfigEntry>, Refusal>;
}

impl Administered for Broker {
    fn identity(&self) -> &Identity {
        Self::identity(self)
    }

    fn config_entries(&self, resource: &ConfigResource) -> Result<Vec<ConfigEntry>, Refusal> {
        Self::config_entries(self, resource)
    }
}

#[derive(Debug, Clone)]
pub struct AdminService {
    service: Service,
    administered: Arc<dyn Administered>,
}

impl AdminService {
    pub fn new(service: Service, administered: Arc<dyn Administered>) -> Self {
        Self { service, administered }
    }

    pub fn identity(&self) -> &Identity {
        self.administered.identity()
    }

    /// Like [`Service::describe_configs`], but each entry also has the config's type and synonyms.
    pub fn config_entries(
        &self,
        context: &RequestContext,
        resource: &ConfigResource,
    ) -> Result<Vec<ConfigEntry>, Refusal> {
        self.authorize_config(context, AclOperation::DescribeConfigs, resource)?;
        self.administered.config_entries(resource)
    }

    /// Checks that this controller may serve admin clients. Fails if it has no authorizer while the
    /// cluster has ACLs or a broker with an authorizer, because clients could then bypass
    /// authorization.
    pub(crate) fn admit_to_controller(&self) -> Result<(), Refusal> {
        if self.policy.acl_guard.is_none() {
            return Ok(());
        }
        let image = self.node.image();
        let mut brokers = image.brokers.values().map(|broker| &broker.registration);
        let reason = match brokers.find(|it| AclSettings::fingerprint_of(it).is_some()) {
            Some(broker) => format!("broker {} has an authorizer", broker.node_id),
            None if !image.acls().is_empty() => "the cluster has ACLs".to_owned(),
            None => return Ok(()),
        };
        let class = AclSettings::STANDARD_CLASS;
        let message =
            format!("{reason}, but this node has no authorizer; set authorizer.class.name={class}");
        Err(Refusal::new(ErrorCode::ClusterAuthorizationFailed, message))
    }
}

impl Deref for AdminService {
    type Target = Service;

    fn deref(&self) -> &Service {
        &self.service
    }
}

impl BrokerService {
    pub(crate) fn admin_service(&self) -> AdminService {
        AdminService::new(self.service.clone(), self.broker.clone())
    }
}
