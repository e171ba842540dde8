//! Tests ACLs on a three-node cluster through the command line.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use serde_json::Value;

use crate::harness::{Cluster, Node, eventually, kontiki};

const OPEN: &str = "allow.everyone.if.no.acl.found";
pub(crate) const USERS: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required username=\"admin\" \
    password=\"secret\" user_admin=\"secret\" user_alice=\"secret\" user_bob=\"secret\";";

async fn start(is_open: &str) -> Cluster {
    start_with(is_open, |_, _| ()).await
}

pub(crate) async fn start_with(is_open: &str, adjust: impl Fn(i32, &mut Node)) -> Cluster {
    let settings = [
        ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
        ("super.users", "User:admin"),
        (OPEN, is_open),
        ("listener.security.protocol.map", "SASL:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT"),
        ("inter.broker.listener.name", "SASL"),
        ("controller.listener.names", "CONTROLLER"),
        ("sasl.enabled.mechanisms", "PLAIN"),
        ("sasl.mechanism.inter.broker.protocol", "PLAIN"),
        ("sasl.mechanism.controller.protocol", "PLAIN"),
        ("listener.name.sasl.plain.sasl.jaas.config", USERS),
        ("listener.name.controller.plain.sasl.jaas.config", USERS),
        ("offsets.topic.num.partitions", "1"),
    ];
    let mut cluster = Cluster::prepare(&settings, |_| Vec::new()).await;
    for id in cluster.ids() {
        let listener = format!("SASL://127.0.0.1:{}", cluster.client_port(id));
        cluster.node(id).set("listeners", &listener);
        adjust(id, cluster.node(id));
        cluster.launch(id);
    }
    cluster.ready().await;
    cluster
}

/// Runs `kontiki` commands as one user, with one node as the bootstrap server.
pub(crate) struct User {
    pub(crate) config: PathBuf,
    address: String,
}

impl User {
    pub(crate) fn new(cluster: &Cluster, name: &str, node: i32) -> Self {
        let config = cluster.directory().join(format!("{name}.properties"));
        let login = "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.password=secret";
        fs::write(&config, format!("{login}\nsasl.username={name}\n"))
            .expect("the directory is writable");
        Self { config, address: format!("127.0.0.1:{}", cluster.client_port(node)) }
    }

    /// Runs a `kontiki` command line in a shell, and checks its exit code and that its output
    /// contains `expected`. Returns standard output.
    #[track_caller]
    pub(crate) fn run(&self, line: &str, code: i32, expected: &str) -> String {
        let script =
            format!("echo hello | \"$0\" {line} --bootstrap \"$1\" --command-config \"$2\"");
        let mut shell = Command::new("sh");
        shell
            .args(["-c", &script])
            .arg(kontiki().get_program())
            .arg(&self.address)
            .arg(&self.config);
        let output = shell.output().expect("sh runs");
        let [out, err] =
            [output.stdout, output.stderr].map(|it| String::from_utf8(it).expect("UTF-8"));
        assert_eq!(output.status.code(), Some(code), "{line}: {out}{err}");
        assert!(out.contains(expected) || err.contains(expected), "{line}: {out}{err}");
        out
    }
}

async fn wait_for_log(cluster: &mut Cluster, id: i32, text: &str) {
    eventually(text, || {
        let log = cluster.node(id).log();
        async move { if log.contains(text) { Ok(()) } else { Err(log) } }
    })
    .await;
}

#[tokio::test]
async fn commands_need_only_the_acls_that_kafkas_tools_need() {
    let cluster = start("false").await;
    let [admin, alice, bob] = [("admin", 1), ("alice", 2), ("bob", 3)]
        .map(|(name, node)| User::new(&cluster, name, node));
    admin.run("topic create orders2", 0, "");
    for topic in ["orders", "orders2"] {
        for verb in [
            "produce",
            "consume",
            "topic describe",
            "topic create",
            "topic delete --yes --if-exists",
        ] {
            alice.run(&format!("{verb} {topic}"), 1, "TOPIC_AUTHORIZATION_FAILED");
        }
    }
    admin.run("acl add --user alice --producer --topic orders", 0, "added 3 ACLs");
    admin.run("acl add --user User:alice --producer --topic orders", 0, "already exist");
    admin.run("acl add --user bob --consumer --topic orders --group-prefix bill", 0, "added 3");
    alice.run("topic describe orders", 1, "does not exist\n");
    alice.run("topic create orders", 0, "orders");
    assert!(!alice.run("topic list", 0, "orders").contains("orders2"));
    alice.run("produce orders", 0, "");
    alice.run("consume orders --until-end", 1, "User:alice needs Read");
    bob.run("consume orders --until-end", 0, "hello");
    bob.run("produce orders", 1, "may not write to any topic");
    bob.run("topic describe orders", 0, "orders");
    bob.run("group reset-offsets billing --topic orders --to earliest", 0, "");
    bob.run("group describe billing", 0, "orders");
    bob.run("group list", 0, "billing");
    assert!(!alice.run("group list", 0, "").contains("billing"));
    bob.run("group delete billing", 1, "GROUP_AUTHORIZATION_FAILED");
    for line in [
        "acl list",
        "acl add --user bob --operation all --cluster",
        "quorum status",
        "explain access bob read topic:t",
    ] {
        bob.run(line, 1, "CLUSTER_AUTHORIZATION_FAILED");
    }
    admin.run("acl add --user bob --operation delete --topic orders --group billing", 0, "added 2");
    bob.run("group delete billing", 0, "deleted");
    bob.run("topic delete --yes orders", 0, "deleted");
    cluster.finish();
}

#[tokio::test]
async fn access_is_explained_and_mistakes_change_nothing() {
    let cluster = start("true").await;
    let admin = User::new(&cluster, "admin", 1);
    for (flags, reason) in [
        ("--topic t", "--operation"),
        ("--operation read --topic 'orders*'", "--topic-prefix"),
        ("--operation read --topic-prefix ''", "empty"),
        ("--operation read --topic a,b", "--topic"),
        ("--operation write --group g", "not an operation"),
        ("--operation read --topic t --host localhost", "IP address"),
        ("--user 'eve ' --deny --operation all --topic t", "outer spaces"),
        ("--user 'eve\r' --deny --operation all --topic t", "control characters"),
        ("--user '\u{feff}eve' --deny --operation all --topic t", "control characters"),
        ("--deny --operation read --group ' g'", "outer spaces"),
        ("--consumer --topic t", "--group"),
        ("--producer --topic t --group g", "does not apply"),
    ] {
        admin.run(&format!("acl add --user bob {flags}"), 2, reason);
    }
    admin.run("acl add --user bob --operation read --topic t --dry-run", 0, "would add 1");
    admin.run("acl list --output json", 0, "[]");
    admin.run("explain access admin alter cluster", 0, "super.users");
    admin.run("explain access bob read topic:t", 0, OPEN);
    admin.run("acl add --user alice --operation read,write --topic t", 0, "lose access");
    admin.run("explain access alice describe topic:t", 0, "Allow User:alice Read on topic \"t\"");
    admin.run("explain access Alice read topic:t", 10, "similar principal");

    admin.run(
        "acl add --user '*' --deny --operation all --group-prefix=-g --host 10.0.0.0/8",
        0,
        "",
    );
    let question = r#"explain access "CN=O'Neil, \$x" read 'group:-g 1'"#;
    admin.run(question, 10, "give --host");
    let question = format!("{question} --host 10.1.2.3 --output json");
    let answer: Value = serde_json::from_str(&admin.run(&question, 10, "deny_acl")).unwrap();
    let command = |at: usize| answer["commands"][at].as_str().unwrap().replacen("kontiki", "", 1);
    admin.run(&command(0), 0, "takes precedence");
    admin.run(&command(1), 2, "to every client");
    admin.run(&format!("{} --yes", command(1)), 0, "removed 1");
    admin.run(&question, 0, "allow_acl");

    admin.run("acl remove --yes", 2, "name the ACLs");
    admin.run("acl remove --user alice", 2, "would remove 2");
    admin.run("acl remove --user alice --deny", 1, "no ACL matches");
    admin.run("acl remove --user alice --deny --if-exists", 0, "no ACL matches");
    admin.run("acl remove --user alice --operation write --topic t", 0, "removed 1");
    assert_eq!(admin.run("acl list --topic t", 0, "Read").lines().count(), 2);
    cluster.finish();
}

#[tokio::test]
async fn a_restarted_node_ignores_its_old_acls_and_differing_settings_are_reported() {
    let mut cluster = start("false").await;
    let (admin, bob) = (User::new(&cluster, "admin", 1), User::new(&cluster, "bob", 3));
    admin.run("topic create t", 0, "");
    admin.run("acl add --user bob --user alice --operation read --topic t", 0, "");
    bob.run("topic describe t", 0, "");
    cluster.stop(3).await;
    admin.run("acl remove --user bob --yes", 0, "removed 1");
    cluster.kill(1);
    cluster.kill(2);
    cluster.node(3).set(OPEN, "true");
    cluster.launch(3);
    cluster.node_not_ready(3).await;
    bob.run("topic describe t", 3, "cannot reach");
    cluster.launch(1);
    cluster.launch(2);
    cluster.ready().await;
    bob.run("topic describe t", 1, "TOPIC_AUTHORIZATION_FAILED");

    wait_for_log(&mut cluster, 1, "authorizer settings differ from those of broker 3").await;
    admin.run("explain access bob read topic:u", 10, "broker 3 allows it");
    cluster.stop(3).await;
    cluster.node(3).set("authorizer.class.name", "");
    cluster.node(3).set("super.users", "");
    cluster.node(3).set("allow.unenforced.acls", "true");
    cluster.launch(3);
    wait_for_log(&mut cluster, 3, "does not enforce them").await;
    cluster.ready().await;
    let admin = User::new(&cluster, "admin", 3);
    admin.run("explain access bob read topic:t", 10, "broker 3 allows it, because it has no");
    admin.run("explain access alice read topic:t", 0, "broker 3 allows it, because it has no");
    cluster.finish();
}
