//! A client for the source cluster of a link (Kafka 2.1 or later). It addresses topics by name, and
//! retries a request only if an idle connection turns out to be broken. Errors are `Refusal`s whose
//! message names the source broker.

mod clients;
mod groups;
mod layout;
mod records;
mod settings;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::time::Duration;
use std::{fmt, io};

use bytes::BytesMut;
use parking_lot::Mutex;

pub use self::clients::{Credentials, ExportCredentials};
pub use self::groups::{GroupOffsets, SourceGroup};
pub use self::layout::{Layout, Leader, SourceTopic};
pub use self::records::{Bound, SourceRead};
pub use self::settings::{SourceAcls, SourceConfig, WriteLimit};
pub use self::settings::{fence_of, is_fence, rollback_needs_alter};
use crate::metadata::link::SourceAccess;
use crate::metadata::roles::Roles;
use crate::metadata::security::AclOperation;
use crate::net::BoxFuture;
use crate::protocol::kafka::{Api, Encoded, Request, decode_response, encode_request};
use crate::protocol::{ErrorCode, Refusal};
use crate::types::HostPort;
use crate::types::tasks::timeout;

pub(crate) type Result<T> = std::result::Result<T, Refusal>;

/// The time limit for the TCP and TLS handshakes and the SASL login together.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
pub(crate) const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// The maximum number of concurrent requests of one kind to a source broker, and of idle
/// connections kept to that broker.
pub const AT_ONCE: usize = 16;
pub const CLIENT_ID: &str = "kontiki-link";

/// A function that builds a link's connector from its source settings. The error names the setting
/// that is wrong.
pub type MakeConnector = fn(&SourceAccess) -> std::result::Result<Arc<dyn Connector>, String>;

/// Connects and logs in with the credentials of one link.
pub trait Connector: Send + Sync {
    fn connect<'a>(
        &'a self,
        address: &'a HostPort,
    ) -> BoxFuture<'a, io::Result<Box<dyn Transport>>>;

    /// Requests the source's SCRAM credentials over Kontiki's native protocol. Unsupported by default.
    fn credentials<'a>(
        &'a self,
        _: &'a HostPort,
        _: ExportCredentials,
    ) -> BoxFuture<'a, io::Result<Result<Credentials>>> {
        Box::pin(async { Err(io::ErrorKind::Unsupported.into()) })
    }

    /// Requests the source's roles over Kontiki's native protocol. Unsupported by default.
    fn roles<'a>(&'a self, _: &'a HostPort) -> BoxFuture<'a, io::Result<Result<Roles>>> {
        Box::pin(async { Err(io::ErrorKind::Unsupported.into()) })
    }
}

/// One connection to a source broker, which carries one request at a time.
pub trait Transport: Send {
    /// Returns the highest version of `api` that both this client and the broker support.
    fn highest(&self, api: Api) -> Option<i16>;

    /// Returns true if the connection's SASL session expires soon.
    fn is_expiring(&self) -> bool;

    /// Sends a request frame and returns the response frame, both without the length prefix.
    fn exchange<'a>(&'a mut self, request: &'a Encoded) -> BoxFuture<'a, io::Result<BytesMut>>;
}

/// A connection to a source broker whose cluster id has been checked. Drop the connection after an error.
pub struct Channel {
    transport: Box<dyn Transport>,
    pub address: HostPort,
    correlation_id: i32,
}

pub struct Source {
    connector: Arc<dyn Connector>,
    bootstrap: Vec<HostPort>,
    /// The expected id of the source cluster. If `None`, any cluster is accepted.
    cluster_id: Option<String>,
    /// The broker addresses from the most recent Metadata response.
    brokers: Mutex<Vec<HostPort>>,
    /// A round-robin counter that selects the first broker to ask for metadata.
    turn: AtomicUsize,
    idle: Mutex<BTreeMap<String, Vec<Channel>>>,
}

impl fmt::Debug for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Source").field("bootstrap", &self.bootstrap).finish_non_exhaustive()
    }
}

fn failed(address: &HostPort, cause: impl fmt::Display) -> Refusal {
    Refusal::new(ErrorCode::NetworkException, format!("source broker {address}: {cause}"))
}

/// Converts a non-zero error code from the source into an error. `action` completes the message
/// "the source refuses to ...".
pub fn check(code: i16, action: impl FnOnce() -> String) -> Result<()> {
    if code == 0 {
        return Ok(());
    }
    let known = ErrorCode::from_code(code);
    let name = if known.code() == code { known.name().to_owned() } else { format!("error {code}") };
    Err(Refusal::new(known, format!("the source refuses to {}: {name}", action())))
}

/// If `refusal` is an authorization failure, appends the advice to grant `permission` to the link's user.
pub fn needing(permission: &str, mut refusal: Refusal) -> Refusal {
    if refusal.code.name().ends_with("_AUTHORIZATION_FAILED") {
        refusal.message += &format!("; grant the link's user {permission}");
    }
    refusal
}

/// Returns true if the authorized-operations bit field `rights` lacks `operation`. Returns false if `rights` is
/// negative, which it is unless the request asked for it, and always before Kafka 2.3.
fn is_denied(rights: i32, operation: AclOperation) -> bool {
    rights > 0 && rights & (1 << operation.code()) == 0
}

impl Channel {
    pub fn is_expiring(&self) -> bool {
        self.transport.is_expiring()
    }

    /// Returns the version to use for `api`: the highest common version, capped for some APIs, mostly because
    /// their later versions identify topics only by id.
    pub fn version(&self, api: Api) -> Result<i16> {
        let limit = match api {
            Api::Fetch => 13,
            Api::Produce => 12,
            Api::OffsetFetch | Api::OffsetCommit => 9,
            Api::FindCoordinator => 3,
            // Later ones do not tell the permissions on a group that does not exist.
            Api::DescribeGroups => 5,
            _ => i16::MAX,
        };
        self.transport.highest(api).map(|version| version.min(limit)).ok_or_else(|| {
            let message = format!("source broker {} does not serve {}", self.address, api.name());
            Refusal::new(ErrorCode::UnsupportedVersion, message)
        })
    }

    pub async fn call<Q: Request>(&mut self, request: &Q) -> Result<Q::Response> {
        self.call_in(self.version(Q::API)?, request, REQUEST_TIMEOUT).await
    }

    pub async fn call_in<Q: Request>(
        &mut self,
        version: i16,
        request: &Q,
        within: Duration,
    ) -> Result<Q::Response> {
        self.correlation_id = self.correlation_id.wrapping_add(1);
        let encoded = encode_request(version, self.correlation_id, Some(CLIENT_ID.into()), request);
        let encoded = encoded.map_err(|error| failed(&self.address, error))?;
        let frame = self.exchange(&encoded, within).await?;
        match decode_response::<Q>(version, frame) {
            Ok((id, response)) if id == self.correlation_id => Ok(response),
            Ok(_) => Err(failed(&self.address, "it answered another request")),
            Err(error) => Err(failed(&self.address, format_args!("malformed response: {error}"))),
        }
    }

    async fn exchange(&mut self, request: &Encoded, within: Duration) -> Result<BytesMut> {
        match timeout(within, self.transport.exchange(request)).await {
            Ok(frame) => frame.map_err(|error| failed(&self.address, error)),
            Err(_) => Err(silent(&self.address, within)),
        }
    }
}

fn silent(address: &HostPort, within: Duration) -> Refusal {
    let message = format!("source broker {address}: no answer within {} s", within.as_secs());
    Refusal::new(ErrorCode::RequestTimedOut, message)
}

impl Source {
    pub fn new(
        make_connector: MakeConnector,
        access: &SourceAccess,
        cluster_id: Option<String>,
    ) -> Result<Self> {
        let invalid = |problem| Refusal::new(ErrorCode::InvalidConfig, problem);
        Ok(Self {
            connector: make_connector(access).map_err(invalid)?,
            bootstrap: access.bootstrap.clone(),
            cluster_id,
            brokers: Mutex::default(),
            turn: AtomicUsize::new(0),
            idle: Mutex::default(),
        })
    }

    /// Connects to a source broker and checks its API versions and cluster id. The id is checked on every
    /// connection, because an address can be reassigned to another cluster at any time.
    pub async fn connect(&self, address: &HostPort) -> Result<Channel> {
        let transport = timeout(CONNECT_TIMEOUT, self.connector.connect(address)).await;
        let transport = transport.map_err(|_| silent(address, CONNECT_TIMEOUT))?;
        let transport = transport.map_err(|error| failed(address, error))?;
        let mut channel = Channel { transport, address: address.clone(), correlation_id: 0 };
        // The first versions with leader epochs.
        if channel.version(Api::Metadata)? < 7 || channel.version(Api::Fetch)? < 9 {
            let message = format!(
                "source broker {address} speaks a protocol older than Kafka 2.1, without leader \
                 epochs; upgrade it, or use MirrorMaker 2 if it is a service such as Azure Event \
                 Hubs"
            );
            return Err(Refusal::new(ErrorCode::UnsupportedVersion, message));
        }
        if let Some(expected) = &self.cluster_id {
            let found = channel.cluster_id().await?;
            if found != *expected {
                let message = format!(
                    "{address} belongs to cluster {found}, and the link's source is {expected}; \
                     correct the address with `kontiki link alter`, or fail over"
                );
                return Err(Refusal::new(ErrorCode::InconsistentClusterId, message));
            }
        }
        Ok(channel)
    }

    /// Sends the request that `make` builds for the negotiated API version. If a reused connection fails, the
    /// request is sent again on a new one.
    async fn ask<Q: Request>(
        &self,
        address: &HostPort,
        make: impl Fn(i16) -> Q,
    ) -> Result<Q::Response> {
        let key = address.to_string();
        let idle = self.idle.lock().get_mut(&key).and_then(Vec::pop);
        let mut idle = idle.filter(|channel| !channel.is_expiring());
        loop {
            let was_idle = idle.is_some();
            let mut channel = match idle.take() {
                Some(channel) => channel,
                None => Box::pin(self.connect(address)).await?,
            };
            let version = channel.version(Q::API);
            let response = match version {
                Ok(version) => channel.call(&make(version)).await,
                Err(refusal) => Err(refusal),
            };
            match &response {
                Err(it) if it.code == ErrorCode::NetworkException && was_idle => continue,
                Err(it) if it.code != ErrorCode::UnsupportedVersion => {}
                _ => {
                    let mut all = self.idle.lock();
                    let kept = all.entry(key).or_default();
                    kept.extend((kept.len() < AT_ONCE).then_some(channel));
                }
            }
            return response;
        }
    }
}
