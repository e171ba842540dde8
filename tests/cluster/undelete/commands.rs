//! The commands and routes, with bad input and with ACLs.

use crate::applications::scenario;

#[test]
fn an_unknown_ambiguous_or_taken_name_changes_nothing() {
    scenario(
        "--nodes 1",
        r#"
id_of() { kontiki topic list --deleted --output json | grep -o '"topic_id": *"[^"]*' | cut -d'"' -f4 | sed -n "$1p"; }
make() { kontiki topic create "$1" --partitions 1; kontiki produce "$1" <<<"$2"; }
kontiki broker config --yes --set topic.undelete.window.ms=0
make t lost
ends 0 'cannot be undone' kontiki topic delete --yes t
ends 1 'topic.undelete.window.ms is 0' kontiki topic undelete t
ends 1 'cannot be set for one broker' kontiki broker config 1 --set topic.undelete.window.ms=1d
kontiki broker config --set topic.undelete.window.ms=1d
for value in first second; do make t $value; ends 0 'kontiki topic undelete t' kontiki topic delete --yes t; done
make t third
first=$(id_of 1) second=$(id_of 2)
ends 2 'required' kontiki topic undelete
ends 1 "t (--id $second), t (--id $first)" kontiki topic undelete u
ends 1 "choose one with --id. The latest come first: $second" kontiki topic undelete t
ends 1 'choose one with --id' kontiki topic purge t
ends 1 'with --as, or delete that topic with --replace' kontiki topic undelete --id "$first"
ends 1 'invalid topic name' kontiki topic undelete --id "$first" --as 'a b'
ends 0 'would undelete t as u' kontiki topic undelete --id "$first" --as u --dry-run
ends 0 'would purge t' kontiki topic purge t --all --dry-run
ends 0 '"status":404' http POST /v1/deleted-topics/nonsense/undelete '{}'
ends 0 '"status":409' http POST "/v1/deleted-topics/$first/undelete" '{}'
same "$(id_of 1) $(id_of 2) $(values t)" "$first $second third"

ends 0 'undeleted t as u (1 partition)' kontiki topic undelete --id "$first" --as u
ends 0 '"replaced_topic_id": "' http POST "/v1/deleted-topics/$second/undelete?force=true" '{"replace": true}'
same "$(values u) $(values t)" 'first second'
kontiki topic protect t
ends 1 'kontiki topic unprotect t' kontiki topic undelete t --replace
kontiki backup create saved
kontiki restore saved --topic t --as copy
same "$(values copy)" second
kontiki topic unprotect t
kontiki topic undelete t --as v
kontiki topic delete --yes t u v
ends 1 'no deleted topic matches' kontiki topic undelete --since 2099-01-01T00:00:00Z
ends 1 '--as names one topic' kontiki topic undelete --since 1h --as w
kontiki topic undelete --since 1h
same "$(values t) $(values u) $(values v)" 'second first third'
ends 0 'undeleted as v' kontiki metadata log

kontiki topic delete --yes t u
kontiki topic delete --yes v --permanent
ends 1 'kontiki topic purge t --all' kontiki topic delete --yes t --permanent --if-exists
ends 0 'kontiki topic purge t --all' http DELETE '/v1/topics/t?permanent=true'
make t fourth
ends 0 'still keeps 1 deleted topic with the name t' kontiki topic delete --yes t --permanent
kontiki topic purge t --yes
same "$(http DELETE "/v1/deleted-topics/$first?force=true")" ''
make w gone
same "$(http DELETE '/v1/topics/w?permanent=true&force=true')" ''
kontiki bench produce --records 10 >/dev/null
ends 0 '"topics": []' http GET /v1/deleted-topics
"#,
    );
}

#[test]
fn a_user_undeletes_only_what_it_deleted_and_may_read() {
    scenario(
        "--nodes 1 --secure",
        r#"
kontiki broker config --set topic.undelete.window.ms=1d
for user in ada bob; do
  kontiki user create $user --password-stdin <<<"$user-password"
  { grep -v '^sasl' "$KONTIKI_COMMAND_CONFIG"
    echo sasl.mechanism=SCRAM-SHA-256
    echo "sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username=\"$user\" password=\"$user-password\";"
  } >$user.properties
  kontiki acl add --user $user --topic-prefix team. --operation create --operation delete --operation describe
done
as() { KONTIKI_COMMAND_CONFIG=$1.properties kontiki "${@:2}"; }
kontiki topic create team.a
kontiki topic create payroll
kontiki topic delete --yes payroll
as ada topic delete --yes team.a
listed=$(as bob topic list --deleted)
[[ $listed == *team.a*User:ada* && $listed != *payroll* ]]
ends 1 'no deleted topic matches "payroll"' as ada topic purge payroll
ends 1 'needs Read' as ada topic undelete team.a
for user in ada bob; do kontiki acl add --user $user --topic-prefix team. --operation read; done
ends 1 'needs Alter on the cluster' as bob topic undelete team.a
ends 1 'needs Create' as ada topic undelete team.a --as mine
as ada topic undelete team.a --as team.b
kontiki topic undelete payroll
"#,
    );
}

#[test]
fn a_lower_default_retention_considers_deleted_topics() {
    scenario(
        "--nodes 1",
        r#"
kontiki broker config --set topic.undelete.window.ms=1d
kontiki topic create prod.d --partitions 1
kontiki produce prod.d <<<kept
kontiki topic delete --yes prod.d
ends 0 'records of 1 deleted topic' kontiki broker config --set log.retention.ms=2s --dry-run
kontiki topic protect --prefix prod.
ends 1 'lower retention.ms of deleted topic prod.d' kontiki broker config --yes --set log.retention.ms=2s
"#,
    );
}

#[test]
fn a_consumer_that_has_committed_nothing_stops_the_reuse_of_its_topics_name() {
    scenario(
        "--nodes 1",
        r#"
kontiki broker config --set topic.undelete.window.ms=1d
kontiki topic create t --partitions 1
kontiki topic delete --yes t
kontiki topic create t --partitions 1
kontiki consume t --group g >/dev/null 2>&1 &
trap "kill $!" EXIT
until [[ $(kontiki group describe g --output json 2>&1 || true) == *'"t-0"'* ]]; do ((SECONDS < 120)); sleep 0.1; done
ends 1 'group "g" reads another topic with the name t' kontiki topic undelete t --replace
kontiki topic undelete t --as u
"#,
    );
}
