//! Tests that every client gets the same verdict from the limits of a prefix, and that backups and links heed them.

use kontiki_protocol::protocol::ErrorCode;
use kontiki_protocol::protocol::kafka::*;
use serde_json::{Value, json};

use crate::applications::scenario;
use crate::harness::kafka::call;
use crate::harness::request;
use crate::link::site::{OFTEN, Server, assert_names, becomes, log};

/// Asserts that the command `line` and an HTTP request are refused with `message`, also as dry runs.
fn assert_alike(
    server: &Server,
    message: &str,
    line: &str,
    (method, path): (&str, &str),
    body: &Value,
) {
    for (flag, query) in [(" --dry-run", "?dry_run=true"), ("", "")] {
        server.refused(&format!("{line}{flag}"), &[message, "POLICY_VIOLATION"]);
        let answer = request(server.admin_port, method, &format!("{path}{query}"), Some(body));
        assert_names(&answer.expect("valid").json(), &[message, "POLICY_VIOLATION"]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_front_end_gives_the_same_verdict_also_after_a_kill() {
    let mut server = Server::prepare(&[("auto.create.topics.enable", "true")]);
    server.launch().await;
    server.ok("topic create p.a --partitions 3");
    server.ok("topic limit --prefix p. --max-partitions 4");
    let body = json!({"prefix": "p.", "max_retention_ms": "10d"});
    assert_eq!(request(server.admin_port, "POST", "/v1/limits", Some(&body)).unwrap().status, 200);
    server.crash().await;

    let (address, refused) = (&server.address, ErrorCode::PolicyViolation.code());
    for validate_only in [true, false] {
        let topic = CreatableTopic {
            name: "p.b".into(),
            num_partitions: 2,
            replication_factor: -1,
            ..Default::default()
        };
        let create =
            CreateTopicsRequest { topics: vec![topic], timeout_ms: 200_000, validate_only };
        let result = call(address, 5, &create).topics.remove(0);
        assert_eq!(result.error_code, refused);
        let (message, body) =
            (result.error_message.unwrap(), json!({"name": "p.b", "partition_count": 2}));
        assert_names(&message, &["prefix p. to 5 partitions, over its limit of 4"]);
        assert_alike(&server, &message, "topic create p.b -p 2", ("POST", "/v1/topics"), &body);

        let topics =
            vec![CreatePartitionsTopic { name: "p.a".into(), count: 5, assignments: None }];
        let grow = CreatePartitionsRequest { topics, timeout_ms: 200_000, validate_only };
        let result = call(address, 2, &grow).results.remove(0);
        assert_eq!(result.error_code, refused);
        let (route, body) = (("POST", "/v1/topics/p.a/partitions"), json!({"partition_count": 5}));
        assert_alike(&server, &result.error_message.unwrap(), "topic alter p.a -p 5", route, &body);

        let configs =
            vec![CreatableConfig { name: "retention.ms".into(), value: Some("-1".into()) }];
        let resources = vec![ReplacedConfigs {
            resource_type: RESOURCE_TOPIC,
            resource_name: "p.a".into(),
            configs,
        }];
        let result =
            call(address, 2, &AlterConfigsRequest { resources, validate_only }).responses.remove(0);
        assert_eq!(result.error_code, refused);
        let (line, body) =
            ("topic config p.a --set retention.ms=-1", json!({"configs": {"retention.ms": "-1"}}));
        assert_alike(
            &server,
            &result.error_message.unwrap(),
            line,
            ("PATCH", "/v1/topics/p.a"),
            &body,
        );
    }
    assert_eq!(server.topics().await, ["p.a"]);

    server.ok("topic limit --prefix p. --max-partitions 2");
    let asked = MetadataRequestTopic { name: Some("p.auto".into()), ..Default::default() };
    let auto_create = MetadataRequest { topics: Some(vec![asked]), ..Default::default() };
    assert_eq!(call(address, 9, &auto_create).topics[0].error_code, refused);
    let exceeded = "prefix p. exceeds its limit (at most 2 partitions)";
    assert_names(&server.ok("cluster status")["conditions"], &["topic-limit-exceeded", exceeded]);
    let listed = request(server.admin_port, "GET", "/v1/limits?topic=p.x", None).unwrap().json();
    assert_eq!(listed["limits"], server.ok("topic limits"));
    assert_eq!(listed["limits"][0]["exceeded"], json!([format!("{exceeded} with 3: p.a (3)")]));
    let lifted =
        request(server.admin_port, "DELETE", "/v1/limits?prefix=p.&limit=max_partitions", None);
    assert_eq!(lifted.unwrap().json()["limits"]["max_retention_ms"], 864_000_000);
    server.ok("topic create p.b -p 2");
    server.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_brings_limits_back_and_a_limit_holds_up_restores_and_mirrors() {
    let (source, target) = Server::pair(&[]).await;
    source.ok("topic create p.a -p 2 -c retention.ms=-1");
    source.ok("topic create p.b -p 2");
    source.write("p.a", "a b").await;
    // Both topics are older than their limits, and must come back all the same.
    source.ok("topic limit --prefix p. --max-partitions 1 --max-retention 1d");
    source.ok("backup create b");
    let restore = format!("restore {}", source.directory.join("b").display());
    target.ok("topic limit --prefix p --max-partitions 3");
    target.refused(&restore, &["would bring the prefix p to 4 partitions"]);
    target.ok("topic unlimit --prefix p");
    target.ok("topic limit p.b --max-retention 30d");
    target.refused(&restore, &["`kontiki topic unlimit p.b --max-retention` before the restore"]);
    assert_eq!(target.topics().await, [""; 0]);
    target.ok("topic unlimit p.b --max-retention");
    let skipping = target.ok(&format!("{restore} --skip acls --dry-run"));
    assert_names(&skipping["warnings"], &["limits of topics are not restored"]);
    target.ok(&restore);
    target.ok(&format!("{restore} --resume"));
    assert_eq!(target.read("p.a").await, log(0..2, "0:a 1:b"));
    assert_eq!(target.ok("topic limits"), source.ok("topic limits"));

    source.ok("topic create m -p 2");
    source.write("m", "c").await;
    target.ok("topic limit m --max-partitions 1");
    let problem = "topic m would have 2 partitions, over its limit of 1";
    let create = format!("link create l --source {} --topic m {OFTEN}", source.address);
    target.refused(&create, &["link l was created, and keeps trying", problem]);
    let is_named = async || target.ok("cluster status")["conditions"].to_string().contains(problem);
    becomes("the mirror's condition", true, is_named).await;
    target.ok("topic unlimit m");
    target.mirrors("l", "m", log(0..1, "0:c")).await;
    target.finish();
}

#[test]
fn a_team_sees_its_limits_and_cannot_change_or_evade_them() {
    scenario(
        "--nodes 2 --secure",
        r#"
kontiki user create ada --password-stdin <<<ada-password
{ grep -v '^sasl' "$KONTIKI_COMMAND_CONFIG"
  echo sasl.mechanism=SCRAM-SHA-256
  echo 'sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username="ada" password="ada-password";'
} >ada.properties
ada() { KONTIKI_COMMAND_CONFIG=ada.properties kontiki "$@"; }
kontiki acl add --user ada --topic-prefix team.a. --operation all
kontiki topic create team.b.secret -r 1
ends 2 'required' kontiki topic limit --prefix team.
ends 2 'not a period' kontiki topic limit --prefix team. --max-retention 30
ends 0 'would have the limits' kontiki topic limit --prefix other. --max-partitions 1 --dry-run
ends 1 'has no limits' kontiki topic unlimit --prefix other.
ends 0 'team.b.secret (1)' kontiki topic limit --prefix team. --min-replication-factor 2
kontiki topic limit --prefix team.a. --max-partitions 1
kontiki topic limit --prefix other. --max-partitions 1
ends 0 'prefix team.a.' ada topic limits
ends 1 'replication factor of 1' ada topic create team.a.x -r 1
ada topic create team.a.x -p 1
listed=$(ada topic limits 2>&1)
[[ $listed == *'1 other topic'*'prefix team. '*'1 (max 1)'* && $listed != *secret* && $listed != *other.* ]]
ends 1 CLUSTER_AUTHORIZATION_FAILED ada topic unlimit --prefix team.a.
for dry in --dry-run ''; do
  ends 1 'use 2 replicas' kontiki topic alter team.a.x -r 1 $dry
  ends 1 'use 2 replicas' kontiki partition move team.a.x 0 --to 1 $dry
done
kontiki topic alter team.b.secret -r 2 --wait
same "$(kontiki topic limits 2>&1 >/dev/null)" ''
"#,
    );
}
