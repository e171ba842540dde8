//! Threads for password hashing, signature checks and Kerberos.
//!
//! Each listener and each client has its own pool, so a flood on one does not delay the others. Within a pool, source
//! addresses are served round-robin. Threads start with the first job and end when idle.

use std::collections::VecDeque;
use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Condvar, Mutex, MutexGuard};
use tokio::sync::oneshot;

use super::Failure;

const THREADS_MAX: usize = 2;
const QUEUED_MAX: usize = 1024;
const IDLE_MAX: Duration = Duration::from_secs(10);

type Job = Box<dyn FnOnce() + Send>;

/// A handle to a pool, for the jobs of one source address.
#[derive(Clone, Default)]
pub(crate) struct Workers {
    pool: Arc<Pool>,
    source: Option<IpAddr>,
}

#[derive(Default)]
struct Pool {
    state: Mutex<State>,
    has_work: Condvar,
}

#[derive(Default)]
struct State {
    /// The job queue of each source address, in round-robin order. No queue in the list is empty.
    queues: VecDeque<(Option<IpAddr>, VecDeque<Job>)>,
    queued: usize,
    threads: usize,
}

impl Workers {
    pub(crate) fn new() -> Self {
        Self::default()
    }

    pub(super) fn for_source(&self, source: IpAddr) -> Self {
        Self { pool: self.pool.clone(), source: Some(source) }
    }

    /// Runs `job` on the pool. Returns a temporary failure if the pool is overloaded. If the future is dropped, a job
    /// that has not started is skipped.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        job: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, Failure> {
        let (sender, result) = oneshot::channel();
        self.submit(Box::new(move || {
            if !sender.is_closed() {
                let _ = sender.send(job());
            }
        }))?;
        result.await.map_err(|_| Failure::temporary("too many logins are waiting"))
    }

    fn submit(&self, job: Job) -> Result<(), Failure> {
        let mut state = self.pool.state.lock();
        if !self.pool.has_work.notify_one() && state.threads < THREADS_MAX {
            let pool = self.pool.clone();
            match std::thread::Builder::new().name("sasl".to_owned()).spawn(move || pool.work()) {
                Ok(_) => state.threads += 1,
                Err(_) if state.threads > 0 => {}
                Err(error) => {
                    return Err(Failure::temporary(format!("cannot start a thread: {error}")));
                }
            }
        }
        state.push(self.source, job);
        Ok(())
    }
}

impl fmt::Debug for Workers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Workers").field("source", &self.source).finish_non_exhaustive()
    }
}

impl Pool {
    fn work(&self) {
        let mut state = self.state.lock();
        loop {
            if let Some(job) = state.pop() {
                MutexGuard::unlocked(&mut state, job);
            } else if self.has_work.wait_for(&mut state, IDLE_MAX).timed_out() && state.queued == 0
            {
                state.threads -= 1;
                return;
            }
        }
    }
}

impl State {
    /// Queues a job. If the pool is full, drops the newest job of the source address with the most jobs.
    fn push(&mut self, source: Option<IpAddr>, job: Job) {
        match self.queues.iter_mut().find(|(other, _)| *other == source) {
            Some((_, jobs)) => jobs.push_back(job),
            None => self.queues.push_back((source, [job].into())),
        }
        if self.queued < QUEUED_MAX {
            self.queued += 1;
        } else if let Some((_, jobs)) = self.queues.iter_mut().max_by_key(|(_, jobs)| jobs.len()) {
            jobs.pop_back();
            self.queues.retain(|(_, jobs)| !jobs.is_empty());
        }
    }

    fn pop(&mut self) -> Option<Job> {
        let (source, mut jobs) = self.queues.pop_front()?;
        let job = jobs.pop_front();
        self.queued -= 1;
        if !jobs.is_empty() {
            self.queues.push_back((source, jobs));
        }
        job
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_from_one_address_neither_delays_nor_displaces_another() {
        let (mut state, ran) = (State::default(), Arc::new(Mutex::new(Vec::new())));
        for host in [vec![1; 2 * QUEUED_MAX], vec![2], vec![1; QUEUED_MAX]].concat() {
            let ran = ran.clone();
            state.push(Some([127, 0, 0, host].into()), Box::new(move || ran.lock().push(host)));
        }
        while let Some(job) = state.pop() {
            job();
        }
        let ran = ran.lock();
        assert_eq!((ran.len(), &ran[..3], state.queued), (QUEUED_MAX, &[1, 2, 1][..], 0));
    }

    #[tokio::test]
    async fn threads_start_with_the_first_job() {
        let workers = Workers::new();
        assert_eq!(workers.pool.state.lock().threads, 0);
        for _ in 0..20 {
            let thread = workers.run(std::thread::current).await.unwrap();
            assert_eq!(thread.name(), Some("sasl"));
        }
        assert!(workers.pool.state.lock().threads <= THREADS_MAX);
    }
}
