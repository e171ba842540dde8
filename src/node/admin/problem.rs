//! Errors as problem documents (RFC 9457), with Kafka's error code where there is one.

use bytes::Bytes;
use http_body_util::Full;
use hyper::header::{
    ALLOW, CONNECTION, CONTENT_TYPE, HeaderName, HeaderValue, RETRY_AFTER, WWW_AUTHENTICATE,
};
use hyper::{Response, StatusCode};
use schemars::JsonSchema;
use serde::Serialize;

use crate::controller::Refusal;
use crate::protocol::ErrorCode;
use crate::cluster::Error;

/// An answer that is not the one that was asked for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Problem {
    status: StatusCode,
    /// Says what to do.
    detail: String,
    code: Option<ErrorCode>,
    header: Option<(HeaderName, String)>,
}

#[derive(Serialize, JsonSchema)]
#[schemars(rename = "Problem")]
pub(super) struct ProblemDocument<'a> {
    r#type: String,
    title: &'a str,
    status: u16,
    detail: &'a str,
    /// Kafka's error name.
    #[serde(skip_serializing_if = "Option::is_none")]
    code: Option<&'static str>,
}

impl Problem {
    pub(super) fn new(status: StatusCode, detail: impl Into<String>) -> Self {
        Self { status, detail: detail.into(), code: None, header: None }
    }

    pub(super) fn detail(&self) -> &str {
        &self.detail
    }

    pub(super) fn bad_request(detail: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, detail)
    }

    pub(super) fn not_found(code: ErrorCode, detail: impl Into<String>) -> Self {
        Refusal::new(code, detail).into()
    }

    pub(super) fn unauthorized(detail: String, challenge: String) -> Self {
        Self {
            header: Some((WWW_AUTHENTICATE, challenge)),
            ..Self::new(StatusCode::UNAUTHORIZED, detail)
        }
    }

    /// The resource exists; the method does not.
    pub(super) fn method_not_allowed(method: &str, path: &str, allowed: String) -> Self {
        let mut detail = format!("{path} does not take {method}; it takes {allowed}");
        if let Some(owner) = path.strip_suffix("/configs").filter(|_| allowed.starts_with("GET") && !allowed.contains("PATCH")) {
            let owner = if owner == "/v1/cluster" { "/v1/brokers" } else { owner };
            detail += &format!("; change configs with PATCH {owner}");
        }
        let header = Some((ALLOW, allowed));
        Self { header, ..Self::new(StatusCode::METHOD_NOT_ALLOWED, detail) }
    }

    pub(super) fn is_unavailable(&self) -> bool {
        self.status == StatusCode::SERVICE_UNAVAILABLE
    }

    /// The cluster was unavailable or too slow, which a lost quorum could explain.
    pub(super) fn may_be_outage(&self) -> bool {
        matches!(self.status, StatusCode::SERVICE_UNAVAILABLE | StatusCode::GATEWAY_TIMEOUT)
    }

    pub(super) fn caused_by(self, cause: &str) -> Self {
        Self { detail: format!("{}; cause: {cause}", self.detail), ..self }
    }

    /// The rest of the request was not read, so the connection cannot go on.
    pub(super) fn and_close(self) -> Self {
        Self { header: Some((CONNECTION, "close".to_owned())), ..self }
    }

    pub(super) fn into_response(self) -> Response<Full<Bytes>> {
        let document = ProblemDocument {
            r#type: self.code.map_or_else(
                || "about:blank".to_owned(),
                |code| format!("urn:kontiki:{}", code.name()),
            ),
            title: self.status.canonical_reason().unwrap_or("Error"),
            status: self.status.as_u16(),
            detail: &self.detail,
            code: self.code.map(ErrorCode::name),
        };
        let body = serde_json::to_vec(&document).expect("a struct of strings and numbers is JSON");
        let mut response = Response::new(Full::from(body));
        *response.status_mut() = self.status;
        let headers = response.headers_mut();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/problem+json"));
        if self.status == StatusCode::SERVICE_UNAVAILABLE {
            headers.insert(RETRY_AFTER, HeaderValue::from_static("1"));
        }
        if let Some((name, value)) = self.header
            && let Ok(value) = HeaderValue::from_str(&value)
        {
            headers.insert(name, value);
        }
        response
    }
}

impl From<Refusal> for Problem {
    fn from(refusal: Refusal) -> Self {
        let Refusal { code, message, .. } = refusal;
        Self { code: Some(code), ..Self::new(status_of(code), message) }
    }
}

impl From<Error> for Problem {
    fn from(mut error: Error) -> Self {
        if let Error::Partition { error, .. } = error {
            return (*error).into();
        }
        // The suggestion was found with the node's permissions, not the caller's.
        if let Error::UnknownTopic { nearest, .. } = &mut error {
            *nearest = None;
        }
        let code = match error {
            Error::Refused(Refusal {
                code: code @ ErrorCode::SaslAuthenticationFailed,
                message,
                ..
            }) => {
                let detail = format!(
                    "this node {message}; check the sasl.jaas.config of its inter-broker listener"
                );
                return Self {
                    code: Some(code),
                    ..Self::new(StatusCode::SERVICE_UNAVAILABLE, detail)
                };
            }
            Error::Refused(refusal) => return refusal.into(),
            Error::Unreachable { .. } | Error::NoLeader => ErrorCode::LeaderNotAvailable,
            Error::RecordTooLarge { .. } => ErrorCode::MessageTooLarge,
            Error::Deadline { .. } => ErrorCode::RequestTimedOut,
            _ => error.code().unwrap_or(ErrorCode::UnknownServerError),
        };
        Refusal::new(code, error.to_string()).into()
    }
}

/// The nearest HTTP status, for programs that look no further.
fn status_of(code: ErrorCode) -> StatusCode {
    use ErrorCode as E;
    match code {
        E::UnknownTopicOrPartition
        | E::UnknownTopicId
        | E::BrokerIdNotRegistered
        | E::GroupIdNotFound
        | E::TransactionalIdNotFound
        | E::NoReassignmentInProgress
        | E::ResourceNotFound => StatusCode::NOT_FOUND,
        E::TopicAlreadyExists
        | E::DuplicateBrokerRegistration
        | E::DuplicateResource
        | E::InvalidUpdateVersion
        | E::NonEmptyGroup
        | E::UnknownMemberId
        | E::RebalanceInProgress
        | E::ConcurrentTransactions
        | E::ElectionNotNeeded
        | E::EligibleLeadersNotAvailable
        | E::PreferredLeaderNotAvailable
        | E::IneligibleReplica
        | E::InconsistentTopicId
        | E::OffsetOutOfRange
        | E::SecurityDisabled
        | E::UnsupportedVersion => StatusCode::CONFLICT,
        E::MessageTooLarge | E::RecordListTooLarge => StatusCode::PAYLOAD_TOO_LARGE,
        E::InvalidTopicException
        | E::InvalidPartitions
        | E::InvalidReplicationFactor
        | E::InvalidReplicaAssignment
        | E::InvalidConfig
        | E::InvalidGroupId
        | E::InvalidPrincipalType
        | E::InvalidRecord
        | E::InvalidTimestamp
        | E::UnacceptableCredential
        | E::InvalidRequest => StatusCode::BAD_REQUEST,
        E::PolicyViolation
        | E::TopicDeletionDisabled
        | E::ClusterAuthorizationFailed
        | E::TopicAuthorizationFailed
        | E::GroupAuthorizationFailed
        | E::TransactionalIdAuthorizationFailed => StatusCode::FORBIDDEN,
        E::ThrottlingQuotaExceeded => StatusCode::TOO_MANY_REQUESTS,
        E::NotController
        | E::NetworkException
        | E::LeaderNotAvailable
        | E::NotLeaderOrFollower
        | E::NotEnoughReplicas
        | E::OperationNotAttempted
        | E::CoordinatorNotAvailable
        | E::CoordinatorLoadInProgress
        | E::NotCoordinator => StatusCode::SERVICE_UNAVAILABLE,
        E::RequestTimedOut => StatusCode::GATEWAY_TIMEOUT,
        _ => StatusCode::INTERNAL_SERVER_ERROR,
    }
}
