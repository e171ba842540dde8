//! `make bench-security`: the cost of 10,000 ACLs, also with roles and groups, and how closely byte quotas hold.
//!
//! `KONTIKI_BIN` names another server binary. The arguments `acls`, `roles` and `quotas` select one part, and `smoke`
//! shortens the run to a check that it works.

#![allow(dead_code, unused_imports, reason = "the harness has more than the benchmark needs")]

#[path = "../tests/support/harness/mod.rs"]
mod harness;
#[path = "../tests/cluster/sso/provider.rs"]
mod provider;

use std::time::Duration;

use bytes::BytesMut;
use harness::Cluster;
use harness::kafka::{AsyncConnection, frame};
use kontiki_protocol::protocol::kafka::*;
use kontiki_protocol::record::{BatchBuilder, Compression};
use kontiki_protocol::types::time;
use provider::Provider;
use serde_json::json;
use tokio::io::AsyncWriteExt;

const TOPIC: &str = "bench";
const ACLS: usize = 10_000;
const ROLES: usize = 1000;
const GROUPS: usize = 200;
const IN_FLIGHT: usize = 5;
const QUOTA: f64 = 2e6;
const AUTHORIZER: (&str, &str) =
    ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer");

#[tokio::main(flavor = "current_thread")]
async fn main() {
    let has = |word: &str| std::env::args().any(|it| it == word);
    let (rounds, requests, seconds) = if has("smoke") { (1, 200, 5) } else { (7, 20_000, 25) };
    println!(
        "three nodes, three replicas, acks=all, page-cache, Kafka protocol, batches of 16 x 1000 bytes"
    );
    let runs = |part| has(part) || !["acls", "roles", "quotas"].into_iter().any(has);
    if runs("acls") {
        acl_cost(rounds, requests).await;
    }
    if runs("roles") {
        role_cost(10 * rounds, requests / 4).await;
    }
    if runs("quotas") {
        quota_accuracy(Duration::from_secs(seconds)).await;
    }
}

async fn acl_cost(rounds: usize, requests: usize) {
    let mut samples = [Vec::new(), Vec::new()];
    for round in 0..rounds {
        for variant in [round % 2, 1 - round % 2] {
            let (cluster, mut connection) = start(variant == 1).await;
            connection.produce_while(|sent| sent < requests / 10).await;
            let (cpu, started) = (cluster.cpu_seconds(), time::now());
            let bytes = connection.produce_while(|sent| sent < requests).await;
            let rate = bytes / 1e6 / started.elapsed().as_secs_f64();
            samples[variant].push([rate, (cluster.cpu_seconds() - cpu) / (bytes / 1e9)]);
        }
    }
    for (column, unit) in ["MB/s", "broker CPU-s/GB"].into_iter().enumerate() {
        let [open, secured] = samples.each_ref().map(|rows| {
            let mut values: Vec<f64> = rows.iter().map(|row| row[column]).collect();
            values.sort_by(f64::total_cmp);
            let median = values[rounds / 2];
            (median, format!("{median:.2} ({:.2} to {:.2})", values[0], values[rounds - 1]))
        });
        let change = (secured.0 / open.0 - 1.0) * 100.0;
        println!(
            "{unit}, median of {rounds}: no authorizer {}, {ACLS} ACLs {}: {change:+.1}%",
            open.1, secured.1
        );
    }
}

/// Compares two running clusters in many short turns, because a machine's speed drifts by more than their difference.
async fn role_cost(pairs: usize, requests: usize) {
    let provider = Provider::start();
    let mut sides =
        [start_with_token(&provider, false).await, start_with_token(&provider, true).await];
    let mut ratios = [Vec::new(), Vec::new()];
    for pair in 0..=pairs {
        let mut costs = [[0.0; 2]; 2];
        for side in [pair % 2, 1 - pair % 2] {
            let (cluster, connection) = &mut sides[side];
            let (cpu, started) = (cluster.cpu_seconds(), time::now());
            connection.produce_while(|sent| sent < requests).await;
            costs[side] = [1.0 / started.elapsed().as_secs_f64(), cluster.cpu_seconds() - cpu];
        }
        // The first pair warms up.
        for (column, all) in ratios.iter_mut().enumerate().filter(|_| pair > 0) {
            all.push(costs[1][column] / costs[0][column]);
        }
    }
    for (mut all, what) in ratios.into_iter().zip(["throughput", "broker CPU"]) {
        all.sort_by(f64::total_cmp);
        let [low, median, high] = [1, 2, 3].map(|quarter| all[pairs * quarter / 4]);
        println!(
            "{what} with {ROLES} roles, {ACLS} ACLs and {GROUPS} groups, to no authorizer: \
             {median:.3} (quartiles of {pairs} pairs: {low:.3} to {high:.3})"
        );
    }
}

/// Starts a cluster, and connects to the topic's leader with a token. With `has_roles`, each of its groups is in five roles,
/// each role has ten ACLs, and 21 of those ACLs cover the topic.
async fn start_with_token(provider: &Provider, has_roles: bool) -> (Cluster, AsyncConnection) {
    let keys = format!("{}/keys", provider.issuer);
    let mut settings = vec![
        ("log.durability", "page-cache"),
        // The records of all turns would fill a small disk.
        ("log.retention.bytes", "200000000"),
        ("log.segment.bytes", "100000000"),
        ("log.retention.check.interval.ms", "1000"),
        ("log.segment.delete.delay.ms", "0"),
        ("peer.listener", ""),
        ("controller.listener.names", "CONTROLLER"),
        ("inter.broker.listener.name", "CLIENT"),
        (
            "listener.security.protocol.map",
            "CLIENT:PLAINTEXT,SASL:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
        ),
        ("listener.name.sasl.sasl.enabled.mechanisms", "OAUTHBEARER"),
        ("sasl.oauthbearer.jwks.endpoint.url", &keys),
        ("sasl.oauthbearer.expected.issuer", &provider.issuer),
        ("sasl.oauthbearer.expected.audience", "kafka"),
        ("admin.metrics.anonymous", "true"),
    ];
    if has_roles {
        let claim = ("sasl.oauthbearer.groups.claim.name", "groups");
        settings.extend([AUTHORIZER, ("super.users", "User:ANONYMOUS;User:admin"), claim]);
    }
    let mut cluster = Cluster::prepare(&settings, |_| Vec::new()).await;
    for (id, spare) in cluster.ids().into_iter().zip(0..) {
        let (client, sasl, peer) =
            (cluster.client_port(id), cluster.spare_port(spare), cluster.peer_port(id));
        let listeners = format!(
            "CLIENT://127.0.0.1:{client},SASL://127.0.0.1:{sasl},CONTROLLER://127.0.0.1:{peer}"
        );
        cluster.node(id).set("listeners", &listeners);
    }
    let leader = launch(&mut cluster).await;
    let mut connection =
        AsyncConnection::to(cluster.spare_port((leader - 1).try_into().expect("an id"))).await;
    connection.call(1, &SaslHandshakeRequest { mechanism: "OAUTHBEARER".into() }).await;
    let groups = String::from_iter((0..GROUPS).map(|it| format!(" team-{it}")));
    let token = provider.access_token(&format!("alice{groups}"));
    let auth_bytes = format!("n,,\x01auth=Bearer {token}\x01\x01").into();
    assert_eq!(connection.call(2, &SaslAuthenticateRequest { auth_bytes }).await.error_code, 0);
    if has_roles {
        let login = format!("Authorization: Bearer {}\r\n", provider.access_token("admin"));
        for role in 0..ROLES {
            let members = [format!("Group:team-{}", role % GROUPS)];
            let body = json!({ "name": format!("r{role}"), "members": members });
            let created = harness::request_with(
                cluster.admin_port(1),
                "POST",
                "/v1/roles",
                &login,
                Some(&body),
            );
            assert_eq!(created.expect("an answer").status, 200);
        }
        let denied = connection.call(9, &produce_request().0).await;
        assert_eq!(denied.responses[0].partition_responses[0].error_code, 29, "ACLs are enforced");
        let mut admin = AsyncConnection::to(cluster.client_port(1)).await;
        admin.create_acls((0..ACLS).map(role_acl)).await;
    }
    (cluster, connection)
}

fn role_acl(number: usize) -> AclCreation {
    let principal = format!("Role:r{}", number % ROLES).into();
    let (name, resource_pattern_type) = match number {
        0..=20 => (TOPIC[..=number % TOPIC.len()].to_owned(), 4),
        _ => (format!("team-{}.{number}", number % ROLES), [3, 4][number / ROLES % 2]),
    };
    AclCreation { principal, resource_name: name.into(), resource_pattern_type, ..acl(0) }
}

/// Measures how closely the broker enforces byte-rate quotas, including the initial burst. The client ignores
/// throttle times, so the broker alone sets the pace.
async fn quota_accuracy(duration: Duration) {
    let (_cluster, mut connection) = start(false).await;
    for key in ["producer_byte_rate", "consumer_byte_rate"] {
        let entity = vec![ClientQuotaComponent { entity_type: "user".into(), entity_name: None }];
        let ops = vec![ClientQuotaOperation { key: key.into(), value: QUOTA, remove: false }];
        let entries = vec![ClientQuotaAlteration { entity, ops }];
        let response =
            connection.call(1, &AlterClientQuotasRequest { entries, validate_only: false }).await;
        assert_eq!(response.entries[0].error_code, 0, "{response:?}");
        let started = time::now();
        let bytes = match key {
            "producer_byte_rate" => {
                connection.produce_while(|_| started.elapsed() < duration).await
            }
            _ => connection.fetch_while(|| started.elapsed() < duration).await,
        };
        let rate = bytes / started.elapsed().as_secs_f64();
        let error = (rate / QUOTA - 1.0) * 100.0;
        println!("{key}={QUOTA} over {duration:?}: {rate:.0} bytes/s, {error:+.1}%");
    }
}

/// Starts a cluster, and returns it with a connection to the leader of the benchmark's topic.
async fn start(with_acls: bool) -> (Cluster, AsyncConnection) {
    let mut settings = vec![("log.durability", "page-cache")];
    if with_acls {
        settings.push(AUTHORIZER);
        // Lets the anonymous client set the cluster up. It is no super user, and the topic has ACLs.
        settings.push(("allow.everyone.if.no.acl.found", "true"));
        settings.push(("admin.metrics.anonymous", "true"));
    }
    let mut cluster = Cluster::prepare(&settings, |_| Vec::new()).await;
    let leader = launch(&mut cluster).await;
    let mut connection = AsyncConnection::to(cluster.client_port(leader)).await;
    if with_acls {
        connection.create_acls((1..ACLS).map(acl)).await;
        let denied = connection.call(9, &produce_request().0).await;
        assert_eq!(denied.responses[0].partition_responses[0].error_code, 29, "ACLs are enforced");
        connection.create_acls([acl(0)]).await;
    }
    (cluster, connection)
}

/// Starts the nodes, creates the benchmark's topic, and returns its leader.
async fn launch(cluster: &mut Cluster) -> i32 {
    for id in cluster.ids() {
        if let Some(program) = std::env::var_os("KONTIKI_BIN") {
            cluster.node(id).set_program(program.as_ref());
        }
        cluster.launch(id);
    }
    cluster.ready().await;
    cluster.create_topic(TOPIC, 1).await;
    let topic = cluster.client().await.admin().describe_topic(TOPIC).await.expect("created");
    topic.partitions[0].leader.0
}

/// Builds the ACL with this number. ACL 0 authorizes the client; the others name its topic, prefixes of that topic,
/// or its principal.
fn acl(number: usize) -> AclCreation {
    let (literal, prefixed, client, other) =
        (3, 4, "User:ANONYMOUS".to_owned(), format!("User:u{number}"));
    let (name, resource_pattern_type, principal) = match number % 4 {
        _ if number == 0 => (TOPIC.to_owned(), literal, client),
        0 => (TOPIC.to_owned(), literal, other),
        1 => (TOPIC[..=number % TOPIC.len()].to_owned(), prefixed, other),
        2 => (format!("{TOPIC}-{number}"), literal, client),
        _ => (format!("be{number}"), prefixed, client),
    };
    let (topic, write, allow) = (2, 4, 3);
    AclCreation {
        resource_type: topic,
        resource_name: name.into(),
        resource_pattern_type,
        principal: principal.into(),
        host: "*".into(),
        operation: write,
        permission_type: allow,
    }
}

/// Returns a produce request and the size of its batch in bytes.
fn produce_request() -> (ProduceRequest, usize) {
    let mut builder = BatchBuilder::new(Compression::None);
    for _ in 0..16 {
        builder.push(time::wall_ms(), None, Some(&[b'x'; 1000]), &[]);
    }
    let batch = BytesMut::from(builder.build().as_slice());
    let size = batch.len();
    let partition_data = vec![ProducePartition { index: 0, records: Records::Bytes(batch) }];
    let topic_data =
        vec![ProduceTopic { name: TOPIC.into(), partition_data, ..Default::default() }];
    (ProduceRequest { transactional_id: None, acks: -1, timeout_ms: 30_000, topic_data }, size)
}

impl AsyncConnection {
    async fn create_acls(&mut self, acls: impl IntoIterator<Item = AclCreation>) {
        for acls in Vec::from_iter(acls).chunks(1000) {
            for result in
                self.call(3, &CreateAclsRequest { creations: acls.to_vec() }).await.results
            {
                assert_eq!(result.error_code, 0, "{result:?}");
            }
        }
    }

    /// Produces while `goes_on` returns true for the number of requests sent. Returns the acknowledged bytes.
    async fn produce_while(&mut self, goes_on: impl Fn(usize) -> bool) -> f64 {
        let (request, size) = produce_request();
        let (frame, mut sent, mut acknowledged) = (frame(9, Self::CORRELATION_ID, &request), 0, 0);
        loop {
            while sent < acknowledged + IN_FLIGHT && goes_on(sent) {
                self.stream.write_all(&frame).await.expect("sent");
                sent += 1;
            }
            if acknowledged == sent {
                return (sent * size) as f64;
            }
            let response = self.receive::<ProduceRequest>(9).await;
            assert_eq!(response.responses[0].partition_responses[0].error_code, 0, "{response:?}");
            acknowledged += 1;
        }
    }

    /// Reads the first megabyte again and again. Returns the fetched bytes.
    async fn fetch_while(&mut self, goes_on: impl Fn() -> bool) -> f64 {
        let partitions =
            vec![FetchPartition { partition_max_bytes: 1 << 20, ..Default::default() }];
        let topics = vec![FetchTopic { topic: TOPIC.into(), partitions, ..Default::default() }];
        let (request, mut total) = (FetchRequest { topics, ..Default::default() }, 0);
        while goes_on() {
            let response = self.call(11, &request).await;
            let partition = &response.responses[0].partitions[0];
            assert_eq!(partition.error_code, 0);
            if let Records::Bytes(bytes) = &partition.records {
                total += bytes.len();
            }
        }
        total as f64
    }
}
