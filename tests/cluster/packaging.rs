//! Tests properties of the binary that packages rely on: idle memory, completions and man pages.

use std::fs;

use super::harness::{closed, kontiki};

/// Counts anonymous memory only, because the mapped code of a debug build is several times that of a release. The
/// tables are a fixed allocation of the `base2histogram` crate, made when Raft starts.
#[cfg(target_os = "linux")]
#[tokio::test(flavor = "multi_thread")]
async fn an_idle_node_holds_little_beside_the_histogram_tables() {
    // `base2histogram` fills these tables when Raft starts.
    const TABLES_KIB: u64 = 26 << 10;
    const REST_KIB_MAX: u64 = 25 << 10;
    let mut cluster = super::harness::Cluster::start().await;
    let pid = cluster.node(1).pid().as_raw_nonzero();
    let memory = fs::read_to_string(format!("/proc/{pid}/smaps_rollup")).unwrap();
    let kib = |field: &str| -> u64 {
        let value = memory.lines().find_map(|line| line.strip_prefix(field)).unwrap();
        value.trim_end_matches("kB").trim().parse().unwrap()
    };
    // Where transparent huge pages are always on, they inflate thread stacks and heaps.
    assert!(kib("Anonymous:") - kib("AnonHugePages:") < TABLES_KIB + REST_KIB_MAX, "{memory}");
    cluster.finish();
}

#[test]
fn completions_cover_nested_commands_in_every_shell() {
    for shell in ["bash", "elvish", "fish", "powershell", "zsh"] {
        let output = kontiki().args(["completion", shell]).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        assert!(String::from_utf8_lossy(&output.stdout).contains("replication-factor"), "{shell}");
    }
    assert!(kontiki().args(["completion", "bash"]).stdout(closed()).status().unwrap().success());
}

#[test]
fn man_pages_cover_nested_commands() {
    let directory = tempfile::tempdir().unwrap();
    let pages = directory.path().join("man/man1");
    assert!(kontiki().arg("man").arg(&pages).status().unwrap().success());
    let page = fs::read_to_string(pages.join("kontiki-topic-create.1")).unwrap();
    assert!(page.contains(r"replication\-factor"), "{page}");
    let onto_a_file = kontiki().arg("man").arg(pages.join("kontiki.1")).output().unwrap();
    assert_eq!(onto_a_file.status.code(), Some(1));
}
