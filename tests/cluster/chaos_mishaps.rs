//! Tests `kontiki chaos` with the faults that make one node's disk old, incomplete, wrong or
//! duplicated.

use serde_json::Value;

use super::dev::base_port;
use super::harness::kontiki;

/// Runs `kontiki chaos`, injecting each of `faults` once. Returns the exit code and the JSON
/// report.
fn chaos(faults: &str, flags: &[&str]) -> (Option<i32>, Value) {
    let out = tempfile::tempdir().expect("a directory");
    let (_ports, base) = base_port();
    let run = kontiki()
        .args(["chaos", "--times", "1", "--seed", "1", "--rate", "60", "--workload", "queue"])
        .args(["--output", "json", "--faults", faults, "--base-port", &base.to_string()])
        .args(flags)
        .arg("--out")
        .arg(out.path())
        .output()
        .expect("the built binary starts");
    println!("{}", String::from_utf8_lossy(&run.stderr));
    (run.status.code(), serde_json::from_slice(&run.stdout).expect("a report"))
}

#[test]
fn the_cluster_heals_after_each_of_them() {
    let faults = ["restore-old-copy-kill-all", "lose-file", "wrong-checkpoint", "clone-node"];
    let (code, report) = chaos(&faults.join(","), &[]);
    assert_eq!((code, &report["verdict"]), (Some(0), &"clean".into()), "{}", report["anomalies"]);
    let reported = report["availability"]["faults"].as_array().expect("a list");
    assert_eq!(reported.iter().map(|fault| fault["name"].clone()).collect::<Vec<_>>(), faults);
}

#[test]
fn a_node_that_does_not_heal_in_time_is_a_violation() {
    // This seed starts the node later than that.
    let (code, report) = chaos("lose-file", &["--heal-timeout", "1s"]);
    assert_eq!((code, &report["verdict"]), (Some(10), &"violated".into()));
    assert!(report["anomalies"].to_string().contains("did not heal"), "{}", report["anomalies"]);
}
