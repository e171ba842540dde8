//! Runs one table of changes through the command line, HTTP, the console's requests and `apply`. Every route must report
//! the same finding. A route may refuse the change for it only where the table says so.

use serde_json::{Value, json};

use self::Route::{Apply, Command, Console, Http};
use crate::applications::scenario;

#[derive(Debug, Clone, Copy, PartialEq)]
enum Route {
    Command,
    Http,
    Console,
    Apply,
}

const ALL: [Route; 4] = [Command, Http, Console, Apply];

#[derive(Default)]
struct Case {
    /// A part of the finding. If it is empty, there must be no finding.
    finding: &'static str,
    /// Shell commands that restore the state before the change. They run as a super user.
    setup: &'static str,
    command: String,
    /// The method, the path with its query, and the body.
    request: (&'static str, String, Value),
    /// The query parameter that the console adds after it has shown the preview.
    console_query: &'static str,
    /// The file of `apply`, and its flags. `None` if a file cannot express the change.
    file: Option<(String, &'static str)>,
    /// A shell command that succeeds once the change is made.
    is_made: &'static str,
    /// The routes that do not make the change.
    stopped: &'static [Route],
}

/// All routes act as `ci`, which has every permission but is no super user.
const PRELUDE: &str = r#"
export PASSWORD=secret
{ grep -v ^sasl "$KONTIKI_COMMAND_CONFIG"; printf 'sasl.%s\n' mechanism=SCRAM-SHA-512 username=ci password=secret; } >ci.properties
ci() { kontiki "$@" --command-config ci.properties; }
send() { curl -sS --fail-with-body --noproxy '*' -u ci:secret -H 'Content-Type: application/json' -X "$1" "$KONTIKI_ADMIN_URL/v1/$2" ${3:+-d "$3"} "${@:4}"; }
console() { send "$1" "$2" "$3" -H 'X-Requested-With: kontiki-console'; }
has() { [[ $(kontiki "${@:2}") == *"$1"* ]]; }
# Expects a finding in the output. JSON escapes its quotes.
reports() { local said; said=$("${@:2}" 2>&1) || true; said=${said//\\/}; if [[ $1 ]]; then [[ $said == *"$1"* ]]; else [[ $said != *warning:* && $said != *'"warnings": ['[!]]* ]]; fi; }
admit() {
  has ci user list || kontiki user create ci --password-stdin <<<secret
  kontiki acl add --user ci --operation all --cluster --topic '*' --group '*'
}
fresh() {
  kontiki topic delete t --if-exists --yes
  kontiki topic create t --partitions 1 "$@"
  kontiki produce t --input json <<<"{\"value\": \"old\", \"timestamp_ms\": $(($(date +%s) - 7200))000}"
}
admit
"#;

/// The ACLs of `ci`, which a file must list if `--prune` is not to touch them.
const OWN_ACLS: &str = r#"{principal: "User:ci", resource_type: topic, resource_name: "*", operations: [all]},
{principal: "User:ci", resource_type: group, resource_name: "*", operations: [all]}"#;
const OWN_CLUSTER_ACL: &str =
    r#"{principal: "User:ci", resource_type: cluster, operations: [all]}"#;

fn run(cases: &[Case]) {
    let mut script = PRELUDE.to_owned();
    for (case, route) in cases.iter().flat_map(|case| ALL.map(|route| (case, route))) {
        let Case { finding, setup, is_made, request: (method, path, body), .. } = case;
        let body = if body.is_null() { String::new() } else { body.to_string() };
        let steps = match (route, &case.file) {
            (Command, _) => format!("reports \"$finding\" ci {}", case.command),
            (Http, _) => format!("reports \"$finding\" send {method} '{path}' '{body}'"),
            (Console, _) => {
                let path = format!(
                    "{path}{}{}",
                    if path.contains('?') { '&' } else { '?' },
                    case.console_query
                );
                format!(
                    "reports \"$finding\" console {method} '{path}&dry_run=true' '{body}'
                     ends 1 '' eval \"$is_made\"
                     console {method} '{path}' '{body}' || true"
                )
            }
            (Apply, Some((file, flags))) => {
                format!("echo '{file}' >file.yaml\nreports \"$finding\" ci apply file.yaml {flags}")
            }
            (Apply, None) => continue,
        };
        let code = u8::from(case.stopped.contains(&route));
        script += &format!(
            "{setup}\nfinding=$(cat <<'END'\n{finding}\nEND\n)\nis_made=$(cat <<'END'\n{is_made}\nEND\n)\n{steps}\n\
             : {route:?}; ends {code} '' eval \"$is_made\"\n"
        );
    }
    scenario("--nodes 1 --secure", &script);
}

/// Adds a Deny ACL of an operation on a topic.
fn acl(
    user: &str,
    operation: &str,
    topic: &str,
    host: &str,
    finding: &'static str,
    stopped: &'static [Route],
) -> Case {
    let principal = format!("User:{user}");
    let binding = json!({
        "principal": principal, "operation": operation, "resource_type": "Topic", "resource_name": topic,
        "pattern_type": "Literal", "host": host, "permission": "Deny",
    });
    let entry = json!({
        "principal": principal, "operations": [operation], "resource_type": "topic", "resource_name": topic,
        "host": host, "permission": "deny",
    });
    Case {
        finding,
        setup: "send DELETE 'acls?permission=Deny&force=true'",
        command: format!(
            "acl add --deny --user '{user}' --operation {operation} --topic '{topic}' --host '{host}'"
        ),
        request: ("POST", "acls".to_owned(), json!({ "acls": [binding] })),
        file: Some((json!({ "acls": [entry] }).to_string(), "")),
        is_made: "has Deny acl list",
        stopped,
        ..Case::default()
    }
}

#[test]
fn new_acls_get_the_same_verdict_on_every_route() {
    run(&[
        acl("shop", "All", "t", "*", "", &[]),
        acl("shop", "Read", "z.*", "*", "* is a wildcard only as a whole literal name", &ALL),
        acl("shop", "ClusterAction", "t", "*", "is not an operation of resource type Topic", &ALL),
        acl("shop", "Read", "t", "localhost", "must be an IP address or a CIDR range", &ALL),
        acl("shop-*", "Read", "t", "*", "names have no prefixes", &ALL),
        acl("shop ", "Read", "t", "*", "has outer spaces", &ALL),
        acl("shop", "Read", "a b", "*", "name one topic in each", &ALL),
        acl("a,b", "Read", "t", "*", "is taken as one name", &[]),
        acl("ci", "Write", "t", "*", "your own user, User:ci, loses Write on topic \"t\"", &[]),
    ]);
}

fn quota(user: &str, rate: &str, finding: &'static str, stopped: &'static [Route]) -> Case {
    let values = json!({ "producer_byte_rate": rate });
    Case {
        finding,
        setup: "echo 'quotas: []' >none.yaml; kontiki apply none.yaml --prune",
        command: format!("quota set --user '{user}' producer_byte_rate={rate}"),
        request: (
            "PATCH",
            "quotas".to_owned(),
            json!({ "entity": { "user": user }, "quotas": values }),
        ),
        file: Some((json!({ "quotas": [{ "user": user, "configs": values }] }).to_string(), "")),
        is_made: "has producer_byte_rate quota list",
        stopped,
        ..Case::default()
    }
}

#[test]
fn quotas_users_and_removed_acls_get_the_same_verdict_on_every_route() {
    let prune = |section: &str, entries: &[&str]| {
        Some((format!("{section}: [{}]", entries.join(", ")), "--prune"))
    };
    let delete = |path: &str| ("DELETE", path.to_owned(), Value::Null);
    run(&[
        quota("shop", "1MB", "", &[]),
        quota("shop", "50", "is in bytes per second", &[]),
        quota("payments-*", "1MB", "limits nobody: users have no prefixes", &ALL),
        quota(
            "<default>",
            "1MB",
            "limits nobody: this is taken as a name; for all, use the default user",
            &ALL,
        ),
        quota("User:shop", "1MB", "give the name without `User:`", &ALL),
        Case {
            finding: "ANONYMOUS is the user of clients that do not authenticate",
            command: "user create ANONYMOUS --password-file <(echo secret)".to_owned(),
            request: (
                "POST",
                "users".to_owned(),
                json!({ "name": "ANONYMOUS", "credential": { "password": "p" } }),
            ),
            file: Some(("users: [{name: ANONYMOUS, password_env: PASSWORD}]".to_owned(), "")),
            is_made: "has ANONYMOUS user list",
            stopped: &ALL,
            ..Case::default()
        },
        Case {
            finding: "the ACLs of shop stay until `kontiki acl remove --user User:shop`: Allow User:shop Read on topic",
            setup: "kontiki user create shop --password-stdin <<<secret; kontiki acl add --user shop --operation read --topic t",
            command: "user delete shop".to_owned(),
            request: delete("users/shop"),
            file: prune("users", &["{name: ci}"]),
            is_made: "! has shop user list",
            ..Case::default()
        },
        Case {
            finding: "ci is your own user, so the deletion would lock you out",
            setup: "admit",
            command: "user delete ci".to_owned(),
            request: delete("users/ci"),
            console_query: "force=true",
            file: prune("users", &[]),
            is_made: "! has ci user list",
            stopped: &[Command, Http, Apply],
        },
        Case {
            finding: "may be the fence of a cluster link",
            setup: "kontiki acl remove --user shop --yes --if-exists; kontiki acl add --user '*' --deny --operation write --topic t",
            command: "acl remove --user '*' --deny --operation write --topic t".to_owned(),
            request: delete("acls?principal=User:*"),
            console_query: "force=true",
            file: prune("acls", &[OWN_ACLS, OWN_CLUSTER_ACL]),
            is_made: "! has Deny acl list",
            stopped: &[Command, Http, Apply],
        },
        Case {
            finding: "your own user, User:ci, loses Alter on the cluster",
            setup: "admit",
            command: "acl remove --user ci --operation all --cluster".to_owned(),
            request: delete("acls?principal=User:ci&resource_type=Cluster"),
            console_query: "force=true",
            file: prune("acls", &[OWN_ACLS]),
            is_made: "! has 'the cluster' acl list",
            stopped: &[Apply],
        },
    ]);
}

#[test]
fn roles_get_the_same_verdict_on_every_route() {
    let create = |members: &str, finding, setup, stopped| Case {
        finding,
        setup,
        command: format!("role create team --member {members}"),
        request: ("POST", "roles".to_owned(), json!({ "name": "team", "members": [members] })),
        file: Some((
            json!({ "roles": [{ "name": "team", "members": [members] }] }).to_string(),
            "",
        )),
        is_made: "has team role list",
        stopped,
        ..Case::default()
    };
    const NO_ROLE: &str = "kontiki role delete team || true";
    run(&[
        create("User:ci", "", NO_ROLE, &[]),
        create("Group:g", "Group:g matches nobody: no broker takes groups from tokens", NO_ROLE, &[]),
        create("Role:other", "a role cannot be a member of another role", NO_ROLE, &ALL),
        Case {
            console_query: "force=true",
            ..create(
                "User:ci",
                "these stored ACLs take effect for the members of role team: Allow Role:team Read",
                "kontiki role delete team || true; kontiki acl add --principal Role:team --operation read --topic t",
                &[Command, Http, Apply],
            )
        },
        Case {
            finding: "your own user, User:ci, loses Alter on the cluster",
            setup: "kontiki role delete team || true; kontiki role create team --template admin --member User:ci --yes
                    kontiki acl remove --user ci --yes --if-exists",
            command: "role remove-member team User:ci".to_owned(),
            request: ("DELETE", "roles/team/members?member=User:ci".to_owned(), Value::Null),
            console_query: "force=true",
            file: Some(("roles: [{name: team, members: []}]".to_owned(), "--prune")),
            is_made: "! has User:ci role list",
            stopped: &[Command, Http, Apply],
        },
    ]);
}

/// Sets a config of a topic that has one record, which is two hours old.
fn config(key: &str, value: &str, finding: &'static str, stopped: &'static [Route]) -> Case {
    let configs = json!({ key: value });
    Case {
        finding,
        setup: "fresh",
        command: format!("topic config t --set {key}={value}"),
        request: ("PATCH", "topics/t".to_owned(), json!({ "configs": configs })),
        file: Some((json!({ "topics": [{ "name": "t", "configs": configs }] }).to_string(), "")),
        console_query: "force=true",
        is_made: "! has 'all default' topic describe t",
        stopped,
    }
}

fn new_topic(key: &str, value: &str, finding: &'static str) -> Case {
    let topic = json!({ "name": "new", "configs": { key: value } });
    Case {
        finding,
        setup: "kontiki topic delete new --if-exists",
        command: format!("topic create new --config {key}={value}"),
        file: Some((json!({ "topics": [topic] }).to_string(), "")),
        request: ("POST", "topics".to_owned(), topic),
        is_made: "has new topic list",
        ..Case::default()
    }
}

#[test]
fn topics_and_configs_get_the_same_verdict_on_every_route() {
    const UNCONFIRMED: &[Route] = &[Command, Http, Apply];
    const BELOW_SEGMENT: &str = "retention.bytes=2MB is below segment.bytes=1GiB";
    const WAY_BACK: &str = "deletion starts 5m (log.retention.check.interval.ms) after the change, or at once if a disk is \
        short of space; to keep the records, run before then: kontiki topic config t --unset retention.ms";
    run(&[
        Case {
            finding: "topic t is in use: ",
            setup: "fresh; kontiki group reset-offsets billing --topic t --to earliest",
            command: "topic delete t".to_owned(),
            request: ("DELETE", "topics/t?warnings=true".to_owned(), Value::Null),
            file: Some(("topics: []".to_owned(), "--prune --accept-loss")),
            is_made: "! has '\"name\":\"t\"' topic list --output json",
            console_query: "force=true",
            stopped: &[Command, Http],
        },
        config("retention.ms", "30d", "", &[]),
        config(
            "retention.ms",
            "30m",
            "retention.ms: 7d -> 30m; retention deletes up to 1 record",
            UNCONFIRMED,
        ),
        Case {
            command: "topic config t --set retention.ms=30m --yes".to_owned(),
            request: (
                "PATCH",
                "topics/t?force=true".to_owned(),
                json!({ "configs": { "retention.ms": "30m" } }),
            ),
            console_query: "",
            ..config("retention.ms", "30m", WAY_BACK, &[Apply])
        },
        config(
            "cleanup.policy",
            "compact",
            "the new policy may delete some of 1 record",
            UNCONFIRMED,
        ),
        config("retention.bytes", "2MB", BELOW_SEGMENT, &[]),
        config("min.insync.replicas", "2", "exceeds the topic's 1 replica", &[]),
        config("log.sync.replicas", "majority", "has no effect: with 1 replica", &[]),
        Case {
            setup: "kontiki topic delete new --if-exists; kontiki broker config --set log.durability=page-cache",
            ..new_topic("log.sync.replicas", "majority", "a write waits for no sync")
        },
        Case {
            setup: "kontiki broker config --set log.sync.replicas=majority; fresh",
            ..config("unclean.leader.election.enable", "true", "if some nodes return late", &[])
        },
        new_topic("retention.bytes", "2MB", BELOW_SEGMENT),
        new_topic("min.insync.replicas", "2", "exceeds the topic's 1 replica"),
        new_topic("retention.ms", "7", "is in milliseconds"),
        new_topic("retention.ms", "7ms", ""),
        Case {
            finding: "log.retention.ms: 7d -> 30m; topic t: retention deletes up to 1 record",
            setup: "kontiki broker config --unset log.retention.ms; fresh",
            command: "broker config --set log.retention.ms=30m".to_owned(),
            request: (
                "PATCH",
                "brokers?warnings=true".to_owned(),
                json!({ "configs": { "log.retention.ms": "30m" } }),
            ),
            console_query: "force=true",
            is_made: "has 30m broker config",
            stopped: &[Command, Http],
            ..Case::default()
        },
    ]);
}

#[test]
fn limits_and_protections_stop_every_route() {
    const LIMITED: &str = "kontiki topic limit --prefix new --max-retention 1d";
    const PROTECTED: &str = "kontiki topic create t --if-not-exists; kontiki topic protect t";
    run(&[
        Case {
            setup: LIMITED,
            stopped: &ALL,
            ..new_topic("retention.ms", "2d", "--max-retention")
        },
        Case {
            setup: PROTECTED,
            ..config("retention.ms", "30m", "is protected by its name", &ALL)
        },
    ]);
}
