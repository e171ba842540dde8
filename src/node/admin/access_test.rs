//! Tests HTTP logins from different client addresses and transports, which a test over
//! loopback cannot vary.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::Request;

use super::fake::FakeNode;
use super::handle::handle;
use super::route::Routes;
use super::{Access, Anonymous, ConsoleLogins, Front};
use crate::net::{Caller, Places};
use crate::security::sasl::oauth::oidc::Provider;
use crate::security::sasl::{Authenticator, Shared};

const REMOTE: &str = "192.0.2.1";
const RIGHT: (&str, &str) = ("authorization", "Basic YTpi");
const WRONG: (&str, &str) = ("authorization", "Basic YTpj");

fn secured(anonymous: Anonymous, remote_logins: bool) -> Front {
    let users = "org.apache.kafka.common.security.plain.PlainLoginModule required user_a=\"b\";";
    let set = [
        ("sasl.enabled.mechanisms", "PLAIN"),
        ("listener.name.admin.plain.sasl.jaas.config", users),
    ];
    let set = BTreeMap::from(set.map(|(key, value)| (key.to_owned(), value.to_owned())));
    let authenticators = vec![Authenticator::load(&set, "ADMIN", &Shared::default()).unwrap()];
    let access = Access {
        anonymous,
        authenticators,
        remote_logins,
        protects_metrics: true,
        ..Access::default()
    };
    let node = FakeNode::new();
    *node.readiness.lock() = Err("waiting for node-2.test".to_owned());
    Front { access: Arc::new(access), ..node.front() }
}

fn request(from: &str, path: &str, headers: &[(&str, &str)]) -> Request<Full<Bytes>> {
    let address = (from.parse::<IpAddr>().unwrap(), 1).into();
    let request =
        Request::get(path).extension(Caller { listener: "ADMIN".into(), address, user: None });
    headers
        .iter()
        .fold(request, |it, (name, value)| it.header(*name, *value))
        .body(Full::default())
        .unwrap()
}

async fn get(front: &Front, from: &str, path: &str, headers: &[(&str, &str)]) -> (u16, String) {
    let (head, body) =
        handle(front.clone(), &Routes::new(), request(from, path, headers)).await.into_parts();
    (
        head.status.as_u16(),
        format!("{:?} {:?}", head.headers, body.collect().await.unwrap().to_bytes()),
    )
}

#[tokio::test]
async fn with_sasl_alone_only_loopback_is_open() {
    let front = secured(Anonymous::Loopback, true);
    for (from, headers, status) in [
        ("127.0.0.1", &[][..], 200),
        ("::ffff:127.0.0.1", &[], 200),
        ("127.0.0.1", &[WRONG], 401),
        ("127.0.0.1", &[("authorization", "")], 401),
        ("127.0.0.1", &[("authorization", "Bearer a")], 401),
        (REMOTE, &[], 401),
        (REMOTE, &[("x-forwarded-for", "127.0.0.1")], 401),
        (REMOTE, &[RIGHT], 200),
        (REMOTE, &[RIGHT, WRONG], 401),
        (REMOTE, &[RIGHT, ("host", "other.example")], 421),
        (REMOTE, &[RIGHT, ("host", "localhost"), ("origin", "https://other.example")], 403),
    ] {
        for path in ["/v1/topics", "/metrics"] {
            assert_eq!(get(&front, from, path, headers).await.0, status, "{from} {headers:?}");
        }
    }
    assert_eq!(get(&front, REMOTE, "/v1/topic", &[]).await.0, 401);
    let open = FakeNode::new().front();
    assert_eq!(get(&open, REMOTE, "/v1/topics", &[WRONG]).await.0, 200);
}

#[tokio::test]
async fn plain_http_neither_asks_for_nor_checks_a_password_beyond_loopback() {
    let front = secured(Anonymous::Nowhere, false);
    for headers in [&[][..], &[RIGHT], &[WRONG]] {
        let (status, text) = get(&front, REMOTE, "/v1/topics", headers).await;
        assert!(
            status == 401 && text.contains("admin.plaintext.login") && !text.contains("Basic"),
            "{text}"
        );
    }
    assert_eq!(get(&front, "::1", "/v1/topics", &[RIGHT]).await.0, 200);
}

#[tokio::test]
async fn the_readiness_reason_needs_a_login() {
    let front = secured(Anonymous::Nowhere, true);
    for (headers, is_shown) in [(&[][..], false), (&[WRONG], false), (&[RIGHT], true)] {
        let (status, text) = get(&front, "127.0.0.1", "/readyz", headers).await;
        assert_eq!((status, text.contains("node-2")), (503, is_shown));
    }
}

#[tokio::test]
async fn a_connection_that_has_not_logged_in_gives_its_place_to_a_probe() {
    let places = Places::new(1);
    let place = Arc::new(places.admit().await.unwrap());
    place.set_busy();
    let mut request = request(REMOTE, "/v1/topics", &[WRONG]);
    request.extensions_mut().insert(place.clone());
    let connection = async move {
        handle(secured(Anonymous::Nowhere, true), &Routes::new(), request).await;
        place.evicted().await;
    };
    tokio::join!(connection, async { assert!(places.admit().await.is_some()) });
}

/// A port that takes passwords, and offers the login at a provider. No request of these tests reaches the provider.
fn with_provider() -> Front {
    let set = [
        ("admin.oidc.scopes", "openid"),
        ("admin.oidc.issuer", "http://127.0.0.1:1"),
        ("admin.oidc.client.id", "console"),
        ("admin.oidc.redirect.urls", "https://console.test/"),
    ];
    let set = BTreeMap::from(set.map(|(key, value)| (key.to_owned(), value.to_owned())));
    let (provider, lifetime_ms) = (Provider::load(&set).unwrap().unwrap(), 1000);
    let (reserved, nodes, caught_up) = Default::default();
    let console = ConsoleLogins { provider, lifetime_ms, reserved, nodes, caught_up };
    let console = Some(Arc::new(console));
    let front = secured(Anonymous::Nowhere, false);
    Front { access: Arc::new(Access { console, ..(*front.access).clone() }), ..front }
}

#[tokio::test]
async fn the_challenge_offers_the_provider_and_marks_a_refused_token() {
    let mut set =
        BTreeMap::from([("sasl.enabled.mechanisms".to_owned(), "OAUTHBEARER".to_owned())]);
    for key in ["jwks.endpoint.url", "expected.issuer", "expected.audience"] {
        set.insert(format!("sasl.oauthbearer.{key}"), "http://127.0.0.1:1".to_owned());
    }
    let authenticators = vec![Authenticator::load(&set, "ADMIN", &Shared::default()).unwrap()];
    let access = Access { anonymous: Anonymous::Nowhere, authenticators, ..Access::default() };
    let with_tokens = Front { access: Arc::new(access), ..with_provider() };
    let of_console = format!("Bearer ktl_{}", "A".repeat(56));
    for (front, headers, expected) in [
        (with_provider(), &[][..], "Basic §, OIDC §"),
        (with_provider(), &[WRONG], "Basic §, OIDC §"),
        (
            with_provider(),
            &[("authorization", "Bearer a")],
            "Basic §, OIDC §, error=\"invalid_token\"",
        ),
        (with_tokens.clone(), &[], "Bearer §"),
        (with_tokens, &[("authorization", &of_console)], "Bearer §, error=\"invalid_token\""),
    ] {
        let response = handle(front, &Routes::new(), request("::1", "/v1/topics", headers)).await;
        assert_eq!(
            response.headers()["www-authenticate"],
            expected.replace('§', "realm=\"kontiki\"")
        );
    }
}

#[tokio::test]
async fn a_login_needs_a_safe_connection_the_own_origin_and_a_small_body() {
    let foreign = [("host", "localhost"), ("origin", "https://other.example")];
    for (from, headers, size, status) in
        [(REMOTE, &[][..], 0, 403), ("::1", &foreign, 0, 403), ("::1", &[], 16 << 10, 413)]
    {
        let headers = [headers, &[("content-type", "application/json")]].concat();
        let mut request = request(from, "/v1/logins/begin", &headers);
        *request.method_mut() = hyper::Method::POST;
        *request.body_mut() = format!("{{}}{}", " ".repeat(size)).into();
        assert_eq!(
            handle(with_provider(), &Routes::new(), request).await.status(),
            status,
            "{from} {size}"
        );
    }
}
