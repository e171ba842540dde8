//! One node with its own ports, properties file, variables and empty working directory.

use std::fs::{self, File};
use std::io::Write;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use tempfile::TempDir;

use crate::harness::{Ports, eventually, kontiki, request};

/// The ports that the test configurations name. Each is replaced by a reserved free port.
pub(super) const PORTS: [u16; 6] = [9090, 9091, 9092, 9093, 19092, ADMIN];
const ADMIN: u16 = 9292;

pub(crate) struct Machine {
    root: TempDir,
    ports: Ports,
    pub(crate) variables: Vec<(String, String)>,
    child: Option<Child>,
}

impl Machine {
    pub(crate) fn new() -> Self {
        let root = tempfile::tempdir().expect("a directory");
        fs::create_dir(root.path().join("cwd")).expect("created");
        Self { root, ports: Ports::reserve(), variables: Vec::new(), child: None }
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.root.path().join(name)
    }

    pub(crate) fn write(&self, name: &str, content: impl AsRef<[u8]>) {
        let path = self.path(name);
        fs::create_dir_all(path.parent().expect("below the root")).expect("created");
        fs::write(path, content).expect("written");
    }

    fn port(&self, named: u16) -> u16 {
        self.ports.port((0..).zip(PORTS).find(|it| it.1 == named).expect("one of PORTS").0)
    }

    pub(crate) fn address(&self, named: u16) -> String {
        format!("127.0.0.1:{}", self.port(named))
    }

    /// Writes `server.properties` for a single node, with the additional space-separated
    /// `settings`.
    pub(super) fn configure(&self, settings: &str) {
        let (client, peer) = (self.address(9092), self.address(9093));
        let text = format!("node.id=1 listeners={client} peer.listener={peer} {settings}");
        self.write("server.properties", text.replace(' ', "\n"));
    }

    fn command(&self, arguments: &str) -> Command {
        let mut command = kontiki();
        command.args(arguments.split(' ')).current_dir(self.path("cwd")).stdin(Stdio::piped());
        command.env_clear().envs(self.variables.iter().cloned());
        command.env("KONTIKI_BOOTSTRAP", self.address(9092));
        command.env("KONTIKI_ADMIN_LISTENER", self.address(ADMIN));
        command
    }

    /// The exit code, standard output and standard error of a command.
    pub(super) fn run(&self, arguments: &str, input: &str) -> (i32, String, String) {
        let mut command = self.command(arguments);
        let mut child =
            command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("runs");
        child.stdin.take().expect("piped").write_all(input.as_bytes()).expect("written");
        let output = child.wait_with_output().expect("it ends");
        let text = |bytes| String::from_utf8(bytes).expect("UTF-8");
        (output.status.code().expect("no signal"), text(output.stdout), text(output.stderr))
    }

    /// The output of a command that must succeed.
    pub(super) fn ok(&self, arguments: &str, input: &str) -> String {
        let (code, out, error) = self.run(arguments, input);
        assert_eq!(code, 0, "{arguments}: {out}{error}");
        out
    }

    pub(super) fn json(&self, arguments: &str) -> Value {
        serde_json::from_str(&self.ok(&format!("{arguments} --output json"), "")).expect("JSON")
    }

    pub(super) fn launch(&mut self) {
        let log = File::create(self.path("log")).expect("created");
        let mut command = self.command("server ../server.properties --exit-with-parent");
        self.child = Some(command.stdout(Stdio::null()).stderr(log).spawn().expect("it starts"));
    }

    /// Waits until the node is ready or has exited. Returns the exit code, or `None` if the node is
    /// ready.
    pub(super) async fn settle(&mut self) -> Option<i32> {
        let port = self.port(ADMIN);
        let child = self.child.as_mut().expect("launched");
        let mut ask = || match child.try_wait().expect("our own child") {
            Some(status) => Ok(Some(status.code().expect("no signal"))),
            None => request(port, "GET", "/readyz", None)
                .and_then(|it| if it.status == 200 { Ok(None) } else { Err(it.body) }),
        };
        eventually("the node is ready or exits", || std::future::ready(ask())).await
    }

    pub(super) async fn start(&mut self, settings: &str) {
        self.configure(settings);
        self.ok("config check ../server.properties", "");
        self.launch();
        assert_eq!(self.settle().await, None, "{settings}");
    }

    /// Asserts that `config check` and a start both fail with these settings, with the same exit
    /// code and a message containing `words`.
    pub(super) async fn refuses(&mut self, settings: &str, words: &str) {
        self.configure(settings);
        let (code, _, error) = self.run("config check ../server.properties", "");
        assert!(code != 0 && error.contains(words), "{settings}: {error}");
        self.launch();
        assert_eq!(self.settle().await, Some(code), "{settings}");
        assert!(self.log().contains(words), "{settings}");
    }

    pub(super) fn stop(&mut self, signal: Signal) {
        if let Some(mut child) = self.child.take()
            && child.try_wait().is_ok_and(|status| status.is_none())
        {
            kill_process(Pid::from_child(&child), signal).expect("our own child");
            child.wait().expect("it ends");
        }
    }

    pub(crate) fn log(&self) -> String {
        fs::read_to_string(self.path("log")).unwrap_or_default()
    }

    pub(super) fn has_empty_working_directory(&self) -> bool {
        self.path("cwd").read_dir().expect("listed").next().is_none()
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        self.stop(Signal::KILL);
        if std::thread::panicking() {
            eprintln!("--- log of the node\n{}", self.log());
        }
    }
}
