//! Members of share groups (KIP-932), always over Kafka's protocol.

mod consumer;
mod membership;
mod session;

pub use self::consumer::ShareConsumer;
pub use self::membership::Membership;
pub use self::session::{Acknowledgements, FetchLimits, ShareSession, acknowledged};
use super::Error;
use crate::protocol::kafka::Text;
use crate::protocol::{ErrorCode, Refusal};

/// The group id and member id that a share group member sends in its requests.
#[derive(Debug, Clone)]
pub struct Identity {
    group: Text,
    member: Text,
}

pub fn succeeded(code: i16, message: Option<&Text>) -> Result<(), Error> {
    match ErrorCode::from_code(code) {
        ErrorCode::None => Ok(()),
        code => Err(Refusal::new(code, message.map_or("refused", Text::as_str).to_owned()).into()),
    }
}

pub fn omitted(what: &str) -> Error {
    Error::Protocol(format!("it has no result for {what}"))
}
