//! Keys 17 and 36: choosing a SASL mechanism, and exchanging its messages.

use bytes::Bytes;

use super::super::message::message;
use super::super::text::Text;

message! {
    /// After version 0, the mechanism's messages follow without headers. After version 1, they use SaslAuthenticate.
    pub struct SaslHandshakeRequest {
        [0..] mechanism: Text,
    }

    pub struct SaslHandshakeResponse {
        [0..] error_code: i16,
        [0..] mechanisms: Vec<Text>,
    }

    /// May contain a password, so it must not be logged.
    pub struct SaslAuthenticateRequest {
        [0..] auth_bytes: Bytes,
    }

    pub struct SaslAuthenticateResponse {
        [0..] error_code: i16,
        [0..] error_message: Option<Text>,
        [0..] auth_bytes: Bytes,
        /// 0 is unlimited.
        [1..] session_lifetime_ms: i64,
    }
}
