//! The request layer: every client and admin operation, shared by the Kafka, native and HTTP front ends.
//!
//! An operation takes a [`RequestContext`], authorizes it (see `authorization`), calls the broker or the controller and
//! returns a typed result. Front ends decode requests and encode responses.
//!
//! [`Service`] has the operations that any node serves, including a dedicated controller. [`BrokerService`] adds those
//! that need local partitions or coordinators.
//!
//! Invariant: neither the broker nor the unfiltered metadata image leaves this module.

mod administration;
mod audit;
mod authorization;
mod client_metrics;
pub mod command_checks;
pub mod conditions;
mod configs;
pub mod content_calls;
mod context;
mod controller;
mod coordinators;
pub mod counts;
pub mod deleted_topics;
mod denied;
mod dry_run;
pub mod envelope;
mod forwarding;
mod groups;
pub mod hanging_calls;
pub mod hidden_offsets;
pub mod hidden_topics;
mod hiding;
mod history;
pub mod identity;
pub mod inventory;
pub mod key_comparison;
pub mod link_calls;
mod loggers;
pub mod logins;
mod metadata_view;
mod mutation_quota;
mod native_metadata;
mod node;
mod offsets;
mod on_behalf;
mod operations;
pub mod protections;
mod quorum_progress;
mod records;
mod replicas;
pub mod review;
pub mod revocation;
pub mod roles;
pub mod schemas;
pub mod search;
mod security;
pub(crate) mod share_fetch;
mod share_groups;
mod sizes;
mod standard_authorizer;
mod status;
mod streams_groups;
pub mod streams_readiness;
mod throttling;
pub mod tier_calls;
mod tls_stores;
mod tokens;
pub mod topic_limits;
pub mod traffic;
mod transactions;
pub mod usage;
pub mod user_edit;
mod visible_image;
mod voters;
pub mod wording;

use std::fmt;
use std::ops::Deref;
use std::sync::Arc;

pub use self::administration::{AdminService, Administered};
pub use self::authorization::{AclOperation, Authorizer, Resource};
pub(crate) use self::context::ClientSocket;
pub use self::context::{Authentication, Principal, RequestContext};
pub(crate) use self::groups::GroupAnswer;
pub(crate) use self::metadata_view::MetadataView;
pub use self::mutation_quota::MutationLedger;
pub use self::node::Node;
pub(crate) use self::offsets::{OffsetTransaction, failed_offset_fetch};
pub(crate) use self::on_behalf::Claim;
pub use self::on_behalf::NodeRule;
pub(crate) use self::quorum_progress::{QuorumProgress, ReplicaProgress};
pub(crate) use self::records::TransactionalWrite;
pub(crate) use self::revocation::REVOKED;
pub use self::standard_authorizer::StandardAuthorizer;
pub use self::status::NO_CONTROLLER;
pub(crate) use self::transactions::Enlistment;
pub(crate) use self::voters::VoterKey;
use crate::broker::{Broker, TrafficReader};
use crate::net::Identity;
use crate::net::Peers;
use crate::net::tls::Tls;
use crate::quorum::Quorum;
use crate::schema::Registry;
use crate::security::acl::AclGuard;
use crate::security::audit::Audit;
use crate::security::initial_users::InitialUsers;
use crate::security::quota::ClientQuotas;
use crate::security::tokens::TokenSettings;
use crate::types::listener::ListenerName;

/// The rules that a node applies to requests from every front end.
#[derive(Debug, Clone)]
pub struct Policy {
    /// The authorizer that checks every operation. If `None`, everything is allowed.
    pub authorizer: Option<Arc<dyn Authorizer>>,
    /// Keeps a node without an authorizer from serving a cluster that has ACLs. `None` if the node has an authorizer,
    /// or if `allow.unenforced.acls` is true.
    pub acl_guard: Option<Arc<AclGuard>>,
    pub audit: Audit,
    pub quotas: Arc<ClientQuotas>,
    /// Charges `controller_mutation_rate` on the active controller. If `None`, that quota is counted on this node.
    pub mutation_ledger: Option<Arc<dyn MutationLedger>>,
    /// This node's handle to the metadata quorum, for reading the metadata log and the quorum's state.
    pub quorum: Option<Quorum>,
    /// A broker's connections to other nodes, for health checks.
    pub broker_peers: Option<Peers>,
    pub monitor: Option<Arc<conditions::Monitor>>,
    pub traffic: Option<Arc<TrafficReader>>,
    /// The first of `controller.listener.names`.
    pub controller_listener: ListenerName,
    /// `delete.topic.enable`: whether topics may be deleted.
    pub delete_topic_enable: bool,
    pub tokens: TokenSettings,
    /// The initial SCRAM users from the node's settings. The node is not ready until they can log in.
    pub awaited_users: InitialUsers,
    /// `max.request.partition.size.limit`: the most partitions in one page of a DescribeTopicPartitions response.
    pub partitions_per_page_max: usize,
    /// The TLS state of this node's SSL listeners, used to check that the key and trust stores named in a config change
    /// can be loaded.
    pub tls: Arc<[Arc<Tls>]>,
    pub schema_registry: Option<Arc<Registry>>,
    pub own_registry: Arc<schemas::OwnRegistry>,
    pub workers: search::Workers,
}

impl Default for Policy {
    fn default() -> Self {
        Self {
            authorizer: None,
            acl_guard: None,
            audit: Audit::default(),
            quotas: Arc::default(),
            mutation_ledger: None,
            quorum: None,
            broker_peers: None,
            monitor: None,
            traffic: None,
            controller_listener: ListenerName::new("CONTROLLER"),
            delete_topic_enable: true,
            tokens: TokenSettings::default(),
            awaited_users: InitialUsers::default(),
            partitions_per_page_max: 2000,
            tls: Arc::default(),
            schema_registry: None,
            own_registry: Arc::default(),
            workers: search::Workers::default(),
        }
    }
}

/// The client and admin operations that any node can serve, because they need only the cluster metadata and the
/// controller.
#[derive(Clone)]
pub struct Service {
    pub node: Arc<dyn Node>,
    pub policy: Policy,
}

impl Service {
    pub fn new(node: Arc<dyn Node>, policy: Policy) -> Self {
        Self { node, policy }
    }

    pub(crate) fn partitions_per_page_max(&self) -> usize {
        self.policy.partitions_per_page_max
    }
}

impl fmt::Debug for Service {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Service").field("policy", &self.policy).finish_non_exhaustive()
    }
}

/// All operations of a node that runs a broker.
#[derive(Debug)]
pub struct BrokerService {
    pub service: Service,
    pub broker: Arc<Broker>,
}

impl BrokerService {
    pub fn new(broker: Arc<Broker>, policy: Policy) -> Arc<Self> {
        policy.own_registry.attach(&broker);
        let node = Arc::new(node::BrokerNode(broker.clone()));
        Arc::new(Self { service: Service::new(node, policy), broker })
    }

    /// How this node introduces itself in a handshake.
    pub fn identity(&self) -> &Identity {
        self.broker.identity()
    }
}

impl Deref for BrokerService {
    type Target = Service;

    fn deref(&self) -> &Service {
        &self.service
    }
}
