//! The source of cluster state for admin operations: a remote client, or the local node.
//!
//! The CLI asks brokers for everything. A node reads the metadata and the quorum's status itself, and connects to
//! brokers only when an operation needs their partitions or coordinators.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{join, join_all};
use serde::de::DeserializeOwned;
use tokio::sync::{OnceCell, OwnedSemaphorePermit};
use tokio::time::timeout;

use super::broker_access::{BrokerAccess, Connection, unavailable};
use super::{Error, Result, refused};
use crate::client::{Admin, ClusterView};
use crate::controller::envelope::Request;
use crate::controller::{
    ControllerReply, ControllerRequest, Refusal, SecurityReply, SecurityRequest,
};
use crate::metadata::Explanation;
use crate::metadata::security::{AclBinding, AclFilter};
use crate::protocol::ErrorCode;
use crate::protocol::envelope::Sealed;
use crate::protocol::native::{BrokerView, QuorumStatus};
use crate::service::conditions::bridge_8::{BrokerProbes, ProbeBrokers};
use crate::service::conditions::{Observation, ObserveCluster, is_of_a_probe, kinds};
use crate::service::envelope::Query;
use crate::service::hidden_topics::{CountHiddenTopics, HiddenTopics};
use crate::service::{RequestContext, Service};
use crate::types::HostPort;

/// How long to wait for the active controller. It normally answers within milliseconds, and an election
/// takes less than this.
const CONTROLLER_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a change may wait for the controller and for the other brokers.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(15);
/// How long to wait for a broker's answer to a ping or a health query. To answer a query, the broker may first have to
/// probe the other brokers.
const PROBES_TIMEOUT: Duration = Duration::from_secs(3);
/// How many brokers are asked to probe the others. No broker probes itself, so two are needed to cover all.
const PROBING_BROKERS: usize = 2;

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
    /// The admin client for the brokers. Inside a node, it connects on first use. Checks no permission.
    pub(super) async fn admin(&self) -> Result<&Admin> {
        match self {
            Self::Remote(admin) => Ok(admin),
            Self::Local { access: None, .. } => Err(unavailable("this node cannot reach brokers")),
            Self::Local { service, access: Some(access), connection } => {
                Ok(&connection.get_or_try_init(|| access.connect(service)).await?.admin)
            }
        }
    }

    /// Acquires a permit to hold a broker connection while waiting for new records. If `None`, the caller must
    /// answer without waiting.
    pub(super) fn begin_wait(&self) -> Option<OwnedSemaphorePermit> {
        let Self::Local { access: Some(access), .. } = self else { return None };
        access.begin_wait()
    }

    pub(super) async fn is_current(&self, context: &RequestContext) -> bool {
        match self {
            Self::Remote(admin) => {
                matches!(timeout(CONTROLLER_TIMEOUT, admin.check_quorum()).await, Ok(Ok(())))
            }
            Self::Local { service, .. } => service
                .submit(context, ControllerRequest::read_barrier(), CONTROLLER_TIMEOUT)
                .await
                .is_ok(),
        }
    }

    /// Sends `request` to the controller. Checks no permission here, because the node that receives the
    /// request authorizes it.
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

    /// All ACLs. A node that has an authorizer lists its own, because another broker may lack what it has just changed.
    pub(super) async fn acls(
        &self,
        context: &RequestContext,
        has_authorizer: bool,
    ) -> Result<Vec<AclBinding>> {
        match self {
            Self::Local { service, .. } if has_authorizer => {
                Ok(service.describe_acls(context, &AclFilter::ANY)?)
            }
            _ => self.admin().await?.describe_acls(AclFilter::ANY).await,
        }
    }

    /// As [`Source::submit`], for a change of ACLs or users. Returns the result of each item. Inside a node, no other broker
    /// relays it, because one that lacks metadata would keep the answer back.
    pub(super) async fn change_access(
        &self,
        context: &RequestContext,
        request: SecurityRequest,
    ) -> Result<Vec<Result<(), Refusal>>> {
        match Box::pin(self.submit(context, ControllerRequest::Security(request))).await? {
            ControllerReply::Security { reply: SecurityReply::Altered(results), .. } => Ok(results),
            ControllerReply::Security { reply: SecurityReply::DeletedAcls(results), .. } => {
                Ok(results.into_iter().map(|it| it.map(drop)).collect())
            }
            _ => Err(refused(
                ErrorCode::UnknownServerError,
                "the controller's reply is of another kind",
            )),
        }
    }

    /// As [`Source::submit`], for a numbered request. Returns that request's own reply.
    pub(super) async fn request<R: Request>(
        &self,
        context: &RequestContext,
        request: &R,
    ) -> Result<R::Reply> {
        Ok(R::read_reply(&Box::pin(self.submit(context, request.to_request())).await?)?)
    }

    pub(super) async fn metadata(&self, context: &RequestContext) -> Result<ClusterView> {
        match self {
            Self::Remote(admin) => admin.describe_cluster().await,
            Self::Local { service, .. } => Ok(service.admin_metadata(context).into()),
        }
    }

    /// Asks a broker or, inside a node, that node. Either authorizes the caller.
    pub(super) async fn call<Q: Query>(
        &self,
        context: &RequestContext,
        query: Q,
    ) -> Result<Q::Reply> {
        match self {
            Self::Remote(admin) => Box::pin(admin.call_enveloped(&query)).await,
            Self::Local { service, .. } => Ok(service.query(context, query)?),
        }
    }

    /// Counts the topics that the caller may not describe. `None` if it lacks Describe on the cluster.
    pub(super) async fn hidden_topics_if_told(
        &self,
        context: &RequestContext,
    ) -> Result<Option<HiddenTopics>> {
        match self.call(context, CountHiddenTopics).await {
            Err(error) if error.code() == Some(ErrorCode::ClusterAuthorizationFailed) => Ok(None),
            counted => counted.map(Some),
        }
    }

    /// Collects the health observations of the nodes and the controller and, in the CLI, the brokers that this client
    /// cannot reach. The caller must have checked the permissions that [`ObserveCluster`] requires.
    pub(super) async fn observe(
        &self,
        context: &RequestContext,
        view: &ClusterView,
        topic: Option<&str>,
    ) -> Vec<Observation> {
        match self {
            Self::Remote(admin) => {
                let live = view.brokers.values().filter(|it| !it.fenced);
                let pings = join_all(live.map(|it| ping(admin, it)));
                let (found, pings) = join(observe_through_brokers(admin, view, topic), pings).await;
                found.into_iter().chain(pings.into_iter().flatten()).collect()
            }
            Self::Local { service, .. } => service.observe_cluster(context, topic, None).await,
        }
    }

    /// The quorum's status as its leader sees it or, if the leader does not answer, as another node does.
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

/// Asks several brokers for the cluster's health observations, because any one may be faulty, and returns the
/// most complete answer.
async fn observe_through_brokers(
    admin: &Admin,
    view: &ClusterView,
    topic: Option<&str>,
) -> Vec<Observation> {
    let call = Sealed::new(&ObserveCluster { topic: topic.map(str::to_owned) });
    let mut asked = Vec::new();
    for broker in view.brokers.values().filter(|it| !it.fenced).take(PROBING_BROKERS) {
        asked.push(observe_at(admin, Some(&broker.endpoints.client), &call));
    }
    // The caller may reach only its bootstrap address.
    let (answers, nearest) = join(join_all(asked), observe_at(admin, None, &call)).await;
    combine(answers.into_iter().chain([nearest]).collect())
}

/// One broker's answer to [`ObserveCluster`], and what its probes have found if it tells that apart.
type Observed = (Result<Vec<Observation>>, Vec<Observation>);

/// Takes the most complete answer, and adds what only the other brokers have seen.
fn combine(all: Vec<Observed>) -> Vec<Observation> {
    let (mut answers, mut others, mut unknown) = (Vec::new(), Vec::new(), None);
    for (found, probed) in all {
        match found {
            Ok(found) => answers.push([probed, found].concat()),
            Err(cause) => {
                others.extend(probed);
                let cause = format!("the conditions that only the nodes know are unknown: {cause}");
                unknown = Some(Observation::new(&kinds::NOT_CHECKED, cause));
            }
        }
    }
    answers.sort_by_key(|all| all.iter().filter(|it| it.kind.is(&kinds::NOT_CHECKED)).count());
    let mut answers = answers.into_iter();
    let mut best = answers.next().unwrap_or_else(|| Vec::from_iter(unknown));
    // These depend on the broker that is asked: on its connections, and on its metadata, which may be old.
    best.extend(answers.flatten().chain(others).filter(|Observation { kind, .. }| {
        is_of_a_probe(kind) || kind.is(&kinds::DISK_FULL) || kind.is(&kinds::BELOW_MIN_ISR)
    }));
    best
}

async fn observe_at(admin: &Admin, address: Option<&HostPort>, call: &Sealed) -> Observed {
    let probe = Sealed::new(&ProbeBrokers);
    let observed = ask_broker::<Vec<Observation>>(admin, address, call);
    let (found, probed) = join(observed, ask_broker(admin, address, &probe)).await;
    (found, BrokerProbes::read(probed))
}

/// Sends `call` to the broker at `address` or, if `None`, to any that this client reaches.
async fn ask_broker<R: DeserializeOwned + Send + 'static>(
    admin: &Admin,
    address: Option<&HostPort>,
    call: &Sealed,
) -> Result<R> {
    let asked = Box::pin(async {
        let Some(address) = address else { return admin.try_enveloped(call).await };
        Ok(admin.call_enveloped_at(address, call).await??)
    });
    let late = || refused(ErrorCode::RequestTimedOut, "no broker answered in time".to_owned());
    timeout(PROBES_TIMEOUT, asked).await.map_err(|_| late())?
}

async fn ping(admin: &Admin, broker: &BrokerView) -> Option<Observation> {
    let (id, address) = (broker.node_id, &broker.endpoints.client);
    let cause = match timeout(PROBES_TIMEOUT, admin.ping(address)).await {
        Ok(Ok(())) => return None,
        Ok(Err(Error::Unreachable { cause, .. })) => cause,
        Ok(Err(error)) => error.to_string(),
        Err(_) => format!("no answer within {} s", PROBES_TIMEOUT.as_secs()),
    };
    let cause = format!("this client cannot use broker {id} at {address}: {cause}");
    Some(Observation::new(&kinds::PROBE_UNANSWERED, cause).on(id))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_a_probe_has_found_outlasts_the_loss_of_the_other_observations() {
        let full = Observation::new(&kinds::DISK_FULL, "no room");
        let late = || Err(refused(ErrorCode::RequestTimedOut, "late".to_owned()));
        let found = combine(vec![(late(), vec![full.clone()])]);
        assert!(found[0].kind.is(&kinds::NOT_CHECKED), "{found:?}");
        assert_eq!(found[1..], *std::slice::from_ref(&full));
        assert_eq!(combine(vec![(late(), vec![full.clone()]), (Ok(vec![]), vec![])]), [full]);
    }
}
