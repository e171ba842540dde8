//! Recognises authorization failures in native replies that have no error code.

use crate::controller::Refusal;
use crate::protocol::ErrorCode;

/// Extracts a topic or cluster authorization error from the error text of a failed call, if the
/// text contains one.
pub(super) fn in_cause(cause: &str) -> Option<Refusal> {
    let codes = [ErrorCode::TopicAuthorizationFailed, ErrorCode::ClusterAuthorizationFailed];
    codes.into_iter().find_map(|code| {
        let (_, message) = cause.split_once(&Refusal::new(code, "").to_string())?;
        Some(Refusal::new(code, message))
    })
}

pub(super) fn of_topic(name: &str) -> Refusal {
    let message = format!("authorization failed: this user may not describe topic {name:?}");
    Refusal::new(ErrorCode::TopicAuthorizationFailed, message)
}
