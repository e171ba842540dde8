//! Tests `kontiki chaos --workload mixed`: one seed of random operations and faults, with every replica compared with the
//! model.

use std::net::TcpListener;

use serde_json::Value;

use super::dev::base_port;
use super::harness::kontiki;

#[test]
fn every_replica_serves_what_the_model_says() {
    // Port 8 of each range is that of the cluster that backups are restored into.
    let is_free = |base: u16| {
        [108, 208].iter().all(|offset| TcpListener::bind(("127.0.0.1", base + offset)).is_ok())
    };
    let (ports, base) =
        std::iter::repeat_with(base_port).find(|(_, base)| is_free(*base)).expect("it never ends");
    let out = tempfile::tempdir().expect("a directory");
    // A run always finishes the seed that it has begun.
    let run = kontiki()
        .args(["chaos", "--workload", "mixed", "--seed", "0", "--duration", "1s", "--nodes", "3"])
        .args(["--faults", "kill,restart,pause,cut", "--output", "json"])
        .args(["--base-port", &base.to_string(), "--out"])
        .arg(out.path())
        .output()
        .expect("the built binary starts");
    drop(ports);
    let log = String::from_utf8_lossy(&run.stderr);
    let report: Value = serde_json::from_slice(&run.stdout).unwrap_or_else(|_| panic!("{log}"));
    let read = |name: &str| std::fs::read_to_string(out.path().join(name)).unwrap_or_default();
    assert_eq!(report["verdict"], "clean", "{log}\n{}", read("seed-0/failure.txt"));
    assert_eq!(run.status.code(), Some(0));
    assert!(report["seeds"][0]["replicas_read"].as_u64() >= Some(2), "{report}");
    let history = read("seed-0/history.txt");
    assert!(history.contains("FAULT") && history.contains("at offset"), "{history}");
    assert!(history.contains("SCHEMA POST"), "{history}");
    assert!(read("coverage.txt").contains("never met"));
}
