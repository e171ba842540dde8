//! Tests `kontiki user` and initial users on three nodes, and that users survive the repair commands.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use serde_json::{Value, json};

use crate::harness::{Cluster, kontiki};

const PASSWORD: &str = "hunter2-hunter2";

/// Runs a command against one node, with the password on standard input. Returns the exit code, and the output or the error.
fn run(cluster: &Cluster, id: i32, line: &str) -> (i32, String) {
    let file = cluster.directory().join("password");
    fs::write(&file, format!("{PASSWORD}\n")).expect("written");
    let output = kontiki()
        .args(line.split(' '))
        .args([
            "--output",
            "json",
            "--bootstrap",
            &format!("127.0.0.1:{}", cluster.client_port(id)),
        ])
        .current_dir(cluster.directory())
        .stdin(fs::File::open(file).expect("readable"))
        .output()
        .expect("the binary runs");
    let text = if output.status.success() { output.stdout } else { output.stderr };
    (output.status.code().expect("an exit code"), String::from_utf8_lossy(&text).into_owned())
}

fn ok(cluster: &Cluster, id: i32, line: &str) -> Value {
    let (code, text) = run(cluster, id, line);
    assert_eq!(code, 0, "{line}: {text}");
    serde_json::from_str(&text).expect("JSON")
}

#[tokio::test(flavor = "multi_thread")]
async fn users_are_managed_and_survive_reset_recover_and_clone() {
    let initial = format!("SCRAM-SHA-512=[name=admin,password={PASSWORD}]");
    let settings =
        [("sasl.scram.initial.users", &*initial), ("delegation.token.secret.key", PASSWORD)];
    let mut cluster = Cluster::start_with(&settings).await;
    assert_eq!(ok(&cluster, 3, "user describe admin")["principal"], "User:admin");
    ok(&cluster, 1, "user create alice --password-stdin --iterations 5000");
    ok(&cluster, 2, "user delete alice --mechanism scram-sha-256");
    ok(&cluster, 3, "user set-password alice --password-file password");
    ok(&cluster, 1, "user delete admin");
    for (line, code, reason) in [
        ("user create alice --password-stdin", 1, "already exists"),
        ("user set-password bob --password-stdin", 1, "does not exist"),
        ("user delete alice --mechanism SCRAM-SHA-256", 1, "does not exist"),
        ("user create * --password-stdin", 2, "every user"),
        ("user create ANONYMOUS --password-stdin", 2, "do not authenticate"),
        ("acl list", 1, "brokers 1,2,3 have no authorizer"),
        ("user create bob", 2, "--password-stdin"),
        ("user create bob --password-file absent", 2, "from absent"),
        ("user create User:bob --password-stdin", 2, "without `User:`"),
    ] {
        let found = run(&cluster, 1, line);
        assert!(found.0 == code && found.1.contains(reason), "{line}: {found:?}");
    }
    let credentials = json!([{ "mechanism": "SCRAM-SHA-512", "iterations": 5000 }]);
    let users = json!([{ "name": "alice", "principal": "User:alice", "credentials": credentials }]);
    assert_eq!(ok(&cluster, 2, "user list"), users);
    let resource =
        kontiki_protocol::types::ConfigResource::Broker(kontiki_protocol::types::NodeId(1));
    let configs = cluster.client().await.admin().describe_configs(resource).await.expect("configs");
    assert!(!format!("{configs:?}{}", cluster.node(1).log()).contains(PASSWORD));

    let dir = cluster.node(3).setting("data.dir").to_owned();
    let mode = fs::metadata(Path::new(&dir).join("meta")).expect("exists").permissions().mode();
    assert_eq!(mode & 0o777, 0o700);

    cluster.stop(3).await;
    ok(&cluster, 1, &format!("quorum reset {dir}"));
    cluster.restart(3).await;
    assert_eq!(ok(&cluster, 3, "user list"), users);

    cluster.ids().into_iter().for_each(|id| cluster.kill(id));
    let dir = cluster.node(1).setting("data.dir").to_owned();
    let alone = format!("1@127.0.0.1:{}", cluster.spare_port(0));
    ok(&cluster, 1, &format!("quorum recover {dir}"));
    cluster.restart(1).await;
    assert_eq!(ok(&cluster, 1, "user list"), users);

    cluster.kill(1);
    ok(&cluster, 1, &format!("cluster clone {dir} --peers {alone}"));
    cluster.node(1).set("controller.quorum.voters", &alone);
    cluster.node(1).set("peer.listener", &alone[2..]);
    cluster.restart(1).await;
    assert_eq!(ok(&cluster, 1, "user list"), users);
}
