//! One connection in Kafka's protocol, for requests whose state belongs to the connection, such as share sessions.
//!
//! It carries one request at a time and never retries. Drop it after an error.

use std::io;
use std::time::Duration;

use bytes::Bytes;
use tokio::time::timeout;

use super::translate::{Versions, whole_batches};
use super::{framed, invalid, login, read_frame, shake_hands};
use crate::client::decode::decode;
use crate::client::{ConsumedRecord, Error, Security};
use crate::net::Stream;
use crate::protocol::kafka::{Api, Request, decode_response, encode_request};
use crate::protocol::native::Purpose;
use crate::types::HostPort;

#[derive(Debug)]
pub(crate) struct KafkaConnection {
    address: HostPort,
    stream: Stream,
    versions: Versions,
    correlation_id: i32,
}

impl KafkaConnection {
    /// Connects, negotiates versions and logs in.
    pub(crate) async fn open(
        address: &HostPort,
        security: &Security,
        within: Duration,
    ) -> Result<Self, Error> {
        let connector = security.connector();
        let opening = async {
            let (stream, route) = connector.open(address, Purpose::Client).await?;
            let (mut stream, versions) = shake_hands(stream).await?;
            login::log_in(&mut stream, &route).await?;
            Ok::<_, io::Error>(Self {
                address: address.clone(),
                stream,
                versions,
                correlation_id: 0,
            })
        };
        bounded(address, within, Box::pin(opening)).await
    }

    /// The highest version that both sides know.
    pub(crate) fn version(&self, api: Api) -> Result<i16, Error> {
        self.versions.highest(api).ok_or_else(|| {
            Error::Protocol(format!("the broker at {} does not serve {}", self.address, api.name()))
        })
    }

    pub(crate) async fn call<Q: Request>(
        &mut self,
        request: &Q,
        within: Duration,
    ) -> Result<Q::Response, Error> {
        let version = self.version(Q::API)?;
        self.correlation_id = self.correlation_id.wrapping_add(1);
        let (id, stream) = (self.correlation_id, &mut self.stream);
        let exchange = async move {
            let encoded = encode_request(version, id, Some("kontiki".into()), request);
            let frame = framed(&encoded.map_err(invalid)?);
            stream.send(&frame).await?;
            let answer = read_frame(stream).await?;
            decode_response::<Q>(version, answer).map_err(invalid)
        };
        let (answered, response) = bounded(&self.address, within, exchange).await?;
        if answered != id {
            return Err(Error::Protocol(format!("correlation id {answered}, expected {id}")));
        }
        Ok(response)
    }
}

/// The records of a response's record set, those of aborted transactions included.
pub(crate) fn decode_records(bytes: &[u8]) -> Result<Vec<ConsumedRecord>, Error> {
    let (records, ..) = decode(&Bytes::copy_from_slice(whole_batches(bytes)), 0, Vec::new())?;
    Ok(records)
}

async fn bounded<T>(
    address: &HostPort,
    within: Duration,
    step: impl Future<Output = io::Result<T>>,
) -> Result<T, Error> {
    let cause = match timeout(within, step).await {
        Ok(Ok(done)) => return Ok(done),
        Ok(Err(error)) => error.to_string(),
        Err(_) => format!("no answer within {within:?}"),
    };
    Err(Error::Unreachable { tried: vec![address.clone()], cause })
}
