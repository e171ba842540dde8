//! Tests `kontiki dev` beside other programs, and in the environment of a test suite.

use std::net::TcpListener;

use super::{command, printed};
use crate::dev::base_port;

#[test]
fn a_port_is_taken_if_another_server_has_it_on_any_address() {
    let (_held, base) = base_port();
    let _kafka = TcpListener::bind(("127.0.0.2", base + 1)).expect("the port is reserved");
    let text = printed(&mut command(&format!("dev --nodes 1 --base-port {base} -- true")), 1);
    assert!(text.contains(&format!("in use: port {}", base + 1)), "{text}");
}

#[test]
fn a_variable_that_a_server_would_read_is_named() {
    let mut dev = command("dev --nodes 1 --set num.partitions=2 -- true");
    for name in [
        "KAFKA_AUTO_CREATE_TOPICS_ENABLE",
        "KAFKA_NUM_PARTITIONS",
        "KAFKA_BOOTSTRAP_SERVERS",
        "KAFKA_HOME",
    ] {
        dev.env(name, "false");
    }
    assert_eq!(
        printed(&mut dev, 0),
        "warning: `kontiki dev` ignores the variable KAFKA_AUTO_CREATE_TOPICS_ENABLE; use --set auto.create.topics.enable=VALUE\n"
    );
}

#[test]
fn a_cluster_starts_and_is_found_in_a_long_temporary_directory() {
    let root = tempfile::tempdir().expect("a temporary directory");
    let long = root.path().join("a".repeat(120));
    std::fs::create_dir(&long).expect("it is new");
    let mut dev = command("dev --nodes 1 --");
    let program = dev.get_program().to_owned();
    dev.arg(program)
        .args(["dev", "fault", "lose-ack"])
        .env("TMPDIR", long)
        .env_remove("XDG_RUNTIME_DIR");
    assert!(printed(&mut dev, 0).contains("lose-ack"));
}

#[test]
fn a_command_raises_its_limit_of_open_files() {
    let script = r#"ulimit -Sn 32 && "$0" bench produce --sync --producers 40 --records 40"#;
    let mut dev = command("dev --nodes 1 -- sh -ec");
    let program = dev.get_program().to_owned();
    printed(dev.arg(script).arg(program), 0);
}

#[test]
fn a_cluster_is_found_from_a_shell_with_another_temporary_directory() {
    let root = tempfile::tempdir_in("/tmp").expect("a temporary directory");
    let [long, short] = ["a".repeat(90), "b".to_owned()].map(|name| root.path().join(name));
    [&long, &short].map(std::fs::create_dir).into_iter().for_each(|it| it.expect("it is new"));
    for (own, other) in [(&long, &short), (&short, &long)] {
        let script = r#"export TMPDIR=$1; "$0" dev status; "$0" dev fault lose-ack"#;
        let mut dev = command("dev --nodes 1 -- sh -ec");
        let program = dev.get_program().to_owned();
        dev.arg(script).arg(program).arg(other).env("TMPDIR", own).env_remove("XDG_RUNTIME_DIR");
        assert!(printed(&mut dev, 0).contains("lose-ack"));
    }
}

#[test]
#[cfg(target_os = "linux")]
fn pause_returns_when_all_threads_of_the_node_have_stopped() {
    crate::applications::scenario(
        "--nodes 1",
        r#"
pid=$(kontiki dev status --output json | grep -o '"pid":[0-9]*' | cut -d: -f2)
for _ in $(seq 20); do
  kontiki dev pause 1
  same "$(grep -h ^State /proc/$pid/task/*/status | cut -f2 | sort -u)" 'T (stopped)'
  kontiki dev resume 1
done
"#,
    );
}
