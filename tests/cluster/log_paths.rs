//! Tests the errors of the `kontiki log` commands for a path that they cannot use.

use std::path::Path;

use super::harness::{Ports, kontiki};

fn refusal(verb: &str, path: &Path) -> String {
    let ports = Ports::reserve();
    let unused = format!("127.0.0.1:{}", ports.port(0));
    let output = kontiki().args(["log", verb, "--bootstrap", &unused]).arg(path).output();
    let output = output.expect("the built binary starts");
    assert_eq!(output.status.code(), Some(1), "{verb}: {output:?}");
    String::from_utf8_lossy(&output.stderr).into_owned()
}

#[test]
fn a_missing_path_is_reported_as_missing() {
    let logs = tempfile::tempdir().expect("a temporary directory");
    for verb in ["dump", "stats", "verify", "import"] {
        let partition = refusal(verb, &logs.path().join("greetings-5"));
        assert!(partition.contains("greetings-5 does not exist"), "{verb}: {partition}");
        assert!(partition.contains("after its first record"), "{verb}: {partition}");
        let other = refusal(verb, &logs.path().join("typo"));
        assert!(other.ends_with("typo does not exist\n"), "{verb}: {other}");
    }
}
