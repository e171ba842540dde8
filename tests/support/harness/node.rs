//! One process.

use std::fs::{File, OpenOptions};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;

use kontiki_protocol::types::time;
use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process, waitid};
#[cfg(target_os = "linux")]
use rustix::process::{Resource, Rlimit, getrlimit, prlimit};

use super::wait::DEADLINE;

/// The program under test: this build, unless `KONTIKI_NEW_BIN` names another, as in `make release-check`.
pub(crate) fn kontiki() -> Command {
    let other = std::env::var_os("KONTIKI_NEW_BIN");
    command_of(Path::new(other.as_deref().unwrap_or(env!("CARGO_BIN_EXE_kontiki").as_ref())))
}

fn command_of(program: &Path) -> Command {
    let mut command = Command::new(program);
    command.stdin(Stdio::null()).env_remove("RUST_LOG").env_remove("KONTIKI_BOOTSTRAP");
    command
}

/// The end of a pipe that nobody reads from any more.
pub(crate) fn closed() -> Stdio {
    let (_, writer) = std::io::pipe().expect("a pipe");
    writer.into()
}

/// `kontiki server` with its settings and its log. Killed when dropped, and it ends with this process in any case.
#[derive(Debug)]
pub(crate) struct Node {
    settings: Vec<(String, String)>,
    /// `None`: the program under test.
    program: Option<PathBuf>,
    log: PathBuf,
    child: Option<Child>,
    paused: bool,
    /// A library for `LD_PRELOAD`, from the next start on.
    pub(crate) preload: Option<PathBuf>,
    /// Environment variables, from the next start on.
    pub(crate) variables: Vec<(&'static str, String)>,
}

/// How a process ended, and everything that it had logged.
#[derive(Debug)]
pub(crate) struct Exit {
    pub(crate) status: ExitStatus,
    pub(crate) log: String,
}

impl Node {
    /// Does not start it.
    pub(crate) fn new(settings: Vec<(String, String)>, log: &Path) -> Self {
        Self {
            settings,
            program: None,
            log: log.to_owned(),
            child: None,
            paused: false,
            preload: None,
            variables: Vec::new(),
        }
    }

    /// From the next start on.
    pub(crate) fn set(&mut self, key: &str, value: &str) {
        self.settings.push((key.to_owned(), value.to_owned()));
    }

    /// Runs another release from the next start on.
    #[allow(dead_code, reason = "for tests/upgrade, which shares this harness")]
    pub(crate) fn set_program(&mut self, program: &Path) {
        self.program = Some(program.to_owned());
    }

    /// Starts it again and again in the life of a cluster; the log goes on.
    pub(crate) fn start(&mut self) {
        assert!(self.child.is_none(), "it runs already");
        let log = || -> File {
            let file = OpenOptions::new().create(true).append(true).open(&self.log);
            file.unwrap_or_else(|error| panic!("{}: {error}", self.log.display()))
        };
        let mut command = self.program.as_deref().map_or_else(kontiki, command_of);
        // However this process ends, the pipe ends with it, and the node with the pipe.
        command.args(["server", "--exit-with-parent"]).stdin(Stdio::piped());
        for (key, value) in &self.settings {
            command.arg("--set").arg(format!("{key}={value}"));
        }
        command.envs(self.variables.iter().cloned());
        command.envs(self.preload.iter().map(|library| ("LD_PRELOAD", library)));
        let child = command.stdout(log()).stderr(log()).spawn();
        self.child = Some(child.expect("the built binary starts"));
    }

    pub(crate) fn is_running(&mut self) -> bool {
        let child = self.child.as_mut();
        child.is_some_and(|child| child.try_wait().expect("our own child").is_none())
    }

    /// Started, and neither ended by the test nor paused.
    pub(crate) fn is_up(&self) -> bool {
        self.child.is_some() && !self.paused
    }

    pub(crate) fn pause(&mut self) {
        self.signal(Signal::STOP);
        // Until one thread has taken the signal, the others still answer requests.
        let options = WaitIdOptions::STOPPED | WaitIdOptions::EXITED | WaitIdOptions::NOWAIT;
        rustix::io::retry_on_intr(|| waitid(WaitId::Pid(self.pid()), options)).expect("it is a child");
        self.paused = true;
    }

    pub(crate) fn resume(&mut self) {
        self.signal(Signal::CONT);
        self.paused = false;
    }

    /// It runs, but nobody is to ask it: as if it were paused.
    #[allow(dead_code, reason = "for tests/disk, which shares this harness")]
    pub(crate) fn set_hanging(&mut self, hanging: bool) {
        self.paused = hanging;
    }

    /// Takes effect a moment later.
    #[allow(dead_code, reason = "other test crates share this harness")]
    pub(crate) fn shift_clock(&mut self, by_ms: i64) {
        let pipe = self.child.as_mut().and_then(|child| child.stdin.as_mut()).expect("it was started");
        writeln!(pipe, "{by_ms}").expect("it reads its input");
    }

    /// Makes each of its disk syncs take this much longer, until it restarts. Takes effect a moment later.
    #[allow(dead_code, reason = "other test crates share this harness")]
    pub(crate) fn delay_syncs(&mut self, by_ms: u64) {
        let pipe = self.child.as_mut().and_then(|child| child.stdin.as_mut()).expect("it was started");
        writeln!(pipe, "sync-delay {by_ms}").expect("it reads its input");
    }

    fn signal(&self, signal: Signal) {
        kill_process(self.pid(), signal).expect("a child that was not waited for can be signalled");
    }

    pub(crate) fn pid(&self) -> Pid {
        Pid::from_child(self.child.as_ref().expect("it was started"))
    }

    /// Limits the running process; `None` takes the limit away.
    #[cfg(target_os = "linux")]
    pub(crate) fn set_limit(&self, resource: Resource, current: Option<u64>) {
        let maximum = getrlimit(resource).maximum;
        let limit = Rlimit { current: current.or(maximum), maximum };
        prlimit(Some(self.pid()), resource, limit)
            .expect("a child has the limits that we may have");
    }

    #[cfg(feature = "long-tests")]
    pub(crate) fn open_files(&self) -> u64 {
        let held = std::fs::read_dir(format!("/proc/{}/fd", self.pid().as_raw_nonzero()));
        held.expect("it runs").count() as u64
    }

    /// `kill -9`, and waits until it is gone.
    pub(crate) fn kill(&mut self) {
        if let Some(mut child) = self.child.take() {
            child.kill().expect("a child that was not waited for can be killed");
            child.wait().expect("our own child");
        }
        self.paused = false;
    }

    /// Waits until it ends by itself.
    pub(crate) async fn exit(&mut self) -> Exit {
        let mut child = self.child.take().expect("it was started");
        let start = time::now();
        loop {
            if let Some(status) = child.try_wait().expect("our own child") {
                return Exit { status, log: self.log() };
            }
            if start.elapsed() > DEADLINE {
                child.kill().expect("a child that was not waited for can be killed");
                child.wait().expect("our own child");
                panic!("still running after {DEADLINE:?}:\n{}", self.log());
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }

    /// SIGTERM, and waits until it has ended.
    pub(crate) async fn stop(&mut self) -> Exit {
        self.signal(Signal::TERM);
        self.exit().await
    }

    pub(crate) fn log(&self) -> String {
        std::fs::read_to_string(&self.log).unwrap_or_default()
    }

    pub(crate) fn log_path(&self) -> &Path {
        &self.log
    }

    pub(crate) fn setting(&self, key: &str) -> &str {
        let found = self.settings.iter().find(|(known, _)| known == key);
        found.map(|(_, value)| value.as_str()).expect("a setting that the harness made")
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.kill();
    }
}
