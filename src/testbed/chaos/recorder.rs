//! Writes the history while the run goes on: what is on disk when this process dies can still be judged.

use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::path::Path;
use std::sync::Arc;
use std::time::Instant;

use parking_lot::Mutex;
use serde::Serialize;

use crate::checker::{CLUSTER_KEY, Event, FindingKind, ShareEvent};
use crate::types::time;

/// Share it by cloning. Times are microseconds since it was made.
#[derive(Debug, Clone)]
pub(super) struct Recorder {
    started: Instant,
    file: Arc<Mutex<State>>,
}

#[derive(Debug)]
struct State {
    file: BufWriter<File>,
    /// The first failure: a history with holes must not be judged.
    failed: Option<io::Error>,
    has_violation: bool,
    has_begun: bool,
}

impl Recorder {
    pub(super) fn create(path: &Path) -> io::Result<Self> {
        let file = BufWriter::new(File::create(path)?);
        let state = State { file, failed: None, has_violation: false, has_begun: false };
        Ok(Self { started: time::now(), file: Arc::new(Mutex::new(state)) })
    }

    pub(super) fn now_us(&self) -> u64 {
        u64::try_from((time::now() - self.started).as_micros()).unwrap_or(u64::MAX)
    }

    pub(super) fn record(&self, event: &Event) {
        self.write(event);
    }

    pub(super) fn record_share(&self, event: &ShareEvent) {
        self.write(event);
    }

    fn write(&self, event: &impl Serialize) {
        let mut state = self.file.lock();
        state.has_begun = true;
        let written = serde_json::to_writer(&mut state.file, event).map_err(io::Error::from);
        let written = written.and_then(|()| state.file.write_all(b"\n"));
        if let Err(error) = written {
            state.failed.get_or_insert(error);
        }
    }

    /// A violation that the run found itself, and that no client's events show.
    pub(super) fn record_violation(&self, problem: &str) {
        self.record(&Event::Replicas { key: CLUSTER_KEY, problems: vec![problem.to_owned()] });
        self.file.lock().has_violation = true;
    }

    pub(super) fn record_finding(&self, kind: FindingKind, text: &str) {
        self.write(&serde_json::json!({ "event": "finding", "kind": kind, "text": text }));
        self.file.lock().has_violation |= kind != FindingKind::Inconclusive;
    }

    pub(super) fn has_begun(&self) -> bool {
        self.file.lock().has_begun
    }

    pub(super) fn has_violation(&self) -> bool {
        self.file.lock().has_violation
    }

    /// Everything is in the file, or why it is not.
    pub(super) fn finish(&self) -> io::Result<()> {
        let mut state = self.file.lock();
        match state.failed.take() {
            Some(error) => Err(error),
            None => state.file.flush(),
        }
    }
}
