//! Tests `kontiki schema`, schema subjects in `apply` and `export`, and dry runs. Also tests that commands decode
//! records with the cluster's own schema registry when no registry URL is given.

use serde_json::json;

use crate::applications;
use crate::harness::Cluster;
use crate::mock_registry::MockRegistry;

/// A shell prelude that writes schema files: `v2` can read `v1`, and `bad` cannot. It exports its
/// functions for scripts that run in a second cluster.
const FILES: &str = r#"
record() { echo '{"type":"record","name":"Order","fields":[{"name":"n","type":"int"}'"$1]}"; }
record '' >v1.avsc
{ printf '\xef\xbb\xbf'; record ',{"name":"note","type":"string","default":""}'; } >v2.avsc
record ',{"name":"email","type":"string"}' >bad.avsc
echo 'syntax = "proto3"; message Money { int32 cents = 1; }' >money.proto
echo 'syntax = "proto3"; import "money.proto"; message Bill { Money sum = 1; }' >bill.proto
schema() { kontiki schema "$@"; }
everything() { curl -sSf --noproxy '*' "$SCHEMA_REGISTRY_URL/schemas?deleted=true"; }
elsewhere() { kontiki dev --nodes 1 -- bash -euxo pipefail -c "$1"; }
export -f schema everything ends same
"#;

/// Commands that create a registry history with a gap in its version numbers, a reference across the
/// gap, and versions that violate their compatibility level.
const HISTORY: &str = "
schema register money v1.avsc
schema delete money 1
schema register money money.proto
schema register bills-value bill.proto --reference money.proto=money
schema compatibility a/b --set none
for file in v1.avsc bad.avsc; do schema register a/b $file; done
schema compatibility a/b --set full
";

#[track_caller]
fn scenario(parts: &[&str]) {
    applications::scenario("--nodes 1", &format!("{FILES}{}", parts.concat()));
}

#[test]
fn a_subject_is_checked_registered_and_deleted() {
    scenario(&[r#"
ends 0 'no version to compare' schema check s v1.avsc
ends 0 'would register version 1' schema register s v1.avsc --dry-run
ends 1 '' kontiki topic describe _schemas
ends 0 'registered version 1' schema register s v1.avsc
ends 0 'already has' schema register s v1.avsc
for said in email READER_FIELD_MISSING_DEFAULT_VALUE; do ends 1 $said schema check s bad.avsc; done
ends 1 '"compatible":false' schema check s bad.avsc --output json
ends 1 email schema register s bad.avsc --dry-run
ends 0 'is compatible' schema check s v2.avsc
ends 0 'registered version 2' schema register s v2.avsc
for name in s:1 1; do schema get $name | diff v1.avsc -; done
ends 2 '' schema mode '' --set readonly
schema mode s --set readonly
ends 1 read-only schema delete s --dry-run
schema mode s --reset
schema compatibility s --set none --dry-run
same "$(schema compatibility s)" 'BACKWARD (inherited)'
ends 1 'not deleted first' schema delete s --permanent --dry-run
ends 0 'would delete versions 1, 2' schema delete s --dry-run
schema delete s 2
ends 0 '"version":1' schema list --output json
ends 0 '"deleted":true' schema list s --deleted --output json
for flag in "" --dry-run; do ends 1 'version 2 of subject s is deleted already; pass --permanent' schema delete s 2 $flag; done
schema delete s 2 --permanent
ends 1 'not found' schema get 2
schema delete s
ends 1 'subject s is deleted already; pass --permanent' schema delete s
"#]);
}

#[test]
fn records_use_the_clusters_registry_and_dry_runs_know_its_rules() {
    scenario(&[
        HISTORY,
        r#"
kontiki topic create bills --partitions 1 --config confluent.value.schema.validation=true
kontiki produce bills --schema bills-value <<<'{"sum": {"cents": 5}}'
same "$(values bills --decode)" '{"sum":{"cents":5}}'
ends 0 cents http GET '/v1/topics/bills/records?decode=true&from=earliest'
try() { http POST "/v1/topics/$1/records?dry_run=true" '{"records": [{"key": "k", "value": "{}"}]'"${2-}}"; }
ends 0 '"error": null' try bills ', "value_schema": {"schema": "bills-value"}'
ends 0 'not registered under' try bills ', "value_schema": {"schema": "money"}'
ends 0 'has no schema id' try bills
ends 0 'registry is on' try _schemas
ends 0 'registry is on' http DELETE '/v1/topics/_schemas?dry_run=true'
ends 1 'registry is on' kontiki topic delete _schemas --dry-run
ends 1 'registry is on' kontiki topic trim _schemas --to end --dry-run
"#,
    ]);
}

#[test]
fn subjects_are_planned_applied_and_exported() {
    scenario(&[
        HISTORY,
        r#"
kontiki export >all.yaml
kontiki export --output json >all.json
ends 1 '' grep _schemas all.yaml
for file in all.yaml all.json; do kontiki apply $file --check --prune; done
elsewhere 'kontiki apply all.yaml; kontiki apply all.yaml --check --prune; same "$(schema compatibility a/b)" FULL'
apply() { printf 'topics: [name: t]\nsubjects:\n  - {name: s, %s}\n' "$1" >file.yaml; kontiki apply file.yaml "${@:2}"; }
for said in 'line 3' email; do ends 1 "$said" apply 'versions: [file: v1.avsc, file: bad.avsc]'; done
ends 1 '' kontiki topic describe t
ends 1 'not found' schema list s
ends 2 'line 3' apply 'versions: [file: absent.avsc]'
apply 'compatibility: none, versions: [file: v1.avsc, file: bad.avsc]'
ends 1 'would become the latest' apply 'versions: [file: v2.avsc, file: bad.avsc]'
ends 0 '- subject money' apply 'versions: [file: bad.avsc]' --prune
ends 1 'not found' schema get money
same "$(schema compatibility s)" 'BACKWARD (inherited)'
schema get s:1
"#,
    ]);
}

#[test]
fn commands_respect_aliases_metadata_and_configs() {
    scenario(&[r#"
sr() { curl -sSf --noproxy '*' -H 'Content-Type: application/json' -X "$1" "$SCHEMA_REGISTRY_URL$2" ${3:+-d "$3"}; }
export -f sr
schema register s v1.avsc
sr POST /subjects/s/versions '{"metadata": {"properties": {"owner": "a"}}, "version": 2}'
sr PUT /config/s '{"compatibility": "FULL", "validateNewSchemas": false}'
sr PUT /config/t-value '{"alias": "s"}'
ends 0 'would register version 3 of subject s' schema register t-value v2.avsc --dry-run
ends 0 'registered version 3 of subject s' schema register t-value v2.avsc
ends 0 '"owner":"a"' schema get t-value --output json
ends 0 '(FULL)' schema check t-value v2.avsc
schema compatibility s --reset
ends 0 '"validateNewSchemas":false' sr GET /config/s
kontiki topic create t --partitions 1 --config confluent.value.schema.validation=true
http POST /v1/topics/t/records '{"records": [{"value": "{\"n\": 1, \"note\": \"x\"}"}], "value_schema": {"schema": "t-value"}}'
ends 0 '"offset"' http GET '/v1/topics/t/records?from=earliest'
echo 'subjects: [{name: t-value, versions: [file: bad.avsc]}]' >file.yaml
ends 1 'alias of s' kontiki apply file.yaml
echo 'subjects: [{name: u, versions: [{file: v1.avsc, metadata: {properties: {a: b}}}, file: v2.avsc]}]' >file.yaml
ends 0 'keeps subject s' kontiki apply file.yaml --prune
ends 0 '"a":"b"' schema get u --output json
sr POST /subjects/u/versions '{"metadata": {}, "version": 3}'
kontiki apply file.yaml --check
kontiki export >all.yaml
kontiki apply all.yaml --check
export FROM=$SCHEMA_REGISTRY_URL ALL=$(everything)
elsewhere 'kontiki apply all.yaml; kontiki apply all.yaml --check'
elsewhere '
schema import $FROM
same "$(everything)" "$ALL"
ends 0 validateNewSchemas sr GET /config/s
same "$(sr GET /subjects/t-value/versions)" "[1,2,3]"
ends 0 "Applied 0 changes" schema import $FROM'
"#]);
}

#[test]
fn no_command_changes_a_subject_through_its_alias_or_skips_a_check_by_dropping_metadata() {
    scenario(&[r#"
sr() { curl -sSf --noproxy '*' -H 'Content-Type: application/json' -X "$1" "$SCHEMA_REGISTRY_URL$2" ${3:+-d "$3"}; }
schema register old-value v2.avsc
schema register new-value v1.avsc
sr PUT /config/old-value '{"alias": "new-value"}'
ends 1 'alias of new-value' schema delete old-value --yes
ends 1 'alias of new-value' schema mode old-value --set readonly
ends 1 '' grep old-value <(schema list old-value)
kontiki topic create old --partitions 1 --config confluent.value.schema.validation=true
ends 0 'topic old validates' schema delete new-value --dry-run

sr PUT /config/g '{"compatibilityGroup": "major"}'
sr POST /subjects/g/versions '{"schema": "\"int\"", "metadata": {"properties": {"major": "1"}}}'
apply() { echo "subjects: [{name: g, versions: [{type: avro, schema: '\"$1\"'}]}]" >file.yaml; kontiki apply file.yaml "${@:2}"; }
apply int --check
ends 1 TYPE_MISMATCH apply string
ends 0 'alias of new-value' apply int --prune --check

sr PUT /config/lax '{"validateNewSchemas": false}'
record ',{"name":"b","type":"string","default":null}' >lax.avsc
schema register lax lax.avsc
kontiki export >all.yaml
kontiki apply all.yaml --check
elsewhere 'kontiki apply all.yaml; schema get lax'
"#]);
}

#[test]
fn a_list_has_the_versions_of_every_page() {
    scenario(&[r#"
curl -sSf --noproxy '*' -H 'Content-Type: application/json' -d '{"schema":"\"int\""}' "$SCHEMA_REGISTRY_URL/subjects/page[1-300]/versions" >/dev/null
same "$(schema list | grep -c page)" 300
"#]);
}

#[test]
fn an_import_keeps_ids_finds_conflicts_and_continues() {
    scenario(&[
        HISTORY,
        r#"
schema delete bills-value
schema delete money 2
export FROM=$SCHEMA_REGISTRY_URL ALL=$(everything)
elsewhere '
schema import $FROM --dry-run
ends 1 "" kontiki topic describe _schemas
schema register own v2.avsc
before=$(everything)
ends 1 "with id 1" schema import $FROM
same "$(everything)" "$before"
for flag in "" --permanent; do schema delete own $flag; done
ends 1 "permanently deleted" schema import $FROM
same "$(everything)" "[]"'
elsewhere '
schema mode money --set readwrite
schema import $FROM
same "$(everything)" "$ALL"
same "$(schema mode) $(schema mode money) $(schema compatibility a/b)" "READWRITE READWRITE FULL"
schema mode --set import
ends 0 "Applied 0 changes" schema import $FROM
same "$(schema mode)" IMPORT
# What a killed import leaves.
schema mode __kontiki_import. --set readonly
schema delete bills-value --permanent
ends 0 "Applied 2 changes" schema import $FROM
same "$(everything) $(schema mode)" "$ALL READWRITE"'
"#,
    ]);
}

#[test]
fn an_import_names_what_it_leaves_out_and_keeps_its_ids_free() {
    let other = MockRegistry::start();
    other.respond("/subjects", 200, json!(["odd", "ruled", ":.test:s"]));
    let rules = json!({ "domainRules": [{ "name": "encrypt" }] });
    for (name, version) in [
        ("odd", json!({ "id": 7, "schema": "no schema" })),
        ("ruled", json!({ "id": 50, "schema": "\"int\"", "ruleSet": rules })),
    ] {
        other.respond(&format!("/subjects/{name}/versions"), 200, "[3]");
        other.respond(&format!("/subjects/{name}/versions/3"), 200, version);
    }
    scenario(&[
        "from=",
        &other.url(),
        r#"
echo basic.auth.user.info=a:b >login
for said in contexts 'rule sets'; do ends 10 "$said" schema import $from --command-config login; done
ends 0 'Applied 0 changes' schema import $from --partial
same "$(schema get odd:3)" 'no schema'
ends 0 'with id 52' schema register s v1.avsc
"#,
    ]);
    assert!(other.requests()[0].contains("authorization: Basic YTpi"));
}

#[tokio::test(flavor = "multi_thread")]
async fn without_the_registry_its_topic_is_an_ordinary_one() {
    let cluster = Cluster::start().await;
    cluster.create_topic("_schemas", 1).await;
    scenario(&[
        "export KONTIKI_BOOTSTRAP=",
        &cluster.bootstrap().join(","),
        r#"
ends 1 schema.registry.listeners schema list
ends 0 'name: _schemas' kontiki export
ends 2 --schema-registry kontiki produce _schemas --schema s
echo 'subjects: [{name: s, versions: [file: v1.avsc]}]' >file.yaml
ends 1 'which is off' kontiki apply file.yaml
kontiki topic delete _schemas --dry-run
"#,
    ]);
    cluster.finish();
}
