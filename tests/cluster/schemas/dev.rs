//! Tests the schema registry of `kontiki dev`, and its subjects in the HTTP API.

use crate::applications::scenario;

/// Shell functions for the scenarios: `sr PATH [CURL FLAG...]` calls the registry, and `v1 PATH` prints the
/// HTTP API's response without whitespace.
const TOOLS: &str = r#"
SCHEMA_REGISTRY_URL=$(kontiki dev status | awk '$1 == "schemas" { print $2 }')
sr() { curl -sS --noproxy '*' -H 'Content-Type: application/json' "$SCHEMA_REGISTRY_URL$1" "${@:2}"; }
register() { ends 0 '"id":' sr "/subjects/$1/versions" -d "{\"schema\": \"\\\"$2\\\"\"}" "${@:3}"; }
v1() { curl -sS --noproxy '*' "$KONTIKI_ADMIN_URL/v1/$1" "${@:2}" | tr -d ' \n'; }
"#;

#[track_caller]
fn with_registry(flags: &str, script: &str) {
    scenario(flags, &format!("{TOOLS}{script}"));
}

#[test]
fn one_address_outlives_each_node() {
    with_registry(
        "",
        r#"
await register first int
for node in 1 2 3; do
  await kontiki cluster status
  kontiki dev kill $node
  await register without-$node int
  kontiki dev start $node
done
await ends 0 '["first","without-1","without-2","without-3"]' sr /subjects
ends 0 'content-type: application/json' sr /schemas/types -i -H 'Accept: application/json'
head -c 3000000 /dev/zero >large
ends 0 42201 sr /subjects/large/versions --data-binary @large
for node in 1 2 3; do kontiki dev kill $node; done
ends 0 '"error_code":503' sr /subjects
"#,
    );
}

#[test]
fn a_command_is_led_to_its_own_registry_unless_the_user_has_another() {
    with_registry(
        "--nodes 1",
        r#"
unset SCHEMA_REGISTRY_URL
url() { kontiki dev --nodes 1 "$@" -- sh -c 'echo ${SCHEMA_REGISTRY_URL-none}'; }
same "$(SCHEMA_REGISTRY_URL=mine url)" mine
same "$(url --set "schema.registry.url=$KONTIKI_ADMIN_URL")" none
export SCHEMA_REGISTRY_URL=outer KONTIKI_DEV_REGISTRY=outer
ends 0 AVRO kontiki dev --nodes 1 -- sh -c 'curl -sS --noproxy "*" $SCHEMA_REGISTRY_URL/schemas/types'
same "$(url --set schema.registry.listeners=)" none
ends 1 'cannot listen for the schema registry' url --set "schema.registry.listeners=$KONTIKI_ADMIN_URL"
ends 2 'takes http://127.0.0.1:PORT' url --set schema.registry.listeners=8081
"#,
    );
}

#[test]
fn an_outside_registry_may_have_the_topic() {
    with_registry(
        "--nodes 1",
        r#"
kontiki topic create _schemas --partitions 1 --config cleanup.policy=compact
write() { kontiki produce _schemas --key-separator '|' <<<'{"keytype":"CONFIG","subject":null,"magic":0}|{"compatibilityLevel":"'$1'"}'; }
write FULL
await ends 0 FULL sr /config
ends 0 error_code sr /subjects/s/versions -d '{"schema": "\"int\""}'
echo '"int"' >int.avsc
ends 1 'another registry' kontiki schema register s int.avsc --dry-run
write NONE
"#,
    );
}

#[test]
fn the_http_api_shows_subjects_to_those_who_may_describe_them() {
    with_registry(
        "--nodes 1 --secure",
        r#"
admin=-K$KONTIKI_DEV_DATA/secure/curl.conf
ends 0 '"error_code":401' sr /subjects
await register orders-value int "$admin"
await register orders-value long "$admin"
await register a%2Fb.proto int "$admin"
ends 0 '"subjects":[{"name":"orders-value"}],"total":2' v1 'subjects?offset=1' "$admin"
ends 0 '"subjects":[{"name":"a/b.proto"}],"total":1' v1 'subjects?name=PROTO' "$admin"
ends 0 '"schema_type":"AVRO","schema":"\"int\"","references":[]' v1 subjects/a%2Fb.proto/versions/1 "$admin"
ends 0 '"status":404' v1 subjects/orders-value/versions/3 "$admin"
ends 0 '"status":400' v1 subjects/orders-value/versions/1%2Fschema "$admin"

post() { v1 "$1" "$admin" -f -H 'Content-Type: application/json' -d "$2"; }
post users '{"name": "bob", "credential": {"password": "p"}}'
post acls '{"acls": [{"resource_type": "Topic", "resource_name": "orders", "pattern_type": "Literal",
  "principal": "User:bob", "host": "*", "operation": "Describe", "permission": "Allow"}]}'
await ends 0 '"subjects":[{"name":"orders-value"}],"total":1' v1 subjects -u bob:p
ends 0 '"compatibility":"BACKWARD","mode":"READWRITE","versions":[1,2]' v1 subjects/orders-value -u bob:p
ends 0 '"version":2,"id":2' v1 subjects/orders-value/versions/latest -u bob:p
ends 0 '"status":403' v1 subjects/a%2Fb.proto -u bob:p
"#,
    );
}

#[test]
fn status_and_dry_runs_know_a_full_registry() {
    with_registry(
        "--nodes 1 --set schema.registry.max.bytes=100000",
        r#"
printf '{"type": "int", "x": "%092000d"}' 0 >large.avsc
kontiki schema register a large.avsc
await ends 0 schemas-full v1 health
for flag in --dry-run ''; do ends 1 max.bytes=100000 kontiki schema register b large.avsc $flag; done
for flag in '' --permanent; do kontiki schema delete a $flag; done
kontiki schema register b large.avsc
"#,
    );
}

#[test]
fn a_broker_that_cannot_load_the_schemas_is_unhealthy() {
    with_registry(
        "--nodes 1 --set schema.registry.max.bytes=100000",
        r#"
kontiki topic create _schemas --partitions 1 --config cleanup.policy=compact
printf '{"keytype":"SCHEMA","subject":"s","version":1}|{"id":1,"schema":"%0500000d"}' 0 | kontiki produce _schemas --key-separator '|'
kontiki dev stop 1
kontiki dev start 1
await ends 10 schemas-not-loaded kontiki cluster status --output json
"#,
    );
}
