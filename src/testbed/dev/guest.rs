//! Runs the command of `kontiki dev -- COMMAND`, and a guard that kills the processes that the command has started.
//!
//! The guard is a separate process, so that it also acts when the supervisor is killed. It kills the command's process
//! group and, on Linux, every process that has inherited this run's `KONTIKI_DEV_RUN` variable.

use std::ffi::OsString;
use std::fs;
use std::io::{self, BufRead, Write};
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::path::Path;
use std::process::{Child, Command, ExitStatus, Stdio};

use rustix::process::{Pid, Signal, kill_process, kill_process_group};

use super::access::Access;
use super::control::DATA_VARIABLE;
use super::layout::Layout;
use super::registry;
use crate::cli::error::Failure;
use crate::types::{Uuid, random};

const RUN_VARIABLE: &str = "KONTIKI_DEV_RUN";

pub(super) struct Guest {
    process: Child,
    guard: Child,
    /// True if there is a terminal. The command then shares the supervisor's process group, so that it can read the
    /// terminal and gets Ctrl-C from there.
    is_interactive: bool,
}

/// Converts a child's exit status to this process's result as a shell does: a signal becomes 128 plus its number.
pub(super) fn outcome(status: ExitStatus) -> Result<(), Failure> {
    match status.code().or(status.signal().map(|it| 128 + it)) {
        Some(0) => Ok(()),
        code => Err(Failure::exit(code.and_then(|it| u8::try_from(it).ok()).unwrap_or(1))),
    }
}

impl Guest {
    pub(super) fn start(
        words: &[OsString],
        program: &Path,
        layout: &Layout,
        admin_url: &str,
        registry_url: Option<&str>,
    ) -> io::Result<Self> {
        let (run, access) = (random::uuid().to_string(), Access::to(layout));
        let mut guard = Command::new(program)
            .args(["dev", "guard", "--", &run])
            .env_remove(RUN_VARIABLE)
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .process_group(0)
            .spawn()?;
        let mut command = Command::new(&words[0]);
        command
            .args(&words[1..])
            .env(RUN_VARIABLE, run)
            .env(DATA_VARIABLE, &layout.data)
            .env("KONTIKI_ADMIN_URL", admin_url.trim_end_matches('/'));
        command
            .env("KAFKA_BOOTSTRAP_SERVERS", &access.bootstrap)
            .env("KONTIKI_BOOTSTRAP", &access.bootstrap);
        command
            .env_remove("KONTIKI_COMMAND_CONFIG")
            .envs(access.login.map(|it| ("KONTIKI_COMMAND_CONFIG", it)));
        registry::tell(&mut command, layout, registry_url);
        if let Some(path) = std::env::var_os("PATH") {
            let with_own = std::env::split_paths(&path).chain(program.parent().map(Into::into));
            command.envs(std::env::join_paths(with_own).map(|it| ("PATH", it)));
        }
        let is_interactive = fs::File::open("/dev/tty").is_ok();
        if !is_interactive {
            command.process_group(0);
        }
        let process = command.spawn()?;
        guard.stdin.iter_mut().try_for_each(|it| writeln!(it, "{}", process.id()))?;
        Ok(Self { process, guard, is_interactive })
    }

    pub(super) fn ended(&mut self) -> Option<Result<(), Failure>> {
        self.process.try_wait().ok()?.map(outcome)
    }

    pub(super) fn forward(&self, signal: &str) {
        let signal = match signal {
            "SIGINT" if self.is_interactive => return,
            "SIGINT" => Signal::INT,
            "SIGHUP" => Signal::HUP,
            _ => Signal::TERM,
        };
        let send = if self.is_interactive { kill_process } else { kill_process_group };
        _ = send(Pid::from_child(&self.process), signal);
    }
}

impl Drop for Guest {
    fn drop(&mut self) {
        _ = self.process.kill();
        _ = self.process.wait();
        // A second line says that the id no longer names the process. Waiting closes the pipe.
        _ = self.guard.stdin.iter_mut().try_for_each(|it| writeln!(it));
        _ = self.guard.wait();
    }
}

/// The main function of the guard, a helper process of `kontiki dev -- COMMAND`: waits until its standard input ends,
/// then kills the command and all processes that it started.
pub(super) fn guard(run: Uuid) {
    /// The most scans of `/proc`. One is not enough, because a process may start another during a scan.
    const ROUNDS_MAX: usize = 100;
    let lines = Vec::from_iter(io::stdin().lock().lines().map_while(Result::ok));
    let pid = |text: &str| Pid::from_raw(text.parse().ok().filter(|it| *it > 1)?);
    if let Some(command) = lines.first().and_then(|it| pid(it))
        && kill_process_group(command, Signal::KILL).is_err()
        && lines.len() == 1
    {
        _ = kill_process(command, Signal::KILL);
    }
    let mark = format!("{RUN_VARIABLE}={run}");
    let kill_if_marked = |entry: fs::DirEntry| {
        let pid = pid(entry.file_name().to_str()?)?;
        fs::read(entry.path().join("environ"))
            .ok()?
            .split(|it| *it == 0)
            .find(|it| *it == mark.as_bytes())?;
        kill_process(pid, Signal::KILL).ok()
    };
    for _ in 0..ROUNDS_MAX {
        if fs::read_dir("/proc").into_iter().flatten().flatten().filter_map(kill_if_marked).count()
            == 0
        {
            break;
        }
    }
}
