//! Tests of `apply` and `export` on a cluster that two teams share.

use super::scenario;

/// Gives each of the teams `payments` and `payments-eu` a prefix, a user, a topic and a subject. `team` runs a command as
/// the user of the first.
const TWO_TEAMS: &str = r#"
export PASSWORD=long-enough
for name in payments payments-eu; do
  cat >$name-access.yaml <<END
roles: [{name: $name, template: owner, prefix: $name., members: [User:$name.ci]}]
users: [{name: $name.ci, password_env: PASSWORD}]
quotas: [{user: $name.ci, configs: {producer_byte_rate: 10MB}}]
limits: [{prefix: $name., max_partitions: 6}]
END
  cat >$name.yaml <<END
topics: [{name: $name.in, partitions: 2}]
subjects: [{name: $name.in-value, versions: [{type: avro, schema: '"int"'}]}]
END
  kontiki apply $name-access.yaml $name.yaml --prefix $name.
done
sed -E 's/=PLAIN/=SCRAM-SHA-256/; s/plain.Plain/scram.Scram/; s/username=.*/username="payments.ci" password="long-enough";/' \
  "$KONTIKI_COMMAND_CONFIG" >team.properties
team() { KONTIKI_COMMAND_CONFIG=team.properties kontiki "$@"; }
"#;

fn two_teams(script: &str) {
    scenario("--nodes 1 --secure", &format!("{TWO_TEAMS}{script}"));
}

#[test]
fn nothing_outside_the_prefix_changes() {
    two_teams(
        r#"
cat >shared.yaml <<'END'
topics: [name: payments, name: orders]
subjects: [{name: payments-value, versions: [{type: avro, schema: '"int"'}]}]
acls:
  - {principal: Role:payments, resource_type: topic, resource_name: orders, operations: [read]}
  - {principal: User:audit, resource_type: topic, resource_name: '*', operations: [describe]}
  - {principal: User:audit, resource_type: group, resource_name: pay, pattern_type: prefixed, operations: [read]}
  - {principal: User:payments.ci, resource_type: cluster, operations: [describe]}
users: [{name: audit, password_env: PASSWORD}]
roles: [{name: auditors, members: [User:payments.ci]}]
quotas: [{client_id: payments.app, configs: {producer_byte_rate: 1MB}}]
protections: [topic: orders]
limits: [{prefix: pay, max_partitions: 100}]
END
ends 2 'not under --prefix payments.' kontiki apply payments.yaml shared.yaml --prefix payments.
same "$(kontiki apply payments.yaml shared.yaml --prefix payments. 2>&1 | grep -c '^  shared.yaml: line')" 12
ends 2 'subject payments-value, whose topic lacks' kontiki apply shared.yaml --prefix payments-
for prefix in '' 'payments.*' 'payments. '; do ends 2 'invalid value' kontiki apply payments.yaml --prefix "$prefix"; done
ends 2 'also covers names such as payments-eu' kontiki apply payments.yaml --prefix payments --prune
ends 1 '' kontiki topic describe orders
kontiki apply shared.yaml

for name in payments payments-eu; do
  kontiki export --prefix $name. >$name-export.yaml
  ends 0 'No changes.' kontiki apply $name-export.yaml --prefix $name. --prune --check
done
echo 'roles: [{name: payments, members: [User:payments.ci, User:ann]}]' >ann.yaml
ends 0 'outside --prefix: Allow Role:payments Read on topic "orders"' kontiki apply ann.yaml --prefix payments.
kontiki role create payments.oncall --template admin --member User:sre
echo 'roles: [{name: payments.oncall, members: [User:ann]}]' >ann.yaml
ends 1 'All on the cluster; pass --yes' kontiki apply ann.yaml --prefix payments.
echo 'users: [{name: payments, password_env: PASSWORD}]' >bare.yaml
kontiki apply bare.yaml --prefix payments.
kontiki export >all.yaml
kontiki apply all.yaml --prune --check
echo '{topics: [], subjects: [], acls: [], users: [], roles: [], quotas: [], limits: [], protections: []}' >none.yaml
ends 0 'No changes.' kontiki apply none.yaml --prefix payments. --prune --keep-prefix pay
ends 0 'No changes.' kontiki apply none.yaml --prefix payments_ --prune
ends 0 'keeps role payments: ' kontiki apply none.yaml --prefix payments. --prune --accept-loss
ends 0 'No changes.' kontiki apply shared.yaml payments-eu-export.yaml --check
ends 0 'members: User:sre' kontiki role describe payments.oncall
ends 0 'role payments with 1 ACL' kontiki role describe payments
ends 1 '' kontiki topic describe payments.in
"#,
    );
}

#[test]
fn a_teams_user_needs_nothing_on_the_cluster() {
    two_teams(
        r#"
export OUTER="$KONTIKI_BOOTSTRAP" OUTER_CONFIG="$KONTIKI_COMMAND_CONFIG"
kontiki dev --nodes 1 -- bash -ec 'kontiki topic create payments.copy
  kontiki link create old --source "$KONTIKI_BOOTSTRAP" --bootstrap "$OUTER" --command-config "$OUTER_CONFIG"'
await kontiki topic describe payments.copy
kontiki broker config --yes --set log.retention.ms=30d
team export --prefix payments. >export.yaml
for said in 'left out' 'default retention.ms=30d' payments.in-value; do grep "$said" export.yaml; done
ends 0 'No changes.' team apply export.yaml --prefix payments. --prune --check

team produce payments.in <<<one
echo 'topics: [{name: payments.in, partitions: 3, configs: {retention.bytes: 1GB}}, name: payments.out]' >topics.yaml
team apply topics.yaml --prefix payments. --accept-loss --wait-for-brokers 1
echo '{topics: [name: payments.out], subjects: []}' >topics.yaml
same "$(team apply topics.yaml --prefix payments. --prune --accept-loss | grep '^-')" $'- topic payments.in\n- subject payments.in-value'
echo 'subjects: [{name: payments.s, versions: [{type: avro, schema: "{}", references: [{name: a, subject: payments-eu.in-value}]}]}]' >foreign.yaml
ends 1 'subject payments-eu.in-value does not exist, or this user may not describe it' team apply foreign.yaml --prefix payments.
ends 1 'section roles needs Describe on the cluster' team apply payments-access.yaml --prefix payments.
ends 0 'topics that this user may not describe are missing' team export --prefix payments-eu.

# The log has the events in order, so this denial follows any other.
ends 1 '' team topic create last
await grep -q '"denial".*"last"' "$KONTIKI_DEV_DATA/node-1.log"
same "$(grep '"denial"' "$KONTIKI_DEV_DATA/node-1.log" | grep -vc '"last"')" 0
"#,
    );
}

#[test]
fn several_files_are_joined_and_errors_name_their_file() {
    scenario(
        "--nodes 1",
        r#"
mkdir sub
echo '"int"' >sub/v1.avsc
echo 'topics: [name: t.a]' >a.yaml
printf 'topics: [name: t.b]\nsubjects: [{name: money, versions: [file: v1.avsc]}]\n' >sub/b.yaml
other() { printf "\n$1\n" >c.yaml; kontiki apply a.yaml sub/b.yaml c.yaml "${@:2}"; }
ends 2 'c.yaml: line 2: this repeats the entry of line 1 of sub/b.yaml' other 'topics: [name: t.b]'
ends 2 'c.yaml: line 2: a value is blank' other 'topics: '
ends 1 'c.yaml: line 2: topic t.c' other 'topics: [{name: t.c, replication_factor: 3}]'
ends 1 'c.yaml: line 2: subject s' other 'subjects: [{name: s, versions: [{type: avro, schema: x}]}]'
ends 2 'a.yaml: it is given twice' kontiki apply a.yaml a.yaml
echo 'acls: [{principal: User:a, resource_type: group, resource_name: g, operations: [read]}]' | tee d.yaml >e.yaml
ends 2 'e.yaml: line 1: this repeats the entry of line 1 of d.yaml' kontiki apply d.yaml e.yaml
ends 0 '"file":"sub/b.yaml"' kontiki apply a.yaml sub/b.yaml --output json
ends 0 'No changes.' kontiki apply sub/b.yaml a.yaml --prune --check

echo '{"type": "record", "name": "Money", "fields": []}' >money.avsc
echo '{"type": "record", "name": "Order", "fields": [{"name": "sum", "type": "Money"}]}' >order.avsc
other 'subjects: [{name: common, versions: [file: money.avsc]}]'
echo 'subjects: [{name: t.a-value, versions: [{file: order.avsc, references: [{name: Money, subject: common}]}]}]' >c.yaml
kontiki apply c.yaml --prefix t. --prune
kontiki export --prefix t. >export.yaml 2>warnings
same "$(cat warnings)" 'warning: the file refers to subject common, which is not under the prefix; another cluster needs it first'
ends 1 '' grep unchecked export.yaml
ends 0 'No changes.' kontiki apply export.yaml --prefix t. --prune --check
"#,
    );
}

#[test]
fn prune_removes_members_and_rights_but_not_the_callers_way_back() {
    two_teams(
        r#"
roles() { echo "roles: [$1]" >roles.yaml; "${AS:-kontiki}" apply roles.yaml "${@:2}"; }
ends 2 'line 1: invalid member "ann"' roles '{name: r, members: [ann]}'
ends 2 'line 1: a value is blank' roles '{name: r, members: }'
ends 2 'need a prefix' roles '{name: r, template: owner, members: []}'
ends 2 'unknown variant `ownr`' roles '{name: r, template: ownr, members: []}'
ends 2 'the template of role payments' roles '{name: payments, template: admin, members: []}' --prefix payments.
ends 0 'also covers names' roles '{name: r, template: owner, prefix: r, members: []}' --dry-run

viewer='{name: payments, template: viewer, prefix: payments., members: [User:payments.ci]}'
ends 0 'the file lacks the ACL Allow Role:payments All' roles "$viewer" --prefix payments.
ends 0 '- ACL Allow Role:payments All on topic' roles "$viewer" --prefix payments. --prune
ends 1 '' team topic create payments.new

kontiki acl add --principal Role:ops --operation all --cluster
ops='{name: ops, members: [User:payments.ci, User:payments-eu.ci]}'
ends 1 'stored ACLs take effect for the members of role ops' roles "$ops"
roles "$ops" --yes
AS=team ends 0 'keeps User:payments.ci in role ops' roles '{name: ops, members: []}' --prune
same "$(team role list | tail -n +2 | xargs)" 'ops 1 User:payments.ci'
AS=team ends 0 'keeps role ops' roles '' --prune
# Another role takes over in the same run.
AS=team ends 0 '- role ops' roles '{name: admins, template: admin, members: [User:payments.ci]}' --prune
team role describe admins

echo '{roles: [], users: [], quotas: []}' >none.yaml
kontiki apply payments-eu-access.yaml
kontiki apply none.yaml --prefix payments-eu. --prune 2>warnings
ends 1 '' grep 'stay' warnings
"#,
    );
}

#[test]
fn limits_are_eased_before_the_topics_change_and_tightened_afterwards() {
    scenario(
        "--nodes 1",
        r#"
apply() { printf 'limits: [%s]\ntopics: [%s]\n' "$1" "$2" >file.yaml; kontiki apply file.yaml "${@:3}"; }
ends 2 'line 1: "30" is not a period' apply '{prefix: t., max_retention: 30}' ''
ends 2 'give max_partitions' apply 'prefix: t.' ''
ends 2 'without `*`' apply '{prefix: t.*, max_partitions: 1}' ''
ends 0 'breaks a limit that is set afterwards' apply '{prefix: t., max_partitions: 4, max_retention: 30d}' '{name: t.old, configs: {retention.ms: -1}}'
kontiki export >export.yaml
kontiki dev --nodes 1 --apply export.yaml -- kontiki export | diff export.yaml -

grown='{name: t.old, partitions: 3, configs: {retention.ms: -1}}, {name: t.new, partitions: 2, configs: {retention.ms: 60d}}'
ends 1 'to 5 partitions, over its limit of 4' apply '{prefix: t., max_retention: 60d}' "$grown"
ends 1 'over the limit of 40d' apply '{prefix: t., max_partitions: 5, max_retention: 40d}' "$grown"
ends 1 '' kontiki topic describe t.new
ends 1 'topics are pruned last' apply '{prefix: t., max_partitions: 4}' '{name: t.a, partitions: 2}, {name: t.b, partitions: 2}' --prune --dry-run
# The controller decides the topics together, also those that do not fit into one batch.
ends 1 't_a collides' apply '' '{name: t.a}, {name: t_a, partitions: 2000}' --dry-run
ends 0 'max_partitions: 4 -> 5' apply '{prefix: t., max_partitions: 5, max_retention: 60d}' "$grown"
kontiki apply file.yaml --prune --check

ends 0 'keeps a limit that the file lacks' apply '{prefix: t., max_partitions: 5}' "$grown" --check
ends 0 'max_retention: 60d -> none' apply '{prefix: t., max_partitions: 5}' "$grown" --prune
echo "topics: [$grown]" >topics.yaml
ends 0 'No changes.' kontiki apply topics.yaml --prune
ends 0 '- limits of prefix t.' apply '' "$grown" --prune
same "$(kontiki topic limits --output json)" '[]'
"#,
    );
}
