//! A blocking interface to bucket requests, for synchronous callers.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use tokio::runtime::{Builder, Handle, Runtime};
use tokio::task::JoinHandle;

use super::{BucketSettings, Error, Objects, Result};
use crate::BoxFuture;
use crate::types::tasks::boxed;

/// How often a blocked caller checks its [`Interrupt`].
const INTERRUPT_POLL: Duration = Duration::from_millis(50);

/// A shared cancellation flag. Once it is raised, bucket requests are no longer sent or waited for.
#[derive(Debug, Clone, Default)]
pub struct Interrupt(Arc<AtomicBool>);

impl Interrupt {
    pub fn raise(&self) {
        self.0.store(true, Ordering::SeqCst);
    }

    fn check(&self) -> Result<()> {
        match self.0.load(Ordering::SeqCst) {
            true => Err(Error::Failed("interrupted".to_owned())),
            false => Ok(()),
        }
    }
}

/// Runs asynchronous bucket requests on a dedicated thread.
#[derive(Debug)]
pub struct Runner {
    interrupt: Interrupt,
    handle: Handle,
    runtime: Option<Runtime>,
}

/// A blocking client for the objects under one bucket prefix. Its requests run on a [`Runner`].
pub struct Bucket {
    objects: Objects,
    runner: Runner,
}

impl Bucket {
    /// Creates the bucket client. Reads key files and trust stores, but sends no request.
    pub fn open(
        settings: &BucketSettings,
        interrupt: Interrupt,
    ) -> std::result::Result<Self, String> {
        Ok(Self { objects: Objects::open(settings)?, runner: Runner::new(interrupt)? })
    }

    pub fn start<T, F>(&self, requests: impl FnOnce(Objects) -> F) -> Pending<T>
    where
        T: Send + 'static,
        F: Future<Output = Result<T>> + Send + 'static,
    {
        self.runner.start(Box::pin(requests(self.objects.clone())))
    }

    /// Runs `requests` to completion even if the client's other requests have been cancelled. Blocks.
    pub fn clean_up<F>(&self, requests: impl FnOnce(Objects) -> F) -> Result<()>
    where
        F: Future<Output = Result<()>> + Send + 'static,
    {
        self.runner.spawn(Box::pin(requests(self.objects.clone())), Interrupt::default()).wait()
    }
}

impl Runner {
    pub fn new(interrupt: Interrupt) -> std::result::Result<Self, String> {
        let runtime = Builder::new_multi_thread()
            .worker_threads(1)
            .thread_name("bucket")
            .enable_all()
            .build();
        let runtime = runtime.map_err(|error| format!("cannot start a thread: {error}"))?;
        Ok(Self { interrupt, handle: runtime.handle().clone(), runtime: Some(runtime) })
    }

    pub fn start<T: Send + 'static>(&self, requests: BoxFuture<'static, Result<T>>) -> Pending<T> {
        self.spawn(requests, self.interrupt.clone())
    }

    fn spawn<T: Send + 'static>(
        &self,
        requests: BoxFuture<'static, Result<T>>,
        interrupt: Interrupt,
    ) -> Pending<T> {
        let ((sender, result), may_begin) = (mpsc::sync_channel(1), interrupt.check());
        let task = self.handle.spawn(boxed(async move {
            let _ = sender.send(match may_begin {
                Ok(()) => requests.await,
                Err(error) => Err(error),
            });
        }));
        Pending { result, task, interrupt }
    }
}

impl Drop for Runner {
    fn drop(&mut self) {
        // The caller may be a task of another runtime, which must not wait for this one.
        self.runtime.take().into_iter().for_each(Runtime::shutdown_background);
    }
}

impl fmt::Debug for Bucket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Bucket").field("prefix", &self.objects.prefix).finish_non_exhaustive()
    }
}

/// A handle to bucket requests in flight. Dropping the handle aborts the requests.
#[derive(Debug)]
pub struct Pending<T> {
    result: mpsc::Receiver<Result<T>>,
    task: JoinHandle<()>,
    interrupt: Interrupt,
}

impl<T> Pending<T> {
    /// Blocks until the bucket requests finish, or until they are cancelled through their `Interrupt` flag.
    pub fn wait(self) -> Result<T> {
        loop {
            match self.result.recv_timeout(INTERRUPT_POLL) {
                Ok(result) => return result,
                Err(RecvTimeoutError::Timeout) => self.interrupt.check()?,
                Err(RecvTimeoutError::Disconnected) => {
                    return Err(Error::Failed("the bucket is closed".to_owned()));
                }
            }
        }
    }
}

impl<T> Drop for Pending<T> {
    fn drop(&mut self) {
        self.task.abort();
    }
}
