//! Tests of `kontiki consume` in groups, with filters and with schemas.

mod groups;
mod records;
mod transactions;

use std::fs;
use std::process::Command;

use crate::harness::{Cluster, kontiki};

async fn start() -> Cluster {
    let quick = [
        ("offsets.topic.num.partitions", "1"),
        ("group.initial.rebalance.delay.ms", "0"),
        ("group.streams.initial.rebalance.delay.ms", "0"),
    ];
    Cluster::start_with(&quick).await
}

/// Builds a `kontiki` command for the cluster from the space-separated arguments in `line`.
fn command(cluster: &Cluster, line: &str) -> Command {
    let mut command = kontiki();
    command.args(line.split(' ')).env("KONTIKI_BOOTSTRAP", cluster.bootstrap().join(","));
    command
}

/// Runs a command with `input` on stdin and asserts its exit code. Returns its stdout and stderr.
fn run(cluster: &Cluster, line: &str, input: &str, code: i32) -> (String, String) {
    let path = cluster.directory().join("input");
    fs::write(&path, input).expect("written");
    let output = command(cluster, line)
        .stdin(fs::File::open(path).expect("opened"))
        .output()
        .expect("started");
    let [out, errors] =
        [output.stdout, output.stderr].map(|it| String::from_utf8_lossy(&it).into_owned());
    assert_eq!(output.status.code(), Some(code), "{line}: {errors}");
    (out, errors)
}

fn printed(cluster: &Cluster, line: &str) -> String {
    run(cluster, line, "", 0).0
}
