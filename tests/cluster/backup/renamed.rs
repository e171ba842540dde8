//! Tests `kontiki restore --as`, which restores a topic beside its original.

use crate::applications::scenario;

#[test]
fn a_copy_is_restored_beside_its_original() {
    scenario(
        "--nodes 1",
        r#"
restore() { kontiki restore bk "$@"; }
id() { kontiki topic describe $1 --output json | grep -o '"topic_id":"[^"]*"'; }
kontiki topic create orders --partitions 1 --config retention.ms=30d
kontiki topic create other --partitions 1
seq 3 | kontiki produce orders
same "$(kontiki consume orders --group billing --count 1)" 1
kontiki backup create bk
kontiki topic trim orders --to end
kontiki produce orders <<<new
kontiki produce other <<<foreign
state() { kontiki export; kontiki group describe billing --output json | sed -E 's/"(age|loss_in)_ms":[0-9]+//g'; }
before=$(state)

ends 1 'still exist: orders; restore a copy beside one with --topic TOPIC --as NAME' restore --topic orders
ends 1 'did you mean orders?' restore --topic oders --as copy
ends 1 'it has orders, other' restore --topic payments --as copy
ends 1 'choose it with --topic from orders, other' restore --topic 'o*' --as copy
ends 1 'choose it with --topic from orders, other' restore --as copy
ends 1 'own name' restore --topic orders --as orders
for taken in other 'other --resume'; do ends 1 'another name with --as' restore --topic orders --as $taken; done
for name in _schemas __consumer_offsets; do ends 1 reserved restore --topic orders --as $name; done
for name in '' 'a b'; do ends 1 INVALID_TOPIC restore --topic orders --as "$name"; done
for said in 'copy (copy of orders)' 'groups read orders: "billing"' 'would restore'; do
  ends 0 "$said" restore --topic orders --as copy --dry-run
done
ends 1 'retention.ms=-1: copy' restore --topic orders --as copy --config retention.ms=1 --dry-run
ends 1 'retention.bytes=-1: copy' restore --topic orders --as copy --config retention.bytes=1 --dry-run
same "$(state)" "$before"

ends 0 '"original":"orders"' restore --topic orders --as copy --output json
same "$(values copy) $(values orders)" '1 2 3 new'
[[ $(id copy) != "$(id orders)" && $(kontiki group describe billing) != *copy* ]]
ends 0 30d kontiki topic config copy
ends 1 --resume restore --topic orders --as copy
ends 0 'B  resume' restore --topic orders --as copy --resume

# An interrupted restore leaves the beginning of the records.
seq 4 6 | kontiki produce copy
kontiki backup create bk
restore --generation 1 --topic orders --as half
restore --topic copy --as half --resume
same "$(values half)" '1 2 3 4 5 6'
"#,
    );
}

#[test]
fn a_restore_into_its_own_cluster_warns_only_of_acls_that_matter() {
    scenario(
        "--nodes 1 --secure",
        r#"
restore() { kontiki restore bk --topic t --dry-run "$@"; }
kontiki topic create t --partitions 1
kontiki acl add --user shop --operation read --topic t
kontiki backup create bk
ends 0 'copy matches other ACLs than t' restore --as copy
kontiki topic delete --yes t
[[ $(restore 2>&1) != *warning* ]]
kontiki acl remove --user shop --yes
ends 0 'has 1 ACL for these topics that the cluster lacks' restore
"#,
    );
}
