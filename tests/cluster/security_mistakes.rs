//! Tests missing permissions and operator mistakes on a secured cluster.

use std::fs;
use std::time::Duration;

use kontiki::client::{Client, ClientConfig, Security};
use kontiki_control::controller::ConfigOperation;
use kontiki_protocol::protocol::ErrorCode;
use kontiki_protocol::protocol::kafka::*;
use kontiki_protocol::types::ConfigResource;

use crate::acls::{USERS, User, start_with};
use crate::harness::kafka::Connection;
use crate::harness::{Cluster, Ports, eventually, kontiki};

async fn start() -> Cluster {
    start_with("false", |_, node| {
        node.set("listener.name.sasl.sasl.enabled.mechanisms", "PLAIN,SCRAM-SHA-512");
        node.set("sasl.scram.initial.users", "SCRAM-SHA-512=[name=admin,password=secret]");
    })
    .await
}

#[tokio::test]
async fn missing_permissions_and_typos_are_reported() {
    let cluster = start().await;
    let [admin, bob] = ["admin", "bob"].map(|name| User::new(&cluster, name, 1));
    admin.run("topic create t --config retention.ms=1000000", 0, "");
    admin.run("topic create plain", 0, "");
    admin.run("acl add --user bob --operation describe --topic t", 0, "");
    admin.run("topic describe t", 0, "retention.ms=1000000");
    admin.run("topic describe plain", 0, "all default");
    bob.run("topic describe t", 0, "not shown: this user lacks DescribeConfigs");
    bob.run("topic describe t --output json", 0, "configs_hidden");
    for line in ["partition compare t", "partition elect", "quorum status"] {
        bob.run(line, 1, "AUTHORIZATION_FAILED");
    }
    for (line, warns) in [
        ("acl add --operation read --user alice,bob --group g", true),
        ("acl add --operation read --user alice --group g,h", true),
        (r"acl add --operation read --user 'CN=Doe\, J,O=shop' --group g", false),
        ("acl list --user User:CN=a,User:CN=b", true),
        ("quota set --user alice,bob producer_byte_rate=1000", true),
        ("user create alice,bob --password-stdin", true),
    ] {
        let errors = admin.run(&format!("{line} 2>&1 >/dev/null"), 0, "");
        assert_eq!(errors.contains("one name, not a list"), warns, "{line}: {errors}");
    }
    cluster.finish();
}

#[tokio::test]
async fn deleting_the_login_in_use_needs_confirmation() {
    let cluster = start().await;
    let admin = User::new(&cluster, "admin", 1);
    let plain = fs::read_to_string(&admin.config).unwrap();
    fs::write(&admin.config, plain.replace("=PLAIN", "=SCRAM-SHA-512")).unwrap();
    admin.run("user delete admin", 2, "--yes");
    admin.run("user delete admin --mechanism SCRAM-SHA-512", 2, "--yes");
    admin.run("user set-password admin --mechanism SCRAM-SHA-256 --password-stdin", 0, "");
    admin.run("user delete admin --mechanism SCRAM-SHA-256", 0, "deleted the");
    admin.run("user delete admin --yes", 0, "deleted user admin");
    cluster.finish();
}

#[tokio::test]
async fn security_tables_are_not_topic_configs() {
    let cluster = start().await;
    let user = User::new(&cluster, "admin", 1);
    user.run("acl add --user bob --operation read --topic t", 0, "");
    let stored = || [user.run("acl list", 0, "bob"), user.run("user list", 0, "admin")];
    let (before, security) = (stored(), Security::from_file(&user.config).unwrap());
    let config = ClientConfig::new(&cluster.bootstrap()).unwrap();
    let admin = Client::connect_secured(config, &security).await.unwrap().admin();
    let mut kafka = Connection::to(&cluster.bootstrap()[0]);
    kafka.call(1, &SaslHandshakeRequest { mechanism: "PLAIN".into() });
    kafka.call(1, &SaslAuthenticateRequest { auth_bytes: "\0admin\0secret".into() });
    let codes = [ErrorCode::UnknownTopicOrPartition, ErrorCode::InvalidTopicException];
    for name in ["/acls", "/users", "/quotas", "/tokens", "/seeds", "/token-counts"] {
        let topic = || ConfigResource::Topic(name.into());
        let mut errors = vec![admin.describe_configs(topic()).await.unwrap_err()];
        for operation in [ConfigOperation::Set("1000".into()), ConfigOperation::Delete] {
            let operations = vec![("retention.ms".to_owned(), operation)];
            errors.push(admin.alter_configs(topic(), operations, false).await.unwrap_err());
        }
        errors.push(admin.delete_topic(name).await.unwrap_err());
        for error in errors {
            assert!(codes.map(Some).contains(&error.code()), "{name}: {error}");
        }
        let resources = vec![DescribeConfigsResource {
            resource_type: RESOURCE_TOPIC,
            resource_name: name.into(),
            configuration_keys: None,
        }];
        let described = kafka
            .call(4, &DescribeConfigsRequest { resources, ..Default::default() })
            .results
            .remove(0);
        assert!(described.configs.is_empty(), "{described:?}");
        // An empty replacement deletes every config of a real topic.
        let resources = vec![ReplacedConfigs {
            resource_type: RESOURCE_TOPIC,
            resource_name: name.into(),
            configs: Vec::new(),
        }];
        let replaced = kafka.call(2, &AlterConfigsRequest { resources, validate_only: false });
        for code in [described.error_code, replaced.responses[0].error_code] {
            assert!(codes.contains(&ErrorCode::from_code(code)), "{name}: {code}");
        }
        user.run(&format!("topic create {name}"), 1, "INVALID_TOPIC");
    }
    assert_eq!(stored(), before);
    cluster.finish();
}

#[tokio::test]
async fn a_silent_broker_does_not_hide_a_refused_login() {
    let mut cluster = start_with("true", |id, node| {
        if id != 1 {
            node.set("listener.name.sasl.plain.sasl.jaas.config", &USERS.replace("bob", "carol"));
        }
    })
    .await;
    let security = Security::from_file(User::new(&cluster, "bob", 1).config).unwrap();
    let mut config = ClientConfig::new(&cluster.bootstrap()).unwrap();
    config.deadline = Duration::from_secs(5);
    let client = eventually("the client knows every broker", || async {
        let client = Client::connect_secured(config.clone(), &security)
            .await
            .map_err(|it| it.to_string())?;
        let view = client.admin().describe_cluster().await.map_err(|it| it.to_string())?;
        (view.brokers.values().filter(|it| !it.fenced).count() == 3)
            .then_some(client)
            .ok_or_else(String::new)
    })
    .await;
    cluster.pause(1);
    let error = client.admin().describe_group("g").await.unwrap_err();
    assert_eq!(error.code(), Some(ErrorCode::SaslAuthenticationFailed), "{error}");
}

#[test]
fn a_local_cluster_is_suggested_if_nothing_listens() {
    let ports = Ports::reserve();
    let address = format!("127.0.0.1:{}", ports.port(0));
    let output = kontiki().args(["topic", "list", "--bootstrap", &address]).output().unwrap();
    assert!(String::from_utf8_lossy(&output.stderr).contains("`kontiki dev`"), "{output:?}");
}
