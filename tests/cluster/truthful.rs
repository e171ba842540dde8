//! Tests what the cluster reports to a user who sees only some topics, and without a quorum: each report is correct,
//! says "unknown", or fails.

mod whole_job;

use kontiki_protocol::protocol::kafka::{
    AlterShareGroupOffsetsRequest, AlterShareOffset, AlterShareOffsetsTopic,
    SaslAuthenticateRequest, SaslHandshakeRequest,
};
use serde_json::Value;

use crate::acls::{self, User};
use crate::harness::kafka::Connection;
use crate::harness::{Cluster, eventually, kontiki, request_with};

/// The HTTP Basic authorization header of the user bob.
const BOB: &str = "Authorization: Basic Ym9iOnNlY3JldA==\r\n";

fn get_as_bob(cluster: &Cluster, path: &str) -> String {
    let response = request_with(cluster.admin_port(1), "GET", path, BOB, None).expect("answered");
    assert_eq!(response.status, 200, "{response:?}");
    response.body
}

fn parsed(text: &str) -> Value {
    serde_json::from_str(text).expect("JSON")
}

#[tokio::test]
async fn a_monitoring_user_gets_the_verdict_on_all_topics_and_the_names_of_none() {
    let cluster = acls::start_with("false", |_, _| ()).await;
    let [admin, bob] = ["admin", "bob"].map(|name| User::new(&cluster, name, 1));
    admin.run("acl add --user bob --operation describe --operation alter --cluster", 0, "added");
    admin.run("topic create solo --assign 0=3", 0, "");
    admin.run("topic create payroll --assign 0=1", 0, "");
    admin.run("produce payroll", 0, "");
    bob.run("cluster status", 0, "healthy");
    bob.run("partition move --from 1 --to 2 --dry-run", 1, "may not describe");

    let directories = parsed(&get_as_bob(&cluster, "/v1/brokers/1/log-dirs"));
    assert_eq!(directories["directories"][0]["replicas"], 1, "{directories}");

    let metrics = get_as_bob(&cluster, "/metrics");
    assert!(
        !metrics.contains("payroll") && metrics.contains("\nkontiki_hidden_series "),
        "{metrics}"
    );

    admin.run("broker drain 3 --force", 0, "");
    let status = bob.run("cluster status --output json", 10, "1 partition without a leader");
    let (seen, whole) =
        (parsed(&status), parsed(&admin.run("cluster status --output json", 10, "solo-0")));
    for field in ["healthy", "topics", "partitions", "brokers"] {
        assert_eq!(seen[field], whole[field], "{field}");
    }
    let served = get_as_bob(&cluster, "/v1/health");
    assert_eq!(parsed(&served)["problems"], seen["problems"]);
    assert!(!served.contains("solo") && !status.contains("solo"), "{served}");
    assert_eq!(parsed(&get_as_bob(&cluster, "/v1/cluster"))["leaderless_partitions"], 1);
    admin.run("partition recover solo 0", 1, "run `kontiki broker undrain 3`");
    cluster.finish();
}

#[tokio::test]
async fn a_recovery_plan_says_that_it_could_not_check_a_log() {
    let mut cluster = acls::start_with("false", |_, _| ()).await;
    cluster.expect_errors("records that were on disk are damaged");
    let [admin, bob] = ["admin", "bob"].map(|name| User::new(&cluster, name, 1));
    admin.run("acl add --user bob --operation describe --operation alter --cluster", 0, "added");
    admin.run("acl add --user bob --operation describe --topic solo", 0, "added");
    admin.run("topic create solo --assign 0=3", 0, "");
    admin.run("produce solo", 0, "");
    cluster.stop(3).await;
    let segment = cluster.directory().join(format!("node-3/logs/solo-0/{:020}.log", 0));
    std::fs::remove_file(segment).expect("it is there");
    cluster.restart(3).await;
    eventually("broker 3 is back with its damage", || async {
        let broker = parsed(&get_as_bob(&cluster, "/v1/health"))["brokers"][2].take();
        let is_back = broker["state"] == "active" && broker["offline_replicas"] == 1;
        if is_back { Ok(()) } else { Err(broker.to_string()) }
    })
    .await;

    bob.run("partition recover solo 0", 0, "node 3: its log was not checked");
    admin.run("produce solo", 0, "");
    cluster.finish();
}

#[tokio::test]
async fn a_backup_that_would_lack_selected_topics_fails() {
    let cluster = acls::start_with("false", |_, _| ()).await;
    let [admin, bob] = ["admin", "bob"].map(|name| User::new(&cluster, name, 1));
    admin.run("acl add --user bob --operation all --cluster --topic-prefix orders-", 0, "added");
    admin.run("topic create orders-1", 0, "");
    let create = format!("backup create {}", cluster.directory().join("backup").display());
    bob.run(&create, 0, "1 topic");
    admin.run("topic create payroll", 0, "");
    bob.run(&create, 1, "has 1 topic that this user may not describe");
    bob.run(&format!("{create} --topic 'ord*'"), 1, "may not describe");
    bob.run(&format!("{create} --topic 'orders-*'"), 0, "generation 2");
    for remote in ["ftp://host/x", "host:/backups", "me@host:backups"] {
        for command in ["backup create", "backup verify", "backup list", "restore"] {
            let output =
                kontiki().args(command.split(' ')).arg(remote).output().expect("it starts");
            assert_eq!(output.status.code(), Some(2), "{output:?}");
            assert!(
                String::from_utf8_lossy(&output.stderr).contains("local or mounted"),
                "{output:?}"
            );
        }
    }
    admin.run("user create alice --password-stdin", 0, "");
    admin.run("acl add --user alcie --consumer --topic t --group g", 0, "did you mean \"alice\"?");
    cluster.finish();
}

#[tokio::test]
async fn a_group_with_hidden_offsets_has_no_total_lag_and_no_reset_of_all_topics() {
    let cluster = acls::start_with("false", |_, _| ()).await;
    let [admin, bob] = ["admin", "bob"].map(|name| User::new(&cluster, name, 1));
    admin.run("acl add --user bob --operation all --topic open --group mix", 0, "added");
    for topic in ["open", "secret"] {
        admin.run(&format!("topic create {topic} --partitions 1"), 0, "");
        admin.run(&format!("produce {topic}"), 0, "");
        admin.run(&format!("group reset-offsets mix --topic {topic} --to earliest"), 0, "");
    }
    admin.run("group reset-offsets other --topic open --to earliest", 0, "");
    let backup = cluster.directory().join("backup").display().to_string();
    admin.run(&format!("backup create {backup}"), 0, "2 groups");

    admin.run("group describe mix", 0, "total lag: 2");
    assert!(bob.run("group describe mix", 0, "leaves out 1 offset").contains("total lag: -"));
    let served = parsed(&get_as_bob(&cluster, "/v1/groups/mix"));
    assert_eq!((&served["lag"], &served["omitted_offsets"]), (&Value::Null, &1.into()));
    bob.run("group reset-offsets mix --all-topics --to latest", 1, "has 1 offset in topics");
    bob.run("group delete mix other", 1, r#"deleted: ["mix"], not deleted: ["other"]"#);

    admin.run("topic delete --yes open", 0, "");
    admin.run("acl add --user bob --operation all --cluster", 0, "added");
    bob.run(&format!("restore {backup} --topic open --dry-run"), 1, "these groups: \"other\"");
    cluster.finish();
}

#[tokio::test]
async fn a_share_group_with_hidden_offsets_has_no_total_lag_and_no_reset_of_all_topics() {
    let cluster = acls::start_with("false", |_, _| ()).await;
    let [admin, bob] = ["admin", "bob"].map(|name| User::new(&cluster, name, 1));
    admin.run("acl add --user bob --operation all --topic open --group queue", 0, "added");
    let topics = ["open", "secret"].map(|topic| {
        admin.run(&format!("topic create {topic} --partitions 1"), 0, "");
        admin.run(&format!("produce {topic}"), 0, "");
        AlterShareOffsetsTopic {
            topic_name: topic.into(),
            partitions: vec![AlterShareOffset::default()],
        }
    });
    // Creates the coordinators' topic.
    admin.run("group reset-offsets other --topic open --to earliest", 0, "");
    let request = AlterShareGroupOffsetsRequest { group_id: "queue".into(), topics: topics.into() };
    eventually("a coordinator has set both start offsets", || async {
        let is_set = cluster.ids().into_iter().any(|id| {
            let mut kafka = Connection::to(&format!("127.0.0.1:{}", cluster.client_port(id)));
            kafka.call(1, &SaslHandshakeRequest { mechanism: "PLAIN".into() });
            kafka.call(1, &SaslAuthenticateRequest { auth_bytes: "\0admin\0secret".into() });
            let response = kafka.call(0, &request);
            let set = response.responses.iter().flat_map(|it| &it.partitions);
            set.filter(|it| it.error_code == 0).count() == 2
        });
        is_set.then_some(()).ok_or_else(|| "refused".to_owned())
    })
    .await;

    admin.run("group describe queue", 0, "total lag: 2");
    assert!(bob.run("group describe queue", 0, "leaves out 1 offset").contains("total lag: -"));
    let listed = parsed(&get_as_bob(&cluster, "/v1/groups?lag=true"));
    assert_eq!(listed["groups"][0].get("lag"), Some(&Value::Null), "{listed}");
    bob.run("group reset-offsets queue --all-topics --to latest", 1, "has 1 offset in topics");
    cluster.finish();
}

#[tokio::test]
async fn without_a_quorum_states_are_unknown_and_the_voters_to_start_are_named() {
    let mut cluster = Cluster::start().await;
    cluster.create_topic("t", 6).await;
    let controller = cluster.controller().await;
    let (other, survivor) = (controller % 3 + 1, (controller + 1) % 3 + 1);
    cluster.kill(other);
    cluster.kill(controller);
    let bootstrap = format!("PLAINTEXT://127.0.0.1:{}", cluster.client_port(survivor));
    let arguments = ["cluster", "status", "--output", "json", "--bootstrap-server", &bootstrap];
    let output = kontiki().args(arguments).output().expect("it starts");
    assert_eq!(output.status.code(), Some(10), "{output:?}");
    let status = parsed(&String::from_utf8_lossy(&output.stdout));
    let problems = status["problems"].to_string();
    let start = format!("start node {},{}", other.min(controller), other.max(controller));
    assert!(problems.contains(&start) && !problems.contains("without a leader"), "{problems}");
    let dead = &status["brokers"][usize::try_from(controller - 1).expect("from 1")];
    assert_eq!((&dead["state"], &dead["is_controller"]), (&"unknown".into(), &false.into()));
    assert_eq!(status["controller"], Value::Null);
    let waited =
        kontiki().args(["partition", "status", "--wait", "--bootstrap", &bootstrap]).output();
    assert!(!waited.expect("it starts").status.success(), "stale metadata proves no end of a move");
    for line in ["topic delete t --dry-run", "quota delete --user u"] {
        let output = kontiki().args(line.split(' ')).args(["--bootstrap", &bootstrap]).output();
        let output = output.expect("it starts");
        let is_told = String::from_utf8_lossy(&output.stderr).contains("no active controller");
        assert!(is_told && !output.status.success(), "{line}: {output:?}");
    }
    eventually("HTTP says the same", || async {
        let broker = cluster.get(survivor, &format!("/v1/brokers/{controller}"))?.json();
        let quorum = cluster.get(survivor, "/v1/quorum")?.json();
        let is_unknown = broker["state"] == "unknown" && quorum["leader_id"].is_null();
        if is_unknown { Ok(()) } else { Err(format!("{broker} {quorum}")) }
    })
    .await;
}

#[tokio::test]
async fn every_command_that_moves_replicas_warns_of_racks_and_unknown_fields() {
    let mut cluster = Cluster::prepare(&[], |_| Vec::new()).await;
    for (id, rack) in (1..).zip(["a", "b", "a"]) {
        cluster.node(id).set("broker.rack", rack);
        cluster.launch(id);
    }
    cluster.ready().await;
    let plan = cluster.directory().join("plan.json");
    let entry = r#"{"topic": "t", "partition": 0, "replicas": [1, 3], "observers": []}"#;
    std::fs::write(&plan, format!(r#"{{"version": 1, "partitions": [{entry}]}}"#))
        .expect("written");
    let warnings = |line: &str| {
        let bootstrap = ["--bootstrap", &cluster.bootstrap().join(",")];
        let output = kontiki().args(line.split(' ')).args(bootstrap).output().expect("it starts");
        assert!(output.status.success(), "{line}: {output:?}");
        String::from_utf8_lossy(&output.stderr).into_owned()
    };
    warnings("topic create t --assign 0=1,2");
    let reassign = format!("partition reassign {}", plan.display());
    for command in [&reassign, "partition move t 0 --to 1,3", "partition move --from 2 --to 3"] {
        let found = warnings(&format!("{command} --dry-run"));
        assert!(found.contains("1 partition will span fewer racks"), "{command}: {found}");
    }
    assert!(warnings(&format!("{reassign} --wait")).contains("\"observers\" is unknown"));
    cluster.finish();
}
