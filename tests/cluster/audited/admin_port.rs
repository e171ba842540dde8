//! Logins and permissions on the admin port of a broker and of a dedicated controller.

use std::io::{Read, Write};

use kontiki::client::NewTopic;
use kontiki::controller::UserChange;
use kontiki::metadata::security::AclOperation::{
    self, Alter, AlterConfigs, Create, Delete, Describe,
};
use kontiki::metadata::security::ResourceType::{self, Cluster, Group, Topic};
use kontiki::metadata::security::{AclFilter, ScramCredential, ScramMechanism};
use serde_json::json;

use super::site::{BROKER, CONTROLLER, Caller, PLAIN, PLANTED, Site, allow, filled};

const CLUSTER: &str = "kafka-cluster";
const LOG_CONFIG: &str = r#"{"configs": {"log.retention.ms": "86400000"}}"#;

enum Needs {
    Nothing,
    Login,
    Acl(AclOperation, ResourceType, &'static str),
}

/// The permission of a route, and a valid body.
fn rule(route: &str) -> (Needs, &'static str) {
    use Needs::*;
    match route {
        "GET /healthz" | "GET /readyz" => (Nothing, ""),
        "GET /v1/openapi.json" | "GET /v1/topics" => (Login, ""),
        "GET /metrics"
        | "GET /v1/health"
        | "GET /v1/cluster"
        | "GET /v1/quorum"
        | "GET /v1/brokers"
        | "GET /v1/brokers/{id}" => (Acl(Describe, Cluster, CLUSTER), ""),
        "PATCH /v1/brokers" | "PATCH /v1/brokers/{id}" => {
            (Acl(AlterConfigs, Cluster, CLUSTER), LOG_CONFIG)
        }
        "POST /v1/brokers/{id}/drain" => (Acl(Alter, Cluster, CLUSTER), ""),
        "POST /v1/topics" => (Acl(Create, Topic, "new"), r#"{"name": "new"}"#),
        "GET /v1/topics/{name}"
        | "GET /v1/topics/{name}/partitions"
        | "GET /v1/topics/{name}/partitions/{partition}/explain" => {
            (Acl(Describe, Topic, "orders"), "")
        }
        "PATCH /v1/topics/{name}" => {
            (Acl(AlterConfigs, Topic, "orders"), r#"{"configs": {"retention.ms": "1000000"}}"#)
        }
        "DELETE /v1/topics/{name}" => (Acl(Delete, Topic, "orders"), ""),
        "GET /v1/groups/{group}" => (Acl(Describe, Group, "billing"), ""),
        _ => panic!("{route} has no rule: add it here and to docs/admin-port.md"),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_route_is_called_as_anonymous_denied_and_allowed() {
    for id in [BROKER, CONTROLLER] {
        let mut site = Site::prepare();
        let admin = site.start().await.admin();
        for topic in ["orders", "hidden"] {
            admin.create_topic(NewTopic::new(topic)).await.unwrap();
            admin.reset_group_offsets("billing", topic, &[(0, 0)].into()).await.unwrap();
        }
        let mut routes = site.routes();
        assert!(routes.len() >= 20, "{routes:?}");
        routes.sort_by_key(|route| (route.ends_with("/drain"), route.starts_with("DELETE")));
        let changes = routes.iter().filter(|route| !route.starts_with("GET")).count();
        for route in routes {
            let (needs, body) = rule(&route);
            let call = |caller: Caller| {
                let (status, text) = site.http(id, &caller, &filled(&route), body);
                assert!(!text.contains("\"hidden"), "{route}: {text}");
                assert_eq!(status == 401, text.contains("www-authenticate: Basic"), "{text}");
                // The only broker cannot be drained. That refusal follows authorization, and must not name a topic.
                let is_last_broker = text.contains("the only in-sync replica of a partition");
                if (200..300).contains(&status) || is_last_broker { 200 } else { status }
            };
            let expected = match needs {
                Needs::Nothing => [200, 200, 200, 200],
                Needs::Login => [401, 401, 200, 200],
                Needs::Acl(operation, resource_type, name) => {
                    admin.delete_acls(vec![AclFilter::ANY]).await.unwrap();
                    admin
                        .create_acls(vec![allow("bob", operation, resource_type, name)])
                        .await
                        .unwrap();
                    [401, 401, 403, 200]
                }
            };
            let callers = [
                Caller::default(),
                Caller::basic("admin", "wrong"),
                Caller::certificate("eve"),
                Caller::certificate("bob"),
            ];
            assert_eq!(callers.map(call), expected, "{route} on node {id}");
        }
        site.audited(
            id,
            json!({ "operation": "DrainBroker", "resource": "1", "principal": "User:bob" }),
        )
        .await;
        let change = json!({ "event": "change", "outcome": "success", "principal": "User:bob", "listener": "ADMIN" });
        assert_eq!(site.events(id, &change).len(), changes - 1, "all but the drain");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn each_kind_of_credential_gets_the_acls_of_its_principal() {
    let mut site = Site::prepare();
    site.nodes[CONTROLLER].set("admin.metrics.anonymous", "true");
    let admin = site.start().await.admin();
    for topic in ["orders", "hidden"] {
        admin.create_topic(NewTopic::new(topic)).await.unwrap();
        admin.reset_group_offsets("billing", topic, &[(0, 0)].into()).await.unwrap();
    }
    let acls =
        vec![allow("alice", Describe, Topic, "orders"), allow("alice", Describe, Group, "billing")];
    admin.create_acls(acls).await.unwrap();
    let set_scram = async |credential| {
        let credentials = vec![(ScramMechanism::Sha256, credential)];
        admin
            .alter_users(vec![UserChange { name: "alice".into(), credentials, exists: None }])
            .await
            .unwrap();
    };
    set_scram(Some(ScramCredential::from_password(ScramMechanism::Sha256, b"a:b", b"salt", 4096)))
        .await;
    let bearer = |expires_s| Caller::header(format!("Bearer {}", site.jwt("alice", expires_s)));
    for (id, caller) in [
        (BROKER, Caller::user("alice")),
        (BROKER, Caller::basic("alice", "a:b")),
        (BROKER, bearer(4_000_000_000)),
        (BROKER, Caller { certificate: Some("admin"), ..Caller::user("alice") }),
        (CONTROLLER, Caller::basic("alice", "a:b")),
        (CONTROLLER, Caller::certificate("alice")),
    ] {
        for (request, shown) in
            [("GET /v1/topics", "orders"), ("GET /v1/groups/billing", "\"lag\": 0")]
        {
            let (_, text) = site.http(id, &caller, request, "");
            assert!(text.contains(shown) && !text.contains("hidden"), "{caller:?} on {id}: {text}");
        }
        for request in ["GET /v1/topics/hidden", "GET /v1/topics/absent", "GET /v1/groups/absent"] {
            assert_eq!(site.http(id, &caller, request, "").0, 403, "{request}");
        }
    }
    set_scram(None).await;
    for caller in [
        Caller::basic("alice", "a:b"),
        bearer(2),
        Caller::certificate("ANONYMOUS"),
        Caller { certificate: Some("admin"), ..Caller::basic("alice", "wrong") },
    ] {
        assert_eq!(site.http(BROKER, &caller, "GET /v1/topics", "").0, 401, "{caller:?}");
    }
    assert_eq!(site.http(CONTROLLER, &Caller::default(), "GET /metrics", "").0, 200);
    for mechanism in ["Basic", "Bearer", "Forwarded"] {
        site.audited(
            BROKER,
            json!({ "mechanism": mechanism, "outcome": "success", "principal": "User:alice" }),
        )
        .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_node_can_act_for_another_principal() {
    let mut site = Site::prepare();
    let users = format!(
        r#"{PLAIN} username="node" password="{PLANTED}-node" user_node="{PLANTED}-node" user_eve="{PLANTED}-eve";"#
    );
    site.nodes[BROKER].set("listener.name.internal.plain.sasl.jaas.config", &users);
    site.start().await.admin().create_topic(NewTopic::new("orders")).await.unwrap();
    let sized = |bytes: &[u8]| [&u32::try_from(bytes.len()).unwrap().to_be_bytes(), bytes].concat();
    for (user, sees_topic) in [("node", true), ("eve", false)] {
        let mut stream = site.dial(&site.address(BROKER, 1), None).unwrap();
        stream.write_all(&[b"\xffFWD", &sized(b"127.0.0.1 User:admin")[..]].concat()).unwrap();
        let mut ask = |api: u8, version: u8, body: &[u8]| {
            stream
                .write_all(&sized(&[&[0, api, 0, version, 0, 0, 0, 1, 0, 0], body].concat()))
                .unwrap();
            let mut size = [0; 4];
            stream.read_exact(&mut size).unwrap();
            let mut response = vec![0; u32::from_be_bytes(size) as usize];
            stream.read_exact(&mut response).unwrap();
            String::from_utf8_lossy(&response).into_owned()
        };
        // SaslHandshake, SaslAuthenticate, and Metadata for all topics.
        ask(17, 1, b"\0\x05PLAIN");
        ask(36, 0, &sized(format!("\0{user}\0{PLANTED}-{user}").as_bytes()));
        assert_eq!(ask(3, 1, &[0xff; 4]).contains("orders"), sees_topic, "{user}");
    }
    site.audited(
        BROKER,
        json!({ "mechanism": "Forwarded", "outcome": "failure", "client_id": "User:eve" }),
    )
    .await;
}
