//! The [`Authorizer`] of a node with `authorizer.class.name`.
//!
//! Invariant: ACLs that a node finds on its disk decide nothing until it has caught up with the active controller.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::revocation::OUTDATED;
use super::{AclOperation, Authorizer, RequestContext, Resource, Service};
use crate::controller::Refusal;
use crate::metadata::MetadataImage;
use crate::metadata::security::Authorization;
use crate::protocol::ErrorCode;
use crate::security::acl::{Access, AclFollower, AclSettings, Members};

/// How long a new client connection waits for a starting node to load its ACLs, before it is refused so that the
/// client tries another node.
const LOAD_WAIT: Duration = Duration::from_secs(2);
const LOAD_POLL: Duration = Duration::from_millis(20);

#[derive(Debug)]
pub struct StandardAuthorizer {
    settings: AclSettings,
    acls: OnceLock<AclFollower>,
}

impl StandardAuthorizer {
    /// Creates an authorizer that allows only super users until [`StandardAuthorizer::follow`] is called.
    pub fn new(settings: AclSettings) -> Arc<Self> {
        Arc::new(Self { settings, acls: OnceLock::new() })
    }

    pub fn settings(&self) -> &AclSettings {
        &self.settings
    }

    fn is_super_user(&self, context: &RequestContext) -> bool {
        self.settings.is_super_user(context.principal().as_str())
    }

    /// Starts to enforce the ACLs in `images`. Call this only after the node's metadata has caught up with the
    /// active controller.
    pub fn follow(&self, images: watch::Receiver<Arc<MetadataImage>>) {
        self.acls.get_or_init(|| AclFollower::new(images));
    }
}

impl Authorizer for StandardAuthorizer {
    fn allows(
        &self,
        context: &RequestContext,
        operation: AclOperation,
        resource: Resource<'_>,
    ) -> bool {
        let Some(acls) = self.acls.get() else { return self.is_super_user(context) };
        let (principal, address) = (context.principal().as_str(), Some(context.address()));
        let (resource_type, name) = resource.type_and_name();
        acls.read_for(principal, context.cached_groups(), |index, inherited| {
            let access = Access { principal, inherited, address, operation, resource_type };
            match name {
                Some(name) => index.decide(&self.settings, access, name).is_allowed(),
                None => index.allows_any(&self.settings, access),
            }
        })
    }

    fn relied_on(&self, context: &RequestContext) -> Vec<String> {
        if self.is_super_user(context) {
            return Vec::new();
        }
        let principal = context.principal().as_str();
        let inherited = self.members().inherited(principal, &context.groups());
        let any_acl = self.settings.allow_if_no_acl.then_some(Authorization::ANY_ACL);
        let all = inherited.iter().map(|it| &**it).chain([principal, "User:*"]).chain(any_acl);
        all.map(str::to_owned).collect()
    }

    fn members(&self) -> Arc<Members> {
        self.acls.get().map(AclFollower::members).unwrap_or_default()
    }

    fn is_ready_for(&self, context: &RequestContext) -> bool {
        self.acls.get().is_some() || self.is_super_user(context)
    }
}

impl Service {
    /// Waits briefly until this node can authorize the caller, and fails if it still cannot. Front ends call this
    /// before a client's first request, because clients treat a denial as fatal.
    pub async fn wait_for_acls(&self, context: &RequestContext) -> Result<(), Refusal> {
        if self.is_outdated_for(context) {
            return Err(Refusal::new(ErrorCode::LeaderNotAvailable, OUTDATED));
        }
        if let Some(guard) = self.policy.acl_guard.as_ref().filter(|it| it.admit().is_err()) {
            let _ = Box::pin(timeout(LOAD_WAIT, guard.stops_node())).await;
            return guard.admit();
        }
        let Some(authorizer) = &self.policy.authorizer else { return Ok(()) };
        let loaded = async {
            while !authorizer.is_ready_for(context) {
                sleep(LOAD_POLL).await;
            }
        };
        // Boxed, so that the timers do not enlarge the task of every connection.
        Box::pin(timeout(LOAD_WAIT, loaded)).await.map_err(|_| {
            let message =
                "this node has not loaded the current ACLs yet, and serves only super.users";
            Refusal::new(ErrorCode::LeaderNotAvailable, message)
        })
    }
}
