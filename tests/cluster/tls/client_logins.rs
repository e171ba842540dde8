//! Tests that the Rust client and the CLI log in with SASL, over both the Kafka and the native
//! protocol.

use std::time::Duration;

use kontiki::client::{
    Acks, Client, ClientConfig, ConsumerConfig, Error, ProducerConfig, Protocol, Record, Security,
    StartAt,
};
use kontiki_protocol::protocol::ErrorCode;
use kontiki_protocol::types::time;

use super::node_logins::{jaas, with_sasl};
use super::site::{COMBINED, Port, Site, TOPIC};
use crate::harness::{DEADLINE, kontiki};

fn properties(mechanism: &str, password: &str) -> String {
    let entry = jaas(mechanism, &format!(r#"username="alice" password="{password}""#));
    format!(
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism={mechanism}\nsasl.jaas.config={entry}"
    )
}

async fn connect(address: &str, protocol: Protocol, properties: &str) -> Result<Client, Error> {
    let security =
        Security::from_properties(properties.lines().filter_map(|it| it.split_once('=')));
    let config = ClientConfig { protocol, deadline: DEADLINE, ..ClientConfig::new(&[address])? };
    Client::connect_secured(config, &security.expect("valid")).await
}

#[track_caller]
fn assert_refused(error: &Error, reason: &str) {
    assert_eq!(error.code(), Some(ErrorCode::SaslAuthenticationFailed), "{error}");
    assert!(error.to_string().contains(reason), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn wrong_settings_are_refused_with_the_reason() {
    let mut site = with_sasl(&[COMBINED], ["SASL_PLAINTEXT"; 2], "PLAIN");
    let mut open = Site::prepare(&[COMBINED], "PLAINTEXT", "PLAINTEXT");
    tokio::join!(site.start(), open.start());
    let (secured, right) = (site.address(0, Port::Internal), properties("PLAIN", "alice-secret"));
    let cli = |address: &str, text: &str| {
        let file = site.write("login.properties", &format!("bootstrap.servers={address}\n{text}"));
        kontiki().args(["group", "list", "--command-config", &file]).output().unwrap()
    };
    for (address, text, reason) in [
        (&secured, properties("PLAIN", "wrong"), "password"),
        (&secured, properties("SCRAM-SHA-256", "alice-secret"), "PLAIN"),
        (&secured, String::new(), "requires SASL (PLAIN)"),
        (&open.address(0, Port::Internal), right.clone(), "does not use SASL"),
    ] {
        for protocol in [Protocol::Native, Protocol::Kafka] {
            assert_refused(&connect(address, protocol, &text).await.unwrap_err(), reason);
        }
        let output = cli(address, &text);
        assert!(!output.status.success() && format!("{output:?}").contains(reason), "{output:?}");
    }
    for site in [&site, &open] {
        let refused = connect(&site.address(0, Port::Controller), Protocol::Native, &right).await;
        assert_refused(&refused.unwrap_err(), "controller listener");
    }
    let output = cli(&format!("SASL_PLAINTEXT://{secured}"), &right);
    assert!(output.status.success() && !format!("{output:?}").contains("warning"), "{output:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_outlive_their_sessions_but_not_their_password() {
    let mut site = with_sasl(&[COMBINED], ["SASL_PLAINTEXT"; 2], "PLAIN");
    site.nodes[0].set("connections.max.reauth.ms", "2000");
    site.start().await;
    let (address, mut running) = (site.address(0, Port::Internal), Vec::new());
    for protocol in [Protocol::Native, Protocol::Kafka] {
        let client =
            connect(&address, protocol, &properties("PLAIN", "alice-secret")).await.unwrap();
        // Without acknowledgements nothing is retried, so a cut connection would show.
        let acks = if protocol == Protocol::Native { Acks::None } else { Acks::All };
        let producer = client.producer(ProducerConfig { acks, ..ProducerConfig::default() });
        let mut consumer = client.consumer(ConsumerConfig::default());
        consumer.assign_topic(TOPIC, StartAt::Latest).await.unwrap();
        let started = time::now();
        while started.elapsed() < Duration::from_secs(3) {
            producer.send(Record::to(TOPIC).value("v")).await.unwrap().await.unwrap();
            assert_eq!(consumer.next().await.unwrap().records.len(), 1);
        }
        running.push((client, producer, consumer));
    }

    site.nodes[0].kill();
    let without_alice = jaas("PLAIN", r#"username="node" password="p" user_node="p""#);
    site.nodes[0].set("listener.name.internal.plain.sasl.jaas.config", &without_alice);
    site.nodes[0].start();
    site.serves(0, "/readyz", "").await;
    for (client, producer, mut consumer) in running {
        assert_refused(&client.admin().describe_topic(TOPIC).await.unwrap_err(), "password");
        let delivery = producer.send(Record::to(TOPIC).value("v")).await.unwrap();
        assert_refused(&delivery.await.unwrap_err(), "password");
        loop {
            if let Err(error) = consumer.next().await {
                break assert_refused(&error, "password");
            }
        }
    }
}
