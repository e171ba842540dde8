//! Tests that the admin port explains why a response is incomplete or refused.

use std::future::ready;

use kontiki::client::NewTopic;
use kontiki_control::metadata::security::{AclOperation, ResourceType};

use super::site::{BROKER, CONTROLLER, Caller, PLAIN, Site, allow};
use crate::harness::eventually;

#[tokio::test(flavor = "multi_thread")]
async fn hidden_configs_and_a_refused_node_login_are_named() {
    let mut site = Site::prepare();
    let admin = site.start().await.admin();
    admin.create_topic(NewTopic::new("t")).await.unwrap();
    let acl = allow("alice", AclOperation::Describe, ResourceType::Topic, "t");
    admin.create_acls(vec![acl]).await.unwrap();
    site.nodes[CONTROLLER].kill();
    let login = format!(r#"{PLAIN} username="node" password="other" user_node="other";"#);
    site.nodes[CONTROLLER].set("listener.name.internal.plain.sasl.jaas.config", &login);
    site.nodes[CONTROLLER].start();
    for (id, user, request, status, expected) in [
        (BROKER, "alice", "GET /v1/topics/t", 200, "configs_hidden"),
        (CONTROLLER, "admin", "GET /v1/groups/g", 503, "this node cannot log in to"),
    ] {
        eventually(expected, || {
            let (found, text) = site.http(id, &Caller::user(user), request, "");
            ready((found == status && text.contains(expected)).then_some(()).ok_or(text))
        })
        .await;
    }
    let (_, text) = site.http(BROKER, &Caller::user("admin"), "GET /v1/topics/t", "");
    assert!(text.contains("retention.ms") && !text.contains("configs_hidden"), "{text}");
}
