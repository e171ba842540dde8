//! Tests what a link copies to keep a standby cluster ready: users, quotas, defaults and deletions.

use serde_json::json;

use super::site::{Server, assert_names, becomes, log};
use super::way_back::linked;
use crate::harness::{Cluster, Ports};

#[tokio::test(flavor = "multi_thread")]
async fn users_quotas_and_group_configs_are_named_or_copied() {
    let (source, target) = linked(&["t"]).await;
    let add_user = |server: &Server, name: &str| {
        std::fs::write(server.directory.join("password"), "a long password").unwrap();
        server.ok(&format!("user create {name} --password-file password"));
    };
    ["shop", "own"].iter().for_each(|it| add_user(&source, it));
    add_user(&target, "own");
    source.ok("quota set --user shop producer_byte_rate=5000");
    source.ok("group config g --set consumer.session.timeout.ms=50000");
    target.pass();
    assert_names(&target.view("l")["warnings"], &["1 SCRAM user", "user=shop", "1 group config"]);
    assert!(!target.text("user list").contains("shop"));

    target.ok("link alter l --config user.sync.enable=true --config quota.sync.enable=true --config group.config.sync.enable=true");
    target.pass();
    for list in ["user list", "quota list", "group config g"] {
        assert_eq!(target.ok(list), source.ok(list));
    }
    target.reports("l", "warnings", &["another value here, which stays: own"]).await;
    ["shop", "own"].iter().for_each(|it| _ = source.ok(&format!("user delete {it}")));
    source.ok("quota set --user shop producer_byte_rate=6000");
    target.pass();
    let users = target.text("user list");
    assert!(users.contains("own") && !users.contains("shop"), "{users}");
    assert_eq!(target.ok("quota list"), source.ok("quota list"));
    target.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn roles_are_named_or_copied() {
    let (source, target) = linked(&["a.t"]).await;
    target.ok("link alter l --topic * --group *");
    for role in ["team", "own", "admins"] {
        source.ok(&format!("role create {role} --template owner --prefix a. --member User:u"));
    }
    target.ok("acl add --principal Role:admins --operation all --cluster");
    target.pass();
    target.ok("role create own --member User:local --yes");
    target.pass();
    let missing = "copied ACLs, but no members here: admins, team; set role.sync.enable=true";
    let warnings = target.ok("link promote l --producers-stopped --dry-run")["warnings"].take();
    assert_names(&warnings, &[missing, "that these roles have in this cluster: own"]);

    target.ok("link alter l --config role.sync.enable=true");
    // Another option is sent without this one.
    target.ok("link alter l --config acl.sync.ms=4000");
    target.pass();
    assert_eq!(target.ok("role describe team"), source.ok("role describe team"));
    let left_out =
        ["role own: it has other members here", "role admins: its members would get ACLs"];
    target.reports("l", "warnings", &left_out).await;
    target.refused("role describe admins", &["there is no role admins"]);

    source.ok("role remove-member team User:u");
    target.pass();
    assert_eq!(target.ok("role describe team")["members"], json!([]));
    ["team", "own"].iter().for_each(|it| _ = source.ok(&format!("role delete {it}")));
    target.pass();
    let own = json!([{ "name": "own", "members": ["User:local"], "acl_count": 0 }]);
    assert_eq!(target.ok("role list"), own);

    target.ok("link alter l --config role.sync.enable=false");
    source.ok("role create later");
    target.pass();
    assert_eq!(target.ok("role list"), own);
    target.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn new_mirrors_get_defaults_and_follow_deletions_if_asked() {
    let (source, target) = linked(&["again", "gone"]).await;
    target.refused("link alter l --config mirror.replication.factor=2", &["has 1 broker"]);
    target.refused(
        "link alter l --config mirror.default.retention.ms=5",
        &["needs mirror.retention=own"],
    );
    target.ok("link alter l --config mirror.follow.deletions=true --config mirror.default.log.durability=page-cache");
    for line in [
        "topic delete --yes gone",
        "topic delete --yes again",
        "topic create again",
        "topic create new",
    ] {
        source.ok(line);
    }
    source.write("again", "x").await;
    target.mirrors("l", "again", log(0..1, "0:x")).await;
    becomes("the topics", ["again", "new"], async || target.topics().await).await;
    assert_eq!([target.set_aside("again").await, target.set_aside("gone").await], ["a b", "a b"]);
    assert_eq!(target.config("new", "log.durability").await, "page-cache");
    target.pass();
    assert_eq!(target.view("l")["problems"], json!([]));
    target.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reversal_leaves_the_primarys_retention_and_follows_changes_of_the_standby() {
    let (source, target) = linked(&["again"]).await;
    std::fs::write(source.directory.join("password"), "a long password").unwrap();
    source.ok("user create gone --password-file password");
    source.ok("quota set --user shop producer_byte_rate=5000");
    source.ok("role create team --member User:gone");
    source.ok("role create old --member User:gone");
    target.ok("link alter l --config user.sync.enable=true --config quota.sync.enable=true --config role.sync.enable=true");
    target.ok(
        "link alter l --config mirror.retention=own --config mirror.default.retention.ms=3600000",
    );
    source.ok("topic create t");
    source.write("t", "a").await;
    target.pass();
    target.ok("link promote l --producers-stopped");
    assert_eq!(target.config("t", "retention.ms").await, "3600000");
    for line in [
        "user delete gone",
        "role delete old",
        "quota set --user shop producer_byte_rate=6000",
        "topic delete --yes again",
        "topic create again",
    ] {
        target.ok(line);
    }
    target.ok("link reverse l --truncate");
    source.pass();
    assert_eq!(source.config("t", "retention.ms").await, "604800000");
    assert_eq!(
        (source.ok("user list"), source.ok("quota list")),
        (json!([]), target.ok("quota list"))
    );
    assert_eq!(source.ok("role list"), json!([{ "name": "team", "members": [], "acl_count": 0 }]));
    assert_eq!(source.set_aside("again").await, "a b");
    source.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn an_empty_topic_gets_the_sources_retention_unless_it_is_reversed() {
    let (source, target) = Server::pair(&[]).await;
    source.ok("topic create adopted --config retention.ms=-1");
    source.ok("topic create reversed");
    target.ok("topic create adopted");
    target.ok(&format!(
        "link create l --source {} --config mirror.retention=own --config acl.sync.adopt=true",
        source.address
    ));
    assert_eq!(target.config("adopted", "retention.ms").await, "-1");
    target.ok("topic config --yes reversed --set retention.ms=1h");
    target.ok("link promote l --producers-stopped");
    target.ok("link reverse l");
    assert_eq!(source.config("reversed", "retention.ms").await, "604800000");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_user_logs_in_with_copied_credentials() {
    let (source, mut target, ports) =
        (Server::start().await, Server::prepare(&[]), Ports::reserve());
    let secured = format!("127.0.0.1:{}", ports.port(0));
    let listeners = format!("PLAINTEXT://{},SASL_PLAINTEXT://{secured}", target.address);
    target.node.set("listeners", &listeners);
    target.node.set("sasl.enabled.mechanisms", "SCRAM-SHA-512");
    target.launch().await;
    std::fs::write(source.directory.join("password"), "a long password").unwrap();
    source.ok("user create shop --password-file password");
    let login = "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-512\nsasl.jaas.config=\
                 org.apache.kafka.common.security.scram.ScramLoginModule required \
                 username=\"shop\" password=\"a long password\";";
    std::fs::write(target.directory.join("shop"), login).unwrap();
    let list = format!("topic list --bootstrap {secured} --command-config shop");
    target.link("l", &source.address);
    assert!(!target.command(&list).output().unwrap().status.success());
    target.ok("link alter l --config user.sync.enable=true");
    target.pass();
    target.ok(&list);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_mirror_with_fewer_replicas_than_its_source_is_named() {
    let (source, target) = tokio::join!(Cluster::start(), Server::start());
    source.create_topic("t", 1).await;
    let plan = target.link("l", &source.bootstrap()[0]);
    assert_names(&plan["warnings"], &["replication factor is 1 here and 3 at the source"]);
}
