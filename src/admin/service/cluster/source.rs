//! Where cluster-wide operations get their facts.
//!
//! The CLI asks brokers for everything. A node reads metadata and the quorum itself, and connects to brokers only when
//! an operation needs their partitions or coordinators.

use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{join, join_all};
use tokio::sync::{OnceCell, OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

use super::{Error, Result, refused};
use crate::client::{Admin, Client, ClientConfig, ClusterView, Protocol};
use crate::controller::{ControllerReply, ControllerRequest, Refusal};
use crate::metadata::Explanation;
use crate::metadata::security::SECURITY_LEVEL;
use crate::net::Connector;
use crate::net::on_behalf::OnBehalf;
use crate::protocol::ErrorCode;
use crate::protocol::envelope::{FRAME_KIND, Sealed};
use crate::protocol::native::{BrokerView, QuorumStatus};
use crate::service::broker_probes::{BrokerProbes, ProbeBrokers};
use crate::service::hidden_topics::{CountHiddenTopics, HiddenTopics};
use crate::service::{RequestContext, Service};
use crate::types::listener::ListenerName;

/// An active controller answers within milliseconds, and an election takes less than this.
const CONTROLLER_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a change may wait for the controller and for the other brokers.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(15);
/// How long a node retries one call to a broker.
const BROKER_TIMEOUT: Duration = Duration::from_secs(5);
/// For a broker's answer, which may wait for its own probes of the others.
const PROBES_TIMEOUT: Duration = Duration::from_secs(3);
/// No broker probes itself, so it takes two to cover all.
const PROBING_BROKERS: usize = 2;
/// Operations of one node that hold broker connections at a time. This bounds their file descriptors.
const CONNECTED_MAX: usize = 4;
/// Of those, the ones that may wait for new records. The rest stay free for other requests.
const WAITING_MAX: usize = 2;

/// How a node connects to brokers.
#[derive(Debug, Clone)]
pub(crate) struct BrokerAccess {
    connector: Connector,
    /// The inter-broker listener. A broker without that name is reached at its main address.
    listener: ListenerName,
    slots: Arc<Semaphore>,
    waits: Arc<Semaphore>,
    caller: Option<OnBehalf>,
}

#[derive(Debug)]
pub(super) struct Connection {
    admin: Admin,
    _slot: OwnedSemaphorePermit,
}

impl BrokerAccess {
    pub(crate) fn new(connector: Connector, listener: ListenerName) -> Arc<Self> {
        Arc::new(Self {
            connector,
            listener,
            slots: Arc::new(Semaphore::new(CONNECTED_MAX)),
            waits: Arc::new(Semaphore::new(WAITING_MAX)),
            caller: None,
        })
    }

    /// Has brokers authorize and audit the requests as the caller's. The limit of connections stays shared.
    pub(crate) fn on_behalf_of(&self, context: &RequestContext) -> Arc<Self> {
        let user = context.principal().as_str().strip_prefix("User:");
        let caller =
            user.map(|user| OnBehalf { user: Some(user.to_owned()), address: context.address() });
        Arc::new(Self { caller, ..self.clone() })
    }

    /// Has brokers allow every read, if they know the sender as a node.
    pub(crate) fn for_backups(&self) -> Arc<Self> {
        let caller = Some(OnBehalf { user: None, address: Ipv4Addr::LOCALHOST.into() });
        Arc::new(Self { caller, ..self.clone() })
    }

    async fn connect(&self, service: &Service) -> Result<Connection> {
        let slot = self.slots.clone().acquire_owned().await.map_err(|_| Error::Closed)?;
        Ok(Connection { admin: self.client(service, BROKER_TIMEOUT).await?, _slot: slot })
    }

    /// A client that retries each call until `deadline`, and does not count towards the limit of connections.
    pub(crate) async fn client(&self, service: &Service, deadline: Duration) -> Result<Admin> {
        let bootstrap: Vec<_> = (service.node.image().brokers.values())
            .filter(|broker| !broker.fenced)
            .map(|broker| &broker.registration)
            .map(|it| {
                // A controller may not know the listener's name, but a broker-only node's peer address is that listener.
                let mut addresses = it.listeners().into_iter().map(|(_, address)| address);
                let shared = addresses.find(|address| *address == it.endpoints.peer);
                let found = shared.or_else(|| it.endpoint(&self.listener));
                found.unwrap_or_else(|| it.endpoints.client.clone())
            })
            .collect();
        if bootstrap.is_empty() {
            return Err(unavailable("no broker is available; see /v1/health"));
        }
        let config = ClientConfig { bootstrap, deadline, protocol: Protocol::Native };
        // Below that level there are no ACLs, and brokers may not know the preamble.
        let is_understood = service.node.image().format_level() >= SECURITY_LEVEL;
        let connector =
            self.connector.clone().on_behalf_of(self.caller.as_ref().filter(|_| is_understood));
        let admin = Client::over(config, connector).admin();
        if admin.refresh().await?.cluster_id != Some(service.node.quorum_status().cluster_id) {
            return Err(unavailable(
                "a broker's advertised address leads to another cluster; check advertised.listeners",
            ));
        }
        Ok(admin)
    }
}

#[derive(Debug)]
pub(super) enum Source {
    Remote(Admin),
    Local {
        service: Box<Service>,
        access: Option<Arc<BrokerAccess>>,
        connection: OnceCell<Connection>,
    },
}

impl Source {
    /// Checks no permission.
    pub(super) async fn admin(&self) -> Result<&Admin> {
        match self {
            Self::Remote(admin) => Ok(admin),
            Self::Local { access: None, .. } => Err(unavailable("this node cannot reach brokers")),
            Self::Local { service, access: Some(access), connection } => {
                Ok(&connection.get_or_try_init(|| access.connect(service)).await?.admin)
            }
        }
    }

    /// Permission to hold the connection while waiting. `None`: answer at once.
    pub(super) fn begin_wait(&self) -> Option<OwnedSemaphorePermit> {
        let Self::Local { access: Some(access), .. } = self else { return None };
        access.waits.clone().try_acquire_owned().ok()
    }

    pub(super) async fn is_current(&self, context: &RequestContext) -> bool {
        match self {
            Self::Remote(admin) => {
                matches!(timeout(CONTROLLER_TIMEOUT, admin.check_quorum()).await, Ok(Ok(())))
            }
            Self::Local { service, .. } => service
                .submit(context, ControllerRequest::nothing(), CONTROLLER_TIMEOUT)
                .await
                .is_ok(),
        }
    }

    /// The node that takes the request authorizes it.
    pub(super) async fn submit(
        &self,
        context: &RequestContext,
        request: ControllerRequest,
    ) -> Result<ControllerReply> {
        match self {
            Self::Remote(admin) => admin.call_controller(request).await,
            Self::Local { service, .. } => {
                Ok(service.submit(context, request, CHANGE_TIMEOUT).await?)
            }
        }
    }

    pub(super) async fn metadata(&self, context: &RequestContext) -> Result<ClusterView> {
        match self {
            Self::Remote(admin) => admin.describe_cluster().await,
            Self::Local { service, .. } => Ok(service.admin_metadata(context).into()),
        }
    }

    /// `None` if topics may be hidden, and the brokers cannot count them. They can from format level 6 on.
    pub(super) async fn hidden_topics(&self, context: &RequestContext) -> Option<HiddenTopics> {
        let admin = match self {
            Self::Remote(admin) => admin,
            Self::Local { service, .. } => return Some(service.hidden_topics(context)),
        };
        if let Ok(hidden) = Box::pin(admin.call_enveloped(&CountHiddenTopics)).await {
            return Some(hidden);
        }
        matches!(Box::pin(admin.may_hide_topics()).await, Ok(false)).then(HiddenTopics::default)
    }

    /// The live brokers that do not answer other brokers, or a remote caller. Checks no permission.
    pub(super) async fn probe_brokers(&self, view: &ClusterView) -> BrokerProbes {
        let admin = match self {
            Self::Remote(admin) => admin,
            Self::Local { service, .. } => return service.probe_brokers().await,
        };
        let mut asked = Vec::new();
        for broker in view.brokers.values().filter(|it| !it.fenced) {
            let probes_others = asked.len() < PROBING_BROKERS;
            asked.push(ask_broker(admin, broker, probes_others));
        }
        // The caller may reach only its bootstrap address. Below format level 6, brokers refuse the call.
        let nearest = Box::pin(admin.call_enveloped::<BrokerProbes>(&ProbeBrokers));
        let (found, nearest) = join(join_all(asked), nearest).await;
        BrokerProbes::merged(found.into_iter().chain([nearest.unwrap_or_default()]))
    }

    /// The leader's view if it answers, else that of another node.
    pub(super) async fn quorum(&self, context: &RequestContext) -> Result<QuorumStatus> {
        let service = match self {
            Self::Remote(admin) => return admin.quorum_status().await,
            Self::Local { service, .. } => service,
        };
        let own = service.quorum_status(context)?;
        if own.leader_id.is_none_or(|leader| leader == own.node_id) {
            return Ok(own);
        }
        match service.submit(context, ControllerRequest::DescribeQuorum, CONTROLLER_TIMEOUT).await {
            Ok(ControllerReply::Quorum(status)) => Ok(status),
            _ => Ok(own),
        }
    }

    pub(super) async fn explain(
        &self,
        context: &RequestContext,
        topic: &str,
        partition: i32,
    ) -> Result<Option<Explanation>> {
        match self {
            Self::Remote(admin) => admin.explain(topic, partition).await,
            Self::Local { service, .. } => {
                service.find_topic(context, topic)?;
                Ok(service.explain(context, topic, partition)?)
            }
        }
    }
}

async fn ask_broker(admin: &Admin, broker: &BrokerView, probes_others: bool) -> BrokerProbes {
    type Answer = std::result::Result<BrokerProbes, Refusal>;
    let (id, address) = (broker.node_id, &broker.endpoints.client);
    let cause = match timeout(PROBES_TIMEOUT, admin.ping(address)).await {
        Ok(Ok(())) if probes_others => {
            let call = Sealed::new(&ProbeBrokers);
            let asked = admin.ask_at::<_, Answer>(address, FRAME_KIND, &call);
            let Ok(Ok(Ok(found))) = timeout(PROBES_TIMEOUT, asked).await else {
                return BrokerProbes::default();
            };
            return found;
        }
        Ok(Ok(())) => return BrokerProbes::default(),
        Ok(Err(Error::Unreachable { cause, .. })) => cause,
        Ok(Err(error)) => error.to_string(),
        Err(_) => format!("no answer within {} s", PROBES_TIMEOUT.as_secs()),
    };
    let text = format!("this client cannot use broker {id} at {address}: {cause}");
    BrokerProbes { silent: [(id, text)].into(), ..BrokerProbes::default() }
}

fn unavailable(message: &str) -> Error {
    refused(ErrorCode::LeaderNotAvailable, message)
}
