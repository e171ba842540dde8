//! The test cluster: a dedicated controller and a broker with SASL, ACLs and HTTPS. The nodes' own user has no ACL and
//! is not a super user.

use std::fs;
use std::future::ready;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::sync::Arc;

use base64::Engine;
use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD};
use kontiki::client::{Client, ClientConfig, Security};
use kontiki_control::metadata::security::{
    AclBinding, AclOperation, AclPermission, PatternType, ResourceType,
};
use ring::rand::SystemRandom;
use ring::signature::{ECDSA_P256_SHA256_FIXED_SIGNING as ES256, EcdsaKeyPair, KeyPair};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio_rustls::rustls::pki_types::PrivateKeyDer;
use tokio_rustls::rustls::{self, ClientConnection, RootCertStore, StreamOwned};

use crate::harness::{DEADLINE, Node, Ports, eventually};
use crate::tls::authority::Authority;

pub(super) const CONTROLLER: usize = 0;
pub(super) const BROKER: usize = 1;
/// A string contained in every test password, so that one search finds any leaked password.
pub(super) const PLANTED: &str = "pl4nted";
pub(super) const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";

/// The credentials of an HTTP request: an optional header and an optional client certificate.
#[derive(Debug, Clone, Default)]
pub(super) struct Caller {
    pub(super) header: Option<String>,
    pub(super) certificate: Option<&'static str>,
}

impl Caller {
    pub(super) fn header(header: String) -> Self {
        Self { header: Some(header), certificate: None }
    }

    pub(super) fn basic(user: &str, password: &str) -> Self {
        Self::header(format!("Basic {}", BASE64_STANDARD.encode(format!("{user}:{password}"))))
    }

    pub(super) fn user(name: &str) -> Self {
        Self::basic(name, &format!("{PLANTED}-{name}"))
    }

    pub(super) fn certificate(name: &'static str) -> Self {
        Self { header: None, certificate: Some(name) }
    }
}

pub(super) struct Site {
    pub(super) nodes: Vec<Node>,
    /// The nodes' private key, in PEM.
    pub(super) key: String,
    ca: Authority,
    signer: EcdsaKeyPair,
    ports: [Ports; 2],
    directory: TempDir,
}

impl Site {
    /// Configures both nodes without starting them. `admin` is a SCRAM user and a super user; `alice` is a PLAIN user
    /// of the broker.
    pub(super) fn prepare() -> Self {
        let (ca, random) = (Authority::new("ca"), SystemRandom::new());
        let (own, signing_key) =
            (ca.issue("node", 2100), EcdsaKeyPair::generate_pkcs8(&ES256, &random).expect("a key"));
        let mut site = Self {
            nodes: Vec::new(),
            key: own.key.serialize_pem(),
            ca,
            signer: EcdsaKeyPair::from_pkcs8(&ES256, signing_key.as_ref(), &random).expect("a key"),
            ports: [Ports::reserve(), Ports::reserve()],
            directory: tempfile::tempdir().expect("a directory"),
        };
        let point = site.signer.public_key().as_ref();
        let [x, y] = [&point[1..33], &point[33..]].map(|it| BASE64_URL_SAFE_NO_PAD.encode(it));
        let keys = json!({ "keys": [{ "kty": "EC", "crv": "P-256", "kid": "k", "x": x, "y": y }] });
        fs::write(site.path("jwks"), keys.to_string()).expect("written");
        for id in [CONTROLLER, BROKER] {
            let mut node = Node::new(Vec::new(), site.path(&format!("{id}.log")).as_ref());
            for (key, value) in site.settings(id).lines().filter_map(|it| it.trim().split_once('='))
            {
                node.set(key, value);
            }
            node.set("ssl.keystore.key", &site.key);
            node.set("ssl.keystore.certificate.chain", &own.certificate.pem());
            node.set("ssl.truststore.certificates", &site.ca.0.pem());
            let allowed = format!(
                "-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls=file:{}",
                site.path("jwks")
            );
            node.variables.push(("KAFKA_OPTS", allowed));
            site.nodes.push(node);
        }
        site
    }

    fn settings(&self, id: usize) -> String {
        let [admin, peer, client] = [0, 1, 2].map(|port| self.address(id, port));
        let (voter, data, jwks) =
            (self.address(CONTROLLER, 1), self.path(&id.to_string()), self.path("jwks"));
        let login = format!(
            r#"{PLAIN} username="node" password="{PLANTED}-node" user_node="{PLANTED}-node";"#
        );
        let own = match id {
            CONTROLLER => format!(
                "process.roles=controller
                listeners=CONTROLLER://{peer}
                listener.name.admin.sasl.enabled.mechanisms=SCRAM-SHA-256"
            ),
            _ => format!(
                r#"process.roles=broker
                listeners=CLIENT://{client},INTERNAL://{peer}
                listener.name.client.sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,OAUTHBEARER
                listener.name.client.plain.sasl.jaas.config={PLAIN} user_alice="{PLANTED}-alice";
                sasl.oauthbearer.jwks.endpoint.url=file:{jwks}
                sasl.oauthbearer.expected.issuer=provider
                sasl.oauthbearer.expected.audience=kafka
                sasl.oauthbearer.client.credentials.client.secret={PLANTED}-oauth"#
            ),
        };
        format!(
            "{own}
            node.id={id}
            data.dir={data}
            audit.log.file={data}.audit
            admin.listener=https://{admin}
            broker.session.timeout.ms=20000
            offsets.topic.num.partitions=1
            transaction.state.log.num.partitions=1
            controller.quorum.voters=0@{voter}
            controller.listener.names=CONTROLLER
            inter.broker.listener.name=INTERNAL
            listener.security.protocol.map=CONTROLLER:SASL_SSL,INTERNAL:SASL_SSL,CLIENT:SASL_PLAINTEXT
            ssl.keystore.type=PEM
            ssl.truststore.type=PEM
            ssl.principal.mapping.rules=RULE:^CN=([^,]*),.*$/$1/
            listener.name.admin.ssl.client.auth=requested
            sasl.enabled.mechanisms=PLAIN
            listener.name.controller.plain.sasl.jaas.config={login}
            listener.name.internal.plain.sasl.jaas.config={login}
            sasl.scram.initial.users=SCRAM-SHA-256=[name=admin,password={PLANTED}-admin]
            delegation.token.secret.key={PLANTED}-token-key
            authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
            peer.principals=User:node
            super.users=User:admin;User:ANONYMOUS"
        )
    }

    pub(super) fn path(&self, name: &str) -> String {
        self.directory.path().join(name).display().to_string()
    }

    pub(super) fn address(&self, id: usize, port: u16) -> String {
        format!("127.0.0.1:{}", self.ports[id].port(port))
    }

    /// Starts the nodes, waits until they are ready, and returns a client logged in as `admin`.
    pub(super) async fn start(&mut self) -> Client {
        self.nodes.iter_mut().for_each(Node::start);
        for id in [BROKER, CONTROLLER] {
            for (caller, path) in
                [(Caller::default(), "GET /readyz"), (Caller::user("admin"), "GET /metrics")]
            {
                eventually(path, || {
                    assert!(self.nodes.iter_mut().all(Node::is_running), "a node has exited");
                    let (status, text) = self.http(id, &caller, path, "");
                    ready((status == 200).then_some(()).ok_or(text))
                })
                .await;
            }
        }
        self.client("SCRAM-SHA-256", "admin").await.expect("logged in")
    }

    pub(super) async fn client(
        &self,
        mechanism: &str,
        user: &str,
    ) -> Result<Client, kontiki::client::Error> {
        let security = Security::from_properties([
            ("security.protocol", "SASL_PLAINTEXT"),
            ("sasl.mechanism", mechanism),
            ("sasl.username", user),
            ("sasl.password", &format!("{PLANTED}-{user}")),
        ]);
        let config = ClientConfig::new(&[self.address(BROKER, 2)]).expect("an address");
        let config = ClientConfig { deadline: DEADLINE, ..config };
        Client::connect_secured(config, &security.expect("valid")).await
    }

    pub(super) fn jwt(&self, user: &str, expires_s: i64) -> String {
        let claims =
            json!({ "sub": user, "iss": "provider", "aud": "kafka", "iat": 1, "exp": expires_s });
        let parts = [json!({ "alg": "ES256", "kid": "k" }), claims];
        let signed = parts.map(|it| BASE64_URL_SAFE_NO_PAD.encode(it.to_string())).join(".");
        let signature = self.signer.sign(&SystemRandom::new(), signed.as_bytes()).expect("signed");
        format!("{signed}.{}", BASE64_URL_SAFE_NO_PAD.encode(signature))
    }

    /// Sends a request to a node's admin port. Returns the HTTP status, or 0 if there is no response, and the whole
    /// response text.
    pub(super) fn http(
        &self,
        id: usize,
        caller: &Caller,
        request: &str,
        body: &str,
    ) -> (u16, String) {
        self.http_at(&self.address(id, 0), caller, request, body)
    }

    pub(super) fn http_at(
        &self,
        address: &str,
        caller: &Caller,
        request: &str,
        body: &str,
    ) -> (u16, String) {
        let login =
            caller.header.as_ref().map(|it| format!("Authorization: {it}\r\n")).unwrap_or_default();
        let request = format!(
            "{request} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n{login}\
             Content-Type: application/json\r\nContent-Length: {}\r\n\r\n{body}",
            body.len()
        );
        let mut text = String::new();
        let exchanged = self.dial(address, caller.certificate).and_then(|mut stream| {
            stream.write_all(request.as_bytes())?;
            stream.read_to_string(&mut text)
        });
        match text.get(9..12).and_then(|status| status.parse().ok()) {
            Some(status) => (status, text),
            None => (0, format!("{exchanged:?}")),
        }
    }

    pub(super) fn dial(
        &self,
        address: &str,
        certificate: Option<&str>,
    ) -> std::io::Result<StreamOwned<ClientConnection, TcpStream>> {
        let mut roots = RootCertStore::empty();
        roots.add(self.ca.0.der().clone()).expect("a CA");
        #[expect(deprecated, reason = "ring is the only provider in this build")]
        let config = rustls::ClientConfig::builder().with_root_certificates(roots);
        let config = match certificate.map(|name| self.ca.issue(name, 2100)) {
            Some(own) => {
                let key = PrivateKeyDer::Pkcs8(own.key.serialize_der().into());
                config
                    .with_client_auth_cert(vec![own.certificate.der().clone()], key)
                    .expect("a key pair")
            }
            None => config.with_no_client_auth(),
        };
        let session =
            ClientConnection::new(Arc::new(config), "localhost".try_into().expect("a name"));
        let socket = TcpStream::connect(address)?;
        socket.set_nodelay(true)?;
        socket.set_read_timeout(Some(DEADLINE))?;
        Ok(StreamOwned::new(session.expect("a session"), socket))
    }

    /// Returns the method and path of every admin route, read from the node's OpenAPI document.
    pub(super) fn routes(&self) -> Vec<String> {
        let (_, text) = self.http(BROKER, &Caller::user("admin"), "GET /v1/openapi.json", "");
        let document: Value =
            serde_json::from_str(text.split_once("\r\n\r\n").expect("a body").1).expect("JSON");
        let paths = document["paths"].as_object().expect("paths").iter();
        paths
            .flat_map(|(path, item)| {
                item.as_object()
                    .expect("methods")
                    .keys()
                    .map(move |it| format!("{} {path}", it.to_uppercase()))
            })
            .collect()
    }

    /// Returns the audit events of node `id` that match all of `fields`.
    pub(super) fn events(&self, id: usize, fields: &Value) -> Vec<Value> {
        let text = fs::read_to_string(self.path(&format!("{id}.audit"))).expect("an audit file");
        let lines = text.split_inclusive('\n').filter(|line| line.ends_with('\n'));
        let events = lines.map(|line| serde_json::from_str::<Value>(line).expect("JSON"));
        let fields = fields.as_object().expect("an object");
        events.filter(|event| fields.iter().all(|(key, value)| event[key] == *value)).collect()
    }

    pub(super) async fn audited(&self, id: usize, fields: Value) {
        let found = || {
            self.events(id, &fields)
                .pop()
                .ok_or_else(|| json!(self.events(id, &json!({}))).to_string())
        };
        eventually(&format!("an event with {fields}"), || ready(found())).await;
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        for log in self.nodes.iter().filter(|_| std::thread::panicking()).map(Node::log) {
            eprintln!(
                "--- end of a log\n{}",
                &log[log.floor_char_boundary(log.len().saturating_sub(4000))..]
            );
        }
    }
}

/// Fills in a route's path parameters with broker 1, topic `orders`, partition 0 and group `billing`.
pub(super) fn filled(route: &str) -> String {
    let parameters =
        [("{id}", "1"), ("{name}", "orders"), ("{partition}", "0"), ("{group}", "billing")];
    parameters.iter().fold(route.to_owned(), |path, (from, to)| path.replace(from, to))
}

pub(super) fn allow(
    user: &str,
    operation: AclOperation,
    resource_type: ResourceType,
    name: &str,
) -> AclBinding {
    AclBinding {
        resource_type,
        resource_name: name.to_owned(),
        pattern_type: PatternType::Literal,
        principal: format!("User:{user}"),
        host: "*".to_owned(),
        operation,
        permission: AclPermission::Allow,
    }
}
