//! Configures every kind of secret, and checks that none appears in anything that a node writes or
//! serves.

use std::fs;
use std::path::Path;

use base64::Engine;
use base64::prelude::BASE64_STANDARD_NO_PAD;
use kontiki::client::NewTopic;
use kontiki_control::controller::{ConfigOperation, NewToken, UserChange};
use kontiki_control::metadata::security::{ScramCredential, ScramMechanism};
use kontiki_protocol::types::{ConfigResource, NodeId};
use serde_json::json;

use super::site::{BROKER, CONTROLLER, Caller, PLAIN, PLANTED, Site, filled};
use crate::harness::kontiki;

const STORES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/data/stores");

/// A search for secrets as plain bytes, in base64, in hexadecimal, and in the `Debug` format of
/// byte slices.
struct Search(regex::bytes::Regex);

impl Search {
    fn new(secrets: &[&[u8]]) -> Self {
        let spellings = secrets.iter().flat_map(|secret| {
            let start = &secret[..secret.len().min(24)];
            let hex = |prefix| {
                start.iter().map(|it| format!("{prefix}{it:02x}")).collect::<Vec<_>>().concat()
            };
            let base64 = BASE64_STANDARD_NO_PAD.encode(&start[..start.len() / 3 * 3]);
            let numbers = start.iter().map(u8::to_string).collect::<Vec<_>>().join(r",\s*");
            [hex(r"\x"), hex(""), regex::escape(&base64), numbers]
        });
        let pattern = format!("(?-u){}", spellings.collect::<Vec<_>>().join("|"));
        let search = regex::bytes::Regex::new(&pattern).expect("a pattern");
        assert!(
            secrets
                .iter()
                .all(|it| search.is_match(it) && search.is_match(format!("{it:#?}").as_bytes()))
        );
        Self(search)
    }

    fn assert_absent(&self, place: &str, bytes: &[u8]) {
        if let Some(found) = self.0.find(bytes) {
            let context = &bytes[found.start().saturating_sub(400)..found.end()];
            panic!("a secret in {place}: {}", String::from_utf8_lossy(context));
        }
    }

    /// Asserts that no file at or below `path` contains a secret. Returns the number of files
    /// checked.
    fn assert_absent_under(&self, path: &Path) -> usize {
        if let Ok(entries) = fs::read_dir(path) {
            return entries.map(|it| self.assert_absent_under(&it.expect("listed").path())).sum();
        }
        self.assert_absent(&path.display().to_string(), &fs::read(path).expect("readable"));
        1
    }
}

/// The log filter for the most verbose logging available.
const LEVELS: &str = "trace,openraft=trace,sled=debug";

/// Runs `kontiki` with trace logging. Returns its exit code, and its stdout and stderr
/// concatenated.
fn run(arguments: &[&str]) -> (Option<i32>, String) {
    let output = kontiki().args(arguments).env("RUST_LOG", "trace").output().expect("it runs");
    (
        output.status.code(),
        String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned(),
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn a_running_cluster_shows_and_stores_no_secret() {
    let mut site = Site::prepare();
    site.nodes.iter_mut().for_each(|it| it.variables.push(("RUST_LOG", LEVELS.to_owned())));
    let (spare, broker) = (site.address(BROKER, 3), &mut site.nodes[BROKER]);
    broker.set("listeners", &format!("{},SSL://{spare}", broker.setting("listeners")));
    for (key, value) in [
        ("keystore.location", format!("{STORES}/key.jks").as_str()),
        ("keystore.type", "JKS"),
        ("keystore.key", ""),
        ("keystore.certificate.chain", ""),
        ("keystore.password", "store-secret"),
        ("key.password", "key-secret"),
    ] {
        broker.set(&format!("listener.name.ssl.ssl.{key}"), value);
    }
    let admin = site.start().await.admin();
    admin.create_topic(NewTopic::new("orders")).await.unwrap();
    let mechanism = ScramMechanism::Sha256;
    let scram = ScramCredential::from_password(
        mechanism,
        format!("{PLANTED}-bob").as_bytes(),
        b"salt-of-bob!",
        4096,
    );
    let credentials = vec![(mechanism, Some(scram.clone()))];
    admin
        .alter_users(vec![UserChange { name: "bob".into(), credentials, exists: None }])
        .await
        .unwrap();
    let (token, hmac) = admin.create_token(NewToken::default()).await.unwrap();
    admin.renew_token(&token.token_id, 60_000).await.unwrap();

    let mut shown = Vec::new();
    for mechanism in ["PLAIN", "SCRAM-SHA-256"] {
        for user in ["alice", "bob"] {
            shown.push(format!("{:?}", site.client(mechanism, user).await));
        }
    }
    let resources = [
        ConfigResource::Broker(NodeId(1)),
        ConfigResource::Cluster,
        ConfigResource::Topic("orders".into()),
    ];
    let (root, jwt) = (Caller::user("admin"), site.jwt("admin", 4_000_000_000));
    for key in [
        "listener.name.client.plain.sasl.jaas.config",
        "listener.name.ssl.ssl.keystore.password",
        "ssl.keystore.pasword",
        "delegation.token.secret.key",
        "sasl.scram.initial.users",
    ] {
        for resource in &resources {
            for operation in [ConfigOperation::Set, ConfigOperation::Append] {
                let operations = vec![(key.to_owned(), operation(PLANTED.to_owned()))];
                let refused = admin.alter_configs(resource.clone(), operations, false).await;
                shown.push(refused.unwrap_err().to_string());
            }
        }
        let body = json!({ "configs": { key: PLANTED } }).to_string();
        shown.push(site.http(CONTROLLER, &root, "PATCH /v1/brokers/1", &body).1);
    }
    for resource in resources {
        shown.push(format!("{:?}", admin.describe_configs(resource).await.unwrap()));
    }
    for id in [BROKER, CONTROLLER] {
        for route in site.routes().iter().filter(|route| route.starts_with("GET")) {
            shown.push(site.http(id, &root, &filled(route), "").1);
        }
        for header in [
            format!("Bearer {jwt}"),
            format!("Bearer {PLANTED}"),
            format!("Basic {PLANTED}"),
            PLANTED.to_owned(),
        ] {
            shown.push(site.http(id, &Caller::header(header), "GET /v1/topics", "").1);
        }
    }
    site.audited(BROKER, json!({ "operation": "AlterUser", "resource": "User:bob" })).await;
    for id in [BROKER, CONTROLLER] {
        let log = site.nodes[id].stop().await.log;
        assert!(log.contains("DEBUG"));
        shown.extend([log, json!(site.events(id, &json!({}))).to_string()]);
        shown.push(run(&["fsck", &site.path(&id.to_string()), "--output", "json"]).1);
    }

    let texts = [
        PLANTED,
        "store-secret",
        "key-secret",
        site.key.lines().nth(2).unwrap(),
        jwt.rsplit('.').next().unwrap(),
        &root.header.as_ref().unwrap()["Basic ".len()..],
    ];
    let mut secrets = [&texts.map(str::as_bytes)[..], &[hmac.expose()]].concat();
    assert!(Search::new(&secrets).assert_absent_under(site.path("").as_ref()) > 10);
    // These are in the metadata log, and nowhere else.
    secrets.extend([scram.salt.expose(), scram.stored_key.expose(), scram.server_key.expose()]);
    Search::new(&secrets).assert_absent("an output", shown.join("\n").as_bytes());
}

#[test]
fn malformed_settings_are_reported_without_their_secrets() {
    const SASL: &str =
        "listeners=PLAINTEXT://127.0.0.1:1,SASL_PLAINTEXT://127.0.0.1:2\nsasl.enabled.mechanisms";
    let jaas = format!("{SASL}=PLAIN\nlistener.name.sasl_plaintext.plain.sasl.jaas.config");
    let tls = format!("listeners=SSL://127.0.0.1:1\nssl.keystore.location={STORES}/key.jks");
    let seed = format!("{SASL}=SCRAM-SHA-256\nsasl.scram.initial.users");
    let cases = [
        format!("{jaas}={PLAIN} user_a=\"§;"),
        format!("{jaas}={PLAIN} user_a=\"§\""),
        format!("{jaas}={PLAIN} user_a=a §;"),
        format!("{jaas}={PLAIN} user_a=\"a\"§\";"),
        format!("{jaas}={PLAIN} user_a=a;§;"),
        format!("{jaas}={PLAIN}\n  user_a=\"§\";"),
        format!("{jaas}=§"),
        format!("{jaas}=a §;"),
        format!("{seed}=SCRAM-SHA-256=[name=a,password=a,§]"),
        format!("{seed}=SCRAM-SHA-256=[name=a,password=a,§=b]"),
        format!("{seed}=SCRAM-SHA-256=[name=a;password=§]"),
        format!("{seed}=a:§"),
        format!("{tls}\nssl.keystore.password=§"),
        format!("{tls}\\\nssl.keystore.password=§"),
        format!("{tls} ssl.keystore.password = §"),
        format!("{SASL}=PLAIN\\\nsasl.jaas.config={PLAIN} user_a=\"§\";"),
        format!(
            "{SASL}=OAUTHBEARER\nsasl.oauthbearer.jwks.endpoint.url=https://id:§@127.0.0.1:1/keys"
        ),
        "listeners=SSL://127.0.0.1:1\nssl.keystore.location=-----BEGIN PRIVATE KEY----- §"
            .to_owned(),
        "listeners=SSL://127.0.0.1:1\nssl.keystore.key=-----BEGIN PRIVATE KEY-----\n§".to_owned(),
        "ssl.key.password=\nmy.§".to_owned(),
        "ssl.key.password-§".to_owned(),
        "ssl.key.pasword=§".to_owned(),
        "delegation.token.secret.key=§\\u12".to_owned(),
    ];
    let directory = tempfile::tempdir().unwrap();
    let (file, data) = (directory.path().join("node.properties"), directory.path().join("data"));
    let mut leaks = Vec::new();
    for case in cases {
        fs::write(
            &file,
            format!("node.id=1\ndata.dir={}\n{}\n", data.display(), case.replace('§', PLANTED)),
        )
        .unwrap();
        // The check comes first: it proves that the server will not start.
        for command in
            [&["config", "check"][..], &["config", "check", "--output", "json"], &["server"]]
        {
            let (code, output) = run(&[command, &["--config", file.to_str().unwrap()]].concat());
            assert_eq!(code, Some(2), "{case}: {output}");
            leaks.extend(output.lines().filter(|it| it.contains(PLANTED)).map(str::to_owned));
        }
    }
    assert!(leaks.is_empty(), "{leaks:#?}");
}
