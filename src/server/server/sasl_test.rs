//! Kafka connections to a SASL listener: what is served before, during and after a login.

use std::time::Duration;

use bytes::BytesMut;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::{ClientServer, Metrics, ServerConfig, SharedMemory};
use crate::broker::testing::Nodes;
use crate::metadata::Durability;
use crate::net::Acceptor;
use crate::protocol::kafka::{
    Api, ApiVersionsRequest, MetadataRequest, Request, SaslAuthenticateRequest,
    SaslAuthenticateResponse, SaslHandshakeRequest, decode_response, encode_request,
};
use crate::security::sasl::{Authenticator, Shared};
use crate::service::{BrokerService, Policy};
use crate::types::listener::ListenerName;
use crate::types::{NodeId, time};

const DEADLINE: Duration = Duration::from_secs(120);
const ALICE: &str = "\0alice\0a";

struct Listener {
    config: ServerConfig,
    address: String,
    _nodes: Nodes,
    _stop: watch::Sender<bool>,
}

impl Listener {
    async fn start(settings: &[(&str, &str)]) -> Self {
        let defaults = [
            ("sasl.enabled.mechanisms", "PLAIN,SCRAM-SHA-256"),
            ("sasl.jaas.config", "PlainLoginModule required user_alice=a user_bob=b;"),
            ("sasl.server.login.timeout.ms", "600000"),
            ("connection.failed.authentication.delay.ms", "0"),
        ];
        let set = defaults.iter().chain(settings).map(|it| (it.0.into(), it.1.into())).collect();
        let authenticator = Authenticator::load(&set, "PLAINTEXT", &Shared::default()).unwrap();
        let nodes = Nodes::start(1, Durability::PageCache).await;
        let socket = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = socket.local_addr().unwrap().to_string();
        let config = ServerConfig {
            admin: address.parse().unwrap(),
            request_size_max: 1 << 20,
            memory: SharedMemory::new(1 << 20),
            reply_memory: SharedMemory::new(1 << 20),
            connections_max: 1000,
            idle_max: 5 * DEADLINE,
            fetch_size_max: 1 << 20,
            fetch_sessions_max: 10,
            nearest_replicas: false,
            auto_create_topics: false,
            metrics: Metrics::default(),
        };
        let (_stop, stopped) = watch::channel(false);
        let server = ClientServer::new(config.clone(), stopped);
        server.set_authenticators([(ListenerName::default(), authenticator)].into());
        server.open(BrokerService::new(nodes.broker(NodeId(1)).clone(), Policy::default()));
        tokio::spawn(server.serve(Acceptor::new("PLAINTEXT", socket), None));
        Self { config, address, _nodes: nodes, _stop }
    }

    async fn connect(&self) -> Client {
        Client(TcpStream::connect(&self.address).await.unwrap())
    }
}

struct Client(TcpStream);

impl Client {
    async fn send(&mut self, frames: &[&[u8]]) {
        let sized = frames
            .iter()
            .flat_map(|it| [&u32::try_from(it.len()).unwrap().to_be_bytes()[..], it].concat());
        self.0.write_all(&Vec::from_iter(sized)).await.unwrap();
    }

    /// Reads the next response frame. `None` if the connection was closed.
    async fn frame(&mut self) -> Option<BytesMut> {
        let size = timeout(DEADLINE, self.0.read_u32()).await.unwrap().ok()?;
        let mut frame = BytesMut::zeroed(size as usize);
        self.0.read_exact(&mut frame).await.unwrap();
        Some(frame)
    }

    async fn response<Q: Request>(&mut self, version: i16) -> Option<Q::Response> {
        Some(decode_response::<Q>(version, self.frame().await?).unwrap().1)
    }

    async fn call<Q: Request>(&mut self, version: i16, request: Q) -> Option<Q::Response> {
        self.send(&[&encode(version, request)]).await;
        self.response::<Q>(version).await
    }

    async fn log_in(&mut self, message: &str) -> SaslAuthenticateResponse {
        assert_eq!(self.call(1, handshake("PLAIN")).await.unwrap().error_code, 0);
        self.call(2, authenticate(message)).await.unwrap()
    }

    async fn is_served(&mut self) -> bool {
        self.call(1, MetadataRequest::default()).await.is_some()
    }
}

fn encode<Q: Request>(version: i16, request: Q) -> Vec<u8> {
    encode_request(version, 1, None, &request).unwrap().bytes
}

fn handshake(mechanism: &'static str) -> SaslHandshakeRequest {
    SaslHandshakeRequest { mechanism: mechanism.into() }
}

fn authenticate(message: &str) -> SaslAuthenticateRequest {
    SaslAuthenticateRequest { auth_bytes: message.to_owned().into() }
}

macro_rules! valid_requests {
    ($($key:literal $name:ident $min:literal ..= $max:literal from $from:literal flexible $flexible:literal
        $request:ident => $response:ident, $handler:ident;)+) => {
        fn valid_requests() -> Vec<(Api, Vec<u8>)> {
            vec![$((Api::$name, encode($max, crate::protocol::kafka::$request::default()))),+]
        }
    };
}
crate::protocol::kafka::api_table!(valid_requests);

#[tokio::test(flavor = "multi_thread")]
async fn every_other_api_closes_a_connection_that_has_not_logged_in() {
    let listener = Listener::start(&[("connections.max.reauth.ms", "600000")]).await;
    for (api, request) in valid_requests() {
        let mut client = listener.connect().await;
        client.send(&[&request]).await;
        let is_allowed = matches!(api, Api::ApiVersions | Api::SaslHandshake);
        assert_eq!(client.frame().await.is_some(), is_allowed, "{api:?}");
        for is_renewal in [false, true] {
            let mut client = listener.connect().await;
            if is_renewal {
                client.log_in(ALICE).await;
            }
            client.call(1, handshake("PLAIN")).await.unwrap();
            client.send(&[&request]).await;
            assert_eq!(client.frame().await.is_some(), api == Api::SaslAuthenticate, "{api:?}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn failures_get_kafkas_codes_after_the_delay_and_close() {
    let listener = Listener::start(&[("connection.failed.authentication.delay.ms", "150")]).await;
    let mut client = listener.connect().await;
    let response = client.call(1, handshake("GSSAPI")).await.unwrap();
    assert_eq!((response.error_code, &*response.mechanisms[1]), (33, "SCRAM-SHA-256"));
    assert_eq!(client.frame().await, None);

    let (mut client, started) = (listener.connect().await, time::now());
    assert_eq!(client.log_in("\0alice\0b").await.error_code, 58);
    assert!(started.elapsed() >= Duration::from_millis(150));
    assert_eq!(client.frame().await, None);

    // Without metadata there is no error code, so that the client retries.
    let mut client = listener.connect().await;
    client.call(1, handshake("SCRAM-SHA-256")).await.unwrap();
    assert_eq!(client.call(2, authenticate("n,,n=alice,r=a")).await, None);

    let mut client = listener.connect().await;
    assert_eq!(client.log_in(ALICE).await, SaslAuthenticateResponse::default());
    assert_eq!(client.call(1, handshake("PLAIN")).await.unwrap().error_code, 34);
    assert_eq!(client.call(2, authenticate(ALICE)).await.unwrap().error_code, 34);
    assert!(client.is_served().await);
}

#[tokio::test(flavor = "multi_thread")]
async fn handshake_v0_is_followed_by_raw_messages() {
    let listener = Listener::start(&[]).await;
    for (message, answer) in [(ALICE, Some(BytesMut::new())), ("\0alice\0b", None)] {
        let mut client = listener.connect().await;
        client.call(0, handshake("PLAIN")).await.unwrap();
        client.send(&[message.as_bytes(), &encode(1, MetadataRequest::default())]).await;
        assert_eq!(client.frame().await, answer);
        assert_eq!(client.frame().await.is_some(), answer.is_some());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn pipelined_requests_survive_a_renewal_by_the_same_principal_only() {
    let listener = Listener::start(&[("connections.max.reauth.ms", "600000")]).await;
    let mut client = listener.connect().await;
    let frames = [ALICE, ALICE, "\0bob\0b"].map(|message| {
        [
            encode(1, handshake("PLAIN")),
            encode(1, authenticate(message)),
            encode(1, MetadataRequest::default()),
        ]
    });
    client.send(&Vec::from_iter(frames.iter().flatten().map(Vec::as_slice))).await;
    for (code, lifetime) in [(0, 600_000), (0, 600_000), (58, 0)] {
        client.response::<SaslHandshakeRequest>(1).await.unwrap();
        let response = client.response::<SaslAuthenticateRequest>(1).await.unwrap();
        assert_eq!((response.error_code, response.session_lifetime_ms), (code, lifetime));
        assert_eq!(client.response::<MetadataRequest>(1).await.is_some(), code == 0);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_expired_session_allows_only_a_renewal() {
    let listener = Listener::start(&[("connections.max.reauth.ms", "20")]).await;
    let mut client = listener.connect().await;
    for _ in 0..2 {
        assert_eq!(client.log_in(ALICE).await.session_lifetime_ms, 20);
        sleep(Duration::from_millis(20)).await;
    }
    assert!(!client.is_served().await);
}

#[tokio::test(flavor = "multi_thread")]
async fn login_frames_are_limited_and_take_no_request_memory() {
    let listener = Listener::start(&[("sasl.server.max.receive.size", "50000")]).await;
    let mut client = listener.connect().await;
    client.0.write_u32(50_001).await.unwrap();
    assert_eq!(client.frame().await, None);

    let _all = listener.config.memory.take(1 << 20).await;
    assert_eq!(listener.connect().await.log_in(&"x".repeat(40_000)).await.error_code, 58);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_connection_that_does_not_log_in_is_closed() {
    let listener = Listener::start(&[("sasl.server.login.timeout.ms", "100")]).await;
    for start in [&[][..], &[0, 0, 0, 9, 0], &crate::protocol::native::CLIENT_PREFACE] {
        let mut client = listener.connect().await;
        client.0.write_all(start).await.unwrap();
        assert_eq!(client.frame().await, None);
    }
    let mut client = listener.connect().await;
    let repeating =
        async { while client.call(3, ApiVersionsRequest::default()).await.is_some() {} };
    timeout(DEADLINE, repeating).await.unwrap();
}
