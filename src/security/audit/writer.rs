//! The thread that drains the audit queue. Events that cannot be written to the audit file go to
//! the node's log.

use std::sync::Arc;
use std::time::Duration;
use std::{io, thread};

use parking_lot::{Condvar, Mutex};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use serde_json::json;

use super::LOG_TARGET;
use super::event::Event;
use super::file::AuditFile;
use super::queue::{Added, Batch, Lane, Queue};
use crate::types::log::{error, info};
use crate::types::{NodeId, time};

/// The time window within which repeats of an audit event are counted instead of written individually.
const WINDOW: Duration = Duration::from_secs(60);
const FLUSH_TIMEOUT: Duration = Duration::from_secs(5);

/// A handle to the audit writer thread. Dropping the handle stops the thread after it has written
/// the remaining events.
#[derive(Debug)]
pub(super) struct Writer(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    state: Mutex<State>,
    changed: Condvar,
    events: Counter,
    dropped: Counter,
    file_failing: Gauge,
}

#[derive(Debug, Default)]
struct State {
    queue: Queue,
    flushes_asked: u64,
    flushes_done: u64,
    is_closed: bool,
}

impl State {
    fn wants_flush(&self) -> bool {
        self.is_closed || self.flushes_done < self.flushes_asked
    }
}

impl Writer {
    pub(super) fn start(node: NodeId, file: Option<AuditFile>) -> io::Result<Self> {
        let shared = Arc::new(Shared::default());
        let writer = Self(shared.clone());
        thread::Builder::new().name("audit".to_owned()).spawn(move || shared.run(node, file))?;
        Ok(writer)
    }

    pub(super) fn add(&self, lane: Lane, event: Event) {
        self.0.events.inc();
        let now_ms = time::wall_ms();
        let added = self.0.state.lock().queue.add(lane, event, now_ms);
        match added {
            Added::Queued => _ = self.0.changed.notify_all(),
            Added::Counted => {}
            Added::Dropped => _ = self.0.dropped.inc(),
        }
    }

    pub(super) fn flush(&self) {
        let mut state = self.0.state.lock();
        state.flushes_asked += 1;
        let asked = state.flushes_asked;
        self.0.changed.notify_all();
        self.0.changed.wait_while_for(&mut state, |it| it.flushes_done < asked, FLUSH_TIMEOUT);
    }

    pub(super) fn register(&self, registry: &mut Registry) {
        let registry = registry.sub_registry_with_prefix("kontiki_audit");
        registry.register("events", "Audit events, repeats included", self.0.events.clone());
        let help = "Audit events that were dropped at a limit of the queue";
        registry.register("dropped_events", help, self.0.dropped.clone());
        let help = "1 while the audit file cannot be written and events go to the log";
        registry.register("file_failing", help, self.0.file_failing.clone());
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        self.0.state.lock().is_closed = true;
        self.0.changed.notify_all();
    }
}

impl Shared {
    fn run(&self, node: NodeId, mut file: Option<AuditFile>) {
        let mut window_end = time::now() + WINDOW;
        loop {
            let mut state = self.state.lock();
            let is_idle = |it: &mut State| it.queue.is_empty() && !it.wants_flush();
            self.changed.wait_while_until(&mut state, is_idle, window_end);
            let ends_window = state.wants_flush() || time::now() >= window_end;
            let batch = state.queue.take(ends_window);
            let (flushes, is_closed) = (state.flushes_asked, state.is_closed);
            drop(state);
            self.write(node, batch, file.as_mut());
            if is_closed {
                return;
            }
            if ends_window {
                window_end = time::now() + WINDOW;
                self.state.lock().flushes_done = flushes;
                self.changed.notify_all();
            }
        }
    }

    fn write(&self, node: NodeId, batch: Batch, file: Option<&mut AuditFile>) {
        let dropped = batch.dropped.into_iter().map(|(kind, count)| {
            let now_ms = time::wall_ms();
            json!({ "timestamp_ms": now_ms, "node": node, "event": "dropped", "kind": kind, "count": count })
                .to_string()
        });
        let lines: Vec<_> =
            batch.entries.into_iter().map(|it| it.line(node)).chain(dropped).collect();
        if let Some(file) = file.filter(|_| !lines.is_empty()) {
            let written = file.append(&lines, batch.has_changes);
            let was_failing = self.file_failing.set(written.is_err().into()) == 1;
            match &written {
                Ok(()) if was_failing => info!("audit file is writable again"),
                Err(error) if !was_failing => {
                    error!(%error, "cannot write the audit file; writing audit events to this log")
                }
                _ => {}
            }
            if written.is_ok() {
                return;
            }
        }
        for line in lines {
            info!(target: LOG_TARGET, "{line}");
        }
    }
}
