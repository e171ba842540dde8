//! Tests Kontiki on a developer's own machine. macOS and WSL2 are imitated according to their documented behaviour.

mod apply_job;
mod dev;
mod file_systems;
mod loopback;

use std::process::Command;

use crate::harness::kontiki;

fn command(line: &str) -> Command {
    let mut command = kontiki();
    command.args(line.split(' '));
    command
}

/// Runs the command, checks its exit code, and returns all that it printed.
#[track_caller]
fn printed(command: &mut Command, code: i32) -> String {
    let output = command.output().expect("the built binary starts");
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert_eq!(output.status.code(), Some(code), "{text}");
    text
}
