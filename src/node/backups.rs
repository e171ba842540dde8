//! Takes scheduled backups to the tiered storage bucket. Every broker with `remote.backup.interval.ms` runs this task,
//! but only one takes backups at a time.
//!
//! A backup blocks, so each attempt has its own thread and runtime. The backup's lock prevents two brokers
//! from writing at once.

use std::sync::Arc;
use std::time::Duration;

use tokio::runtime::Builder;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep};

use crate::backup::{Attempt, Outcome};
use crate::broker::Broker;
use crate::broker::tier::backups::{BackupStatus, Schedule};
use crate::cluster::BrokerAccess;
use crate::net::bucket::Interrupt;
use crate::service::Service;
use crate::types::log::{info, warn};
use crate::types::time;

const POLL: Duration = Duration::from_millis(250);
/// The delay before a failed backup is retried, unless the backup interval is shorter.
const RETRY: Duration = Duration::from_secs(30);
const STACK_SIZE: usize = 8 << 20;

/// Interrupts the running backup attempt when dropped, for example when the node stops.
struct Running(Interrupt);

impl Drop for Running {
    fn drop(&mut self) {
        self.0.raise();
    }
}

pub(super) async fn run(
    schedule: Schedule,
    broker: Arc<Broker>,
    service: Service,
    access: Arc<BrokerAccess>,
    memory_bytes: u64,
) {
    let (mut state, mut is_damaged) = (None::<(BackupStatus, Instant)>, false);
    let is_on_duty = || broker.image().backup_broker() == Some(schedule.node_id);
    loop {
        broker.set_backup_status(state.as_ref().map(|it| it.0.clone()));
        sleep(POLL).await;
        if !is_on_duty() {
            state = None;
            continue;
        }
        let is_first = state.is_none();
        let (status, due) = state.get_or_insert_with(|| {
            let interval_ms = schedule.interval.as_millis().try_into().unwrap_or(u64::MAX);
            (
                BackupStatus {
                    interval_ms,
                    since_ms: time::wall_ms(),
                    newest: None,
                    problem: None,
                    shortfall: None,
                },
                Instant::now(),
            )
        });
        if Instant::now() < *due {
            continue;
        }
        let running = Running(Interrupt::default());
        let outcome = on_thread(Attempt {
            schedule: schedule.clone(),
            broker: broker.clone(),
            service: service.clone(),
            access: access.clone(),
            interrupt: running.0.clone(),
            memory_bytes,
            is_first,
            is_damaged,
        });
        let relieved = async {
            while is_on_duty() {
                sleep(POLL).await;
            }
        };
        // An attempt can hang on the store for which this broker has lost the duty.
        let outcome = tokio::select! {
            outcome = outcome => outcome,
            () = relieved => continue,
        };
        is_damaged = outcome.is_damaged;
        status.newest = outcome.newest.or(status.newest);
        *due = Instant::now() + outcome.due_in.unwrap_or(RETRY.min(schedule.interval));
        match outcome.last {
            None => {}
            Some(Ok(last)) => {
                let (generation, (problem, shortfall)) = (last.generation, last.shortfall());
                if let Some(copied) = outcome.copied {
                    info!(generation, copied, problem, "scheduled backup written");
                }
                (status.problem, status.shortfall) = (problem, shortfall);
            }
            Some(Err(error)) => {
                if status.problem.as_ref() != Some(&error) {
                    warn!(error, "the scheduled backup failed");
                }
                (status.problem, status.shortfall) = (Some(error), None);
            }
        }
    }
}

async fn on_thread(attempt: Attempt) -> Outcome {
    let (mut sender, outcome) = oneshot::channel();
    let work = move || {
        let runtime = Builder::new_multi_thread()
            .worker_threads(1)
            .thread_name("backup")
            .enable_all()
            .build();
        let Ok(runtime) = runtime else { return };
        let done = runtime.block_on(async {
            tokio::select! {
                outcome = Box::pin(attempt.run()) => Some(outcome),
                () = sender.closed() => None,
            }
        });
        runtime.shutdown_background();
        if let Some(outcome) = done {
            let _ = sender.send(outcome);
        }
    };
    let _ =
        std::thread::Builder::new().name("backup".to_owned()).stack_size(STACK_SIZE).spawn(work);
    let failed =
        |_| Outcome { last: Some(Err("cannot start a thread".to_owned())), ..Outcome::default() };
    outcome.await.unwrap_or_else(failed)
}
