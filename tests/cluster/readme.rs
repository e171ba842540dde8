//! Runs the README's commands in order and compares their standard output with what it shows.
//!
//! `make run` starts the test's binary on free ports, and client addresses are mapped to match. `make test` is what runs
//! this test. Every other command goes to `sh`. In shown output, `...` matches any text.

use std::fs;
use std::io::{BufRead, BufReader};
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use regex::Regex;
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

use super::dev::base_port;
use super::harness::{eventually, kontiki};

const DEFAULT_BASE_PORT: u16 = 9091;
/// Read-only commands whose output settles shortly after a kill or a start. All others run once.
const POLLED: [&str; 3] = ["kontiki cluster status", "kontiki explain", "kontiki consume"];

#[derive(Debug)]
struct Step {
    command: String,
    output: String,
}

impl Step {
    fn new(command: &str) -> Self {
        Self { command: command.to_owned(), output: String::new() }
    }

    fn accepts(&self, output: &str) -> bool {
        let parts: Vec<String> = self.output.split("...").map(regex::escape).collect();
        let pattern = Regex::new(&format!("(?s)^{}$", parts.join(".*"))).expect("escaped");
        self.output.is_empty() || pattern.is_match(output)
    }
}

/// The commands of `sh` and `console` blocks. Any other code block would escape the test, so it is an error.
fn steps(markdown: &str) -> Vec<Step> {
    let mut steps = Vec::new();
    let mut language = None;
    for line in markdown.lines() {
        match (language, line.trim_start().strip_prefix("```")) {
            (None, Some(opened)) => language = Some(opened),
            (Some(_), Some(_)) => language = None,
            (None, None) => assert!(!line.starts_with("    "), "use a fenced block: {line}"),
            (Some("sh"), None) => steps.push(Step::new(line)),
            (Some("console"), None) => match line.strip_prefix("$ ") {
                Some(command) => steps.push(Step::new(command)),
                None => steps.last_mut().expect("a command").output.extend([line, "\n"]),
            },
            (Some(other), None) => panic!("cannot run a {other:?} block: {line}"),
        }
    }
    steps
}

/// A reader's terminal, in a directory that looks like a built checkout.
struct Terminal {
    directory: TempDir,
    base_port: u16,
    exports: String,
    cluster: Option<Child>,
}

impl Terminal {
    fn open(base_port: u16) -> Self {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let release = directory.path().join("target/release");
        fs::create_dir_all(&release).expect("writable");
        symlink(env!("CARGO_BIN_EXE_kontiki"), release.join("kontiki")).expect("writable");
        Self { directory, base_port, exports: String::new(), cluster: None }
    }

    fn start_cluster(&mut self) {
        let mut command = kontiki();
        command.args(["dev", "--output", "json", "--base-port", &self.base_port.to_string()]);
        command.current_dir(&self.directory).stdout(Stdio::piped());
        let cluster = self.cluster.insert(command.spawn().expect("the built binary starts"));
        let mut banner = String::new();
        let stdout = cluster.stdout.as_mut().expect("piped");
        BufReader::new(stdout).read_line(&mut banner).expect("readable");
        assert!(banner.contains("nodes"), "the cluster did not start: {banner:?}");
    }

    fn run(&self, step: &Step) -> Result<(), String> {
        let address = |base_port: u16, node: u16| format!("127.0.0.1:{}", base_port + node);
        let script = (1..=3).fold(format!("{}{}", self.exports, step.command), |script, node| {
            script.replace(&address(DEFAULT_BASE_PORT, node), &address(self.base_port, node))
        });
        let output = Command::new("sh")
            .args(["-ec", &script])
            .current_dir(&self.directory)
            .env("KONTIKI_BOOTSTRAP", address(self.base_port, 1))
            .output()
            .expect("sh starts");
        if output.status.success() && step.accepts(&String::from_utf8_lossy(&output.stdout)) {
            return Ok(());
        }
        Err(format!("the README has {step:?}, but the result is {output:?}"))
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        if let Some(cluster) = &mut self.cluster {
            let _ = kill_process(Pid::from_child(cluster), Signal::INT);
            let _ = cluster.wait();
        }
    }
}

#[tokio::test]
async fn every_command_runs_in_order_and_prints_what_is_shown() {
    let readme = Path::new(env!("CARGO_MANIFEST_DIR")).join("README.md");
    let steps = steps(&fs::read_to_string(readme).expect("readable"));
    assert!(steps.iter().any(|step| !step.output.is_empty()), "nothing to compare: {steps:?}");
    let (_held, base_port) = base_port();
    let mut terminal = Terminal::open(base_port);
    for step in &steps {
        match step.command.as_str() {
            "make run" => terminal.start_cluster(),
            "make test" => {}
            export if export.starts_with("export ") => terminal.exports.extend([export, "\n"]),
            query if POLLED.iter().any(|prefix| query.starts_with(prefix)) => {
                eventually(query, || async { terminal.run(step) }).await;
            }
            _ => terminal.run(step).unwrap_or_else(|problem| panic!("{problem}")),
        }
    }
}

#[test]
fn shown_output_must_match_apart_from_ellipses() {
    let steps = steps("```console\n$ status\nhealthy (3)\n...\n$ consume\na\n```\n");
    assert!(steps[0].accepts("healthy (3)\n\nmore\n"));
    assert!(!steps[0].accepts("unhealthy (3)\n\nmore\n"));
    assert!(steps[1].accepts("a\n"));
    assert!(!steps[1].accepts("a\na\n"));
}
