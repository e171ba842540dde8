//! Tests the HTTP API for records, groups, reassignments and the metadata history, against real nodes.

use std::future::ready;
use std::time::Duration;

use serde_json::{Value, json};

use super::harness::{Cluster, eventually};
use super::tools::run;

pub(super) const SMALL: [(&str, &str); 2] =
    [("offsets.topic.num.partitions", "3"), ("transaction.state.log.num.partitions", "3")];

/// Sends `request`, given as `METHOD PATH`, and retries while the cluster is unavailable. Returns the
/// status and the JSON body.
async fn call(cluster: &Cluster, request: &str, body: Value) -> (u16, Value) {
    let (method, path) = request.split_once(' ').expect("a method and a path");
    let body = Some(&body).filter(|body| !body.is_null());
    eventually(request, || {
        ready(cluster.http(2, method, path, body).and_then(|answer| match answer.status {
            503 | 504 => Err(answer.body),
            204 => Ok((204, Value::Null)),
            status => Ok((status, answer.json())),
        }))
    })
    .await
}

pub(super) async fn ok(cluster: &Cluster, request: &str, body: Value) -> Value {
    let (status, answer) = call(cluster, request, body).await;
    assert!([200, 201, 204].contains(&status), "{request}: {status} {answer}");
    answer
}

pub(super) async fn get(cluster: &Cluster, path: &str) -> Value {
    ok(cluster, &format!("GET {path}"), Value::Null).await
}

pub(super) async fn refused(
    cluster: &Cluster,
    request: &str,
    body: Value,
    expected: u16,
    mentions: &str,
) {
    let (status, answer) = call(cluster, request, body).await;
    assert_eq!(status, expected, "{request}: {answer}");
    assert!(answer["detail"].to_string().contains(mentions), "{request}: {answer}");
}

pub(super) fn column(list: &Value, field: &str) -> Value {
    list.as_array().expect("a list").iter().map(|item| item[field].clone()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn records_are_produced_browsed_and_tailed() {
    const RECORDS: &str = "/v1/topics/t/records";
    const PRODUCE: &str = "POST /v1/topics/t/records";
    let cluster = Cluster::start_with(&SMALL).await;
    let topic =
        json!({ "name": "t", "partition_count": 2, "configs": { "max.message.bytes": "2000" } });
    ok(&cluster, "POST /v1/topics", topic).await;
    let record = |n: i64| json!({ "partition": n % 2, "key": format!("k{}", n % 5), "value": n.to_string(), "timestamp_ms": 1000 + n });
    let written =
        ok(&cluster, PRODUCE, json!({ "records": (0..10).map(record).collect::<Value>() })).await;
    assert_eq!(column(&written["records"], "offset"), json!([0, 0, 1, 1, 2, 2, 3, 3, 4, 4]));

    let (mut page, mut values) = (get(&cluster, &format!("{RECORDS}?limit=3")).await, Vec::new());
    let next =
        |page: &Value| format!("{RECORDS}?limit=3&cursor={}", page["cursor"].as_str().unwrap());
    loop {
        values.extend(
            page["records"]
                .as_array()
                .unwrap()
                .iter()
                .map(|it| it["value"].as_str().unwrap().to_owned()),
        );
        if page["at_end"] == true {
            break;
        }
        page = get(&cluster, &next(&page)).await;
    }
    values.sort();
    assert_eq!(values.concat(), "0123456789");
    for (query, expected) in [
        ("partition=1&from=3", json!(["7", "9"])),
        ("partition=0&from=latest&back=1", json!(["8"])),
        ("partition=0&from=@1005", json!(["6", "8"])),
        ("partition=1&key=k2", json!(["7"])),
        ("partition=1&key_base64=azI%3D", json!(["7"])),
        ("from=latest", json!([])),
    ] {
        let found = get(&cluster, &format!("{RECORDS}?{query}")).await;
        assert_eq!(column(&found["records"], "value"), expected, "{query}");
    }

    let binary = json!({ "partition": 1, "value_base64": "/wA=", "headers": [{ "name": "h", "value": "x" }, { "name": "h" }] });
    let tail = format!("{}&wait_ms=10000", next(&page));
    let tailed = std::thread::scope(|scope| {
        let tailed = scope.spawn(|| cluster.get(3, &tail).unwrap().json());
        let body = json!({ "records": [binary] });
        assert_eq!(cluster.http(1, "POST", RECORDS, Some(&body)).unwrap().status, 200);
        tailed.join().unwrap()
    });
    let found = &tailed["records"][0];
    assert_eq!(
        (&found["offset"], &found["key"], &found["value"]),
        (&json!(5), &Value::Null, &Value::Null),
        "{tailed}"
    );
    assert_eq!(
        (&found["value_base64"], &found["headers"]),
        (&binary["value_base64"], &binary["headers"])
    );

    let small = json!({ "partition": 0, "value": "small" });
    for (bad, status, mentions) in [
        (json!({ "partition": 2 }), 404, "no partition 2"),
        (json!({ "value_base64": "!" }), 400, "records[1]"),
        (json!({ "vaule": "v" }), 400, "vaule"),
    ] {
        refused(&cluster, PRODUCE, json!({ "records": [small, bad] }), status, mentions).await;
    }
    let id = get(&cluster, "/v1/topics/t").await["topic_id"].as_str().unwrap().to_owned();
    assert_eq!(
        get(&cluster, &format!("{RECORDS}?from=latest")).await["cursor"],
        format!("{id}.0-5.1-6")
    );
    let foreign = format!("GET {RECORDS}?cursor=AAAAAAAAAAAAAAAAAAAAAQ.0-1");
    refused(&cluster, &foreign, Value::Null, 409, "another topic").await;
    refused(&cluster, "POST /v1/topics/t/trim", json!({ "to": "6" }), 409, "t-0 ends at offset 5")
        .await;
    let large = json!({ "partition": 1, "value": "x".repeat(3000) });
    let check = format!("{PRODUCE}?dry_run=true");
    for request in [&check, PRODUCE] {
        assert_eq!(call(&cluster, request, json!({ "records": [large] })).await.0, 413);
        let future = json!({ "records": [{ "timestamp_ms": 1_i64 << 50 }] });
        refused(&cluster, request, future, 400, "imestamp").await;
        refused(&cluster, request, json!({ "records": [{ "partition": 2 }] }), 404, "partition 2")
            .await;
    }
    // The offset of `small` below shows that this writes nothing.
    let records = json!({ "records": [small, large, { "key": "abc" }, {}] });
    let (status, checked) = call(&cluster, &check, records).await;
    assert_eq!((status, column(&checked["records"], "partition")), (207, json!([0, 1, 1, null])));
    assert_eq!(column(&checked["records"], "offset"), json!([null, null, null, null]));
    let (status, partial) = call(&cluster, PRODUCE, json!({ "records": [small, large] })).await;
    assert_eq!((status, column(&partial["records"], "offset")), (207, json!([5, null])));

    refused(
        &cluster,
        "POST /v1/topics/t/trim",
        json!({ "to": "latest", "partitions": [] }),
        400,
        "empty",
    )
    .await;
    for (query, first) in [("?dry_run=true", 0), ("", 4)] {
        ok(&cluster, &format!("POST /v1/topics/t/trim{query}"), json!({ "to": "4" })).await;
        assert_eq!(
            get(&cluster, &format!("{RECORDS}?cursor={id}.0-0.1-0")).await["records"][0]["offset"],
            first
        );
    }
    ok(
        &cluster,
        "PATCH /v1/topics/t?force=true",
        json!({ "configs": { "cleanup.policy": "compact" } }),
    )
    .await;
    refused(
        &cluster,
        "POST /v1/topics/t/trim?dry_run=true",
        json!({ "to": "latest" }),
        403,
        "compacted",
    )
    .await;
    refused(&cluster, &check, json!({ "records": [small] }), 400, "key").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn groups_and_transactions_are_listed_and_changed() {
    let cluster = Cluster::start_with(&SMALL).await;
    cluster.create_topic("t", 1).await;
    for group in ["b", "a1", "a2"] {
        let reset = json!({ "topic": "t", "to": "7" });
        let done = ok(&cluster, &format!("POST /v1/groups/{group}/reset-offsets"), reset).await;
        assert!(done["warnings"][0].to_string().contains("is new"), "{done}");
        assert!(done["warnings"][1].to_string().contains("out of range"), "{done}");
    }
    several_topics_are_reset_and_shifted(&cluster).await;
    refused(&cluster, "GET /v1/groups?state=emty", Value::Null, 400, "Empty").await;
    let page = get(&cluster, "/v1/groups?name=A&offset=1&limit=5").await;
    assert_eq!((column(&page["groups"], "name"), &page["total"]), (json!(["a2"]), &json!(2)));
    ok(
        &cluster,
        "PATCH /v1/groups/b",
        json!({ "configs": { "consumer.session.timeout.ms": "50000" } }),
    )
    .await;
    assert_eq!(
        column(&get(&cluster, "/v1/groups/b/configs?changed=true").await["configs"], "value"),
        json!(["50000"])
    );
    refused(&cluster, "DELETE /v1/topics/__consumer_offsets", Value::Null, 409, "force=true").await;
    for (query, left) in [("?dry_run=true", 3), ("", 2)] {
        ok(&cluster, &format!("DELETE /v1/groups/b{query}"), Value::Null).await;
        assert_eq!(get(&cluster, "/v1/groups").await["total"], left);
    }

    let client = cluster.client().await;
    let mut producer =
        client.transactional("x", Duration::from_secs(600)).await.expect("initialised");
    producer.send("t", 0, &[(None, Some(b"open"))]).await.expect("written");
    assert_eq!(
        column(&get(&cluster, "/v1/transactions?state=ongoing").await["transactions"], "id"),
        json!(["x"])
    );
    for (query, aborted) in [("?dry_run=true", false), ("", true)] {
        assert_eq!(get(&cluster, "/v1/transactions/x").await["partitions"], json!(["t-0"]));
        let done =
            ok(&cluster, &format!("POST /v1/transactions/x/abort{query}"), Value::Null).await;
        assert_eq!(done["aborted"], aborted);
    }
    for (query, values) in [("?read_committed=false", json!(["open"])), ("", json!([]))] {
        let page = get(&cluster, &format!("/v1/topics/t/records{query}")).await;
        assert_eq!((column(&page["records"], "value"), &page["at_end"]), (values, &json!(true)));
    }
    refused(&cluster, "GET /v1/transactions/y", Value::Null, 404, "").await;
}

/// Tests resetting and shifting a group's offsets in several topics. Requires that group `b` has
/// offset 0 in the empty topic `t`.
async fn several_topics_are_reset_and_shifted(cluster: &Cluster) {
    const RESET: &str = "POST /v1/groups/b/reset-offsets";
    cluster.create_topic("u", 2).await;
    let records = vec![json!({ "partition": 0, "value": "v" }); 5];
    ok(cluster, "POST /v1/topics/u/records", json!({ "records": records })).await;
    let offsets = async |body| {
        let done = ok(cluster, RESET, body).await;
        ["topic", "previous", "offset"].map(|field| column(&done["offsets"], field))
    };
    refused(cluster, RESET, json!({ "topic": "u", "shift_by": 1 }), 400, "no committed").await;
    refused(cluster, RESET, json!({ "topics": ["u", "v"], "to": "1" }), 404, "not exist").await;
    refused(cluster, RESET, json!({ "topics": [], "to": "1" }), 400, "non-empty").await;
    assert_eq!(
        offsets(json!({ "topics": ["t", "u"], "partitions": [0], "to": "latest" })).await,
        [json!(["t", "u"]), json!([0, null]), json!([0, 5])]
    );
    assert_eq!(
        offsets(json!({ "all_topics": true, "shift_by": -2 })).await,
        [json!(["t", "u"]), json!([0, 5]), json!([0, 3])]
    );
    let groups = get(cluster, "/v1/groups?lag=true").await;
    assert_eq!(column(&groups["groups"], "lag"), json!([0, 0, 2]));
    let body = json!({ "all_topics": true, "to": "earliest" });
    // The suggestion is left out if the brokers are slow.
    eventually("a similar group is suggested", || async {
        let (status, answer) =
            call(cluster, "POST /v1/groups/bb/reset-offsets", body.clone()).await;
        assert_eq!(status, 404, "{answer}");
        answer.to_string().contains("did you mean").then_some(()).ok_or(answer.to_string())
    })
    .await;
}

/// Checks that each user request gets the same response with and without `dry_run`, and that a dry run
/// changes nothing.
async fn user_changes_have_a_dry_run(cluster: &Cluster) {
    let password = json!({ "password": "secret", "mechanism": "SCRAM-SHA-256" });
    let user = |name: &str| json!({ "name": name, "credential": password });
    let stronger = json!({ "password": "other", "iterations": 5000 });
    for (request, body, expected) in [
        ("PATCH /v1/users/a?", stronger.clone(), 404),
        ("POST /v1/users?", user(&"a".repeat(40_000)), 400),
        ("POST /v1/users?", user("a"), 200),
        ("POST /v1/users?", user("a"), 409),
        ("PATCH /v1/users/a?", stronger, 200),
        ("DELETE /v1/users/a?mechanism=SCRAM-SHA-512&", Value::Null, 404),
        ("DELETE /v1/users/a?", Value::Null, 200),
    ] {
        let before = get(cluster, "/v1/users").await;
        let (status, checked) =
            call(cluster, &format!("{request}dry_run=true"), body.clone()).await;
        assert_eq!(status, expected, "{request}: {checked}");
        assert_eq!(get(cluster, "/v1/users").await, before, "{request}");
        assert_eq!(call(cluster, request, body).await.1, checked, "{request}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_move_is_planned_carried_out_and_found_in_the_metadata_log() {
    const MOVE: &str = "PUT /v1/reassignments/t/0";
    let cluster = Cluster::start().await;
    ok(&cluster, "POST /v1/topics", json!({ "name": "t", "assignments": { "0": [1] } })).await;
    ok(&cluster, "POST /v1/topics", json!({ "name": "gone" })).await;
    for (query, total) in [("?dry_run=true", 2), ("", 1)] {
        ok(&cluster, &format!("DELETE /v1/topics/gone{query}"), Value::Null).await;
        assert_eq!(get(&cluster, "/v1/topics?limit=1").await["total"], total);
    }
    for query in ["?dry_run=true", ""] {
        refused(&cluster, &format!("{MOVE}{query}"), json!({ "replicas": [2, 9] }), 400, "9").await;
    }
    let plan = ok(&cluster, &format!("{MOVE}?dry_run=true"), json!({ "replicas": [3, 2] })).await;
    assert_eq!(
        (&plan["moves"][0]["adding"], &plan["moves"][0]["removing"]),
        (&json!([3, 2]), &json!([1]))
    );
    assert_eq!(get(&cluster, "/v1/topics/t/partitions?broker=3").await["total"], 0);
    ok(&cluster, MOVE, json!({ "replicas": [3, 2] })).await;
    ok(
        &cluster,
        "PATCH /v1/brokers?force=true",
        json!({ "configs": { "log.retention.ms": "86400000" } }),
    )
    .await;
    let bootstrap = cluster.bootstrap().join(",");
    let cli = |arguments: &[&str]| {
        run(&[&["metadata"], arguments, &["--bootstrap", &bootstrap]].concat()).1
    };
    let shown = eventually("the move ends", || {
        let shown = cli(&["show", "--topic", "t"]);
        let is_done = shown["topics"][0]["partitions"][0]["replicas"] == json!([3, 2]);
        ready(if is_done { Ok(shown) } else { Err(shown.to_string()) })
    })
    .await;
    assert_eq!(
        shown["broker_configs"],
        json!([{ "broker": null, "name": "log.retention.ms", "value": "86400000" }])
    );
    assert_eq!(get(&cluster, "/v1/reassignments").await["moving"], json!([]));
    refused(&cluster, "DELETE /v1/reassignments/t/0", Value::Null, 404, "").await;

    let history = cli(&["log", "--contains", "t-0:"]);
    let requests = column(&history, "request");
    let requests = requests.as_array().unwrap();
    assert_eq!(
        requests[requests.len() - 2..],
        ["reassign 1 partitions", "create topics t"],
        "{history}"
    );
    assert!(history[0]["changes"][0].to_string().contains("replicas 3,2"), "{history}");
    let first = get(&cluster, "/v1/metadata/log?contains=gone&limit=1").await;
    assert_eq!(first["entries"][0]["request"], "delete topics gone");
    assert_eq!(first["entries"][0]["principal"], "User:ANONYMOUS");
    let rest =
        get(&cluster, &format!("/v1/metadata/log?contains=gone&from={}", first["next"])).await;
    assert_eq!(
        (column(&rest["entries"], "request"), &rest["next"]),
        (json!(["create topics gone"]), &Value::Null)
    );

    let quota =
        |rate: i32| json!({ "entity": { "user": "a" }, "quotas": { "producer_byte_rate": rate } });
    ok(&cluster, "PATCH /v1/quotas", quota(1000)).await;
    refused(&cluster, "PATCH /v1/quotas", quota(-1), 400, "").await;
    let changes =
        column(&get(&cluster, "/v1/metadata/log?contains=quotas").await["entries"], "changes");
    assert_eq!(changes, json!([["quotas of user a: producer_byte_rate=1000 (was none)"]]));
    user_changes_have_a_dry_run(&cluster).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_without_a_quorum_says_so_and_still_changes_its_log_level() {
    let mut cluster = Cluster::start().await;
    cluster.create_topic("t", 1).await;
    let is_stale = async |cluster: &Cluster, expected: bool| {
        let stale = || async { get(cluster, "/v1/cluster").await["stale"].as_bool() };
        eventually("the mark changes", || async {
            stale().await.filter(|it| *it == expected).ok_or_else(|| format!("not {expected}"))
        })
        .await
    };
    is_stale(&cluster, false).await;
    cluster.kill(1);
    cluster.kill(3);
    is_stale(&cluster, true).await;
    let answer = cluster.http(2, "DELETE", "/v1/topics/t?dry_run=true", None).unwrap();
    assert_eq!(answer.status, 503, "{answer:?}");
    assert!(answer.body.contains("start a majority of the voters"), "{answer:?}");
    let bootstrap = cluster.bootstrap().join(",");
    eventually("the CLI names the cause", || {
        let (code, said) =
            run(&["topic", "create", "u", "--timeout", "1", "--bootstrap", &bootstrap]);
        let is_named =
            code == 3 && said.to_string().contains("cause: no active controller answers");
        ready(if is_named { Ok(()) } else { Err(said.to_string()) })
    })
    .await;
    assert_ne!(get(&cluster, "/v1/metadata/log").await["entries"], json!([]));
    for (query, level) in [("?dry_run=true", "INFO"), ("", "WARN")] {
        let change = json!({ "loggers": { "kontiki.server": "WARN" } });
        ok(&cluster, &format!("PATCH /v1/loggers{query}"), change).await;
        assert_eq!(get(&cluster, "/v1/loggers").await["loggers"]["kontiki.server"], level);
    }
}
