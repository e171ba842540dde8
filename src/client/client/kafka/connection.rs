//! One connection in Kafka's protocol: for groups and transactions, and for requests whose state belongs to the
//! connection, such as share sessions.
//!
//! It carries one request at a time and never retries. Drop it after an error or a cancelled call.

use std::io;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use tokio::time::{Instant, timeout};

use super::translate::{Versions, whole_batches};
use super::{framed, login, read_frame, shake_hands};
use crate::client::decode::decode;
use crate::client::error::failed_at;
use crate::client::{ConsumedRecord, Error, Security};
use crate::net::login::renewal_time;
use crate::net::{self, Connector, Stream};
use crate::protocol::kafka::{self, Api, Encoded, Request, decode_response, encode_request};
use crate::protocol::native::Purpose;
use crate::types::HostPort;

#[derive(Debug)]
pub struct KafkaConnection {
    address: HostPort,
    stream: Stream,
    versions: Versions,
    correlation_id: i32,
    /// The time at which to replace this connection because its SASL session is about to expire.
    renew_at: Option<Instant>,
}

impl KafkaConnection {
    /// Connects, negotiates versions and logs in.
    pub async fn open(
        address: &HostPort,
        security: &Security,
        within: Duration,
    ) -> Result<Self, Error> {
        Self::open_over(&security.connector(), address, within).await
    }

    pub(in crate::client) async fn open_over(
        connector: &Connector,
        address: &HostPort,
        within: Duration,
    ) -> Result<Self, Error> {
        let connected = timeout(within, Self::connect(connector, address)).await;
        connected.unwrap_or_else(|_| Err(too_late(address, within, true)))
    }

    /// As [`Self::open`], without a time limit.
    pub async fn connect(connector: &Connector, address: &HostPort) -> Result<Self, Error> {
        let opening = async {
            let (stream, route) = connector.open(address, Purpose::Client).await?;
            let (mut stream, versions) = shake_hands(stream).await?;
            let renew_at = renewal_time(login::log_in(&mut stream, &route, &versions).await?);
            Ok(Self { address: address.clone(), stream, versions, correlation_id: 0, renew_at })
        };
        Box::pin(opening).await.map_err(|source| failed(address, source))
    }

    pub(in crate::client) fn address(&self) -> &HostPort {
        &self.address
    }

    /// Returns true if the SASL session expires soon, so the connection should be replaced.
    pub fn is_expiring(&self) -> bool {
        self.renew_at.is_some_and(|at| at <= Instant::now())
    }

    /// Returns the highest version of `api` that both this client and the broker support.
    pub fn version(&self, api: Api) -> Result<i16, Error> {
        self.versions.highest(api).ok_or_else(|| {
            Error::Protocol(format!("the broker at {} does not serve {}", self.address, api.name()))
        })
    }

    /// Sends the request in the highest version that both sides know.
    pub async fn call<Q: Request>(
        &mut self,
        request: &Q,
        within: Duration,
    ) -> Result<Q::Response, Error> {
        let (address, version) = (self.address.clone(), self.version(Q::API)?);
        let answered = timeout(within, self.call_in(version, request)).await;
        answered.unwrap_or_else(|_| Err(too_late(&address, within, false)))
    }

    /// Sends `request` in exactly `version`, without a time limit. Fails without sending anything if the broker does
    /// not support that version.
    pub(in crate::client) async fn call_in<Q: Request>(
        &mut self,
        version: i16,
        request: &Q,
    ) -> Result<Q::Response, Error> {
        self.check_served(Q::API, version)?;
        self.correlation_id = self.correlation_id.wrapping_add(1);
        let id = self.correlation_id;
        let encoded =
            encode_request(version, id, Some("kontiki".into()), request).map_err(malformed)?;
        let answer = self.round_trip(&encoded).await.map_err(|it| failed(&self.address, it))?;
        let (answered, response) = decode_response::<Q>(version, answer).map_err(malformed)?;
        if answered != id {
            return Err(Error::Protocol(format!("correlation id {answered}, expected {id}")));
        }
        Ok(response)
    }

    fn check_served(&self, api: Api, version: i16) -> Result<(), Error> {
        if self.versions.has(api, version) {
            return Ok(());
        }
        let (address, name) = (&self.address, api.name());
        let message = format!("the broker at {address} does not serve version {version} of {name}");
        Err(Error::Protocol(message))
    }

    pub async fn round_trip(&mut self, request: &Encoded) -> io::Result<BytesMut> {
        self.stream.send(&framed(request)).await?;
        read_frame(&mut self.stream).await
    }
}

/// Decodes the record set of a fetch response, including the records of aborted transactions.
pub fn decode_records(bytes: &[u8]) -> Result<Vec<ConsumedRecord>, Error> {
    let (records, ..) = decode(&Bytes::copy_from_slice(whole_batches(bytes)), 0, Vec::new())?;
    Ok(records)
}

/// Decodes the record set of a fetch response from `offset` on, skipping the records of `aborted` transactions. Returns
/// the records and the next offset to fetch.
pub fn decode_fetched(
    bytes: &[u8],
    offset: i64,
    aborted: Vec<(i64, i64)>,
) -> Result<(Vec<ConsumedRecord>, i64), Error> {
    let (records, next_offset, _) =
        decode(&Bytes::copy_from_slice(whole_batches(bytes)), offset, aborted)?;
    Ok((records, next_offset))
}

fn too_late(address: &HostPort, within: Duration, no_listener: bool) -> Error {
    let cause = format!("no answer within {within:?}");
    Error::Unreachable { tried: vec![address.clone()], cause, no_listener }
}

fn failed(address: &HostPort, source: io::Error) -> Error {
    failed_at(address, &net::Error::Connect { address: address.clone(), source })
}

fn malformed(error: kafka::Error) -> Error {
    Error::Protocol(error.to_string())
}
