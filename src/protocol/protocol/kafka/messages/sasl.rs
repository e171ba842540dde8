//! Kafka API keys 17 and 36: choosing a SASL mechanism, and exchanging its messages.

use bytes::Bytes;

use super::super::message::message;
use super::super::text::Text;

message! {
    /// Selects the SASL mechanism. After a version 0 handshake, SASL tokens follow without Kafka headers; after
    /// version 1, they are sent in SaslAuthenticate requests.
    pub struct SaslHandshakeRequest {
        [0..] mechanism: Text,
    }

    pub struct SaslHandshakeResponse {
        [0..] error_code: i16,
        [0..] mechanisms: Vec<Text>,
    }

    /// Carries one SASL token from the client. It may contain a password, so it must not be logged.
    pub struct SaslAuthenticateRequest {
        [0..] auth_bytes: Bytes,
    }

    pub struct SaslAuthenticateResponse {
        [0..] error_code: i16,
        [0..] error_message: Option<Text>,
        [0..] auth_bytes: Bytes,
        /// The time until the client must re-authenticate, or 0 if the session does not expire.
        [1..] session_lifetime_ms: i64,
    }
}
