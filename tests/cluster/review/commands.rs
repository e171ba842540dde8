//! What single routes do with a review: the questions on a terminal, `apply` beside other writers, `export`, and the log.

use kontiki::client::NewTopic;

use crate::applications::scenario;
use crate::harness::{Cluster, eventually};

/// `answer WORD LINE` runs a command line on a terminal, and types WORD. `old TOPIC` writes a record that is two hours old.
const PRELUDE: &str = r#"
answer() { SHELL=/bin/sh script -qec "kontiki $2" /dev/null <<<"$1"; }
old() { kontiki produce "$1" --input json <<<"{\"value\": \"old\", \"timestamp_ms\": $(($(date +%s) - 7200))000}"; }
"#;

#[track_caller]
fn run(flags: &str, script: &str) {
    scenario(flags, &format!("{PRELUDE}{script}"));
}

#[test]
fn a_terminal_is_asked_before_a_loss() {
    run(
        "--nodes 1",
        r#"
kontiki topic create t --partitions 1 --config retention.ms=30d
kontiki topic create heir --partitions 1
kontiki topic create unused
old t; old heir
ends 1 'kontiki topic config t --set retention.ms=30d' answer no 'topic config t --set retention.ms=30m'
ends 0 30d kontiki topic config t
ends 0 'changed 1' answer no 'topic config t --set retention.ms=20d'
ends 1 'topic heir: retention deletes up to 1 record' answer no 'broker config --set log.retention.ms=30m'
ends 1 'kontiki broker config 1 --unset log.retention.ms' answer no 'broker config 1 --set log.retention.ms=30m'
ends 1 '' grep 'topic t:' <<<"$(kontiki broker config --set log.retention.ms=30m --dry-run)"
# A reset is judged by the default that then applies.
ends 1 '' grep -i delete <<<"$(kontiki topic config t --unset retention.ms --dry-run 2>&1)"
ends 2 'limits nobody' answer no "quota set --client-id 'app-*' producer_byte_rate=1MB"
same "$(kontiki quota list --output json)" '[]'
kontiki group reset-offsets billing --topic t --to earliest
for said in 'up to 1 record' 'billing (Empty, lag 1)' 'nothing was'; do ends 1 "$said" answer no 'topic delete t'; done
echo 'topics: [name: heir, name: unused]' >file.yaml
ends 1 'topic t is in use' answer no 'apply file.yaml --prune --accept-loss'
same "$(values t)" old
ends 0 'deleted unused' answer no 'topic delete unused'
ends 0 'changed 1' answer yes 'topic config t --set retention.ms=30m'
ends 0 'changed 1' answer no 'topic config heir --set retention.ms=30m --yes'
ends 0 'deleted t' answer no 'topic delete t --yes'
writing() { kontiki produce heir <<<new; ends 0 'producers write' kontiki topic delete heir --dry-run; }
await writing
"#,
    );
}

#[test]
fn prune_keeps_what_others_own_or_rely_on() {
    run(
        "--nodes 1",
        r#"
echo '{"type":"record","name":"Order","fields":[{"name":"n","type":"int"}]}' >order.avsc
for subject in t-value other-value app-counts-value; do kontiki schema register $subject order.avsc; done
kontiki topic create app-counts
echo '{topics: [{name: t, configs: {confluent.value.schema.validation: true}}], subjects: []}' >file.yaml
ends 0 'keeps subject t-value: topic t validates' kontiki apply file.yaml --prune --accept-loss --keep-prefix app-
ends 0 'No changes.' kontiki apply file.yaml --prune --keep-prefix app- --check
kontiki topic describe app-counts
for subject in t-value app-counts-value; do kontiki schema get $subject; done
ends 1 'not found' kontiki schema get other-value
ends 2 'without *' kontiki apply file.yaml --prune --keep-prefix 'app-*'
ends 1 'topic t validates' answer no 'schema delete t-value'
ends 0 'topic t validates' kontiki schema delete t-value
await grep -q 'a change was made with a warning.*topic t validates' "$KONTIKI_DEV_DATA/node-1.log"
"#,
    );
}

#[test]
fn an_interrupted_command_leaves_no_hidden_change_in_the_registry() {
    run(
        "--nodes 1",
        r#"
echo 'subjects: [{name: s, versions: [{type: avro, schema: "\"int\""}, {type: avro, schema: "\"string\"", unchecked: true}]}]' >file.yaml
ends 0 'although it is incompatible' kontiki apply file.yaml
kontiki schema get s:2
# No level was ever written, so none can be left behind.
ends 1 '' grep CONFIG <<<"$(kontiki consume _schemas --until-end --output json)"
status() { kontiki cluster status --output json || true; }
kontiki schema mode --set import
ends 1 '' grep schemas-import-open <<<"$(status)"
# What a killed import leaves.
kontiki schema mode __kontiki_import. --set readonly
await ends 0 schemas-import-open status
"#,
    );
}

#[test]
fn runs_of_one_file_at_once_all_succeed() {
    run(
        "--nodes 1",
        r#"
export PASSWORD=secret
for round in 1 2 3; do
  { echo topics:; for n in 1 2 3; do echo "  - {name: t$round$n}"; done; echo "  - {name: grown, partitions: $round}"
    echo users:; for n in 1 2 3; do echo "  - {name: u$round$n, password_env: PASSWORD}"; done; } >file.yaml
  runs=()
  for _ in 1 2 3 4; do kontiki apply file.yaml --prune --accept-loss --update-passwords & runs+=($!); done
  for run in "${runs[@]}"; do wait $run; done
  kontiki apply file.yaml --check --prune
done
"#,
    );
}

#[test]
fn uneven_factors_and_inherited_defaults_are_reported() {
    run(
        "--nodes 2",
        r#"
echo 'topics: [{name: t, partitions: 2, replication_factor: 2}]' >file.yaml
kontiki apply file.yaml --wait-for-brokers 2
ends 1 '' grep -e warning -e '^#' <<<"$(kontiki export 2>&1)"
kontiki partition move t 1 --to 1
await ends 0 '"max_replication_factor":2' kontiki topic list --output json
ends 10 'replication factor 1-2, not 2' kontiki apply file.yaml --check
ends 0 'replication factor 1-2, not 2' kontiki apply file.yaml
ends 0 ' 1-2 ' kontiki topic list
ends 0 '"replication_factor": 1' http GET /v1/topics/t
kontiki broker config --set log.retention.ms=-1
kontiki export >export.yaml
for said in 'replication factor 1-2' 'kontiki broker config --set log.retention.ms=-1'; do grep "^# .*$said" export.yaml; done
kontiki topic alter t --replication-factor 2 --wait
kontiki apply export.yaml --check
printf '%s\n' node.id=1 log.retention.bytes=2000000 >node.properties
ends 0 'log.retention.bytes=2MB is below log.segment.bytes=1GiB' kontiki config check node.properties
"#,
    );
}

#[tokio::test]
async fn a_client_without_a_review_is_served_and_the_node_logs_the_warnings() {
    let mut cluster = Cluster::start().await;
    let admin = cluster.client().await.admin();
    admin
        .create_topic(NewTopic::new("t").config("retention.bytes", "2000000"))
        .await
        .expect("a valid topic");
    let shorter = vec![(
        "retention.ms".to_owned(),
        kontiki_control::controller::ConfigOperation::Set("1800000".to_owned()),
    )];
    admin
        .alter_configs(kontiki_protocol::types::ConfigResource::Topic("t".into()), shorter, false)
        .await
        .expect("a valid value");
    for text in ["topic t: retention.bytes=2MB is below", "topic t: retention.ms: 7d -> 30m"] {
        eventually(text, || {
            let log = String::from_iter(cluster.ids().into_iter().map(|id| cluster.node(id).log()));
            async move { if log.contains(text) { Ok(()) } else { Err(log) } }
        })
        .await;
    }
    cluster.finish();
}
