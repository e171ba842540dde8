//! From frames to handlers and back: the rows of `api_table!` become one `match`.

use std::fmt;
use std::future::Future;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::AtomicI32;
use std::time::{Duration, Instant};

use bytes::BytesMut;

use super::account::{Account, estimate};
use super::admin_call::{HandlerCall, takes_broker};
use super::connection::{Answer, Service, Started};
use super::gate::Gate;
use super::lookups::Lookups;
use super::output::Response;
use super::session::api_of;
use super::stuck_commit::CommitWatch;
use super::{Front, api_versions};
use crate::broker::share::ShareConnection;
use crate::broker::usage::Client;
use crate::controller::{ControllerReply, ControllerRequest, Refusal};
use crate::net::BoxFuture;
use crate::protocol::ErrorCode;
use crate::protocol::kafka::{
    Api, ApiVersionsRequest, Encoded, Reader, Request, RequestHeader, Rows, Text, ThrottleTime, Wire,
    api_table, encode_response_with_code,
};
use crate::security::quota::{ConnectionMeter, Meter, timed, timed_polls};
use crate::server::faults;
use crate::server::memory::{FREE_SIZE, Share};
use crate::service::{Authentication, BrokerService, RequestContext};
use crate::storage::Slice;
use crate::types::log::debug;
use crate::types::metrics::shortened;

/// A request's circumstances.
#[derive(Debug, Clone)]
pub(super) struct Call {
    pub(super) front: Arc<Front>,
    pub(super) version: i16,
    pub(super) context: RequestContext,
    /// The last fetch session that was opened on this connection; 0 for none.
    pub(super) fetch_session: Arc<AtomicI32>,
    pub(super) share_sessions: Arc<ShareConnection>,
    pub(super) account: Arc<Account>,
}

impl Call {
    #[inline]
    pub(super) fn service(&self) -> &BrokerService {
        self.front.service()
    }

    /// Submits a request to the controller, with a timeout as clients write it.
    pub(super) async fn submit(
        &self,
        request: ControllerRequest,
        timeout_ms: i32,
    ) -> Result<ControllerReply, Refusal> {
        self.service().submit(&self.context, request, super::admin_timeout(timeout_ms)).await
    }
}

/// What a handler made of a request. Most make it from the response alone.
pub(super) enum Reply<R> {
    Response {
        response: R,
        /// For the gaps in the response, in its order.
        slices: Vec<Slice>,
    },
    /// A response whose last field is an empty array, and the elements for it.
    Rows(R, Box<Rows>),
    /// See [`Answer::NoCoordinator`].
    NoCoordinator(R),
    /// The client wants no response.
    Silence,
    /// The request has taken effect, and the next ones need not wait for its response.
    Later(BoxFuture<'static, Reply<R>>),
    /// The connection must end; for the log.
    Close(String),
}

impl<R> From<R> for Reply<R> {
    fn from(response: R) -> Self {
        Self::Response { response, slices: Vec::new() }
    }
}

/// Starts the requests of one connection.
#[derive(Debug)]
pub(super) struct Dispatcher {
    front: Arc<Front>,
    context: RequestContext,
    meter: Arc<ConnectionMeter>,
    fetch_session: Arc<AtomicI32>,
    share_sessions: Arc<ShareConnection>,
    lookups: Lookups,
    offset_commit: CommitWatch,
    /// The broker that lists this connection among its clients. `None` before the login, and on a controller listener.
    counter: Option<Arc<BrokerService>>,
    /// The client id under which `context` counts.
    counted_id: Option<String>,
    pub(super) account: Arc<Account>,
}

impl Dispatcher {
    pub(super) fn new(front: Arc<Front>, context: RequestContext) -> Self {
        let meter = Arc::new(front.admin_service.connection_meter(&context));
        let account = Account::new(&front.config.memory.work);
        let (fetch_session, share_sessions, lookups, offset_commit) = Default::default();
        Self { front, context, meter, fetch_session, share_sessions, lookups, offset_commit, counter: None, counted_id: None, account }
    }

    /// Counts the requests for `kontiki client list`.
    pub(super) fn counted(self) -> Self {
        Self { counter: self.front.service.clone(), ..self }
    }

    #[inline]
    fn count_request(&mut self, name: &ClientName, api: Api, version: i16) {
        let (Some(service), id) = (&self.counter, shortened(name.0.as_deref().unwrap_or_default())) else { return };
        // Kontiki's own client asks for versions without a client id, and would be listed twice.
        if api == Api::ApiVersions && name.0.is_none() {
            return;
        }
        if self.counted_id.as_deref() != Some(id) {
            (self.context, self.counted_id) = (service.count_client(&self.context, id, None), Some(id.to_owned()));
        }
        if let Some(client) = self.context.client() {
            client.on_request([Api::Produce, Api::Fetch].map(|it| (it == api).then_some(version)));
        }
    }

    /// Takes the software name from a connection's first request, because the client is listed before that is served.
    fn note_software(&self, frame: &BytesMut) {
        if api_of(frame) == Some(Api::ApiVersions)
            && frame.len() <= FREE_SIZE
            && let Ok(Route::Serve { version, mut body, .. }) = route(frame.clone())
            && let Ok(request) = ApiVersionsRequest::read(&mut body)
            && api_versions::check_software(&request, version).is_ok()
        {
            self.context.note_software(&request.client_software_name, &request.client_software_version);
        }
    }

    /// Lets a request wait for the memory that it is expected to need.
    fn reserving(&self, started: Started, api: Api, size: usize, elements: usize) -> Started {
        match (started, estimate(&self.front, api, size, elements)) {
            (Started::Alone(work), Some((lane, size))) => {
                let account = self.account.clone();
                Started::Alone(Box::pin(async move {
                    account.reserve(lane, size).await;
                    work.await
                }))
            }
            (started, _) => started,
        }
    }

    pub(super) fn gate(&self) -> Gate {
        Gate::new(self.meter.clone())
    }
}

impl Service for Dispatcher {
    fn stuck_at(&self) -> Option<Instant> {
        self.offset_commit.stuck_at()
    }

    fn on_held(&self, held: Duration) {
        if let Some(client) = self.context.client() {
            client.on_held(held);
        }
    }

    fn on_renewal(&mut self, groups: Arc<[String]>) {
        // A node that acts on behalf of a caller renews its own login.
        if matches!(self.context.authentication(), Authentication::Sasl(_)) {
            self.context = self.context.clone().in_groups(groups);
        }
    }

    fn start(&mut self, frame: BytesMut) -> Started {
        if let Some(reason) = self.context.end_of_access() {
            return Started::Close(reason.to_owned());
        }
        if self.counted_id.is_none() {
            self.note_software(&frame);
        }
        let size = frame.len();
        let copy = (faults::are_active() && self.front.service.is_some()).then(|| frame.clone());
        let route = route(frame);
        if let Ok(Route::Serve { api, version, client, .. } | Route::Unsupported { api, version, client }) = &route {
            self.count_request(client, *api, *version);
        }
        let metrics = &self.front.config.metrics;
        match route {
            Ok(Route::Serve { api, client, .. }) if !self.front.serves(api) => {
                let name = api.name();
                Started::Close(format!(
                    "{client} sent {name} to a controller listener; it needs a broker's listener"
                ))
            }
            Ok(Route::Serve { api, version, correlation_id, client, body }) => {
                metrics.count_request(api, size);
                self.offset_commit.on_request(api, version);
                let meter = (self.meter.is_active())
                    .then(|| self.meter.of_client(client.0.as_deref().unwrap_or_default()))
                    .flatten();
                let context = (self.context.with_client_id(client.0.clone()))
                    .with_meter(meter.clone())
                    .permissive(is_permissive(api, version));
                let (front, fetch_session) = (self.front.clone(), self.fetch_session.clone());
                let (share_sessions, account) = (self.share_sessions.clone(), self.account.clone());
                let call = Call { front, version, context, fetch_session, share_sessions, account };
                let begin = || match copy {
                    None => start(api, call, correlation_id, body),
                    Some(copy) => {
                        let work = super::faults::serve(api, call, correlation_id, body, copy);
                        Ok((Started::Alone(Box::pin(work)), 0))
                    }
                };
                match timed(meter.as_deref(), begin) {
                    Ok((started, elements)) => {
                        let started = self.reserving(started, api, size, elements);
                        self.lookups.on_request(api, started, || {
                            self.front.service.as_ref().is_some_and(|it| it.may_be_outdated())
                        })
                    }
                    Err(error) => {
                        metrics.requests_unreadable.inc();
                        let name = api.name();
                        self.context.client().inspect(|it| it.on_failure(name, Some(version), "malformed request"));
                        Started::Close(format!(
                            "{client} sent a malformed {name} version {version}: {error}"
                        ))
                    }
                }
            }
            Ok(Route::TellVersions { correlation_id }) => {
                let response = api_versions::unsupported_version();
                let work = async move { encode::<ApiVersionsRequest>(0, correlation_id, response) };
                Started::Alone(Box::pin(work))
            }
            Ok(Route::Unsupported { api, version, client }) => {
                metrics.requests_unreadable.inc();
                let (name, served) = (api.name(), api.advertised());
                self.context.client().inspect(|it| it.on_error(name, Some(version), ErrorCode::UnsupportedVersion));
                Started::Close(format!("{client} sent {name} version {version}; supported versions are {served:?}"))
            }
            Err(reason) => {
                metrics.requests_unreadable.inc();
                Started::Close(reason)
            }
        }
    }
}

/// The versions from before THROTTLING_QUOTA_EXCEEDED (KIP-599).
fn is_permissive(api: Api, version: i16) -> bool {
    matches!(
        (api, version),
        (Api::CreateTopics, ..6) | (Api::DeleteTopics, ..5) | (Api::CreatePartitions, ..3)
    )
}

/// Where a request goes.
#[derive(Debug)]
enum Route {
    Serve {
        api: Api,
        version: i16,
        correlation_id: i32,
        /// For the log.
        client: ClientName,
        body: Reader,
    },
    /// ApiVersions in a version that is not served: answered in the first one, which every client can read, so that it
    /// can choose another.
    TellVersions { correlation_id: i32 },
    /// Another request in a version that is not served. It has no answer.
    Unsupported { api: Api, version: i16, client: ClientName },
}

/// What a client calls itself.
#[derive(Debug)]
struct ClientName(Option<Text>);

impl fmt::Display for ClientName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            Some(name) => write!(f, "client {name:?}"),
            None => f.write_str("a client"),
        }
    }
}

/// Reads the header. `Err`: there is no answer to this, and the connection must end.
fn route(frame: BytesMut) -> Result<Route, String> {
    let mut body = Reader::new(frame);
    let header = RequestHeader::read(&mut body)
        .map_err(|error| format!("invalid request header: {error}"))?;
    let RequestHeader { api_key, api_version: version, correlation_id, client_id } = header;
    let client = ClientName(client_id);
    let Some(api) = Api::from_key(api_key) else {
        return Err(format!("{client} sent unsupported API key {api_key}, version {version}"));
    };
    if api.advertised().contains(&version) {
        Ok(Route::Serve { api, version, correlation_id, client, body })
    } else if api == Api::ApiVersions {
        Ok(Route::TellVersions { correlation_id })
    } else {
        Ok(Route::Unsupported { api, version, client })
    }
}

macro_rules! start_rows {
    ($(
        $key:literal $name:ident $min:literal ..= $max:literal from $advertised:literal flexible $flexible:literal
        $request:ident => $response:ident, $handler:ident;
    )+) => {
        /// Decodes the body and hands it to the handler of its API. Also returns the number of array elements.
        pub(super) fn start(
            api: Api,
            call: Call,
            correlation_id: i32,
            reader: Reader,
        ) -> Result<(Started, usize), crate::protocol::kafka::Error> {
            match api {
                $(Api::$name => handle(call, correlation_id, reader, super::$handler::handle),)+
            }
        }

        pub(super) fn needs_broker(api: Api) -> bool {
            match api {
                $(Api::$name => takes_broker(super::$handler::handle),)+
            }
        }
    };
}

api_table!(start_rows);

/// What a handler returns: most return a future that does everything when it is polled.
pub(super) trait Handled<R> {
    fn started(
        self,
        meter: Option<Arc<Meter>>,
        encode: impl FnOnce(Reply<R>) -> Answer + Send + 'static,
    ) -> Started;
}

impl<R, F: Future<Output = Reply<R>> + Send + 'static> Handled<R> for F {
    fn started(
        self,
        meter: Option<Arc<Meter>>,
        encode: impl FnOnce(Reply<R>) -> Answer + Send + 'static,
    ) -> Started {
        Started::Alone(Box::pin(
            async move { encode(timed_polls(meter.as_deref(), pin!(self)).await) },
        ))
    }
}

/// Of a handler that has done everything but wait, if it could.
pub(super) enum Begun<R> {
    Done(BoxFuture<'static, Reply<R>>),
    NotYet(BoxFuture<'static, Reply<R>>),
}

impl<R: 'static> Handled<R> for Begun<R> {
    fn started(
        self,
        meter: Option<Arc<Meter>>,
        encode: impl FnOnce(Reply<R>) -> Answer + Send + 'static,
    ) -> Started {
        match self {
            Self::Done(reply) => Started::Beside(Box::pin(async move {
                encode(timed_polls(meter.as_deref(), pin!(reply)).await)
            })),
            Self::NotYet(reply) => reply.started(meter, encode),
        }
    }
}

/// Of a handler that waits for long. It drops the share, which is the memory of its request, together with the request.
pub(super) struct Parked<R>(Box<dyn FnOnce(Share) -> BoxFuture<'static, Reply<R>> + Send>);

impl<R> Parked<R> {
    pub(super) fn new<F: Future<Output = Reply<R>> + Send + 'static>(
        handler: impl FnOnce(Share) -> F + Send + 'static,
    ) -> Self {
        Self(Box::new(|share| Box::pin(handler(share))))
    }
}

impl<R: 'static> Handled<R> for Parked<R> {
    fn started(
        self,
        meter: Option<Arc<Meter>>,
        encode: impl FnOnce(Reply<R>) -> Answer + Send + 'static,
    ) -> Started {
        Started::Parked(Box::new(|share| {
            let reply = (self.0)(share);
            Box::pin(async move { encode(timed_polls(meter.as_deref(), pin!(reply)).await) })
        }))
    }
}

fn handle<C: HandlerCall, Q, F>(
    call: Call,
    correlation_id: i32,
    mut reader: Reader,
    handler: impl FnOnce(C, Q) -> F,
) -> Result<(Started, usize), crate::protocol::kafka::Error>
where
    Q: Request<Response: ThrottleTime + Send + 'static>,
    F: Handled<Q::Response>,
{
    let version = call.version;
    let stopwatch = call.front.config.metrics.latency.start_kafka(Q::API);
    let request = Q::read(&mut reader)?;
    let elements = reader.elements();
    if let Err(error) = reader.finish() {
        // Kafka does not mind either.
        debug!("{} version {version}: {error}", Q::API.name());
    }
    let (meter, client) = (call.context.meter().cloned(), call.context.client().cloned());
    let handled = handler(C::of(call), request);
    let started = handled.started(meter.clone(), move |mut reply| {
        if let Some(meter) = &meter {
            reply = with_throttle_time(reply, meter.clone(), client.clone());
        }
        match timed(meter.as_deref(), || encode_for::<Q>(client, version, correlation_id, reply)) {
            Answer::Later(answer) => Answer::Later(Box::pin(async move {
                let _stopwatch = stopwatch;
                answer.await
            })),
            answer => answer,
        }
    });
    Ok((started, elements))
}

fn with_throttle_time<R: ThrottleTime + 'static>(reply: Reply<R>, meter: Arc<Meter>, client: Option<Arc<Client>>) -> Reply<R> {
    let throttle_time_ms = || {
        let ms = meter.throttle_time_ms();
        client.as_ref().inspect(|it| it.on_throttled(ms.into()));
        ms
    };
    match reply {
        Reply::Response { mut response, slices } => {
            response.set_throttle_time(throttle_time_ms());
            Reply::Response { response, slices }
        }
        Reply::Rows(mut response, rows) => {
            response.set_throttle_time(throttle_time_ms());
            Reply::Rows(response, rows)
        }
        Reply::NoCoordinator(mut response) => {
            response.set_throttle_time(throttle_time_ms());
            Reply::NoCoordinator(response)
        }
        Reply::Later(later) => {
            Reply::Later(Box::pin(async move { with_throttle_time(later.await, meter, client) }))
        }
        other => other,
    }
}

pub(super) fn encode<Q: Request<Response: 'static>>(
    version: i16,
    correlation_id: i32,
    reply: impl Into<Reply<Q::Response>>,
) -> Answer {
    encode_for::<Q>(None, version, correlation_id, reply.into())
}

/// As [`encode`], and counts an error in the reply for `client`.
fn encode_for<Q: Request<Response: 'static>>(
    client: Option<Arc<Client>>,
    version: i16,
    correlation_id: i32,
    reply: Reply<Q::Response>,
) -> Answer {
    let encode = |response: &Q::Response, rows_code: i16| {
        let (encoded, code) = encode_response_with_code::<Q>(version, correlation_id, response);
        if let Some((client, code)) = client.as_ref().zip([code, rows_code].into_iter().find(|it| *it != 0)) {
            client.on_error(Q::API.name(), Some(version), ErrorCode::from_code(code));
        }
        encoded
    };
    match reply {
        Reply::Response { response, slices } => match encode(&response, 0) {
            Ok(encoded) => Answer::Response(Response { encoded, slices }),
            Err(error) => Answer::Close(format!("{}: {error}", Q::API.name())),
        },
        Reply::Rows(response, rows) => append_rows(Q::API, encode(&response, rows.error_code()), *rows),
        Reply::NoCoordinator(response) => match encode_for::<Q>(client, version, correlation_id, response.into()) {
            Answer::Response(response) => Answer::NoCoordinator(response),
            answer => answer,
        },
        Reply::Silence => Answer::Silence,
        Reply::Later(reply) => {
            let answer = async move { encode_for::<Q>(client, version, correlation_id, reply.await) };
            Answer::Later(Box::pin(answer))
        }
        Reply::Close(reason) => {
            client.inspect(|it| it.on_failure(Q::API.name(), Some(version), "connection closed"));
            Answer::Close(reason)
        }
    }
}

fn append_rows(
    api: Api,
    head: Result<Encoded, crate::protocol::kafka::Error>,
    rows: Rows,
) -> Answer {
    match head.and_then(|head| rows.append_to(&head)) {
        Ok(encoded) => Answer::Response(Response { encoded, slices: Vec::new() }),
        Err(error) => Answer::Close(format!("{}: {error}", api.name())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::kafka::{ApiVersionsResponse, decode_response};

    fn frame(key: i16, version: i16) -> BytesMut {
        let mut frame = BytesMut::new();
        frame.extend_from_slice(&key.to_be_bytes());
        frame.extend_from_slice(&version.to_be_bytes());
        frame.extend_from_slice(&[0, 0, 0, 7, 0, 2, b'm', b'e', 0, 0, 0]);
        frame
    }

    #[test]
    fn served_versions_are_served_and_others_end_the_connection() {
        for api in Api::ALL.iter().copied().filter(|api| *api != Api::ApiVersions) {
            for version in api.advertised() {
                let route = route(frame(api.key(), version));
                assert!(matches!(route, Ok(Route::Serve { correlation_id: 7, .. })), "{route:?}");
            }
            for version in [api.served().end() + 1, -1] {
                let refused = route(frame(api.key(), version));
                let Ok(Route::Unsupported { api: named, client, .. }) = refused else { panic!("{refused:?}") };
                assert_eq!((named, client.to_string()), (api, "client \"me\"".to_owned()));
            }
        }
        for key in [-1, 4, 5, 999] {
            assert!(route(frame(key, 0)).is_err(), "{key}");
        }
        assert!(route(BytesMut::from(&[0, 3, 0][..])).is_err());
    }

    #[test]
    fn api_versions_is_answered_in_every_version() {
        for version in [0, 5] {
            let route = route(frame(18, version));
            assert!(matches!(route, Ok(Route::Serve { .. })), "{route:?}");
        }
        for version in [6, 127, -1] {
            let route = route(frame(18, version));
            assert!(matches!(route, Ok(Route::TellVersions { correlation_id: 7 })), "{route:?}");
        }
        let answer = encode::<ApiVersionsRequest>(0, 7, api_versions::unsupported_version());
        let Answer::Response(response) = answer else { panic!("no response") };
        let bytes = BytesMut::from(&response.encoded.bytes[..]);
        let (correlation_id, read): (i32, ApiVersionsResponse) =
            decode_response::<ApiVersionsRequest>(0, bytes).expect("version 0");
        let listed: Vec<_> =
            read.api_keys.iter().map(|r| (r.api_key, r.min_version, r.max_version)).collect();
        assert_eq!((correlation_id, read.error_code, listed), (7, 35, vec![(18, 0, 5)]));
    }
}
