//! Tests the checks that `kontiki chaos` makes on partly working nodes: writes continue (Progress), and the right node
//! is blamed (Truth). Also tests that a fault without effect makes a run inconclusive.

use std::net::TcpListener;

use serde_json::Value;

use super::dev::base_port;
use super::harness::{Cluster, kontiki};

#[derive(Debug)]
struct Run {
    code: Option<i32>,
    report: Value,
    log: String,
}

impl Run {
    /// Runs `kontiki chaos` under a light load, injecting each fault once. Asserts that `kontiki check` gives the
    /// same report.
    fn of(flags: &str, commands: &[&str]) -> Self {
        let out = tempfile::tempdir().expect("a directory");
        let mut chaos = kontiki();
        chaos.args("chaos --times 1 --workload queue --rate 6 --output json".split(' '));
        chaos.args(flags.split(' ')).args(commands.iter().flat_map(|it| ["--command", it]));
        let run = chaos.arg("--out").arg(out.path()).output().expect("the built binary starts");
        let log = String::from_utf8_lossy(&run.stderr).into_owned();
        let report = serde_json::from_slice(&run.stdout).unwrap_or_else(|_| panic!("{log}"));
        let history = out.path().join("history.jsonl");
        let checked = kontiki().args(["check", "--output", "json"]).arg(history).output();
        assert_eq!(checked.expect("it starts").stdout, run.stdout);
        Self { code: run.status.code(), report, log }
    }

    fn local(flags: &str) -> Self {
        // Of nodes 4 and 5.
        let is_free = |base: u16| {
            [104, 105, 204, 205]
                .iter()
                .all(|it| TcpListener::bind(("127.0.0.1", base + it)).is_ok())
        };
        let (_ports, base) =
            std::iter::repeat_with(base_port).find(|(_, base)| is_free(*base)).expect("endless");
        Self::of(&format!("--base-port {base} {flags}"), &[])
    }

    fn assert(&self, verdict: &str, code: i32, faults: usize) {
        let counted = self.report["availability"]["faults"].as_array().map(Vec::len);
        assert_eq!(
            (self.report["verdict"].as_str(), self.code, counted),
            (Some(verdict), Some(code), Some(faults)),
            "{}",
            self.log
        );
    }

    fn assert_finding(&self, kind: &str, part: &str) {
        let findings = self.report["findings"].as_array().expect("a list");
        let is_it = |it: &Value| it["kind"] == kind && it["text"].to_string().contains(part);
        assert!(findings.iter().any(is_it), "{findings:?}");
    }
}

#[test]
fn writes_go_on_when_the_controller_s_port_is_closed() {
    Run::local("--faults close-port --target controller").assert("clean", 0, 1);
}

#[test]
fn a_leader_without_metadata_or_with_slow_syncs_is_replaced() {
    Run::local("--faults no-metadata,slow-sync --target leader --progress-timeout 1m")
        .assert("clean", 0, 2);
}

#[test]
fn five_nodes_with_tls_and_the_wan_profile_replace_an_unreachable_leader() {
    let cluster = "--nodes 5 --secure --set network.profile=wan --progress-timeout 1m";
    Run::local(&format!("{cluster} --faults refuse-port --target leader")).assert("clean", 0, 1);
}

#[test]
fn without_demotion_the_progress_check_fails() {
    let fault = "--faults cut-replication --target leader --progress-timeout 6s";
    let run = Run::local(&format!("{fault} --set auto.demotion.enable=false"));
    run.assert("violated", 10, 1);
    run.assert_finding("no-progress", "takes no writes");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_fault_that_did_not_happen_or_was_not_undone_is_inconclusive() {
    let mut cluster = Cluster::start().await;
    let flags = format!("--bootstrap {} --node 3 --heal-timeout 3s", cluster.bootstrap().join(","));
    let kill = format!("kill=kill -9 {}", cluster.node(3).pid().as_raw_nonzero());
    for (kill, faults, cause) in [
        ("kill=echo not JSON", 0, "kill of node 3 was not observed"),
        ("kill=false", 0, "`false` failed"),
        (&kill, 1, "kill of node 3 could not be undone"),
    ] {
        let run = Run::of(&format!("{flags} --faults kill"), &[kill, "start=true"]);
        run.assert("unknown", 1, faults);
        run.assert_finding("inconclusive", cause);
    }
}
