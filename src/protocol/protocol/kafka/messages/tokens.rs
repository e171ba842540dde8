//! Kafka API keys 38 to 41: delegation tokens.

use bytes::Bytes;

use super::super::message::message;
use super::super::text::Text;

message! {
    pub struct TokenPrincipal {
        [0..] principal_type: Text,
        [0..] principal_name: Text,
    }

    pub struct CreateDelegationTokenRequest {
        [3..] owner_principal_type: Option<Text>,
        [3..] owner_principal_name: Option<Text>,
        [0..] renewers: Vec<TokenPrincipal>,
        [0..] max_lifetime_ms: i64,
    }

    pub struct CreateDelegationTokenResponse {
        [0..] error_code: i16,
        [0..] principal_type: Text,
        [0..] principal_name: Text,
        [3..] token_requester_principal_type: Text,
        [3..] token_requester_principal_name: Text,
        [0..] issue_timestamp_ms: i64,
        [0..] expiry_timestamp_ms: i64,
        [0..] max_timestamp_ms: i64,
        [0..] token_id: Text,
        [0..] hmac: Bytes,
        [0..] throttle_time_ms: i32,
    }

    pub struct RenewDelegationTokenRequest {
        [0..] hmac: Bytes,
        [0..] renew_period_ms: i64,
    }

    pub struct RenewDelegationTokenResponse {
        [0..] error_code: i16,
        [0..] expiry_timestamp_ms: i64,
        [0..] throttle_time_ms: i32,
    }

    pub struct ExpireDelegationTokenRequest {
        [0..] hmac: Bytes,
        [0..] expiry_time_period_ms: i64,
    }

    pub struct ExpireDelegationTokenResponse {
        [0..] error_code: i16,
        [0..] expiry_timestamp_ms: i64,
        [0..] throttle_time_ms: i32,
    }

    pub struct DescribeDelegationTokenRequest {
        /// The owners whose tokens to describe. Null means all tokens.
        [0..] owners: Option<Vec<TokenPrincipal>>,
    }

    pub struct DescribeDelegationTokenResponse {
        [0..] error_code: i16,
        [0..] tokens: Vec<DescribedToken>,
        [0..] throttle_time_ms: i32,
    }

    pub struct DescribedToken {
        [0..] principal_type: Text,
        [0..] principal_name: Text,
        [3..] token_requester_principal_type: Text,
        [3..] token_requester_principal_name: Text,
        [0..] issue_timestamp: i64,
        [0..] expiry_timestamp: i64,
        [0..] max_timestamp: i64,
        [0..] token_id: Text,
        [0..] hmac: Bytes,
        [0..] renewers: Vec<TokenPrincipal>,
    }
}

impl TokenPrincipal {
    /// Parses a principal of the form `User:name`.
    pub fn split(principal: &str) -> Self {
        let (kind, name) = principal.split_once(':').unwrap_or(("", principal));
        Self { principal_type: kind.to_owned().into(), principal_name: name.to_owned().into() }
    }

    pub fn joined(&self) -> String {
        format!("{}:{}", self.principal_type.as_str(), self.principal_name.as_str())
    }
}
