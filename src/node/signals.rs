//! Runs a node as a process that a signal may stop at any moment.
//!
//! Handlers are installed before anything can block: the kernel drops signals that PID 1 has no handler for.

use std::io;
use std::time::Duration;

use rustix::process::Signal as Number;
use tokio::runtime::{Builder, Runtime};
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::oneshot;

use super::{Error, Node};
use crate::config::Config;
use crate::types::log::{info, warn};
use crate::types::tasks::boxed_local;

/// How long a shutdown waits for a start-up step that cannot be interrupted, such as log recovery.
const START_STEP_WAIT: Duration = Duration::from_secs(4);

/// SIGTERM, SIGINT and SIGHUP, each of which asks for a controlled shutdown, as in Kafka.
#[derive(Debug)]
pub struct StopSignals {
    terminate: Signal,
    interrupt: Signal,
    /// `None` if SIGHUP is ignored, as under `nohup`.
    hangup: Option<Signal>,
}

impl StopSignals {
    /// Installs the signal handlers; signals that arrive afterwards are kept until `recv`. Must be called
    /// within a Tokio runtime.
    pub fn new() -> io::Result<Self> {
        Ok(Self {
            terminate: signal(SignalKind::terminate())?,
            interrupt: signal(SignalKind::interrupt())?,
            hangup: (!is_hangup_ignored()).then(|| signal(SignalKind::hangup())).transpose()?,
        })
    }

    /// Waits for the next stop signal, and returns its name. Cancel safe.
    pub async fn recv(&mut self) -> &'static str {
        tokio::select! {
            _ = self.terminate.recv() => "SIGTERM",
            _ = self.interrupt.recv() => "SIGINT",
            Some(()) = async { self.hangup.as_mut()?.recv().await } => "SIGHUP",
        }
    }
}

/// Returns true if this process ignores SIGHUP, or if the system does not say. In both cases no handler
/// is installed for it.
fn is_hangup_ignored() -> bool {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let mask = mask.and_then(|mask| u128::from_str_radix(mask.trim(), 16).ok());
    mask.is_none_or(|mask| mask & (1 << (Number::HUP.as_raw() - 1)) != 0)
}

/// Runs a node in this process until a signal stops it. Creating a runner installs the signal handlers.
#[derive(Debug)]
pub struct Runner {
    signals: StopSignals,
    runtime: Runtime,
}

impl Runner {
    pub fn new() -> Result<Self, Error> {
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let signals = runtime.block_on(boxed_local(async {
            // With a handler, which stays installed, exceeding the file size limit is a failed write and no crash.
            drop(signal(SignalKind::from_raw(Number::XFSZ.as_raw()))?);
            StopSignals::new()
        }))?;
        Ok(Self { signals, runtime })
    }

    /// Starts the node and blocks until it has stopped. Fails if it cannot start.
    pub fn run(self, config: Config) -> Result<(), Error> {
        let Self { mut signals, runtime } = self;
        let (cancel, cancelled) = oneshot::channel::<()>();
        let (report, mut started) = oneshot::channel();
        std::thread::Builder::new().name("start".to_owned()).spawn(move || {
            let _ = report.send(Node::start_unless(&config, cancelled));
        })?;
        let panicked = |_| io::Error::other("the start-up thread panicked");
        let mut outcome = Ok(());
        let node = runtime.block_on(boxed_local(async {
            let signal = tokio::select! {
                signal = signals.recv() => signal,
                started = &mut started => {
                    let node = started.map_err(panicked)??;
                    if let Some(node) = &node {
                        tokio::select! {
                            signal = signals.recv() => info!(%signal, "stopping"),
                            error = node.late_refusal() => outcome = Err(error),
                            end = node.decommissioned() => outcome = end,
                        }
                    }
                    return Ok(node);
                }
            };
            info!(%signal, "stopping during start-up");
            drop(cancel);
            let Ok(started) = tokio::time::timeout(START_STEP_WAIT, &mut started).await else {
                warn!("start-up abandoned; the next start repeats the recovery");
                return Ok(None);
            };
            started.map_err(panicked)?
        }))?;
        if let Some(node) = node {
            node.shut_down();
        }
        outcome
    }
}
