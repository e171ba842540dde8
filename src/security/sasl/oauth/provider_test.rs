//! A mock OAuth identity provider on loopback, for tests.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use ring::signature::{Ed25519KeyPair, KeyPair};
use serde_json::{Value, json};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;

use crate::sasl::{Mechanism, Settings};
use crate::types::time;

/// Builds OAUTHBEARER settings with long timeouts from `pairs`. Later pairs override earlier ones.
pub(super) fn settings(pairs: &[(&str, &str)]) -> Settings {
    let patient =
        [("sasl.login.connect.timeout.ms", "60000"), ("sasl.login.read.timeout.ms", "60000")];
    let pairs = patient.iter().chain(pairs).map(|it| (it.0.to_owned(), it.1.to_owned()));
    Settings::of_client(&pairs.collect(), Mechanism::OAuthBearer)
}

pub(super) fn jaas(options: &str) -> String {
    format!("{}.OAuthBearerLoginModule required {options};", super::PACKAGE)
}

pub(super) fn encode(bytes: impl AsRef<[u8]>) -> String {
    URL_SAFE_NO_PAD.encode(bytes)
}

fn key_pair(key: u8) -> Ed25519KeyPair {
    Ed25519KeyPair::from_seed_unchecked(&[key; 32]).unwrap()
}

pub(super) fn jwk(key: u8) -> Value {
    let x = encode(key_pair(key).public_key());
    json!({"kty": "OKP", "crv": "Ed25519", "kid": key.to_string(), "x": x})
}

pub(super) fn claims() -> Value {
    json!({"sub": "alice", "iss": "idp", "aud": "kafka", "iat": 0, "exp": 40_000_000_000u64})
}

pub(super) fn unsigned(header: &Value, claims: &Value) -> String {
    format!("{}.{}", encode(header.to_string()), encode(claims.to_string()))
}

pub(super) fn sign(key: u8, header: &Value) -> String {
    let signed = unsigned(header, &claims());
    format!("{signed}.{}", encode(key_pair(key).sign(signed.as_bytes())))
}

pub(super) fn token(key: u8) -> String {
    sign(key, &json!({"alg": "EdDSA", "kid": key.to_string()}))
}

pub(super) async fn eventually(condition: impl AsyncFn() -> bool) {
    let deadline = time::now() + Duration::from_secs(60);
    while !condition().await {
        assert!(time::now() < deadline, "the condition did not come true");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

pub(super) struct Provider {
    pub(super) url: String,
    /// The HTTP status and body to respond with. If `None`, requests are never answered.
    response: Mutex<Option<(u16, String)>>,
    pub(super) requests: Mutex<Vec<Request<Bytes>>>,
}

impl Provider {
    pub(super) async fn start(tls: Option<TlsAcceptor>) -> Arc<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let scheme = if tls.is_some() { "https" } else { "http" };
        let url = format!("{scheme}://{}/path?q=1", listener.local_addr().unwrap());
        let provider =
            Arc::new(Self { url, response: Mutex::default(), requests: Mutex::default() });
        let served = provider.clone();
        tokio::spawn(async move {
            while let Ok((socket, _)) = listener.accept().await {
                let Some(tls) = &tls else {
                    tokio::spawn(served.clone().serve(socket));
                    continue;
                };
                if let Ok(stream) = tls.accept(socket).await {
                    tokio::spawn(served.clone().serve(stream));
                }
            }
        });
        provider
    }

    pub(super) fn respond(&self, status: u16, body: impl ToString) {
        *self.response.lock() = Some((status, body.to_string()));
    }

    pub(super) fn publish(&self, keys: &[Value]) {
        self.respond(200, json!({"keys": keys}));
    }

    pub(super) fn request_count(&self) -> usize {
        self.requests.lock().len()
    }

    async fn serve(self: Arc<Self>, stream: impl AsyncRead + AsyncWrite + Unpin) {
        let service = service_fn(move |request| self.clone().answer(request));
        let _ = http1::Builder::new().serve_connection(TokioIo::new(stream), service).await;
    }

    async fn answer(
        self: Arc<Self>,
        request: Request<Incoming>,
    ) -> Result<Response<Full<Bytes>>, Infallible> {
        let (head, body) = request.into_parts();
        let body = body.collect().await.unwrap().to_bytes();
        self.requests.lock().push(Request::from_parts(head, body));
        let response = self.response.lock().clone();
        let Some((status, body)) = response else { return std::future::pending().await };
        Ok(Response::builder()
            .status(status)
            .header("location", "/moved")
            .body(body.into())
            .unwrap())
    }
}
