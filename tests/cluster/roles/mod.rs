//! Tests roles and groups, and that taking access away takes effect.

#![allow(clippy::unwrap_used, reason = "a helper that fails ends its test")]

mod commands;
mod front_ends;
mod manual;
mod outdated;
mod revocation;

use kontiki::client::{Client, ClientConfig, Protocol, Security};
use kontiki_protocol::protocol::kafka::{SaslAuthenticateRequest, SaslHandshakeRequest};

use crate::harness::kafka::Connection;
use crate::harness::{Cluster, Ports};
use crate::link::site::Broker;
use crate::sso::provider::Provider;

const AUTHORIZER: (&str, &str) =
    ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer");

/// Three nodes that take tokens with groups, and SCRAM users. The command line is the super user `ANONYMOUS`.
struct Site {
    cluster: Cluster,
    provider: Provider,
    /// Those of the registry and the SASL listeners.
    ports: Ports,
}

impl Site {
    async fn start() -> Self {
        Self::start_with(&[]).await
    }

    async fn start_with(more: &[(&str, &str)]) -> Self {
        let mut site = Self::prepare(more).await;
        site.launch().await;
        site
    }

    async fn prepare(more: &[(&str, &str)]) -> Self {
        let provider = Provider::start();
        let keys = format!("{}/keys", provider.issuer);
        let own_login = "org.apache.kafka.common.security.plain.PlainLoginModule required \
                         username=node password=secret user_node=secret;";
        let settings = [
            AUTHORIZER,
            ("super.users", "User:ANONYMOUS;User:node"),
            ("peer.principals", "User:node"),
            ("peer.listener", ""),
            ("controller.listener.names", "CONTROLLER"),
            ("inter.broker.listener.name", "SASL"),
            (
                "listener.security.protocol.map",
                "CLIENT:PLAINTEXT,SASL:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT",
            ),
            ("sasl.enabled.mechanisms", "PLAIN,SCRAM-SHA-256,OAUTHBEARER"),
            ("sasl.mechanism.controller.protocol", "PLAIN"),
            ("sasl.mechanism.inter.broker.protocol", "PLAIN"),
            ("listener.name.sasl.plain.sasl.jaas.config", own_login),
            ("listener.name.controller.plain.sasl.jaas.config", own_login),
            ("sasl.oauthbearer.jwks.endpoint.url", &keys),
            ("sasl.oauthbearer.expected.issuer", &provider.issuer),
            ("sasl.oauthbearer.expected.audience", "kafka"),
            ("sasl.oauthbearer.groups.claim.name", "groups"),
            ("delegation.token.secret.key", "secret"),
            ("admin.metrics.anonymous", "true"),
        ];
        let cluster = Cluster::prepare(&[&settings[..], more].concat(), |_| Vec::new()).await;
        let mut site = Self { cluster, provider, ports: Ports::reserve() };
        let registry = format!("http://127.0.0.1:{}", site.registry_port());
        site.cluster.node(1).set("schema.registry.listeners", &registry);
        for id in site.cluster.ids() {
            let (client, peer) = (site.cluster.client_port(id), site.cluster.peer_port(id));
            let listeners = format!(
                "CLIENT://127.0.0.1:{client},SASL://{},CONTROLLER://127.0.0.1:{peer}",
                site.address(id)
            );
            site.cluster.node(id).set("listeners", &listeners);
        }
        site
    }

    async fn launch(&mut self) {
        for id in self.cluster.ids() {
            self.cluster.launch(id);
        }
        self.cluster.ready().await;
    }

    /// The SASL listener of node `id`.
    fn address(&self, id: i32) -> String {
        format!("127.0.0.1:{}", self.ports.port(id.try_into().unwrap()))
    }

    fn registry_port(&self) -> u16 {
        self.ports.port(0)
    }

    fn node(&self, id: i32) -> Broker {
        Broker::of(&self.cluster, id)
    }

    async fn controller(&self) -> i32 {
        self.cluster.client().await.admin().quorum_status().await.unwrap().leader_id.unwrap().0
    }

    async fn leader(&self, topic: &str) -> i32 {
        let admin = self.cluster.client().await.admin();
        admin.describe_topic(topic).await.unwrap().partitions[0].leader.0
    }

    /// Logs in with a token. The first word of `scope` is the user, and the others are its groups.
    fn log_in(&self, connection: &mut Connection, scope: &str) {
        begin_login(connection, "OAUTHBEARER");
        let token = self.provider.access_token(scope);
        send_login(connection, format!("n,,\x01auth=Bearer {token}\x01\x01"));
    }

    async fn client(&self, protocol: Protocol, login: &[(&str, &str)]) -> Client {
        let properties = [("security.protocol", "SASL_PLAINTEXT")].iter().chain(login).copied();
        let config = ClientConfig { protocol, ..ClientConfig::new(&[self.address(2)]).unwrap() };
        Client::connect_secured(config, &Security::from_properties(properties).unwrap())
            .await
            .unwrap()
    }
}

fn begin_login(connection: &mut Connection, mechanism: &'static str) {
    let response = connection.call(1, &SaslHandshakeRequest { mechanism: mechanism.into() });
    assert_eq!(response.error_code, 0);
}

fn send_login(connection: &mut Connection, message: String) -> String {
    let response = connection.call(2, &SaslAuthenticateRequest { auth_bytes: message.into() });
    assert_eq!(response.error_code, 0, "{response:?}");
    String::from_utf8_lossy(&response.auth_bytes).into_owned()
}
