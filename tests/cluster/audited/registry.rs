//! Tests TLS, logins, ACLs and auditing on the schema registry's port.

use kontiki_control::metadata::security::AclOperation::{Alter, Write};
use kontiki_control::metadata::security::ResourceType::Topic;
use serde_json::json;

use super::site::{BROKER, Caller, Site, allow};

#[tokio::test]
async fn subjects_follow_the_acls_of_their_topics() {
    let mut site = Site::prepare();
    let address = site.address(BROKER, 3);
    site.nodes[BROKER].set("schema.registry.listeners", &format!("https://{address}"));
    let acls = vec![allow("alice", Write, Topic, "orders"), allow("alice", Alter, Topic, "own")];
    site.start().await.admin().create_acls(acls).await.unwrap();
    let (alice, schema, level) =
        (Caller::user("alice"), r#"{"schema":"\"int\""}"#, r#"{"compatibility":"NONE"}"#);
    for (caller, request, body, status, part) in [
        (&Caller::user("admin"), "POST /subjects/secret-value/versions", schema, 200, r#""id":1"#),
        (&Caller::default(), "GET /schemas/ids/1", "", 401, r#""error_code":401"#),
        (&alice, "GET /schemas/ids/1", "", 403, "40301"),
        (&alice, "POST /subjects/orders-key/versions", schema, 200, r#""id":1"#),
        (&alice, "GET /schemas/ids/1", "", 200, "int"),
        (&alice, "GET /subjects", "", 200, r#"["orders-key"]"#),
        (&alice, "GET /schemas/ids/1/subjects", "", 200, r#"["orders-key"]"#),
        (&alice, "GET /subjects/secret-value/versions/1", "", 403, "40301"),
        (&alice, "POST /subjects/own/versions", schema, 403, "40301"),
        (&alice, "DELETE /subjects/orders-key", "", 403, "40301"),
        (&alice, "PUT /config/own", level, 200, "NONE"),
        (&alice, "PUT /config", level, 403, "40301"),
        (&alice, "PUT /config/:.:", level, 403, "40301"),
        (&alice, "GET /schemas/ids/1?subject=secret-value", "", 200, r#""subject":"orders-key""#),
        (&alice, "PUT /config/own", r#"{"alias":"secret-value"}"#, 200, "secret-value"),
        (&alice, "GET /subjects/own/versions/1", "", 403, "40301"),
        (&alice, "POST /compatibility/subjects/own/versions", schema, 403, "40301"),
        (&alice, "DELETE /subjects/own", "", 403, "40301"),
        (&alice, "PUT /config/own", r#"{"alias":"orders-key"}"#, 200, "orders-key"),
        (&alice, "GET /subjects/own/versions/1", "", 200, r#""subject":"orders-key""#),
        (&alice, "DELETE /subjects/own/versions/1", "", 403, "40301"),
        (&alice, "GET /v1/topics", "", 404, "error_code"),
    ] {
        let answer = site.http_at(&address, caller, request, body);
        assert!(answer.0 == status && answer.1.contains(part), "{request}: {answer:?}");
    }
    for (operation, outcome) in [("RegisterSchema", "success"), ("DeleteSubject", "denied")] {
        site.audited(
            BROKER,
            json!({"operation": operation, "resource": "orders-key", "outcome": outcome}),
        )
        .await;
    }
    let through_alias =
        json!({"operation": "DeleteSubject", "resource": "secret-value", "outcome": "denied"});
    site.audited(BROKER, through_alias).await;
}
