//! Kafka API keys 50 and 51: describing and altering SCRAM credentials.

use bytes::Bytes;

use super::super::message::message;
use super::super::text::Text;

message! {
    pub struct DescribeUserScramCredentialsRequest {
        /// The users to describe. Null or empty means all users.
        [0..] users: Option<Vec<ScramUserName>>,
    }

    pub struct ScramUserName {
        [0..] name: Text,
    }

    pub struct DescribeUserScramCredentialsResponse {
        [0..] throttle_time_ms: i32,
        [0..] error_code: i16,
        [0..] error_message: Option<Text>,
        [0..] results: Vec<DescribedScramUser>,
    }

    pub struct DescribedScramUser {
        [0..] user: Text,
        [0..] error_code: i16,
        [0..] error_message: Option<Text>,
        [0..] credential_infos: Vec<DescribedScramCredential>,
    }

    pub struct DescribedScramCredential {
        [0..] mechanism: i8,
        [0..] iterations: i32,
    }

    pub struct AlterUserScramCredentialsRequest {
        [0..] deletions: Vec<ScramDeletion>,
        [0..] upsertions: Vec<ScramUpsertion>,
    }

    pub struct ScramDeletion {
        [0..] name: Text,
        [0..] mechanism: i8,
    }

    pub struct ScramUpsertion {
        [0..] name: Text,
        [0..] mechanism: i8,
        [0..] iterations: i32,
        [0..] salt: Bytes,
        [0..] salted_password: Bytes,
    }

    pub struct AlterUserScramCredentialsResponse {
        [0..] throttle_time_ms: i32,
        [0..] results: Vec<AlteredScramUser>,
    }

    pub struct AlteredScramUser {
        [0..] user: Text,
        [0..] error_code: i16,
        [0..] error_message: Option<Text>,
    }
}
