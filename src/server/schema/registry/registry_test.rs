//! Tests of the schema registry client against mock registries on the loopback interface.

use serde_json::json;
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::ServerConfig;
use tokio_rustls::rustls::crypto::ring;
use tokio_rustls::rustls::pki_types::PrivateKeyDer;

use super::*;
use crate::schema::Encoder;
use crate::schema::formats_test::{assert_refused, client, settings};
use crate::schema::mock_registry::MockRegistry;
use crate::schema::wire::SchemaId::Number;

#[tokio::test]
async fn a_schema_or_its_absence_is_requested_once_with_the_login() {
    let mock = MockRegistry::start();
    mock.respond("/base/schemas/ids/1", 200, json!({"schema": "\"int\""}));
    let registry = client(&format!("{}/base/", mock.url()), &[("basic.auth.user.info", "a:b")]);
    for (id, exists) in [(Number(1), true), (Number(2), false)] {
        let (first, second) = tokio::join!(
            registry.schema(id, Default::default()),
            registry.schema(id, Default::default())
        );
        assert_eq!([first.is_ok(), second.is_ok()], [exists; 2]);
    }
    assert_eq!(mock.requests().len(), 2);
    assert!(mock.requests()[0].contains("authorization: Basic YTpi"));
    assert!(!format!("{registry:?}").contains("YTpi"));
}

#[tokio::test]
async fn requests_go_to_the_configured_proxy() {
    let (origin, proxy) = (MockRegistry::start(), MockRegistry::start());
    proxy.respond(&format!("{}/schemas/ids/1", origin.url()), 200, json!({"schema": "\"int\""}));
    let registry = client(&origin.url(), &[("proxy.url", &proxy.url())]);
    assert!(
        registry.schema(Number(1), Default::default()).await.is_ok()
            && origin.requests().is_empty()
    );
}

#[tokio::test]
async fn bad_responses_fail_only_their_schema_and_lead_nowhere_else() {
    let (mock, other) = (MockRegistry::start(), MockRegistry::start());
    let registry = client(&mock.url(), &[]);
    let referring = |subject: &str, count: usize| {
        let reference = |n: usize| json!({"name": n.to_string(), "subject": subject, "version": 1});
        json!({"schema": "\"Lost\"", "references": Vec::from_iter((0..count).map(reference))})
    };
    mock.respond("/subjects/loop/versions/1", 200, referring("loop", 1));
    let cases = [
        (307, json!(null), "redirects are not followed"),
        (401, json!(null), "basic.auth.user.info"),
        (200, json!("a page"), "no schema"),
        (200, json!({"schema": " ".repeat(1 << 20)}), "limit"),
        (200, json!({"schema": "", "schemaType": "XML"}), "unknown schema type"),
        (200, referring("loop", 1), "unknown type"),
        (200, referring("loop", 101), "more than 100 references"),
        (200, referring("../config", 1), "invalid subject"),
        (200, referring(&other.url(), 1), "reference 0: not found"),
    ];
    for (id, (status, body, reason)) in (100..).zip(cases) {
        mock.respond(&format!("/schemas/ids/{id}"), status, body);
        assert_refused(registry.schema(Number(id), Default::default()).await, reason);
    }
    let file = concat!(
        "file://",
        env!("CARGO_MANIFEST_DIR"),
        "/../../tests/data/schemas/files/customer.json"
    );
    for url in [other.url().as_str(), file] {
        let schema = json!({"$ref": url}).to_string();
        mock.respond("/schemas/ids/99", 200, json!({"schema": schema, "schemaType": "JSON"}));
        assert_refused(
            Encoder::from_registry(&registry, &Selector::Id(99), None).await,
            "never fetched",
        );
    }
    assert_refused(Encoder::for_node(&registry, &Selector::Id(99), None).await, "a node does not");
    assert!(other.requests().is_empty());
    registry.schema(Number(1), Default::default()).await.unwrap();
}

#[tokio::test]
async fn a_silent_registry_costs_one_timeout() {
    let mock = MockRegistry::start();
    mock.stall();
    let registry = client(&mock.url(), &[("timeout.ms", "50")]);
    assert_refused(registry.schema(Number(1), Default::default()).await, "timed out");
    drop(registry.server.lock().await);
    assert_refused(registry.schema(Number(2), Default::default()).await, "paused");
}

#[tokio::test]
async fn the_next_server_takes_over() {
    let (broken, sound) = (MockRegistry::start(), MockRegistry::start());
    broken.respond("/schemas/ids/2", 503, "");
    let registry = client(&format!("{}, {}", broken.url(), sound.url()), &[]);
    registry.schema(Number(2), Default::default()).await.unwrap();
    assert_eq!([broken.requests().len(), sound.requests().len()], [1, 2]);
}

#[tokio::test]
async fn https_sends_the_token_only_to_a_trusted_server() {
    let [own, other] =
        [(); 2].map(|()| rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap());
    let key = PrivateKeyDer::Pkcs8(own.signing_key.serialize_der().into());
    #[expect(deprecated, reason = "ring has no post-quantum key exchange, but needs only cc")]
    let config = ServerConfig::builder_with_provider(ring::default_provider().into());
    let config = config.with_safe_default_protocol_versions().unwrap().with_no_client_auth();
    let config = config.with_single_cert(vec![own.cert.der().clone()], key).unwrap();
    let (mock, listener) = (MockRegistry::start(), TcpListener::bind("127.0.0.1:0").await.unwrap());
    let url = format!("https://{}", listener.local_addr().unwrap());
    let (acceptor, address) = (TlsAcceptor::from(Arc::new(config)), mock.address);
    tokio::spawn(async move {
        while let Ok((socket, _)) = listener.accept().await {
            if let Ok(mut stream) = acceptor.accept(socket).await {
                let mut plain = TcpStream::connect(address).await.unwrap();
                let _ = tokio::io::copy_bidirectional(&mut stream, &mut plain).await;
            }
        }
    });
    let trusting = |pem: &str| {
        client(
            &url,
            &[
                ("ssl.truststore.type", "PEM"),
                ("ssl.truststore.certificates", pem),
                ("bearer.auth.token", "t"),
            ],
        )
    };
    assert_refused(
        trusting(&other.cert.pem()).schema(Number(1), Default::default()).await,
        "cannot connect",
    );
    assert!(mock.requests().is_empty());
    trusting(&own.cert.pem()).schema(Number(1), Default::default()).await.unwrap();
    assert!(mock.requests()[0].contains("authorization: Bearer t"));
}

#[test]
fn invalid_settings_are_refused_without_showing_secrets() {
    for (key, value, reason) in [
        ("url", "http://a:hunter2@localhost", "a login goes in"),
        ("url", "localhost:1", "expected http"),
        ("timeout.ms", "0", "from 1 to"),
        ("basic.auth.user.info", "hunter2", "USER:PASSWORD"),
        ("basic.auth.userinfo", "a:hunter2", "did you mean"),
        ("bearer.auth.token", "hunter2\nx: y", "control character"),
        ("ssl.truststore.location", "ca.pem", "https://"),
        ("ssl.ca.location", "ca.pem", "schema.registry.ssl.truststore.location"),
    ] {
        let error = settings("http://localhost:1", &[(key, value)]).unwrap_err();
        assert!(error.contains(reason) && !error.contains("hunter2"), "{error}");
    }
}

#[test]
fn selectors_name_an_id_or_a_subject() {
    let parse = |text: &str| text.parse::<Selector>().map(|it| it.to_string());
    assert_eq!(
        ["7", "7:latest", "a:b", "a:b:3"].map(|text| parse(text).unwrap()),
        ["schema 7", "subject 7", "subject a:b", "subject a:b, version 3"]
    );
    assert!(["", "0", "a:", "a:0", ":1", "2147483648"].iter().all(|text| parse(text).is_err()));
}
