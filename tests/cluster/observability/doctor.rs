//! Tests `kontiki doctor` on this host and against a cluster.

use std::future::ready;

use kontiki::client::NewTopic;
use serde_json::Value;

use crate::acls::{self, User};
use crate::harness::{Cluster, Ports, eventually, kontiki};

/// Runs `kontiki doctor`, and returns its exit code and its findings.
fn doctor(line: &str) -> (Option<i32>, Vec<Value>) {
    let arguments = ["doctor", "--no-env", "--output", "json"];
    let output = kontiki().args(arguments).args(line.split(' ')).output().expect("it runs");
    let report: Value =
        serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{output:?}"));
    (output.status.code(), report["findings"].as_array().expect("a list").clone())
}

fn has(findings: &[Value], check: &str, status: &str, text: &str) -> bool {
    let matches = |it: &Value| it["check"] == check && it["status"] == status;
    findings.iter().any(|it| matches(it) && it.to_string().contains(text))
}

#[test]
fn settings_and_disks_are_checked_without_leaving_a_file() {
    let directory = tempfile::tempdir().unwrap();
    let node = format!("--only host --node-id 1 --data {}/new", directory.path().display());
    let (code, findings) = doctor(&format!("{node} --set log.dirs.min.free=1000000000000000000"));
    assert_eq!(code, Some(10));
    assert!(has(&findings, "disk-space", "problem", "log.dirs.min.free"), "{findings:?}");
    assert!(has(&findings, "settings", "ok", "node 1 can start"), "{findings:?}");
    assert!(findings.iter().any(|it| it["check"] == "sync"), "{findings:?}");
    assert_eq!(directory.path().read_dir().unwrap().count(), 0);

    let (code, findings) = doctor(&format!("{node} --set logging.format=xml"));
    assert!(
        code == Some(10) && has(&findings, "settings", "problem", "text or json"),
        "{findings:?}"
    );

    assert!(!has(&doctor(&node).1, "security", "warning", ""));
    let open = "--set listeners=0.0.0.0:9092 --set advertised.listeners=localhost:9092";
    let (_, findings) =
        doctor(&format!("{node} {open} --set allow.unauthenticated.listeners=true"));
    for text in ["0.0.0.0:9092", "authorizer.class.name"] {
        assert!(has(&findings, "security", "warning", text), "{findings:?}");
    }

    let ports = Ports::reserve();
    let (code, findings) = doctor(&format!("--timeout 1 --bootstrap 127.0.0.1:{}", ports.port(0)));
    assert!(
        code == Some(10) && has(&findings, "connection", "problem", "--bootstrap"),
        "{findings:?}"
    );
    assert!(has(&findings, "settings", "skipped", "doctor FILE"), "{findings:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_risky_topic_is_a_warning_and_a_dead_broker_a_problem() {
    let mut cluster = Cluster::start().await;
    let admin = cluster.client().await.admin();
    admin.create_topic(NewTopic::new("single").replication_factor(1)).await.unwrap();
    let strict = NewTopic::new("strict").replication_factor(3).config("min.insync.replicas", "3");
    admin.create_topic(strict).await.unwrap();
    let line = format!("--only cluster --bootstrap {}", cluster.bootstrap()[0]);
    let until = |code, check: &'static str, status: &'static str, text: &'static str| {
        let line = &line;
        eventually(text, move || {
            let (exit, findings) = doctor(line);
            let is_right = exit == Some(code) && has(&findings, check, status, text);
            ready(if is_right { Ok(findings) } else { Err(format!("{findings:?}")) })
        })
    };
    let findings = until(0, "quorum", "ok", "3 voters").await;
    assert!(has(&findings, "replication", "warning", "its disk: single"), "{findings:?}");
    assert!(has(&findings, "replication", "warning", "writes: strict"), "{findings:?}");
    assert!(has(&findings, "upgrade", "ok", "format level"), "{findings:?}");
    cluster.kill(3);
    until(10, "health", "problem", "start the broker").await;
    until(10, "quorum", "warning", "fenced or unresponsive: 3").await;
    cluster.kill(2);
    let findings = until(10, "quorum", "problem", "no active controller").await;
    assert!(has(&findings, "addresses", "skipped", "unknown"), "{findings:?}");
    assert!(findings.iter().all(|it| it["status"] != "ok"), "{findings:?}");
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_frozen_broker_is_a_problem_before_it_is_fenced() {
    let mut cluster = Cluster::start_with(&[("broker.session.timeout.ms", "600000")]).await;
    let controller = cluster.controller().await;
    let frozen = controller % 3 + 1;
    cluster.pause(frozen);
    let port = cluster.client_port(controller);
    let (code, findings) = doctor(&format!("--only cluster --bootstrap 127.0.0.1:{port}"));
    let address = format!("127.0.0.1:{}", cluster.client_port(frozen));
    let problem = format!("broker {frozen} at {address} accepts connections but does not answer");
    assert!(code == Some(10) && has(&findings, "health", "problem", &problem), "{findings:?}");
    assert!(!has(&findings, "health", "ok", ""), "{findings:?}");
    eventually("health names the frozen broker, whose vote is missing", || async {
        let health = cluster.get(controller, "/v1/health")?.json();
        let warning = format!("broker {frozen} did not answer");
        let is_right = health["healthy"] == false
            && health["conditions"][0]["code"] == "voter-unresponsive"
            && health["conditions"][0]["nodes"][0] == frozen
            && health["warnings"].to_string().contains(&warning);
        if is_right { Ok(()) } else { Err(health.to_string()) }
    })
    .await;
    cluster.resume(frozen);
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_frozen_active_controller_is_not_a_lost_quorum() {
    let mut cluster = Cluster::start().await;
    let frozen = cluster.controller().await;
    cluster.pause(frozen);
    let health = cluster.get(frozen % 3 + 1, "/v1/health").expect("answered").body;
    assert!(!health.contains("no change is possible"), "{health}");
    assert!(health.contains(&format!("broker {frozen} ")), "{health}");
    cluster.resume(frozen);
    cluster.finish();
}

#[tokio::test]
async fn what_the_user_may_not_describe_is_unknown() {
    let cluster = acls::start_with("false", |_, _| ()).await;
    let [admin, bob] = ["admin", "bob"].map(|name| User::new(&cluster, name, 1));
    admin.run("topic create lax -p 1 -r 3 -c min.insync.replicas=1", 0, "");
    let (port, config) = (cluster.client_port(1), bob.config.display());
    let line = format!("--only cluster --bootstrap 127.0.0.1:{port} --command-config {config}");
    for (grant, check, text, replication) in [
        ("describe,describe-configs --cluster", "permissions", "racks and balance", "skipped"),
        ("describe --topic '*'", "permissions", "the configs of lax", "skipped"),
        ("describe-configs --topic '*'", "replication", "writes: lax", "warning"),
    ] {
        admin.run(&format!("acl add --user bob --operation {grant}"), 0, "added");
        eventually(text, || {
            let (_, findings) = doctor(&line);
            let is_right = has(&findings, check, "warning", text)
                && has(&findings, "replication", replication, "");
            ready(if is_right { Ok(()) } else { Err(format!("{findings:?}")) })
        })
        .await;
    }
    cluster.finish();
}
