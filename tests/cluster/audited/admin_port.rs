//! Tests logins and permissions on the admin ports of a broker and of a dedicated controller.

use std::io::Write as _;

use kontiki::client::NewTopic;
use kontiki_control::controller::UserChange;
use kontiki_control::metadata::security::AclOperation::{
    self, Alter, AlterConfigs, Create, Delete, Describe, DescribeConfigs, Read, Write,
};
use kontiki_control::metadata::security::ResourceType::{
    self, Cluster, Group, Topic, TransactionalId,
};
use kontiki_control::metadata::security::{AclFilter, ScramCredential, ScramMechanism};
use serde_json::json;

use super::site::{BROKER, CONTROLLER, Caller, PLAIN, PLANTED, Site, allow, filled};
use crate::harness::kafka::{read_frame, sized};

const CLUSTER: &str = "kafka-cluster";
const LOG_CONFIG: &str = r#"{"configs": {"log.retention.ms": "86400000"}}"#;

enum Needs {
    Nothing,
    Login,
    Acl(AclOperation, ResourceType, &'static str),
    /// The ACLs needed for a route that the node forwards to a broker. With them, the request may still fail for
    /// another reason.
    Passed(&'static [(AclOperation, ResourceType, &'static str)]),
}

/// Returns the permission that an admin route requires, and a valid request body for it.
fn rule(route: &str) -> (Needs, &'static str) {
    use Needs::*;
    match route {
        "GET /healthz" | "GET /readyz" | "GET /safe-to-stop" => (Nothing, ""),
        "GET /v1/whoami" | "GET /v1/permissions" | "GET /v1/subjects" | "GET /v1/protections" => {
            (Login, "")
        }
        // These nodes have no identity provider; `sso` tests them with one.
        "POST /v1/logins/begin" => (Nothing, "{}"),
        "POST /v1/logins" => {
            (Nothing, r#"{"code": "c", "state": "s", "verifier": "v", "redirect_url": "u"}"#)
        }
        "DELETE /v1/logins/current" => (Login, ""),
        "DELETE /v1/users/{user}/logins" => (Acl(Alter, Cluster, CLUSTER), ""),
        // What these need depends on the deleted topic; `undelete::commands` tests it.
        "GET /v1/deleted-topics" | "DELETE /v1/deleted-topics/{id}" => (Login, ""),
        "POST /v1/deleted-topics/{id}/undelete" => (Login, "{}"),
        "GET /v1/openapi.json" | "GET /v1/topics" | "GET /v1/groups" | "GET /v1/transactions" => {
            (Login, "")
        }
        "GET /metrics"
        | "GET /v1/health"
        | "GET /v1/cluster"
        | "GET /v1/cluster/traffic"
        | "GET /v1/clients"
        | "GET /v1/quorum"
        | "GET /v1/tiered-storage"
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
        "GET /v1/topics/{name}/configs" => (Acl(DescribeConfigs, Topic, "orders"), ""),
        "GET /v1/loggers" => (Acl(DescribeConfigs, Cluster, CLUSTER), ""),
        "PATCH /v1/loggers" => {
            (Acl(AlterConfigs, Cluster, CLUSTER), r#"{"loggers": {"kontiki.server": "INFO"}}"#)
        }
        "GET /v1/limits" => (Login, ""),
        "POST /v1/limits" => {
            (Acl(Alter, Cluster, CLUSTER), r#"{"prefix": "a", "max_partitions": 9}"#)
        }
        "DELETE /v1/limits" => (Acl(Alter, Cluster, CLUSTER), ""),
        "POST /v1/protections" => (Acl(Alter, Cluster, CLUSTER), r#"{"prefix": "a"}"#),
        "DELETE /v1/protections" | "DELETE /v1/losses" => (Acl(Alter, Cluster, CLUSTER), ""),
        "GET /v1/metadata/log" => (Acl(Alter, Cluster, CLUSTER), ""),
        "PATCH /v1/groups/{group}" => (
            Acl(AlterConfigs, Group, "billing"),
            r#"{"configs": {"consumer.session.timeout.ms": "50000"}}"#,
        ),
        _ => (Passed(passed_needs(route)), passed_body(route)),
    }
}

fn passed_needs(route: &str) -> &'static [(AclOperation, ResourceType, &'static str)] {
    match route {
        "GET /v1/cluster/upgrade"
        | "GET /v1/metadata"
        | "GET /v1/reassignments"
        | "GET /v1/operations"
        | "GET /v1/operations/{id}"
        | "GET /v1/cluster/balancer"
        | "GET /v1/brokers/{id}/safe-to-stop"
        | "GET /v1/brokers/{id}/log-dirs"
        | "GET /v1/links"
        | "GET /v1/links/{name}"
        | "GET /v1/links/{name}/verify"
        | "GET /v1/links/{name}/tasks/{task}"
        | "GET /v1/acls"
        | "GET /v1/roles"
        | "GET /v1/roles/{role}"
        | "GET /v1/users"
        | "GET /v1/users/{user}" => &[(Describe, Cluster, CLUSTER)],
        "GET /v1/acls/explain" => {
            &[(Describe, Cluster, CLUSTER), (DescribeConfigs, Cluster, CLUSTER)]
        }
        "GET /v1/cluster/configs"
        | "GET /v1/brokers/{id}/configs"
        | "GET /v1/quotas"
        | "GET /v1/quotas/explain" => &[(DescribeConfigs, Cluster, CLUSTER)],
        "PATCH /v1/quotas" | "DELETE /v1/quotas" => &[(AlterConfigs, Cluster, CLUSTER)],
        "POST /v1/cluster/upgrade"
        | "PUT /v1/quorum/voters/{id}"
        | "DELETE /v1/quorum/voters/{id}"
        | "POST /v1/quorum/transfer"
        | "POST /v1/reassignments"
        | "POST /v1/reassignments/plan"
        | "POST /v1/cluster/balance"
        | "PUT /v1/cluster/balancer"
        | "PATCH /v1/operations/{id}"
        | "DELETE /v1/operations/{id}"
        | "POST /v1/brokers/{id}/decommission"
        | "DELETE /v1/brokers/{id}/drain"
        | "POST /v1/brokers/{id}/log-dirs/moves"
        | "DELETE /v1/brokers/{id}/log-dirs/moves"
        | "POST /v1/elections/preferred"
        | "POST /v1/links"
        | "PATCH /v1/links/{name}"
        | "DELETE /v1/links/{name}"
        | "POST /v1/links/{name}/pause"
        | "POST /v1/links/{name}/resume"
        | "POST /v1/links/{name}/resync"
        | "POST /v1/links/{name}/promote"
        | "POST /v1/links/{name}/failover"
        | "POST /v1/links/{name}/rollback"
        | "POST /v1/links/{name}/unfence"
        | "POST /v1/links/{name}/resync-group"
        | "POST /v1/links/{name}/tasks"
        | "POST /v1/roles"
        | "DELETE /v1/roles/{role}"
        | "POST /v1/roles/{role}/members"
        | "DELETE /v1/roles/{role}/members"
        | "POST /v1/acls"
        | "DELETE /v1/acls"
        | "POST /v1/users"
        | "PATCH /v1/users/{user}"
        | "DELETE /v1/users/{user}" => &[(Alter, Cluster, CLUSTER)],
        "PUT /v1/reassignments/{name}/{partition}"
        | "DELETE /v1/reassignments/{name}/{partition}"
        | "PUT /v1/topics/{name}/replication-factor"
        | "POST /v1/elections/unclean" => &[(Alter, Cluster, CLUSTER), (Describe, Topic, "orders")],
        "GET /v1/subjects/{name}" | "GET /v1/subjects/{name}/versions/{version}" => {
            &[(Describe, Topic, "orders")]
        }
        "POST /v1/topics/{name}/partitions" => &[(Alter, Topic, "orders")],
        "GET /v1/topics/{name}/records"
        | "GET /v1/topics/{name}/partitions/{partition}/compare" => &[(Read, Topic, "orders")],
        "POST /v1/topics/{name}/records" => &[(Write, Topic, "orders")],
        "POST /v1/topics/{name}/trim" => &[(Delete, Topic, "orders")],
        "DELETE /v1/groups/{group}" => &[(Delete, Group, "billing")],
        "GET /v1/groups/{group}/configs" => &[(DescribeConfigs, Group, "billing")],
        "POST /v1/groups/{group}/reset-offsets" => {
            &[(Read, Group, "billing"), (Read, Topic, "orders")]
        }
        "GET /v1/transactions/{transactional_id}" => &[(Describe, TransactionalId, "x")],
        "POST /v1/transactions/{transactional_id}/abort" => &[(Write, TransactionalId, "x")],
        _ => panic!("{route} has no rule: add it here and to docs/admin-port.md"),
    }
}

fn passed_body(route: &str) -> &'static str {
    match route {
        "POST /v1/roles" => r#"{"name": "r"}"#,
        "POST /v1/roles/{role}/members" => r#"{"members": ["User:a"]}"#,
        "POST /v1/reassignments/plan" => r#"{"partitions": []}"#,
        "PUT /v1/cluster/balancer" => r#"{"enabled": false}"#,
        "PATCH /v1/operations/{id}" => r#"{"throttle": null}"#,
        "POST /v1/brokers/{id}/log-dirs/moves" => r#"{"to": "/a", "from": "/b"}"#,
        "PUT /v1/topics/{name}/replication-factor" => r#"{"replication_factor": 1}"#,
        "POST /v1/quorum/transfer" => r#"{"node_id": 9}"#,
        "POST /v1/topics/{name}/partitions" => r#"{"partition_count": 2}"#,
        "POST /v1/topics/{name}/records" => r#"{"records": [{"value": "v"}]}"#,
        "POST /v1/topics/{name}/trim" => r#"{"to": "earliest"}"#,
        "POST /v1/reassignments" => r#"{"from": 1, "to": 9}"#,
        "PUT /v1/reassignments/{name}/{partition}" => r#"{"replicas": [1]}"#,
        "POST /v1/elections/unclean" => r#"{"topic": "orders", "partition": 0}"#,
        "POST /v1/groups/{group}/reset-offsets" => r#"{"topic": "orders", "to": "earliest"}"#,
        "POST /v1/acls" => {
            r#"{"acls": [{"resource_type": "Topic", "resource_name": "t", "pattern_type": "Literal",
                "principal": "User:carol", "host": "*", "operation": "Read", "permission": "Allow"}]}"#
        }
        "POST /v1/links" => r#"{"name": "l", "source": "no address"}"#,
        "PATCH /v1/links/{name}" => "{}",
        "POST /v1/links/{name}/resync-group" => r#"{"group": "billing"}"#,
        "POST /v1/links/{name}/tasks" => r#"{"step": "rollback"}"#,
        "POST /v1/users" => r#"{"name": "carol", "credential": {"password": "p"}}"#,
        "PATCH /v1/users/{user}" => r#"{"password": "q"}"#,
        "PATCH /v1/quotas" => {
            r#"{"entity": {"user": "carol"}, "quotas": {"producer_byte_rate": 1000}}"#
        }
        _ => "",
    }
}

/// Returns the method and path for calling a route, with its parameters and query string filled in.
fn target(route: &str) -> String {
    let query = match route {
        "GET /v1/acls/explain" => {
            "?principal=User:carol&operation=Read&resource_type=Topic&resource_name=t"
        }
        "GET /v1/metadata/log" => "?contains=orders",
        "PATCH /v1/brokers"
        | "PATCH /v1/brokers/{id}"
        | "PATCH /v1/topics/{name}"
        | "DELETE /v1/topics/{name}" => "?force=true",
        "DELETE /v1/acls" => "?principal=User:carol",
        "DELETE /v1/quotas" => "?user=carol",
        "DELETE /v1/protections" | "DELETE /v1/limits" => "?prefix=a",
        "DELETE /v1/roles/{role}/members" => "?member=User:a",
        // Each change of the routes that a node serves itself is counted below.
        "PUT /v1/cluster/balancer"
        | "DELETE /v1/brokers/{id}/drain"
        | "POST /v1/cluster/balance"
        | "POST /v1/roles"
        | "PUT /v1/topics/{name}/replication-factor" => "?dry_run=true",
        _ => "",
    };
    let route = route
        .replace("voters/{id}", "voters/9")
        .replace("{user}", "carol")
        .replace("{role}", "r")
        .replace("{version}", "1");
    filled(&route.replace("{transactional_id}", "x").replace("{task}", "x")) + query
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
        let is_own_change =
            |route: &&String| !route.starts_with("GET") && matches!(rule(route).0, Needs::Acl(..));
        let changes = routes.iter().filter(is_own_change).count();
        for route in routes {
            let (needs, body) = rule(&route);
            let call = |caller: Caller| {
                let (status, text) = site.http(id, &caller, &target(&route), body);
                assert!(!text.contains("\"hidden"), "{route}: {text}");
                assert_eq!(status == 401, text.contains("www-authenticate: Basic"), "{text}");
                // The only broker cannot be drained. That refusal follows authorization, and must not name a topic.
                let is_last_broker = text.contains("the only in-sync replica of a partition");
                let is_passed =
                    matches!(needs, Needs::Passed(_)) && [400, 404, 409].contains(&status);
                let is_unknown_id = route.contains("/deleted-topics/") && status == 404;
                let is_passed =
                    is_passed || (route.contains(" /v1/logins") && [400, 404].contains(&status));
                if (200..300).contains(&status) || is_last_broker || is_passed || is_unknown_id {
                    200
                } else {
                    status
                }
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
                Needs::Passed(needed) => {
                    admin.delete_acls(vec![AclFilter::ANY]).await.unwrap();
                    let acls = needed.iter().map(|it| allow("bob", it.0, it.1, it.2));
                    admin.create_acls(acls.collect()).await.unwrap();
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
        assert_eq!(
            site.events(id, &change).len(),
            changes - 1 + 4,
            "all but the drain, an ACL, and three changes of a user"
        );
        site.audited(id, json!({ "event": "change", "outcome": "success", "principal": "User:bob", "resource": "User:carol" })).await;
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
    for (user, sees_topic) in [("node", true), ("eve", false)] {
        let mut stream = site.dial(&site.address(BROKER, 1), None).unwrap();
        stream.write_all(&[b"\xffFWD", &sized(b"127.0.0.1 User:admin")[..]].concat()).unwrap();
        let mut ask = |api: u8, version: u8, body: &[u8]| {
            stream
                .write_all(&sized(&[&[0, api, 0, version, 0, 0, 0, 1, 0, 0], body].concat()))
                .unwrap();
            String::from_utf8_lossy(&read_frame(&mut stream)).into_owned()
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
