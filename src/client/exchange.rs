//! Requests of Kafka's protocol for which ours has no counterpart: groups and transactions. The clients port speaks it.

use std::collections::BTreeMap;
use std::fmt::{self, Display};
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use tokio::time::{Instant, timeout};

use super::Error;
use super::error::failed_at;
use super::kafka::{framed, login, read_frame};
use super::metadata::{Cluster, ClusterView};
use super::retry::{Retry, first_answer, is_retriable};
use crate::controller::Refusal;
use crate::net::login::renewal_time;
use crate::net::{self, Stream};
use crate::protocol::ErrorCode;
use crate::protocol::kafka::{
    self, FindCoordinatorRequest, Request, Text, decode_response, encode_request,
};
use crate::protocol::native::{Purpose, TopicView};
use crate::types::HostPort;

/// A broker that is frozen or cut off does not answer; somebody else may by then.
const ANSWER_MAX: Duration = Duration::from_secs(8);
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
    idle: BTreeMap<HostPort, Session>,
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
        let (frame, within) = (frame(version, request)?, self.answer_max());
        let answer =
            call(self.cluster.clone(), self.idle.remove(&address), address, frame, within).await?;
        let response = self.read::<Q>(version, answer)?;
        refused_as(refused(&response), whom).map(|()| response)
    }

    async fn find(&mut self, whom: &Whom) -> Result<HostPort, Error> {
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
        let (frame, within) = (frame(FIND_VERSION, &request)?, self.answer_max());
        // Any broker knows.
        let brokers = self.cluster.view().serving()?;
        let asks = (brokers.into_iter()).map(|address| {
            call(self.cluster.clone(), self.idle.remove(&address), address, frame.clone(), within)
        });
        let answer = first_answer(asks).await;
        // A silent broker fails last, and must not hide a refused login.
        let answer = answer.map_err(|errors| {
            errors.into_iter().max_by_key(Error::is_access_denied).unwrap_or(Error::Closed)
        })?;
        let found = self.read::<FindCoordinatorRequest>(FIND_VERSION, answer)?;
        let found = found.coordinators.into_iter().next().ok_or_else(no_row)?;
        refused_as(found.error_code, whom)?;
        let port = u16::try_from(found.port).map_err(|_| no_row())?;
        let address = HostPort { host: found.host.to_string(), port };
        self.coordinators.insert(whom.clone(), address.clone());
        Ok(address)
    }

    fn answer_max(&self) -> Duration {
        ANSWER_MAX.min(self.cluster.deadline)
    }

    /// Understands an answer, and keeps the connection that it came over.
    fn read<Q: Request>(&mut self, version: i16, answer: Answer) -> Result<Q::Response, Error> {
        let (_, response) = decode_response::<Q>(version, answer.frame).map_err(malformed)?;
        self.idle.insert(answer.address, answer.session);
        Ok(response)
    }
}

#[derive(Debug)]
struct Session {
    stream: Stream,
    /// When to stop using it, because its SASL login expires.
    renew_at: Option<Instant>,
}

struct Answer {
    address: HostPort,
    session: Session,
    frame: BytesMut,
}

/// Sends one request over `idle`, or over a new connection. It comes back with the answer: what is cancelled or fails
/// leaves no half answer to the next request.
async fn call(
    cluster: Arc<Cluster>,
    idle: Option<Session>,
    address: HostPort,
    frame: Bytes,
    within: Duration,
) -> Result<Answer, Error> {
    let exchange = async {
        let mut session = match idle.filter(|it| it.renew_at.is_none_or(|at| Instant::now() < at)) {
            Some(session) => session,
            None => {
                let (mut stream, route) = cluster.connector.open(&address, Purpose::Client).await?;
                let renew_at = renewal_time(login::log_in(&mut stream, &route).await?);
                Session { stream, renew_at }
            }
        };
        session.stream.send(&frame).await?;
        let response = read_frame(&mut session.stream).await?;
        Ok::<_, std::io::Error>((session, response))
    };
    match timeout(within, exchange).await {
        Ok(Ok((session, frame))) => Ok(Answer { address, session, frame }),
        Ok(Err(source)) => {
            Err(failed_at(&address, &net::Error::Connect { address: address.clone(), source }))
        }
        Err(_) => Err(Error::Unreachable { tried: vec![address], cause: "no answer".to_owned() }),
    }
}

fn frame<Q: Request>(version: i16, request: &Q) -> Result<Bytes, Error> {
    let encoded = encode_request(version, 1, Some(Text::from("kontiki")), request);
    Ok(framed(&encoded.map_err(malformed)?).into())
}

fn malformed(error: kafka::Error) -> Error {
    Error::Protocol(error.to_string())
}

/// Whether the same request may succeed later.
fn is_passing(error: &Error) -> bool {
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
