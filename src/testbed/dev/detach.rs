//! `kontiki dev --detach`: reruns the command in a new session, and relays its output until the cluster is
//! ready.

use std::io::{self, BufRead, BufReader, Write};
use std::process::{Command, Stdio};

use super::guest::outcome;
use crate::cli::error::Failure;

/// The byte that the detached process writes to stdout and stderr once the cluster is ready.
const READY: u8 = 0;

pub(super) fn start() -> Result<(), Failure> {
    let started = || -> io::Result<_> {
        let ((out, out_end), (errors, errors_end)) = (io::pipe()?, io::pipe()?);
        let mut child = Command::new(std::env::current_exe()?)
            .args(std::env::args_os().skip(1))
            .arg("--detached")
            .stdin(Stdio::null())
            .stdout(out_end)
            .stderr(errors_end)
            .spawn()?;
        // The announcement is short, and fits in its pipe meanwhile.
        relay(errors, io::stderr())?;
        if relay(out, io::stdout())? { Ok(None) } else { child.wait().map(Some) }
    };
    match started().map_err(|error| Failure::refused(format!("cannot start: {error}")))? {
        None => Ok(()),
        Some(status) => outcome(status)
            .and(Err(Failure::refused("the cluster was stopped before it was ready"))),
    }
}

/// Copies one output of the detached process up to the `READY` byte. Returns true if that byte arrived.
fn relay(from: io::PipeReader, mut to: impl Write) -> io::Result<bool> {
    let mut text = Vec::new();
    BufReader::new(from).read_until(READY, &mut text)?;
    let is_ready = text.pop_if(|it| *it == READY).is_some();
    // The cluster runs, whether or not this is read.
    _ = to.write_all(&text);
    Ok(is_ready)
}

pub(super) fn release_parent() {
    _ = io::stderr().write_all(&[READY]);
    _ = io::stdout().write_all(&[READY]).and_then(|()| io::stdout().flush());
}
