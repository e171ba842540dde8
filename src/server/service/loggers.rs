//! The log levels of this node. A change lasts until the process ends.

use std::collections::BTreeMap;

use serde_json::json;

use super::{AclOperation, RequestContext, Resource, Service};
use crate::controller::Refusal;
use crate::logging;
use crate::protocol::ErrorCode;
use crate::security::audit::Change;

impl Service {
    /// The effective level of every logger: `OFF`, `ERROR`, `WARN`, `INFO`, `DEBUG` or `TRACE`.
    pub fn loggers(&self, context: &RequestContext) -> Result<BTreeMap<String, String>, Refusal> {
        self.authorize(context, AclOperation::DescribeConfigs, Resource::Cluster)?;
        logging::levels().map_err(refusal)
    }

    /// Changes this node's log levels, applying either all of `changes` or none. A level of `None`
    /// restores the logger's level at start-up.
    pub fn alter_loggers(
        &self,
        context: &RequestContext,
        changes: BTreeMap<String, Option<String>>,
        validate_only: bool,
    ) -> Result<(), Refusal> {
        let mut trail = self.trail(context, || {
            (!validate_only).then(|| {
                let node_id = self.node.quorum_status().node_id.to_string();
                Change::new("AlterLoggers", "Node", &node_id).with(json!({ "levels": changes }))
            })
        });
        let result = self
            .authorize(context, AclOperation::AlterConfigs, Resource::Cluster)
            .and_then(|()| logging::alter(&changes, validate_only).map_err(refusal));
        trail.finish(result.as_ref().err().map(|refusal| refusal.code));
        result
    }
}

fn refusal(error: logging::Error) -> Refusal {
    let code = match error {
        logging::Error::NotInstalled => ErrorCode::InvalidRequest,
        logging::Error::Invalid(_) => ErrorCode::InvalidConfig,
    };
    Refusal::new(code, error.to_string())
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use super::*;
    use crate::controller::{ControllerCall, ControllerReply};
    use crate::metadata::MetadataImage;
    use crate::net::BoxFuture;
    use crate::protocol::native::{ConfigView, QuorumStatus};
    use crate::service::{Authorizer, Node, Policy};
    use crate::types::ConfigResource;

    /// A test authorizer that denies one operation on the cluster. It is also a stub `Node` whose
    /// methods must not be called.
    #[derive(Debug)]
    struct Deny(AclOperation);

    impl Authorizer for Deny {
        fn allows(&self, _: &RequestContext, operation: AclOperation, on: Resource<'_>) -> bool {
            (operation, on) != (self.0, Resource::Cluster)
        }
    }

    impl Node for Deny {
        fn image(&self) -> Arc<MetadataImage> {
            unreachable!()
        }

        fn quorum_status(&self) -> QuorumStatus {
            unreachable!()
        }

        fn readiness(&self) -> Result<(), String> {
            unreachable!()
        }

        fn describe_configs(&self, _: &ConfigResource) -> Result<Vec<ConfigView>, Refusal> {
            unreachable!()
        }

        fn forward(
            &self,
            _: ControllerCall,
            _: Duration,
        ) -> BoxFuture<'_, Result<ControllerReply, Refusal>> {
            unreachable!()
        }
    }

    #[test]
    fn loggers_need_the_permissions_of_configs() {
        let without = |operation| {
            let deny = Arc::new(Deny(operation));
            Service::new(deny.clone(), Policy { authorizer: Some(deny), ..Policy::default() })
        };
        let (context, denied) =
            (&RequestContext::for_test(), ErrorCode::ClusterAuthorizationFailed);
        assert_eq!(
            without(AclOperation::DescribeConfigs).loggers(context).unwrap_err().code,
            denied
        );
        for dry_run in [false, true] {
            let service = without(AclOperation::AlterConfigs);
            let refusal = service.alter_loggers(context, BTreeMap::new(), dry_run).unwrap_err();
            assert_eq!(refusal.code, denied);
        }
    }
}
