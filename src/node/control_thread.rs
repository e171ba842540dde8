//! The threads of the control runtime and of the admin port. None of them waits for a data disk.
//!
//! A runtime of the current thread, and not one with a single worker: that one wakes itself through a file descriptor for
//! every task that a timer or a socket makes ready, which on an idle node is a third of all wake-ups.

use std::io;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;

use crate::types::log::error;

/// The control thread, and the admin port's two threads, which start and stop with it.
#[derive(Debug)]
pub(super) struct ControlThread {
    control: RuntimeThread,
    admin: RuntimeThread,
    admin_api: RuntimeThread,
}

impl ControlThread {
    pub(super) fn start() -> io::Result<Self> {
        Ok(Self {
            control: RuntimeThread::start("control")?,
            admin: RuntimeThread::start("admin")?,
            admin_api: RuntimeThread::start("admin-api")?,
        })
    }

    /// Futures given to it run on the calling thread; what they spawn runs on this one.
    pub(super) fn handle(&self) -> &Handle {
        &self.control.handle
    }

    /// For HTTP connections, probes and metrics.
    pub(super) fn admin(&self) -> &Handle {
        &self.admin.handle
    }

    /// For `/v1` handlers, so that a slow one delays neither Raft nor probes.
    pub(super) fn admin_api(&self) -> &Handle {
        &self.admin_api.handle
    }

    /// Returns when the threads have ended. Blocks.
    pub(super) fn stop(self, patience: Duration) {
        for thread in [self.admin, self.admin_api, self.control] {
            thread.stop(patience);
        }
    }
}

/// Dropping it stops the runtime without waiting for its tasks, as a crash would.
#[derive(Debug)]
struct RuntimeThread {
    handle: Handle,
    /// How long the runtime may wait for blocking work that has begun.
    stop: oneshot::Sender<Duration>,
    thread: JoinHandle<()>,
}

impl RuntimeThread {
    fn start(name: &str) -> io::Result<Self> {
        let runtime = Builder::new_current_thread()
            .thread_name(format!("{name}-blocking"))
            .enable_all()
            .build()?;
        let handle = runtime.handle().clone();
        let (stop, stopped) = oneshot::channel();
        let thread = thread::Builder::new().name(name.to_owned()).spawn(move || {
            let patience = runtime.block_on(stopped).unwrap_or_default();
            runtime.shutdown_timeout(patience);
        })?;
        Ok(Self { handle, stop, thread })
    }

    /// Returns when the thread has ended. Blocks.
    fn stop(self, patience: Duration) {
        let stopped = self.stop.send(patience).is_ok() && self.thread.join().is_ok();
        if !stopped {
            error!("a control or admin thread has panicked");
        }
    }
}
