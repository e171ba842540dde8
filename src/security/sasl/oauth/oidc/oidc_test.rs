//! Tests of the provider's settings, its discovery document, the token request and the claims of ID tokens.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::client::{Client, Redeemed};
use super::discovery::Discovery;
use super::id_token::IdTokenRules;
use super::{Provider, Returned};
use crate::sasl::oauth::jwt::{AUDIENCE, Jwt};
use crate::sasl::oauth::names::SUBJECT_CLAIM;
use crate::sasl::oauth::provider_test::{self as mock, jwk, unsigned};
use crate::sasl::{Mechanism, Settings};
use crate::types::settings::keys::*;

const ISSUER: &str = "http://localhost/realm";

fn texts(more: &[(&str, &str)]) -> BTreeMap<String, String> {
    let usual = [
        (OIDC_ISSUER, ISSUER),
        (OIDC_CLIENT_ID, "console"),
        (OIDC_REDIRECT_URLS, "https://a.test/"),
    ];
    let all = KEYS.iter().map(|it| (it.name, it.default)).chain(usual).chain(more.iter().copied());
    all.map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
}

fn client(more: &[(&str, &str)]) -> (Client, IdTokenRules) {
    let settings = Settings::of_listener(&texts(more), "ADMIN", Mechanism::OAuthBearer);
    let client = Client::of(&settings).unwrap().unwrap();
    let rules = IdTokenRules::of(&settings, &client).unwrap();
    (client, rules)
}

#[test]
fn invalid_settings_are_refused_by_name_and_without_secrets() {
    for (key, value, reason) in [
        (OIDC_ISSUER, "", "has no effect without"),
        (OIDC_ISSUER, "http://login.test", "loopback only"),
        (OIDC_ISSUER, "http://localhost.test", "loopback only"),
        (OIDC_ISSUER, "https://a:hunter2@login.test", "without a login"),
        (OIDC_ISSUER, "https://login.test/.well-known/openid-configuration", "expected the issuer"),
        (OIDC_CLIENT_ID, "", "must be set"),
        (OIDC_CLIENT_SECRET, "${flie:hunter2}", "placeholder"),
        (OIDC_REDIRECT_URLS, ",", "must be set"),
        (OIDC_REDIRECT_URLS, "https://a.test/, http://b.test/", "loopback only"),
        (OIDC_REDIRECT_URLS, "https://a.test/*", "wildcard"),
        (OIDC_REDIRECT_URLS, "https://a.test/kontiki", "use https://a.test/kontiki/"),
        (OIDC_SCOPES, "profile email", "must include openid"),
        (OIDC_TRUSTSTORE, "ca.pem", "has no effect"),
        ("admin.oidc.proxy.password", "hunter2", "set both"),
    ] {
        let problem = Provider::load(&texts(&[(key, value)])).unwrap_err();
        assert!(problem.contains(key) && problem.contains(reason), "{problem}");
        assert!(!problem.contains("hunter2"), "{problem}");
    }
    assert_eq!(client(&[(OIDC_SCOPES, "openid groups, email")]).0.scopes, "openid groups email");
}

#[test]
fn an_id_token_must_be_for_this_login_and_name_one_user() {
    let usual = [(PRINCIPAL_PREFIX, "oidc:"), (GROUPS_CLAIM, "groups"), (AUDIENCE, "kafka")];
    let by_email = [(SUBJECT_CLAIM, "email")];
    for (settings, changes, expected) in [
        (&usual[..], json!({"groups": ["b", "a"]}), r#"oidc:alice in ["a", "b"]"#),
        (&usual, json!({"aud": ["kafka", "console"], "azp": "console"}), "oidc:alice in []"),
        (&usual, json!({"iat": 1030}), "oidc:alice in []"),
        (&usual, json!({"iat": 1031}), "issued in the future"),
        (&usual, json!({"exp": 970}), "expired 30 s ago"),
        (&usual, json!({"nbf": 1031}), "not valid yet"),
        (&usual, json!({"iss": format!("{ISSUER}/")}), OIDC_ISSUER),
        (&usual, json!({"aud": "kafka"}), "audience \"kafka\" is not"),
        (&usual, json!({"aud": ["console", "other"], "azp": "console"}), "also has the audience"),
        (&usual, json!({"aud": ["console", "kafka"]}), "authorized party"),
        (&usual, json!({"azp": "other"}), "authorized party"),
        (&usual, json!({"nonce": null}), "nonce"),
        (&usual, json!({"sub": "alice "}), "white space"),
        (&usual, json!({"sub": "\u{a0}alice"}), "white space"),
        (&usual, json!({"sub": "al\nice"}), "control character"),
        (&usual, json!({"sub": "a".repeat(256)}), "255 bytes"),
        (&by_email, json!({"email": "a@b", "email_verified": true}), "a@b in []"),
        (&by_email, json!({"email": "a@b", "email_verified": false}), "not verified"),
        (&by_email, json!({"email": "a@b"}), "not verified"),
        (&by_email, json!({"email": "a@b", "email_verified": true, "sub": null}), "no sub"),
        (&by_email, json!({}), "no user name in claim email"),
    ] {
        let mut claims = json!({"iss": ISSUER, "aud": "console", "sub": "alice", "nonce": "n", "iat": 900, "exp": 2000});
        claims.as_object_mut().unwrap().extend(changes.as_object().unwrap().clone());
        let token = unsigned(&json!({"alg": "RS256"}), &claims) + ".";
        let outcome = match client(settings).1.check(&Jwt::parse(&token).unwrap(), "n", 1_000_000) {
            Ok(login) => format!("{} in {:?}", login.user, login.groups),
            Err(failure) => failure.reason,
        };
        assert!(outcome.contains(expected), "{changes}: {outcome}");
    }
}

/// Makes `server` answer with one document that serves as the discovery document and as the key set.
fn publish(server: &mock::Provider, changes: &Value) -> String {
    let issuer = server.url.split("/path").next().unwrap().to_owned();
    let mut document = json!({"issuer": issuer, "keys": [jwk(1)]});
    for name in ["authorization_endpoint", "token_endpoint", "jwks_uri"] {
        document[name] = server.url.as_str().into();
    }
    document.as_object_mut().unwrap().extend(changes.as_object().unwrap().clone());
    server.respond(200, document);
    issuer
}

async fn blocking<T: Send + 'static>(job: impl FnOnce() -> T + Send + 'static) -> T {
    tokio::task::spawn_blocking(job).await.unwrap()
}

#[tokio::test]
async fn a_discovery_document_must_name_the_issuer_and_safe_endpoints() {
    let server = mock::Provider::start(None).await;
    for (changes, reason) in [
        (json!({"issuer": "https://other.test"}), "names the issuer \"https://other.test\""),
        (json!({"authorization_endpoint": "javascript:alert(1)"}), "authorization_endpoint is not"),
        (json!({"token_endpoint": "http://other.test/token"}), "token_endpoint is not"),
        (json!({"code_challenge_methods_supported": ["plain"]}), "PKCE"),
        (json!({"keys": []}), "no signing key"),
    ] {
        let (client, _) = client(&[(OIDC_ISSUER, &publish(&server, &changes))]);
        let problem = blocking(move || Discovery::fetch(&client).err()).await.unwrap();
        assert!(problem.contains(reason), "{problem}");
    }
    let (mut client, _) = client(&[]);
    assert!(
        client.endpoint("http://keys.test/").is_none()
            && client.endpoint("http://[::1]/").is_some()
    );
    client.issuer = "https://login.test".to_owned();
    assert!(
        client.endpoint("http://[::1]/").is_none()
            && client.endpoint("https://keys.test/").is_some()
    );
}

#[tokio::test]
async fn the_client_authenticates_in_the_way_that_the_provider_lists() {
    let server = mock::Provider::start(None).await;
    for (secret, methods, header, form_end) in [
        // The header has `console:a%3A%2B`.
        ("a:+", json!(null), Some("Basic Y29uc29sZTphJTNBJTJC"), "code_verifier=v"),
        ("a:+", json!(["client_secret_post"]), None, "client_id=console&client_secret=a%3A%2B"),
        ("", json!(null), None, "code_verifier=v&client_id=console"),
    ] {
        let issuer = publish(
            &server,
            &json!({"token_endpoint_auth_methods_supported": methods, "id_token": "t"}),
        );
        let (client, _) = client(&[(OIDC_ISSUER, &issuer), (OIDC_CLIENT_SECRET, secret)]);
        let [code, state, verifier, redirect_url] = ["c", "s", "v", "u"].map(str::to_owned);
        let returned = Returned { code, state, issuer: None, verifier, redirect_url };
        let token = blocking(move || client.redeem(&Discovery::fetch(&client).unwrap(), &returned));
        assert!(matches!(token.await.unwrap(), Redeemed::Token(it) if it == "t"));
        let request = server.requests.lock().pop().unwrap();
        assert_eq!(request.headers().get("authorization").map(|it| it.to_str().unwrap()), header);
        assert!(request.body().ends_with(form_end.as_bytes()), "{request:?}");
    }
}

#[tokio::test]
async fn many_begun_logins_cause_few_fetches() {
    let server = mock::Provider::start(None).await;
    let provider =
        Provider::load(&texts(&[(OIDC_ISSUER, &publish(&server, &json!({})))])).unwrap().unwrap();
    let began = crate::types::time::now();
    for _ in 0..100 {
        let begun = provider.begin("https://a.test/").await.unwrap();
        assert!(begun.url.starts_with(&format!("{}&response_type=code&", server.url)));
        assert!(!begun.url.contains(&begun.verifier));
    }
    let fetches = 2 + (crate::types::time::now() - began).as_secs() / 2;
    assert!(server.request_count() as u64 <= 2 * fetches);
}
