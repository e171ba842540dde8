//! Tests that no client or link deletes records of a protected topic, and that files and backups carry protections.

use kontiki_protocol::protocol::ErrorCode;
use kontiki_protocol::protocol::kafka::*;
use serde_json::json;

use crate::applications::scenario;
use crate::harness::kafka::call;
use crate::link::site::{OFTEN, Server, assert_names, becomes, log};

#[test]
fn commands_and_http_are_refused_until_the_protection_is_lifted() {
    scenario(
        "--nodes 1 --tiered",
        r#"
kontiki topic create prod.a --partitions 1 -c retention.ms=30d -c remote.storage.enable=true
kontiki produce prod.a <<<kept
compact() { http "$@" | tr -d ' \n'; }
ends 0 'would protect prefix prod. (1 topic)' kontiki topic protect --prefix prod. --dry-run
ends 1 'is not protected' kontiki topic unprotect --prefix prod.
ends 1 'there is no topic prod.b' kontiki topic protect prod.b
ends 1 'without `*`' kontiki topic protect 'prod.*'
ends 1 '1 to 249' kontiki topic protect --prefix ''
ends 0 'either `topic` or `prefix`' http POST /v1/protections '{"topic": "prod.a", "prefix": "p"}'
same "$(kontiki topic protections --output json)" '[]'
ends 0 'protected prefix prod.' kontiki topic protect --prefix prod.
ends 0 'protected already' kontiki topic protect --prefix prod.
lift='kontiki topic unprotect --prefix prod.'
for dry in --dry-run ''; do
  ends 1 "$lift" kontiki topic delete --yes prod.a $dry
  ends 1 "$lift" kontiki topic trim prod.a --to end $dry
  for change in --set=retention.ms=30m --unset=retention.ms --set=cleanup.policy=compact; do
    ends 1 "$lift" kontiki topic config prod.a $change $dry
  done
  ends 1 "$lift" kontiki topic config --yes prod.a --set remote.storage.enable=false --set remote.log.delete.on.disable=true $dry
  ends 1 "$lift" kontiki broker config --yes --set log.retention.bytes=1GB $dry
done
for query in '?dry_run=true' ''; do
  ends 0 "$lift" http DELETE "/v1/topics/prod.a$query"
  ends 0 "$lift" http POST "/v1/topics/prod.a/trim$query" '{"to": "latest"}'
  ends 0 "$lift" http PATCH "/v1/topics/prod.a$query" '{"configs": {"retention.ms": "1d"}}'
done
kontiki topic config --yes prod.a --set retention.ms=60d --set local.retention.ms=1h
same "$(values prod.a)" kept
ends 0 'protect  prefix prod.' kontiki topic describe prod.a
ends 0 '"protected_by":[{"prefix":"prod."}]' compact GET /v1/topics/prod.a
ends 1 "$lift" kontiki topic unprotect prod.a
ends 0 '"changed":true' compact POST /v1/protections '{"topic": "prod.a"}'
ends 0 'topic prod.a' kontiki topic protections
ends 0 'prefix prod. still protects it' http DELETE '/v1/protections?topic=prod.a'
ends 0 'would unprotect' $lift --dry-run
ends 0 '[{"protection":{"prefix":"prod."},"topic_count":1}]' compact GET /v1/protections
$lift
ends 0 'prefix prod. is no longer protected' kontiki metadata log
kontiki topic delete --yes prod.a
"#,
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn kafkas_requests_are_refused_also_after_a_restart() {
    let mut server = Server::start().await;
    server.ok("topic create t -c retention.ms=30d");
    server.write("t", "a").await;
    server.ok("topic protect t");
    server.crash().await;
    assert_eq!(server.read("t").await, log(0..1, "0:a"));
    let (address, refused) = (&server.address, ErrorCode::PolicyViolation.code());
    for validate_only in [true, false] {
        // It removes the override by omission.
        let resource = ReplacedConfigs {
            resource_type: RESOURCE_TOPIC,
            resource_name: "t".into(),
            configs: Vec::new(),
        };
        let request = AlterConfigsRequest { resources: vec![resource], validate_only };
        assert_eq!(call(address, 2, &request).responses[0].error_code, refused);
    }
    let request = DeleteTopicsRequest {
        topic_names: vec!["t".into()],
        timeout_ms: 200_000,
        ..Default::default()
    };
    assert_eq!(call(address, 5, &request).responses[0].error_code, refused);
    let partitions = vec![DeleteRecordsPartition { partition_index: 0, offset: -1 }];
    let topics = vec![DeleteRecordsTopic { name: "t".into(), partitions }];
    let request = DeleteRecordsRequest { topics, timeout_ms: 200_000 };
    assert_eq!(call(address, 2, &request).topics[0].partitions[0].error_code, refused);
    assert_eq!(server.read("t").await, log(0..1, "0:a"));
    server.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_protected_mirror_keeps_what_its_source_deletes() {
    let (source, target) = Server::pair(&[]).await;
    let topics = ["p.gone", "p.kept", "p.trimmed"];
    for topic in topics {
        source.ok(&format!("topic create {topic}"));
        source.write(topic, "a b").await;
    }
    let flags = format!("{OFTEN} --config mirror.follow.deletions=true");
    target.ok(&format!("link create l --source {} {flags}", source.address));
    for topic in topics {
        target.mirrors("l", topic, log(0..2, "0:a 1:b")).await;
    }
    target.ok("topic protect --prefix p.");
    source.ok("topic trim p.trimmed --to end");
    source.write("p.trimmed", "c").await;
    target.mirrors("l", "p.trimmed", log(0..3, "0:a 1:b 2:c")).await;
    target.ok("link promote l --producers-stopped --topic p.trimmed");
    assert_eq!(target.read("p.trimmed").await, log(0..3, "0:a 1:b 2:c"));
    target.refused("mirror resync p.kept", &["cannot replace topic p.kept"]);

    source.ok("topic config --yes p.kept --set retention.ms=1h --set segment.ms=7000000");
    source.ok("topic delete --yes p.gone");
    let problems = ["cannot lower retention.ms of topic p.kept", "cannot delete topic p.gone"];
    target.reports("l", "problems", &problems).await;
    assert_eq!(target.config("p.kept", "segment.ms").await, "7000000");
    assert_eq!(target.config("p.kept", "retention.ms").await, "604800000");
    assert_eq!(target.read("p.gone").await, log(0..2, "0:a 1:b"));

    target.ok("topic unprotect --prefix p.");
    becomes("the retention", "3600000", async || target.config("p.kept", "retention.ms").await)
        .await;
    becomes("the topics", ["p.kept", "p.trimmed"], async || target.topics().await).await;
    target.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_fail_back_does_not_truncate_a_protected_topic() {
    let (source, target) = Server::pair(&[]).await;
    source.ok("topic create t");
    source.write("t", "a").await;
    target.link("l", &source.address);
    target.mirrors("l", "t", log(0..1, "0:a")).await;
    target.ok("link failover l");
    target.write("t", "own").await;
    target.ok("topic protect t");
    for dry_run in [" --dry-run", ""] {
        target
            .refused(&format!("mirror resync t --truncate{dry_run}"), &["cannot truncate topic t"]);
    }
    target.write("t", "more").await;
    assert_eq!(target.read("t").await, log(0..3, "0:a 1:own 2:more"));
    target.finish();
}

#[test]
fn files_add_protections_and_pruning_removes_none() {
    scenario(
        "--nodes 1",
        r#"
kontiki topic create old -c retention.ms=30d
cat >file.yaml <<'END'
topics:
  - name: new
  - {name: old, configs: {retention.ms: 20d}}
protections:
  - topic: new
  - prefix: ol
END
ends 0 '+ protection of topic new' kontiki apply file.yaml --accept-loss --dry-run
same "$(kontiki topic protections --output json)" '[]'
kontiki apply file.yaml --accept-loss
kontiki export >exported.yaml
grep -q 'prefix: ol' exported.yaml
kontiki apply exported.yaml --check --prune
echo 'protections: []' >none.yaml
ends 0 'prefix ol stays protected' kontiki apply none.yaml --prune
echo 'topics: []' >empty.yaml
ends 1 'kontiki topic unprotect new' kontiki apply empty.yaml --prune --accept-loss
echo 'protections: [{topic: new, prefix: n}]' >both.yaml
ends 2 'either topic or prefix' kontiki apply both.yaml
echo 'protections: [{topic: nwe}]' >typo.yaml
ends 1 'there is no topic nwe' kontiki apply typo.yaml
kontiki apply exported.yaml --check --prune
"#,
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_brings_protections_back_and_writes_no_protected_topic() {
    let (source, target) = Server::pair(&[]).await;
    source.ok("topic create prod.a");
    source.write("prod.a", "a b").await;
    for line in ["topic trim prod.a --to 1", "topic protect prod.a", "topic protect --prefix prod."]
    {
        source.ok(line);
    }
    source.ok("backup create b");
    let restore = format!("restore {}", source.directory.join("b").display());
    target.ok("topic protect --prefix p");
    target.refused(&restore, &["cannot restore topic prod.a", "unprotect --prefix p`"]);
    assert_eq!(target.topics().await, [""; 0]);
    target.ok("topic unprotect --prefix p");
    let skipping = target.ok(&format!("{restore} --skip acls --dry-run"));
    assert_names(&skipping["warnings"], &["protections of topics are not restored"]);
    target.ok(&restore);
    target.ok(&format!("{restore} --resume"));
    assert_eq!(target.read("prod.a").await, log(1..2, "1:b"));
    let protected_by = json!([{"topic": "prod.a"}, {"prefix": "prod."}]);
    assert_eq!(target.ok("topic list")[0]["protected_by"], protected_by);
    target.finish();
}
