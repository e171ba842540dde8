//! Requests of Kafka's protocol for which ours has no counterpart: groups and transactions. The clients port speaks it.

use std::collections::BTreeMap;
use std::fmt::{self, Display};
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, timeout};

use super::error::at_advertised;
use super::metadata::{Cluster, ClusterView};
use super::retry::{Retry, first_answer, is_retriable};
use super::{Error, KafkaConnection};
use crate::net::BoxFuture;
use crate::protocol::kafka::{FindCoordinatorRequest, Request};
use crate::protocol::native::TopicView;
use crate::protocol::{ErrorCode, Refusal};
use crate::types::HostPort;

/// A broker that is frozen or cut off does not answer; somebody else may by then.
pub(super) const ANSWER_MAX: Duration = Duration::from_secs(8);
/// Of FindCoordinator.
const FIND_VERSION: i16 = 4;

/// Who is asked, wherever that is at the moment.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Whom {
    Broker(HostPort),
    /// The leader of a partition.
    Leader(Arc<str>, i32),
    /// The coordinator of a group.
    Group(Arc<str>),
    /// The coordinator of a transactional id.
    Transactions(Arc<str>),
}

/// One request after the other, on connections that are kept.
#[derive(Debug)]
pub(super) struct Exchange {
    cluster: Arc<Cluster>,
    idle: BTreeMap<HostPort, KafkaConnection>,
    /// Where they were last.
    coordinators: BTreeMap<Whom, HostPort>,
}

impl Exchange {
    pub(super) fn new(cluster: Arc<Cluster>) -> Self {
        Self { cluster, idle: BTreeMap::new(), coordinators: BTreeMap::new() }
    }

    pub(super) async fn topic(&self, name: &str) -> Result<Arc<TopicView>, Error> {
        self.cluster.topic_now(name).await
    }

    /// Asks until the answer is no refusal that passes by itself. `refused` finds the code in an answer.
    pub(super) async fn ask<Q: Request>(
        &mut self,
        whom: &Whom,
        version: i16,
        request: &Q,
        refused: impl Fn(&Q::Response) -> i16,
    ) -> Result<Q::Response, Error> {
        let mut retry = Retry::until(Instant::now() + self.cluster.deadline);
        loop {
            let seen = self.cluster.view();
            match self.attempt(whom, version, request, &refused).await {
                Err(error) if is_passing(&error) => {
                    self.coordinators.remove(whom);
                    // Without an answer the old view is as good as any.
                    let _ = self.cluster.refresh(&seen).await;
                    if !retry.pause().await {
                        return Err(error);
                    }
                }
                done => return done,
            }
        }
    }

    /// Asks every broker that serves. When one is gone before it answers, others have what it had: all are asked again.
    pub(super) async fn ask_all<Q: Request>(
        &mut self,
        version: i16,
        request: &Q,
        refused: impl Fn(&Q::Response) -> i16,
    ) -> Result<Vec<Q::Response>, Error> {
        let mut retry = Retry::until(Instant::now() + self.cluster.deadline);
        loop {
            let round = async {
                let view = ClusterView::from(self.cluster.fetch(Some(Vec::new())).await?);
                let mut answers = Vec::new();
                for address in view.serving()? {
                    let whom = Whom::Broker(address);
                    answers.push(self.attempt(&whom, version, request, &refused).await?);
                }
                Ok(answers)
            };
            match round.await {
                Err(error) if is_passing(&error) => {
                    if !retry.pause().await {
                        return Err(error);
                    }
                }
                done => return done,
            }
        }
    }

    pub(super) async fn attempt<Q: Request>(
        &mut self,
        whom: &Whom,
        version: i16,
        request: &Q,
        refused: impl Fn(&Q::Response) -> i16,
    ) -> Result<Q::Response, Error> {
        let address = self.find(whom).await?;
        let idle = self.idle.remove(&address);
        let called = call(&self.cluster, idle, &address, version, request).await;
        let (connection, response) = called.map_err(|error| match error {
            Error::Unreachable { tried, cause, no_listener: true } => {
                Error::Unreachable { tried, cause: at_advertised(&cause, &address), no_listener: true }
            }
            other => other,
        })?;
        self.idle.insert(address, connection);
        refused_as(refused(&response), whom).map(|()| response)
    }

    fn find<'a>(&'a mut self, whom: &'a Whom) -> BoxFuture<'a, Result<HostPort, Error>> {
        Box::pin(async move {
            let (key, key_type) = match whom {
                Whom::Broker(address) => return Ok(address.clone()),
                Whom::Leader(topic, partition) => {
                    self.cluster.topic(topic).await?;
                    let leader = self.cluster.view().leader(topic, *partition);
                    let nobody = || refusal(ErrorCode::LeaderNotAvailable, whom);
                    return leader.map(|it| it.address).ok_or_else(nobody);
                }
                Whom::Group(name) => (name, 0),
                Whom::Transactions(id) => (id, 1),
            };
            if let Some(address) = self.coordinators.get(whom) {
                return Ok(address.clone());
            }
            let coordinator_keys = vec![key.to_string().into()];
            let request = FindCoordinatorRequest { coordinator_keys, key_type, ..Default::default() };
            // Any broker knows.
            let brokers = self.cluster.view().serving()?;
            let asks = (brokers.into_iter()).map(|address| {
                let (cluster, request) = (self.cluster.clone(), request.clone());
                let idle = self.idle.remove(&address);
                async move { call(&cluster, idle, &address, FIND_VERSION, &request).await }
            });
            let answer = first_answer(asks).await;
            // A silent broker fails last, and must not hide a refused login.
            let (connection, found) = answer.map_err(|errors| {
                errors.into_iter().max_by_key(Error::is_access_denied).unwrap_or(Error::Closed)
            })?;
            self.idle.insert(connection.address().clone(), connection);
            let found = found.coordinators.into_iter().next().ok_or_else(no_row)?;
            refused_as(found.error_code, whom)?;
            let port = u16::try_from(found.port).map_err(|_| no_row())?;
            let address = HostPort { host: found.host.to_string(), port };
            self.coordinators.insert(whom.clone(), address.clone());
            Ok(address)
        })
    }
}

/// Sends one request over `idle`, or over a new connection. It comes back with the answer: what is cancelled or fails
/// leaves no half answer to the next request.
async fn call<Q: Request>(
    cluster: &Cluster,
    idle: Option<KafkaConnection>,
    address: &HostPort,
    version: i16,
    request: &Q,
) -> Result<(KafkaConnection, Q::Response), Error> {
    let exchange = async {
        let mut connection = match idle.filter(|it| !it.is_expiring()) {
            Some(connection) => connection,
            None => KafkaConnection::connect(&cluster.connector, address).await?,
        };
        let response = connection.call_in(version, request).await?;
        Ok((connection, response))
    };
    timeout(ANSWER_MAX.min(cluster.deadline), exchange).await.unwrap_or_else(|_| Err(Error::no_answer(vec![address.clone()])))
}

/// Whether the same request may succeed later.
pub(super) fn is_passing(error: &Error) -> bool {
    let passes = |code| {
        is_retriable(code)
            || matches!(
                code,
                ErrorCode::NotCoordinator
                    | ErrorCode::ConcurrentTransactions
                    | ErrorCode::UnstableOffsetCommit
            )
    };
    error.is_unreachable() || error.code().is_some_and(passes)
}

fn refused_as(code: i16, whom: &Whom) -> Result<(), Error> {
    if code == 0 { Ok(()) } else { Err(refusal(ErrorCode::from_code(code), whom)) }
}

fn refusal(code: ErrorCode, whom: &Whom) -> Error {
    let message = match (code, whom) {
        (ErrorCode::NonEmptyGroup | ErrorCode::UnknownMemberId, Whom::Group(name)) => {
            format!("group {name:?} has members: stop them first")
        }
        (ErrorCode::GroupIdNotFound | ErrorCode::TransactionalIdNotFound, _) => {
            format!("{whom} does not exist")
        }
        (
            ErrorCode::GroupAuthorizationFailed
            | ErrorCode::TopicAuthorizationFailed
            | ErrorCode::TransactionalIdAuthorizationFailed,
            _,
        ) => {
            format!("authorization failed in a request for {whom}")
        }
        _ => format!("the request for {whom} failed"),
    };
    Error::Refused(Refusal::new(code, message))
}

impl Display for Whom {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Broker(address) => write!(f, "the broker at {address}"),
            Self::Leader(topic, partition) => write!(f, "{topic}-{partition}"),
            Self::Group(name) => write!(f, "group {name:?}"),
            Self::Transactions(id) => write!(f, "transactional id {id:?}"),
        }
    }
}

/// 0 without one.
pub(super) fn first_error(mut codes: impl Iterator<Item = i16>) -> i16 {
    codes.find(|code| *code != 0).unwrap_or(0)
}

pub(super) fn no_row() -> Error {
    Error::Protocol("the requested item is missing".to_owned())
}
