//! What the admin port and the controller listeners serve on a dedicated controller, which runs no broker.

use std::sync::Arc;
use std::time::Duration;

use crate::controller::{ControllerCall, ControllerReply, Refusal};
use crate::metadata::MetadataImage;
use crate::metadata::config::{ConfigEntry, StaticConfig};
use crate::net::{BoxFuture, Identity, Peers};
use crate::protocol::ErrorCode;
use crate::protocol::native::{ConfigView, QuorumStatus};
use crate::quorum::Quorum;
use crate::security::acl::AclGuard;
use crate::service::Administered;
use crate::types::ConfigResource;
use crate::{admin, broker};

#[derive(Debug)]
pub(super) struct DedicatedController {
    pub(super) identity: Arc<Identity>,
    pub(super) quorum: Quorum,
    pub(super) peers: Peers,
    pub(super) statics: StaticConfig,
    pub(super) acl_guard: Option<Arc<AclGuard>>,
}

impl admin::Node for DedicatedController {
    fn image(&self) -> Arc<MetadataImage> {
        self.quorum.image()
    }

    fn quorum_status(&self) -> QuorumStatus {
        self.quorum.status()
    }

    fn readiness(&self) -> Result<(), String> {
        self.quorum.readiness()
    }

    fn describe_configs(&self, resource: &ConfigResource) -> Result<Vec<ConfigView>, Refusal> {
        Ok(self.config_entries(resource)?.into_iter().map(ConfigEntry::into_view).collect())
    }

    fn forward(
        &self,
        call: ControllerCall,
        timeout: Duration,
    ) -> BoxFuture<'_, Result<ControllerReply, Refusal>> {
        Box::pin(async move {
            if let Some(guard) = &self.acl_guard {
                let admitted = super::acl_guard::admit_change(guard, &self.quorum, timeout).await;
                admitted.map_err(|error| {
                    Refusal::new(ErrorCode::RequestTimedOut, error.to_string())
                })??;
            }
            let submitted = self.quorum.submit(call, timeout).await;
            let reply = submitted
                .map_err(|error| Refusal::new(ErrorCode::RequestTimedOut, error.to_string()))??;
            broker::wait_until_visible(self.peers.clone(), self.quorum.images(), &reply).await;
            Ok(reply)
        })
    }
}

impl Administered for DedicatedController {
    fn identity(&self) -> &Identity {
        &self.identity
    }

    fn config_entries(&self, resource: &ConfigResource) -> Result<Vec<ConfigEntry>, Refusal> {
        let (image, me) = (self.quorum.image(), self.identity.node_id);
        match resource {
            ConfigResource::Topic(name) if image.topic(name).is_none() => {
                let message = format!("topic {name} does not exist");
                Err(Refusal::new(ErrorCode::UnknownTopicOrPartition, message))
            }
            ConfigResource::Broker(node_id) if *node_id != me => {
                let message = format!("ask broker {node_id} itself; this is controller {me}");
                Err(Refusal::new(ErrorCode::InvalidRequest, message))
            }
            _ => {
                // The defaults of topics are in the brokers' files.
                let broker = match resource {
                    ConfigResource::Broker(_) => None,
                    _ => image.brokers.values().min_by_key(|broker| broker.fenced),
                };
                let (node_id, statics) = match broker.map(|broker| &broker.registration) {
                    Some(broker) => (broker.node_id, broker.static_config()),
                    None => (me, self.statics.clone()),
                };
                Ok(image.config_entries(resource, node_id, &statics))
            }
        }
    }
}
