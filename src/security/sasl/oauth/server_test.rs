//! Tests of token validation and key rotation.

use std::sync::Arc;

use jsonwebtoken::jwk::Jwk;
use jsonwebtoken::{Algorithm, EncodingKey, Header};
use prometheus_client::registry::Registry;
use serde_json::json;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, copy_bidirectional};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio_rustls::rustls::ServerConfig;
use tokio_rustls::rustls::crypto::ring;
use tokio_rustls::rustls::pki_types::PrivateKeyDer;
use tokio_rustls::rustls::pki_types::pem::PemObject;

use super::jwt::{self, Expected, Jwt};
use super::key_store::JWKS_URL;
use super::keys::{self, Keys, Signature};
use super::provider_test::*;
use super::{KeyMetrics, PACKAGE, server};
use crate::sasl::{Failure, ServerMechanism, Settings, Step, Workers};
use crate::types::time;

const ISSUER: &str = "sasl.oauthbearer.expected.issuer";
const AUDIENCE: &str = "sasl.oauthbearer.expected.audience";
const REFRESH: &str = "sasl.oauthbearer.jwks.endpoint.refresh.ms";

type Server = Arc<dyn ServerMechanism>;

fn listener(url: &str, more: &[(&str, &str)]) -> Settings {
    settings(&[&[(JWKS_URL, url), (ISSUER, "idp"), (AUDIENCE, "other, kafka")], more].concat())
}

async fn start(more: &[(&str, &str)]) -> (Arc<Provider>, Server) {
    let provider = Provider::start(None).await;
    provider.publish(&[jwk(1)]);
    let server = server(&listener(&provider.url, more)).unwrap();
    (provider, server)
}

async fn user(server: &Server, token: String) -> Result<String, Failure> {
    Ok(server.clone().verify_bearer(token, Workers::new()).await?.user.to_string())
}

#[test]
fn claims_decide_the_user_and_the_end_of_the_session() {
    let names =
        [("sasl.oauthbearer.sub.claim.name", "azp"), ("sasl.oauthbearer.scope.claim.name", "scp")];
    let expected = Expected::of(&listener("", &names)).unwrap();
    for (name, value, wanted) in [
        ("aud", json!(["x", "kafka"]), "app until 2000000"),
        ("exp", json!(1000.5), "app until 1000500"),
        ("exp", json!(971), "app until 1001000"),
        ("nbf", json!(1030), "app until 2000000"),
        ("scp", json!(["a", "b"]), "app until 2000000"),
        ("exp", json!(970), "expired 30 s ago"),
        ("exp", json!(null), "exp claim"),
        ("exp", json!(1e300), "exp claim"),
        ("iat", json!("0"), "iat claim"),
        ("iat", json!(2001), "before it was issued"),
        ("nbf", json!(1031), "not valid yet"),
        ("iss", json!("idp/"), ISSUER),
        ("iss", json!(null), ISSUER),
        ("aud", json!("kafka2"), AUDIENCE),
        ("aud", json!(null), AUDIENCE),
        ("azp", json!(" "), "no user name"),
        ("azp", json!(7), "no user name"),
        ("scp", json!([7]), "scp claim"),
    ] {
        let mut claims = claims();
        (claims["azp"], claims["exp"]) = (json!("app"), json!(2000));
        claims[name] = value;
        let token = unsigned(&json!({"alg": "RS256"}), &claims) + ".";
        let outcome = match expected.check(&Jwt::parse(&token).unwrap(), 1_000_000) {
            Ok(login) => format!("{} until {}", login.user, login.expires_ms.unwrap()),
            Err(failure) => failure.reason,
        };
        assert!(outcome.contains(wanted), "{claims}: {outcome}");
        jwt::fuzz(token.as_bytes());
    }
}

#[test]
fn rsa_and_ecdsa_keys_verify_only_their_own_algorithm() {
    let rsa =
        PrivateKeyDer::from_pem_slice(include_bytes!("../../../../tests/data/stores/pkcs1.pem"));
    let rsa = EncodingKey::from_rsa_der(rsa.unwrap().secret_der());
    let ec = |curve| {
        EncodingKey::from_ec_der(&rcgen::KeyPair::generate_for(curve).unwrap().serialize_der())
    };
    let signers = [
        (Algorithm::RS256, rsa.clone()),
        (Algorithm::RS384, rsa.clone()),
        (Algorithm::RS512, rsa.clone()),
        (Algorithm::PS256, rsa.clone()),
        (Algorithm::PS384, rsa.clone()),
        (Algorithm::PS512, rsa),
        (Algorithm::ES256, ec(&rcgen::PKCS_ECDSA_P256_SHA256)),
        (Algorithm::ES384, ec(&rcgen::PKCS_ECDSA_P384_SHA384)),
    ];
    for (algorithm, key) in &signers {
        let token = jsonwebtoken::encode(&Header::new(*algorithm), &claims(), key).unwrap();
        for (published, key) in &signers {
            let set =
                json!({"keys": [Jwk::from_encoding_key(key, *published).unwrap()]}).to_string();
            let signature =
                Keys::parse(set.as_bytes()).unwrap().verify(&Jwt::parse(&token).unwrap());
            assert_eq!(
                signature == Signature::Valid,
                algorithm == published,
                "{algorithm:?} {set}"
            );
            keys::fuzz(set.as_bytes());
        }
    }
}

#[test]
fn unusable_keys_are_skipped() {
    let with = |name: &str, value| {
        let mut key = jwk(1);
        key[name] = value;
        key
    };
    let set = json!({"keys": [
        7,
        {"kty": "oct", "k": "c2VjcmV0"},
        {"kty": "RSA", "n": encode([255; 128]), "e": "AQAB"},
        with("x", json!("AAAA")),
        with("use", json!("enc")),
        with("key_ops", json!(["encrypt"])),
        with("alg", json!("HS256")),
        jwk(2),
    ]});
    assert_eq!(Keys::parse(set.to_string().as_bytes()).unwrap().count(), 1);
}

#[tokio::test]
async fn only_a_signature_by_a_published_key_is_accepted() {
    let (provider, server) = start(&[]).await;
    assert_eq!(user(&server, sign(1, &json!({"alg": "EdDSA"}))).await.unwrap(), "alice");
    let secret =
        EncodingKey::from_urlsafe_base64_secret(&format!("{}=", jwk(1)["x"].as_str().unwrap()));
    let own_key = json!({"alg": "EdDSA", "kid": "1", "jwk": jwk(2), "jku": provider.url});
    for (token, reason) in [
        (unsigned(&json!({"alg": "none"}), &claims()) + ".", "not accepted"),
        (
            jsonwebtoken::encode(&Header::default(), &claims(), &secret.unwrap()).unwrap(),
            "not accepted",
        ),
        (unsigned(&json!({"alg": "EdDSA", "kid": "1"}), &claims()) + ".", "signature"),
        (sign(2, &own_key), "signature"),
        (sign(1, &json!({"alg": "RS256", "kid": "1"})), "signature"),
        (sign(1, &json!({"alg": "EdDSA", "crit": ["b64"]})), "critical"),
        ("opaque".to_owned(), "not a signed JWT"),
    ] {
        let failure = user(&server, token).await.unwrap_err();
        assert!(failure.reason.contains(reason) && !failure.is_temporary, "{failure}");
    }
    assert_eq!(provider.request_count(), 1);
}

#[tokio::test]
async fn a_refusal_is_a_challenge_and_allows_no_second_token() {
    let (_, server) = start(&[]).await;
    let message =
        |id: &str, token: &str| format!("n,{id},\x01auth=Bearer {token}\x01\x01").into_bytes();
    let begin = || server.clone().start(Workers::new());
    let (mut exchange, valid) = (begin(), message("a=alice", &token(1)));
    let step = exchange.step(&message("", "bad")).await;
    assert!(matches!(step, Ok(Step::Challenge(json)) if json == br#"{"status":"invalid_token"}"#));
    assert!(exchange.step(&valid).await.is_err());
    assert!(matches!(begin().step(&valid).await, Ok(Step::Done(last, _)) if last.is_empty()));
    let failure = begin().step(&message("a=admin", &token(1))).await.unwrap_err();
    assert!(failure.reason.contains("authorization id"));
}

#[tokio::test]
async fn a_new_key_works_at_once_and_unknown_keys_share_rate_limited_fetches() {
    let (began, (provider, server)) = (time::now(), start(&[]).await);
    user(&server, token(1)).await.unwrap();
    provider.publish(&[jwk(2)]);
    assert_eq!(user(&server, token(2)).await.unwrap(), "alice");
    let logins =
        [1, 3, 4, 5, 6, 7].map(|key| server.clone().verify_bearer(token(key), Workers::new()));
    for outcome in JoinSet::from_iter(logins).join_all().await {
        assert!(outcome.unwrap_err().reason.contains("no usable key"));
    }
    assert!(provider.request_count() as u64 <= 1 + (time::now() - began).as_secs() / 2);
}

#[tokio::test]
async fn an_outage_keeps_the_keys_and_the_periodic_refresh_drops_removed_ones() {
    let (provider, server) = start(&[(REFRESH, "100")]).await;
    let (metrics, mut registry) = (KeyMetrics::default(), Registry::default());
    metrics.register(&mut registry);
    let shows = |name: &str, value: u8| {
        let mut text = String::new();
        prometheus_client::encoding::text::encode(&mut text, &registry).unwrap();
        text.contains(&format!("kontiki_oauth_jwks_{name}{{listener=\"\"}} {value}\n"))
    };
    server.activate(&metrics);
    eventually(async || shows("keys", 1) && shows("refresh_failures_total", 0)).await;
    assert_eq!(metrics.problems().len(), 0);
    provider.respond(503, "");
    eventually(async || !shows("refresh_failures_total", 0)).await;
    eventually(async || metrics.problems().concat().contains("cannot refresh")).await;
    assert_eq!(user(&server, token(1)).await.unwrap(), "alice");
    assert!(user(&server, token(2)).await.unwrap_err().is_temporary);
    provider.publish(&[]);
    eventually(async || shows("keys", 0)).await;
    eventually(async || metrics.problems().concat().contains("refuses all tokens")).await;
    eventually(async || user(&server, token(1)).await.is_err_and(|it| !it.is_temporary)).await;
}

#[tokio::test]
async fn without_keys_logins_fail_as_temporary_until_the_provider_answers() {
    for (status, body, reason) in [
        (302, String::new(), "redirects are not followed"),
        (404, String::new(), "404"),
        (200, "<html>".to_owned(), "invalid JSON"),
        (200, json!({"jwks_uri": "x"}).to_string(), "discovery document"),
        (200, " ".repeat(2 << 20), "length limit"),
    ] {
        let (provider, server) = start(&[]).await;
        provider.respond(status, body);
        let failure = user(&server, token(1)).await.unwrap_err();
        assert!(failure.is_temporary && failure.reason.contains(reason), "{failure}");
        provider.publish(&[jwk(1)]);
        eventually(async || user(&server, token(1)).await.is_ok()).await;
        assert!(provider.requests.lock().iter().all(|request| request.uri() == "/path?q=1"));
    }
    let silent = Provider::start(None).await;
    let server = server(&listener(&silent.url, &[("sasl.login.read.timeout.ms", "50")])).unwrap();
    assert!(user(&server, token(1)).await.unwrap_err().reason.contains("timed out"));
}

/// Starts a mock identity provider with HTTPS, and returns it with its certificate in PEM.
async fn https_provider() -> (Arc<Provider>, String) {
    let own = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    let key = PrivateKeyDer::Pkcs8(own.signing_key.serialize_der().into());
    #[expect(deprecated, reason = "ring has no post-quantum key exchange, but needs only cc")]
    let config = ServerConfig::builder_with_provider(ring::default_provider().into());
    let config = config.with_safe_default_protocol_versions().unwrap().with_no_client_auth();
    let config = config.with_single_cert(vec![own.cert.der().clone()], key).unwrap();
    let provider = Provider::start(Some(Arc::new(config).into())).await;
    provider.publish(&[jwk(1)]);
    (provider, own.cert.pem())
}

/// Starts a proxy that tunnels to `target` for the login `a:b`, and returns its URL.
async fn start_proxy(target: String) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(async move {
        while let Ok((socket, _)) = listener.accept().await {
            let (mut socket, mut head) = (BufReader::new(socket), String::new());
            while socket.read_line(&mut head).await.unwrap() > 2 {}
            assert!(head.starts_with(&format!("CONNECT {target} ")), "{head}");
            if head.contains("Proxy-Authorization: Basic YTpi\r\n") {
                let mut server = TcpStream::connect(&target).await.unwrap();
                socket.write_all(b"HTTP/1.0 200 Established\r\n\r\n").await.unwrap();
                let _ = copy_bidirectional(&mut socket, &mut server).await;
            } else {
                let _ = socket.write_all(b"HTTP/1.1 407 Login\r\n\r\n").await;
            }
        }
    });
    url
}

#[tokio::test]
async fn https_goes_through_a_tunnel_of_the_configured_proxy() {
    let (provider, certificate) = https_provider().await;
    let proxy = start_proxy(provider.url.split('/').nth(2).unwrap().to_owned()).await;
    let settings = |password: &str| {
        let entry = jaas(&format!(
            "ssl.truststore.certificates={certificate:?} proxy.url={proxy:?} proxy.username=a proxy.password={password}"
        ));
        listener(&provider.url, &[("sasl.jaas.config", &entry)])
    };
    let reason = user(&server(&settings("wrong")).unwrap(), token(1)).await.unwrap_err().reason;
    assert!(reason.contains("407 Proxy Authentication Required; check proxy.username"), "{reason}");
    user(&server(&settings("b")).unwrap(), token(1)).await.unwrap();
    let unlisted = super::endpoint::Endpoint::among(&settings("b"), JWKS_URL, Some(&provider.url));
    assert!(unlisted.is_err_and(|it| it.contains("proxy.url is not allowed")));
}

#[tokio::test]
async fn https_uses_the_trust_store_of_the_jaas_options() {
    let (provider, certificate) = https_provider().await;
    let other = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    let store = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&store, other.cert.pem()).unwrap();
    let entry =
        jaas(&format!("ssl.truststore.type=PEM ssl.truststore.location={:?}", store.path()));
    let server = server(&listener(&provider.url, &[("sasl.jaas.config", &entry)])).unwrap();
    assert!(user(&server, token(1)).await.unwrap_err().reason.contains("cannot connect"));
    std::fs::write(&store, certificate).unwrap();
    eventually(async || user(&server, token(1)).await.is_ok()).await;
}

#[test]
fn incomplete_or_unsupported_settings_are_refused_by_name() {
    const HANDLER: &str = "sasl.server.callback.handler.class";
    let problem = |more: &[(&str, &str)]| server(&listener("http://localhost/", more)).err();
    let unsecured =
        format!("{PACKAGE}.internals.unsecured.OAuthBearerUnsecuredValidatorCallbackHandler");
    for (key, value) in [
        (JWKS_URL, ""),
        (ISSUER, ""),
        (AUDIENCE, ","),
        (REFRESH, "0"),
        (HANDLER, &unsecured),
        ("sasl.oauthbearer.clock.skew.seconds", "-1"),
        ("sasl.oauthbearer.jwt.validator.class", &format!("{PACKAGE}.ClientJwtValidator")),
        ("sasl.jaas.config", &jaas("unsecuredValidatorRequiredScope=a")),
    ] {
        assert!(problem(&[(key, value)]).unwrap().contains(key), "{key}");
    }
    let handler = format!("{PACKAGE}.secured.OAuthBearerValidatorCallbackHandler");
    let waiver = ("sasl.oauthbearer.allow.unverified.issuer", "true");
    assert_eq!(problem(&[(HANDLER, &handler), (ISSUER, ""), waiver]), None);
}

#[tokio::test]
async fn ed25519_is_accepted_under_both_of_its_names() {
    for [of_key, of_token] in [["Ed25519", "Ed25519"], ["Ed25519", "EdDSA"], ["EdDSA", "Ed25519"]] {
        let (provider, server) = start(&[]).await;
        let mut key = jwk(1);
        key["alg"] = of_key.into();
        provider.publish(&[key]);
        assert_eq!(user(&server, sign(1, &json!({"alg": of_token}))).await.unwrap(), "alice");
    }
}

#[tokio::test]
async fn the_type_of_a_token_counts_only_if_one_is_expected() {
    const TYPE: &str = "sasl.oauthbearer.expected.type";
    let ((_lenient, any), (_strict, expecting)) =
        (start(&[]).await, start(&[(TYPE, "at+jwt")]).await);
    for (kind, is_expected) in [
        (json!("at+jwt"), true),
        (json!("application/AT+JWT"), true),
        (json!("JWT"), false),
        (json!(null), false),
        (json!(7), false),
    ] {
        let token = sign(1, &json!({"alg": "EdDSA", "typ": kind}));
        assert!(user(&any, token.clone()).await.is_ok(), "{kind}");
        let refusal = user(&expecting, token).await.err();
        assert_eq!(
            refusal.map(|it| it.reason.contains(TYPE)),
            (!is_expected).then_some(true),
            "{kind}"
        );
    }
}

#[test]
fn an_access_token_may_have_what_an_id_token_may_not() {
    let mut claims = claims();
    (claims["sub"], claims["iat"], claims["groups"]) = (json!(" alice "), json!(9000), json!([7]));
    claims["hasgroups"] = true.into();
    let token = unsigned(&json!({"alg": "RS256"}), &claims) + ".";
    let login = Expected::of(&listener("", &[]))
        .unwrap()
        .check(&Jwt::parse(&token).unwrap(), 1000)
        .unwrap();
    assert_eq!((&*login.user, login.groups.len()), ("alice", 0));
}

#[tokio::test]
async fn a_login_has_the_prefix_and_the_groups_of_its_token() {
    let names = [
        ("sasl.oauthbearer.principal.prefix", "oidc:"),
        ("sasl.oauthbearer.groups.claim.name", "aud"),
    ];
    let (_provider, server) = start(&names).await;
    for (id, is_accepted) in
        [("", true), ("a=alice", true), ("a=oidc:alice", true), ("a=bob", false)]
    {
        let message = format!("n,{id},\x01auth=Bearer {}\x01\x01", token(1));
        match server.clone().start(Workers::new()).step(message.as_bytes()).await {
            Ok(Step::Done(_, login)) if is_accepted => {
                assert_eq!(
                    (&*login.user, login.groups.join(",")),
                    ("oidc:alice", "kafka".to_owned())
                );
            }
            other => assert!(other.is_err() && !is_accepted, "{id}: {other:?}"),
        }
    }
}
