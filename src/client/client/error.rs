//! What a client call can end with.

use std::sync::Arc;
use std::time::Duration;

use crate::controller::Refusal;
use crate::net::login::{NODES_ONLY, is_login_refused};
use crate::protocol::ErrorCode;
use crate::protocol::native::{PartitionError, Refused};
use crate::types::{HostPort, InvalidHostPort};
use crate::{codec, net, record};

/// Why a call did not succeed.
#[derive(Debug, Clone, PartialEq, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    InvalidAddress(#[from] InvalidHostPort),
    #[error("no bootstrap address")]
    NoAddress,
    /// No node could be asked.
    #[error("cannot reach the cluster at {}: {cause}", list(tried))]
    Unreachable {
        tried: Vec<HostPort>,
        cause: String,
        /// No connection was accepted, as opposed to a failed handshake or request.
        no_listener: bool,
    },
    #[error("topic {name:?} does not exist{}", did_you_mean(nearest.as_ref()))]
    UnknownTopic { name: String, nearest: Option<String> },
    #[error("topic {topic:?} has no partition {partition}: it has {count}, numbered from 0")]
    UnknownPartition { topic: String, partition: i32, count: usize },
    /// The cluster said no; asking again would not help.
    #[error("{} ({})", .0.message, .0.code.name())]
    Refused(#[from] Refusal),
    /// It was tried again and again. Whether a write was applied is unknown.
    #[error("{what} did not succeed within {within:?}; the last attempt: {cause}")]
    Deadline { what: &'static str, within: Duration, cause: String },
    /// A record of a producer that does not retry was not sent.
    #[error("the partition has no leader")]
    NoLeader,
    #[error("a record of {size} bytes is over the limit of {limit} (batch_bytes)")]
    RecordTooLarge { size: usize, limit: usize },
    /// Of one partition among several.
    #[error("{topic}-{partition}: {error}")]
    Partition { topic: Arc<str>, partition: i32, error: Box<Self> },
    /// An answer that makes no sense.
    #[error("unexpected response: {0}")]
    Protocol(String),
    /// The producer or consumer was closed.
    #[error("closed")]
    Closed,
}

impl Error {
    /// Kafka's code, where the cluster gave one.
    pub fn code(&self) -> Option<ErrorCode> {
        match self {
            Self::Refused(refusal) => Some(refusal.code),
            Self::Partition { error, .. } => error.code(),
            Self::UnknownTopic { .. } | Self::UnknownPartition { .. } => {
                Some(ErrorCode::UnknownTopicOrPartition)
            }
            _ => None,
        }
    }

    /// The error for nodes that did not answer, although they may have accepted a connection.
    pub(super) fn no_answer(tried: Vec<HostPort>) -> Self {
        Self::Unreachable { tried, cause: "no answer".to_owned(), no_listener: false }
    }

    /// Nobody answered, rather than somebody saying no.
    pub fn is_unreachable(&self) -> bool {
        match self {
            Self::Partition { error, .. } => error.is_unreachable(),
            _ => matches!(self, Self::Unreachable { .. } | Self::Deadline { .. } | Self::NoLeader),
        }
    }
}

#[doc(hidden)]
impl Error {
    /// Nodes that are down could explain it, as opposed to a request that is wrong.
    pub fn may_be_outage(&self) -> bool {
        use ErrorCode as E;
        self.is_unreachable()
            || matches!(
                self.code(),
                Some(
                    E::RequestTimedOut
                        | E::NetworkException
                        | E::NotController
                        | E::LeaderNotAvailable
                        | E::NotLeaderOrFollower
                        | E::NotEnoughReplicas
                        | E::NotEnoughReplicasAfterAppend
                        | E::NotCoordinator
                        | E::CoordinatorNotAvailable
                        | E::CoordinatorLoadInProgress
                )
            )
    }

    /// A login or a permission was refused.
    pub fn is_access_denied(&self) -> bool {
        use ErrorCode as E;
        matches!(
            self.code(),
            Some(
                E::SaslAuthenticationFailed
                    | E::ClusterAuthorizationFailed
                    | E::TopicAuthorizationFailed
                    | E::GroupAuthorizationFailed
                    | E::TransactionalIdAuthorizationFailed
            )
        )
    }

    /// A cluster without an authorizer has no ACLs.
    pub fn lacks_security(&self) -> bool {
        self.code() == Some(ErrorCode::SecurityDisabled)
    }
}

impl From<PartitionError> for Error {
    fn from(error: PartitionError) -> Self {
        Self::Refused(Refusal::new(error.code, error.message))
    }
}

impl From<codec::Error> for Error {
    fn from(error: codec::Error) -> Self {
        Self::Protocol(error.to_string())
    }
}

impl From<record::Refusal> for Error {
    fn from(error: record::Refusal) -> Self {
        Self::Protocol(error.to_string())
    }
}

/// One sentence about a failed call, for [`Error::Unreachable`] and [`Error::Deadline`].
pub(super) fn cause(error: &net::Error) -> String {
    match error {
        // The address is said by whoever shows this.
        net::Error::Connect { source, .. } => source.to_string(),
        net::Error::Refused { refused: Refused::Purpose(_), .. } => NODES_ONLY.to_owned(),
        other => other.to_string(),
    }
}

/// As [`cause`], for a broker that the metadata named: the user has not typed its address.
pub(super) fn cause_at_broker(error: &net::Error) -> String {
    match error {
        net::Error::Connect { address, source } => at_advertised(&source.to_string(), address),
        other => cause(other),
    }
}

pub(super) fn at_advertised(cause: &str, address: &HostPort) -> String {
    format!("{cause} at the broker's advertised address {address}")
}

pub(super) fn topic_denied(name: &str) -> Refusal {
    let message = format!("authorization failed: this user may not describe topic {name:?}");
    Refusal::new(ErrorCode::TopicAuthorizationFailed, message)
}

/// The error for a call that failed at its login. It is not retried.
pub(super) fn login_failure(error: &net::Error) -> Option<Error> {
    let net::Error::Connect { address, source } = error else { return None };
    is_login_refused(source).then(|| {
        let message = format!("cannot log in to {address}: {source}");
        Refusal::new(ErrorCode::SaslAuthenticationFailed, message).into()
    })
}

/// The error for a failed call to one address.
pub(super) fn failed_at(address: &HostPort, error: &net::Error) -> Error {
    login_failure(error).unwrap_or_else(|| Error::Unreachable {
        tried: vec![address.clone()],
        cause: cause(error),
        no_listener: error.found_no_listener(),
    })
}

/// The cause of a failed call to a broker that may be retried.
pub(super) fn retriable_cause(error: &net::Error) -> Result<String, Error> {
    login_failure(error).map_or_else(|| Ok(cause_at_broker(error)), Err)
}

fn list(addresses: &[HostPort]) -> String {
    let addresses: Vec<String> = addresses.iter().map(ToString::to_string).collect();
    addresses.join(", ")
}

fn did_you_mean(nearest: Option<&String>) -> String {
    nearest.map(|name| format!("; did you mean {name:?}?")).unwrap_or_default()
}
