//! Decisions about ACLs, SCRAM credentials, quotas and delegation tokens.

mod acls;
mod quotas;
mod request;
#[cfg(test)]
mod security_test;
mod tokens;
mod users;

pub use request::{NewToken, QuotaChange, SecurityReply, SecurityRequest, UserChange, UserSeed};

pub use self::acls::check as check_acl;
pub use self::users::check_user_name;
use super::request::refuse;
use super::{ControllerReply, Decision, RECORDS_MAX, Refusal};
use crate::codec;
use crate::metadata::security::SecurityRecord;
use crate::metadata::{MetadataImage, MetadataRecord};
use crate::protocol::ErrorCode;
use crate::types::TimestampMs;
use crate::types::repeats::repeated;

/// The longest string that every version of Kafka's responses can hold.
const TEXT_SIZE_MAX: usize = i16::MAX as usize;
/// The maximum encoded size in bytes of one security request, and of the records that it produces.
const CHANGE_SIZE_MAX: usize = 4 << 20;
/// The maximum bytes of each kind of security metadata: ACLs, users, quotas and tokens. It keeps a snapshot far below
/// its size limit, and a scan short.
const TABLE_SIZE_MAX: usize = 32 << 20;

type Outcome = (Vec<SecurityRecord>, SecurityReply);

/// Decides the security request of a client. A deleted user leaves its roles. That does not apply to a link's request,
/// because its roles follow the source.
pub(super) fn decide_for_client(
    image: &MetadataImage,
    now_ms: TimestampMs,
    principal: &str,
    request: &SecurityRequest,
) -> Result<Decision, Refusal> {
    let mut decision = decide(image, now_ms, principal, request)?;
    let left = users::leave_roles(image, &decision.records);
    decision.records.extend(left);
    Ok(decision)
}

/// Decides a security request. `principal` is the caller, as authenticated by the node that received the request.
pub(super) fn decide(
    image: &MetadataImage,
    now_ms: TimestampMs,
    principal: &str,
    request: &SecurityRequest,
) -> Result<Decision, Refusal> {
    request.check_size()?;
    let (records, reply) = match request {
        SecurityRequest::CreateAcls(acls) => acls::create(image, acls),
        SecurityRequest::DeleteAcls(filters) => acls::delete(image, filters)?,
        SecurityRequest::AlterUsers(changes) => users::alter(image, changes),
        SecurityRequest::SeedUsers(seeds) => users::seed(image, seeds),
        SecurityRequest::AlterQuotas { changes, .. } => quotas::alter(image, changes),
        SecurityRequest::CreateToken(token) => tokens::create(image, now_ms, principal, token)?,
        SecurityRequest::RenewToken { token_id, period_ms } => {
            tokens::renew(image, now_ms, principal, token_id, *period_ms)?
        }
        SecurityRequest::ExpireToken { token_id, period_ms } => {
            tokens::expire(image, now_ms, principal, token_id, *period_ms)?
        }
        SecurityRequest::RemoveExpiredTokens => tokens::remove_expired(image, now_ms),
        SecurityRequest::DescribeAcls(_)
        | SecurityRequest::DescribeUsers
        | SecurityRequest::DescribeQuotas
        | SecurityRequest::DescribeTokens => {
            return refuse(ErrorCode::InvalidRequest, "send this request to a client listener");
        }
    };
    if codec::encode(&records).len() > CHANGE_SIZE_MAX {
        return Err(too_large());
    }
    if image.would_outgrow(&records, TABLE_SIZE_MAX) {
        let message = format!(
            "the cluster stores at most {} MiB each of ACLs, users, quotas and tokens; delete unused ones",
            TABLE_SIZE_MAX >> 20
        );
        return refuse(ErrorCode::PolicyViolation, message);
    }
    let records = if request.is_validate_only() { Vec::new() } else { records };
    // A client may connect to a starting node before its initial user exists.
    let is_seed = matches!(request, SecurityRequest::SeedUsers(_));
    let origins = records.iter().filter_map(|it| users::origin(image, it, is_seed));
    let origins = Vec::from_iter(origins);
    Ok(Decision {
        records: records.into_iter().map(MetadataRecord::Security).chain(origins).collect(),
        reply: Ok(ControllerReply::Security { reply, index: image.index }),
    })
}

impl SecurityRequest {
    /// Refuses a request that is too large to forward to the controller, or to decide in one step.
    pub fn check_size(&self) -> Result<(), Refusal> {
        let items = match self {
            Self::CreateAcls(items) => items.len(),
            Self::DeleteAcls(items) => items.len(),
            Self::AlterUsers(items) => items.len(),
            Self::SeedUsers(items) => items.len(),
            Self::AlterQuotas { changes, .. } => changes.len(),
            _ => 1,
        };
        let fits = items <= RECORDS_MAX && codec::encode(self).len() <= CHANGE_SIZE_MAX;
        if fits { Ok(()) } else { Err(too_large()) }
    }
}

fn too_large() -> Refusal {
    let message = format!(
        "one request may change at most {RECORDS_MAX} entries and {} MiB; split it",
        CHANGE_SIZE_MAX >> 20
    );
    Refusal::new(ErrorCode::PolicyViolation, message)
}

/// Decides each item of a request independently, and collects the records and one result per item.
fn each<'a, T, R: IntoIterator<Item = SecurityRecord>>(
    items: &'a [T],
    mut decide: impl FnMut(&'a T) -> Result<R, Refusal>,
) -> Outcome {
    let mut records = Vec::new();
    let results = items.iter().map(|item| decide(item).map(|made| records.extend(made))).collect();
    (records, SecurityReply::Altered(results))
}

fn check_length(code: ErrorCode, what: &str, text: &str) -> Result<(), Refusal> {
    match text.len() {
        0 => refuse(code, format!("the {what} must not be empty")),
        1..=TEXT_SIZE_MAX => Ok(()),
        _ => refuse(code, format!("the {what} is longer than {TEXT_SIZE_MAX} bytes")),
    }
}
