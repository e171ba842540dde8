//! Tests the HTTP routes and the metrics of cluster links.

use serde_json::{Value, json};

use super::batches::plain;
use super::site::{Server, assert_names, becomes, log};
use crate::harness::request;

#[tokio::test(flavor = "multi_thread")]
async fn a_link_goes_through_its_life_over_http_and_shows_in_the_metrics() {
    let (source, target) = Server::pair(&[]).await;
    for topic in ["first", "second"] {
        source.ok(&format!("topic create {topic}"));
        source.write(topic, "a b").await;
    }
    let send = |route: &str, body: Value, status: u16| {
        let (method, path) = route.split_once(' ').unwrap();
        let body = Some(&body).filter(|it| !it.is_null());
        let answer = request(target.admin_port, method, &format!("/v1/links{path}"), body).unwrap();
        assert_eq!(answer.status, status, "{route}: {}", answer.body);
        if answer.body.is_empty() { Value::Null } else { answer.json() }
    };
    let metric = |name: &str| target.metric(&format!(r#"kontiki_link_{name}{{link="l"}}"#));
    let in_state =
        |state| target.metric(&format!(r#"kontiki_link_partitions{{link="l",state="{state}"}}"#));

    let new = json!({ "name": "l", "source": source.address, "configs": { "consumer.offset.sync.ms": "100" } });
    for (key, value, reason) in [
        ("sauce", json!(1), "sauce"),
        ("configs", json!({ "acl.sync.ms": "1" }), "between 100"),
        ("source_config", json!({ "ssl.truststore.location": "ca.pem" }), "names a file"),
        ("source_config", json!({ "config.providers": "file" }), "config providers"),
    ] {
        let mut body = new.clone();
        body[key] = value;
        assert_names(&send("POST ", body, 400), &[reason]);
    }
    assert_eq!(send("POST ?dry_run=true", new.clone(), 200)["topics"][1]["name"], "second");
    assert_eq!(send("GET ", json!(null), 200)["links"], json!([]));
    send("GET /l", json!(null), 404);
    assert_eq!(in_state("ACTIVE"), None);
    send("POST ", new.clone(), 201);
    send("POST ", new, 409);
    for topic in ["first", "second"] {
        target.mirrors("l", topic, log(0..2, "0:a 1:b")).await;
    }
    assert_eq!(send("GET ", json!(null), 200)["links"][0]["copied"], 4);
    assert_eq!(send("GET /l/verify?topic=first", json!(null), 200)["equal"], true);
    let size =
        u32::try_from(source.batches("first").len() + source.batches("second").len()).unwrap();
    becomes("the bytes", Some(f64::from(size)), async || metric("copied_bytes_total")).await;
    assert_eq!(
        [in_state("ACTIVE"), metric("source_up"), metric("sync_problems")],
        [2.0, 1.0, 0.0].map(Some)
    );
    becomes("the lag", [Some(0.0); 2], async || ["lag", "lag_seconds"].map(metric)).await;
    assert!(metric("group_offsets_age_seconds").is_some());

    let altered = send(
        "PATCH /l",
        json!({ "groups": ["app*"], "configs": { "mirror.retention": "own" } }),
        200,
    );
    assert_eq!(
        json!([altered["groups"], altered["configs"]["mirror.retention"]]),
        json!([["app*"], "own"])
    );
    assert_eq!(send("POST /l/pause", json!(null), 200)["state"], "PAUSED");
    assert_eq!(in_state("PAUSED"), Some(2.0));
    assert_eq!(send("POST /l/resume", json!(null), 200)["state"], "ACTIVE");
    source.ok("topic trim first --to 1");
    source.write("first", "c").await;
    target.mirrors("l", "first", log(0..3, "0:a 1:b 2:c")).await;
    send("POST /l/resync", json!(null), 400);
    send("POST /l/resync", json!({ "topics": ["first"] }), 200);
    target.mirrors("l", "first", log(1..3, "1:b 2:c")).await;

    assert_names(&send("DELETE /l", json!(null), 400), &["still a mirror"]);
    assert_eq!(
        send("POST /l/promote", json!({ "topics": ["first"], "producers_stopped": true }), 200)["partitions"]
            [0]["state"],
        "STOPPED"
    );
    assert_eq!(
        send("POST /l/failover?dry_run=true", json!(null), 200)["partitions"][1]["state"],
        "ACTIVE"
    );
    send("POST /l/failover", json!(null), 200);
    assert_eq!(target.produce("second", &plain("c")), Ok(2));
    assert_eq!(
        send("POST /l/rollback", json!({ "topics": ["second"] }), 200)["partitions"][0]["records"],
        1
    );
    assert_eq!(source.read("second").await, log(0..3, "0:a 1:b 2:c"));
    assert_eq!(["STOPPED", "ROLLED_BACK"].map(in_state), [Some(1.0); 2]);
    send("DELETE /l", json!(null), 204);
    send("POST /l/pause", json!(null), 404);
    becomes("the metric", None, async || in_state("STOPPED")).await;
    target.finish();
}
