//! Runs the README's commands in order and compares their standard output with what it shows.
//!
//! `make run` starts the test's binary, and `make test` is left out. Every other command goes to `sh`, with
//! the README's ports replaced by free ones. In shown output, `...` matches any text, and runs of spaces count as one.

use std::fs;
use std::io::{BufRead, BufReader};
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use regex::{Captures, Regex};
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

use super::dev::base_port;
use super::harness::{eventually, kontiki};

/// The README's base ports: that of `make run`, and that of the servers started by hand.
const SHOWN_BASE_PORTS: [u16; 2] = [9091, 8091];
/// The read-only commands that are retried, because their output settles shortly after a kill or a start. All others
/// run once.
const POLLED: [&str; 3] = ["kontiki cluster status", "kontiki explain", "kontiki consume"];

#[derive(Debug)]
pub(crate) struct Step {
    pub(crate) command: String,
    pub(crate) output: String,
}

impl Step {
    fn new(command: &str) -> Self {
        Self { command: command.to_owned(), output: String::new() }
    }

    pub(crate) fn accepts(&self, output: &str) -> bool {
        let spaces = Regex::new(" +").expect("valid");
        let shown = spaces.replace_all(self.output.trim_end(), " ");
        let output = spaces.replace_all(output.trim_end(), " ");
        let parts: Vec<String> = shown.split("...").map(regex::escape).collect();
        let pattern = Regex::new(&format!("(?s)^{}$", parts.join(".*"))).expect("escaped");
        self.output.is_empty() || pattern.is_match(&output)
    }
}

/// Extracts the commands of the `sh` and `console` blocks. Panics on any other code block, which would go untested.
pub(crate) fn steps(markdown: &str) -> Vec<Step> {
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

/// Replaces the loopback ports in the README's `text` with the test's own. The README shows two clusters; each port
/// keeps its distance from its cluster's base port, which is replaced by the entry in `base_ports`.
fn with_ports(text: &str, base_ports: [u16; 2]) -> String {
    let address = Regex::new(r"127\.0\.0\.1:([0-9]+)").expect("valid");
    let moved = address.replace_all(text, |found: &Captures<'_>| {
        let port: u16 = found[1].parse().expect("a port");
        let mut clusters = SHOWN_BASE_PORTS.into_iter().zip(base_ports);
        let (shown, own) = clusters.find(|(shown, _)| *shown <= port).expect("a cluster's port");
        format!("127.0.0.1:{}", port - shown + own)
    });
    moved.into_owned()
}

/// Simulates the terminal of a README reader, in a directory that looks like a built checkout.
struct Terminal {
    directory: TempDir,
    exports: String,
    cluster: Option<Child>,
    /// The background processes, started by commands that end in `&`.
    jobs: Vec<Child>,
}

impl Terminal {
    fn open() -> Self {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let release = directory.path().join("target/release");
        fs::create_dir_all(&release).expect("writable");
        symlink(kontiki().get_program(), release.join("kontiki")).expect("writable");
        Self { directory, exports: String::new(), cluster: None, jobs: Vec::new() }
    }

    fn start_cluster(&mut self, base_port: u16) {
        let mut command = kontiki();
        command.args(["dev", "--output", "json", "--base-port", &base_port.to_string()]);
        command.current_dir(&self.directory).stdout(Stdio::piped());
        let cluster = self.cluster.insert(command.spawn().expect("the built binary starts"));
        let mut banner = String::new();
        let stdout = cluster.stdout.as_mut().expect("piped");
        BufReader::new(stdout).read_line(&mut banner).expect("readable");
        assert!(banner.contains("nodes"), "the cluster did not start: {banner:?}");
    }

    /// Builds the shell for one README command. It inherits only `PATH`, so the README must export whatever else it
    /// needs.
    fn shell(&self, command: &str) -> Command {
        let mut shell = Command::new("sh");
        shell.arg("-ec").arg(format!("{}{command}", self.exports));
        shell.env_clear().env("PATH", std::env::var_os("PATH").expect("set"));
        shell.current_dir(&self.directory).stdin(Stdio::null());
        shell
    }

    fn start_job(&mut self, command: &str) {
        let mut shell = self.shell(&format!("exec {command}"));
        self.jobs.push(shell.spawn().expect("sh starts"));
    }

    fn stop_jobs(&mut self) {
        for job in &self.jobs {
            kill_process(Pid::from_child(job), Signal::TERM).expect("our child");
        }
        while let Some(mut job) = self.jobs.pop() {
            assert!(job.wait().expect("our child").success(), "a server failed");
        }
    }

    fn run(&self, step: &Step) -> Result<(), String> {
        let output = self.shell(&step.command).output().expect("sh starts");
        if output.status.success() && step.accepts(&String::from_utf8_lossy(&output.stdout)) {
            return Ok(());
        }
        Err(format!("the README has {step:?}, but the result is {output:?}"))
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        for child in self.cluster.iter_mut().chain(&mut self.jobs) {
            let _ = kill_process(Pid::from_child(child), Signal::INT);
            let _ = child.wait();
        }
    }
}

#[tokio::test]
async fn every_command_runs_in_order_and_prints_what_is_shown() {
    let readme = Path::new(env!("CARGO_MANIFEST_DIR")).join("README.md");
    let (_dev_held, dev_port) = base_port();
    let (_servers_held, servers_port) = base_port();
    let readme = fs::read_to_string(readme).expect("readable");
    let steps = steps(&with_ports(&readme, [dev_port, servers_port]));
    assert!(steps.iter().any(|step| !step.output.is_empty()), "nothing to compare: {steps:?}");
    let mut terminal = Terminal::open();
    for step in &steps {
        match step.command.as_str() {
            "make run" => terminal.start_cluster(dev_port),
            "make test" => {}
            "kill %1 %2 %3" => terminal.stop_jobs(),
            job if job.ends_with('&') => terminal.start_job(job.trim_end_matches('&')),
            export if export.starts_with("export ") => terminal.exports.extend([export, "\n"]),
            query if POLLED.iter().any(|prefix| query.starts_with(prefix)) => {
                eventually(query, || async { terminal.run(step) }).await;
            }
            chaos if chaos.starts_with("kontiki chaos") => {
                let (_held, port) = base_port();
                let command = format!("{chaos} --base-port {port}");
                let step = Step { command, output: step.output.clone() };
                terminal.run(&step).unwrap_or_else(|problem| panic!("{problem}"));
            }
            _ => terminal.run(step).unwrap_or_else(|problem| panic!("{problem}")),
        }
    }
}

#[test]
fn ports_move_with_their_cluster() {
    let moved = with_ports("127.0.0.1:9292,1@127.0.0.1:8192", [20_000, 30_000]);
    assert_eq!(moved, "127.0.0.1:20201,1@127.0.0.1:30101");
}

#[test]
fn shown_output_must_match_apart_from_ellipses() {
    let steps = steps("```console\n$ status\nhealthy (3)\n...\n$ consume\na\n```\n");
    assert!(steps[0].accepts("healthy (3)\n\nmore\n"));
    assert!(!steps[0].accepts("unhealthy (3)\n\nmore\n"));
    assert!(steps[1].accepts("a\n"));
    assert!(!steps[1].accepts("a\na\n"));
}
