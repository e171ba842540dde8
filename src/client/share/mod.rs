//! Members of share groups (KIP-932), always over Kafka's protocol.

mod consumer;
mod membership;
mod session;

pub(crate) use self::consumer::ShareConsumer;
pub(crate) use self::membership::Membership;
pub(crate) use self::session::{Acknowledgements, FetchLimits, ShareSession, acknowledged};
use super::Error;
use crate::protocol::kafka::Text;
use crate::protocol::{ErrorCode, Refusal};

/// The names in the requests of one member.
#[derive(Debug, Clone)]
pub(crate) struct Identity {
    group: Text,
    member: Text,
}

pub(crate) fn succeeded(code: i16, message: Option<&Text>) -> Result<(), Error> {
    match ErrorCode::from_code(code) {
        ErrorCode::None => Ok(()),
        code => Err(Refusal::new(code, message.map_or("refused", Text::as_str).to_owned()).into()),
    }
}

pub(crate) fn omitted(what: &str) -> Error {
    Error::Protocol(format!("it has no result for {what}"))
}
