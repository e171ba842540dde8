//! Tests of how a client gets, caches and replaces its token.

use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::json;

use super::client;
use super::endpoint::Endpoint;
use super::provider_test::*;
use super::token_source::{TOKEN_URL, TokenSource};
use crate::sasl::{ClientMechanism, Failure, Workers};

type Client = Arc<dyn ClientMechanism>;

async fn start(more: &[(&str, &str)]) -> (Arc<Provider>, Client) {
    let provider = Provider::start(None).await;
    issue(&provider, "first");
    let entry = jaas(r#"clientId="app" clientSecret="hunter/2" scope="a b" extension_pool="p1""#);
    let pairs = [(TOKEN_URL, provider.url.as_str()), ("sasl.jaas.config", &entry)];
    let client = client(&settings(&[&pairs, more].concat())).unwrap();
    (provider, client)
}

fn issue(provider: &Provider, token: &str) {
    provider.respond(200, json!({"access_token": token, "expires_in": 3600}));
}

async fn message(client: &Client) -> Result<String, Failure> {
    let message = client.clone().start("localhost", Workers::new()).step(&[]).await?;
    Ok(String::from_utf8(message.unwrap()).unwrap())
}

#[tokio::test]
async fn connections_share_one_token_from_the_client_credentials_grant() {
    for (encodes, basic) in [("false", "app:hunter/2"), ("true", "app:hunter%2F2")] {
        let (provider, client) = start(&[("sasl.oauthbearer.header.urlencode", encodes)]).await;
        let (first, second) = tokio::join!(message(&client), message(&client));
        for message in [first, second, message(&client).await] {
            assert_eq!(message.unwrap(), "n,,\x01auth=Bearer first\x01pool=p1\x01\x01");
        }
        assert_eq!(provider.request_count(), 1);
        let request = provider.requests.lock().remove(0);
        assert_eq!(request.headers()["authorization"], format!("Basic {}", STANDARD.encode(basic)));
        assert_eq!(request.body(), "grant_type=client_credentials&scope=a+b");
    }
}

#[tokio::test]
async fn a_token_is_renewed_before_it_expires_and_outlasts_an_outage() {
    let early = [
        ("sasl.login.refresh.buffer.seconds", "3600"),
        ("sasl.login.refresh.min.period.seconds", "0"),
    ];
    let (provider, client) = start(&early).await;
    message(&client).await.unwrap();
    provider.respond(503, "");
    let before = provider.request_count();
    eventually(async || provider.request_count() > before).await;
    assert!(message(&client).await.unwrap().contains("first"));
    issue(&provider, "second");
    eventually(async || message(&client).await.unwrap().contains("second")).await;
}

#[tokio::test]
async fn a_refused_token_is_replaced() {
    let (provider, client) = start(&[]).await;
    let mut exchange = client.clone().start("localhost", Workers::new());
    exchange.step(&[]).await.unwrap();
    issue(&provider, "second");
    assert_eq!(exchange.step(b"{}").await, Ok(Some(vec![1])));
    assert!(exchange.step(&[]).await.is_err());
    eventually(async || message(&client).await.unwrap().contains("second")).await;
}

#[tokio::test]
async fn endpoint_errors_are_classified_and_show_no_secret() {
    for (status, reason, is_temporary) in
        [(401, "invalid_client", false), (200, "no access_token", false), (429, "429", true)]
    {
        let (provider, client) = start(&[]).await;
        provider
            .respond(status, json!({"error": "invalid_client", "error_description": "hunter/2"}));
        let failure = message(&client).await.unwrap_err();
        assert!(failure.reason.contains(reason) && !failure.reason.contains("hunter"), "{failure}");
        assert_eq!(failure.is_temporary, is_temporary);
    }
}

#[tokio::test]
async fn a_token_file_is_read_at_every_login_and_must_hold_a_jwt() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let open = || TokenSource::of(&settings(&[]), Endpoint::File(file.path().to_owned()));
    std::fs::write(&file, "hunter2").unwrap();
    assert!(!open().err().unwrap().contains("hunter2"));
    std::fs::write(&file, token(1)).unwrap();
    let source = open().unwrap();
    std::fs::write(&file, format!("\u{feff}{}\r\n", token(2))).unwrap();
    assert_eq!(*source.token(&Workers::new()).await.unwrap(), token(2));
}
