//! Tests of `kontiki apply` and `kontiki export`.

mod teams;

use super::scenario;

#[test]
fn the_manuals_file_converges_and_its_export_makes_the_same_cluster() {
    scenario(
        "--nodes 1 --secure",
        r#"
sed -n '/^```yaml/,/^```$/p' "$SOURCES/docs/apply.md" | sed '1d; /^```/,$d' >cluster.yaml
ends 1 'PASSWORD_SHOP is not set' kontiki apply cluster.yaml
ends 10 '+ topic orders' kontiki apply cluster.yaml --check
export PASSWORD_SHOP='pl4nted password'
same "$(kontiki apply cluster.yaml)" "$(sed -n '/^+ topic orders/,/^Applied/p' "$SOURCES/docs/apply.md")"
ends 0 'No changes.' kontiki apply cluster.yaml --check
for name in null 1.10 no; do kontiki topic create $name --config cleanup.policy=compact,delete; done
kontiki acl add --user 'a: b #c' --operation describe --cluster --group '*'
kontiki export >first.yaml
kontiki export --output json >first.json
ends 1 '' grep pl4nted first.yaml first.json
kontiki dev --nodes 1 --secure --apply first.yaml -- kontiki export | diff first.yaml -
kontiki apply first.json --check --prune
ends 0 '~ user shop' kontiki apply cluster.yaml --update-passwords
echo '{acls: [], quotas: [], users: []}' >none.yaml
ends 0 'No changes.' kontiki apply none.yaml
ends 0 '- user shop' kontiki apply none.yaml --prune
same "$(kontiki acl list --output json)$(kontiki quota list --output json)" '[][]'
kontiki topic describe orders
"#,
    );
}

#[test]
fn a_bad_file_changes_nothing_and_records_go_only_by_flag() {
    scenario(
        "--nodes 1",
        r#"
apply() { printf 'topics:\n  - name: new\n  - %s\n' "$1" >file.yaml; kontiki apply file.yaml "${@:2}"; }
kontiki topic create t --partitions 2 --config retention.ms=-1
kontiki produce t --input json <<<'{"value": "old", "timestamp_ms": 5}'
for said in 'line 3' 'did you mean partitions?'; do ends 2 "$said" apply '{name: t, partitons: 2}'; done
for said in 'line 3' retention.ms; do ends 2 "$said" apply '{name: t, configs: {retension.ms: 1}}'; done
ends 2 'repeats the entry of line 2' apply 'name: new'
ends 2 'line 3' apply '{name: t, configs: {retention.ms: 1d, retention.ms: 2d}}'
ends 1 'line 3: topic z' apply '{name: z, replication_factor: 3}'
ends 2 'line 3: a value is blank' apply '{name: t, partitions: }'
kontiki topic create _keyed --config cleanup.policy=compact --config min.compaction.lag.ms=30d
kontiki produce _keyed --key k <<<a
ends 1 --accept-loss apply '{name: _keyed, configs: {min.compaction.lag.ms: 0}}'
ends 1 'cannot shrink' apply '{name: t, partitions: 1}'
ends 1 'up to 1 record; pass --accept-loss' apply '{name: t, configs: {retention.ms: 3d}}'
for rest in t other; do ends 1 --accept-loss apply "name: $rest" --prune; done
ends 1 '' kontiki topic describe new
ends 0 'keeps retention.ms' apply '{name: t, partitions: 3}'
kontiki apply file.yaml --check
same "$(values t)" old
kontiki topic create empty
ends 1 'topic empty: this deletes' apply '{name: t, configs: {retention.ms: -1}}' --prune
ends 0 '- topic t' apply 'name: other' --prune --accept-loss
ends 1 '' kontiki topic describe t
"#,
    );
}

#[test]
fn generated_and_hand_written_spellings_are_read_or_refused() {
    scenario(
        "--nodes 1",
        r#"
apply() { printf -- "$1" >file; kontiki apply file; }
topic() { apply "topics:\n  - name: $1\n"; }
ends 2 'line 2' topic '!ENV ORDERS'
ends 2 'whole number' topic 'a\n    configs: {retention.ms: 1.000}'
ends 2 'whole number' topic 'a\n    configs: {retention.ms: 1.5e0}'
ends 2 'line 3: expected a whole number' topic 'a\n    partitions: 1.000'
ends 2 'expected a single value' topic 'a\n    configs: {retention.ms: [1, 2]}'
ends 2 'expected a list' apply 'topics: a'
for said in 'line 2' 'must start with x-'; do ends 2 "$said" apply 'topics: []\ndefaults: {}'; done
ends 2 'line 3: this repeats the entry of line 1' apply 'topics: [{name: a}]\n---\ntopics: [{name: a}]'
ends 2 'topics[1].name must be a string' apply '{"topics": [{"name": "a"}, {"name": 7}]}'
ends 2 'quotas[0].user must be a string' apply '{"quotas": [{"user": true, "configs": {}}]}'
ends 1 '' kontiki topic describe a

apply '---
x-defaults: &defaults
  partitions: "3"
  configs:
    cleanup.policy: [compact, delete]
    retention.ms: 6.048e+08
    segment.ms: "86400000.0"
    max.compaction.lag.ms: 9223372036854776000
    min.cleanable.dirty.ratio: 0.25
topics:
  - <<: *defaults
    name: a
---
topics:
  - name: 007
---
'
ends 0 'No changes' apply '{"topics": [{"name": "007"}, {"name": "a", "partitions": 3.0, "configs": {
  "cleanup.policy": "compact,delete", "retention.ms": "7d", "segment.ms": 86400000,
  "max.compaction.lag.ms": 9223372036854775807, "min.cleanable.dirty.ratio": 0.25}}]}'
"#,
    );
}

#[test]
fn exported_text_keeps_marks_and_control_characters() {
    scenario(
        "--nodes 1",
        r#"
printf '// a\xe2\x80\x8f\xe2\x80\xa8\xc2\x85\tb\r\nsyntax = "proto3"; message M {}\n' >m.proto
printf '{"type": "enum", "name": "E", "symbols": ["A"], "doc": "\xd7\x90\xe2\x80\x8f\xe2\x80\xa8\xc2\x85\x7f"}' >e.avsc
kontiki schema register m m.proto
kontiki schema register e e.avsc
kontiki schema get e >got.avsc
grep -q $'\xd7\x90\xe2\x80\x8f' got.avsc
kontiki schema check e got.avsc
for id in '\xe2\x80\x8e' '\xe2\x80\xa8' '\xe2\x80\xae' '\xef\xbb\xbf' '\xc2\xa0'; do
  kontiki quota set --yes --client-id "$(printf "a$id")" producer_byte_rate=1MB
done
kontiki export >cluster.yaml
kontiki apply cluster.yaml --prune --check
"#,
    );
}
