//! What tokio offers, in virtual time: sleeping, deadlines, spawning.

use std::fmt;
use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use tokio::sync::oneshot;

use super::executor::World;
use super::{find_in_world, with_world};
use crate::types::time;

/// Ends at a point in time.
#[derive(Debug)]
pub struct Sleep {
    deadline: Instant,
    id: u64,
}

pub fn sleep(duration: Duration) -> Sleep {
    sleep_until(time::now() + duration)
}

pub fn sleep_until(deadline: Instant) -> Sleep {
    Sleep { deadline, id: with_world(World::next_id) }
}

impl Future for Sleep {
    type Output = ();

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        with_world(|world| {
            if world.now() >= self.deadline {
                return Poll::Ready(());
            }
            world.add_timer(self.deadline, self.id, cx.waker().clone());
            Poll::Pending
        })
    }
}

impl Drop for Sleep {
    fn drop(&mut self) {
        // The world may be over.
        drop(find_in_world(|world| world.remove_timer(self.deadline, self.id)));
    }
}

/// A deadline has passed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Elapsed;

impl fmt::Display for Elapsed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("deadline has elapsed")
    }
}

/// A future with a deadline.
pub struct Timeout<F> {
    future: Pin<Box<F>>,
    sleep: Sleep,
}

impl<F> fmt::Debug for Timeout<F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Timeout").field("sleep", &self.sleep).finish_non_exhaustive()
    }
}

pub fn timeout<F: Future>(duration: Duration, future: F) -> Timeout<F> {
    Timeout { future: Box::pin(future), sleep: sleep(duration) }
}

impl<F: Future> Future for Timeout<F> {
    type Output = Result<F::Output, Elapsed>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        if let Poll::Ready(output) = self.future.as_mut().poll(cx) {
            return Poll::Ready(Ok(output));
        }
        Pin::new(&mut self.sleep).poll(cx).map(|()| Err(Elapsed))
    }
}

/// The task was aborted, or its node has died. A task that panics ends the run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct JoinError;

impl fmt::Display for JoinError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the task was aborted")
    }
}

impl std::error::Error for JoinError {}

/// Resolves to what the task returns. Dropping it lets the task run on.
#[derive(Debug)]
pub struct JoinHandle<T> {
    id: u64,
    output: oneshot::Receiver<T>,
}

impl<T> JoinHandle<T> {
    pub fn abort(&self) {
        drop(find_in_world(|world| world.remove_task(self.id)));
    }

    pub fn is_finished(&self) -> bool {
        self.output.is_terminated() || !self.output.is_empty()
    }
}

impl<T> Future for JoinHandle<T> {
    type Output = Result<T, JoinError>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        Pin::new(&mut self.output).poll(cx).map(|output| output.map_err(|_| JoinError))
    }
}

/// Runs a task in the group of the one that spawns it.
pub fn spawn<F>(future: F) -> JoinHandle<F::Output>
where
    F: Future + Send + 'static,
    F::Output: Send + 'static,
{
    let (sender, output) = oneshot::channel();
    let task = async move {
        // Nobody may want to know.
        let _ = sender.send(future.await);
    };
    let id = with_world(|world| world.spawn_in(world.current_group(), task));
    JoinHandle { id, output }
}

/// Work of a thread: here, a step of its own.
pub fn spawn_blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> JoinHandle<T> {
    spawn(async move { work() })
}
