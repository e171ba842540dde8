//! The audit trail: logins, denials and admin changes, as one JSON object per line. `docs/audit.md` lists the fields.
//!
//! Requests add events to a bounded queue, and one thread writes them to the log or a file.
//!
//! Invariant: recording an event never waits for I/O, and no other kind of event takes queue space from admin changes.

#[cfg(test)]
mod audit_test;
mod event;
mod file;
mod queue;
mod writer;

use std::io;
use std::sync::Arc;

use prometheus_client::registry::Registry;

pub use self::event::{Actor, Change, Outcome};
use self::event::{Event, Kind, bounded};
use self::file::AuditFile;
pub use self::file::FileSettings;
use self::queue::Lane;
use self::writer::Writer;
use crate::types::NodeId;

/// The `tracing` target of events that go to the log.
pub const LOG_TARGET: &str = "audit";

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Destination {
    Off,
    Log,
    File(FileSettings),
}

/// A node's audit trail. The default records nothing.
#[derive(Debug, Clone, Default)]
pub struct Audit(Option<Arc<Writer>>);

impl Audit {
    /// Starts the writer thread, which ends when the last clone of the returned `Audit` is dropped.
    pub fn start(node: NodeId, destination: Destination) -> io::Result<Self> {
        let file = match destination {
            Destination::Off => return Ok(Self(None)),
            Destination::Log => None,
            Destination::File(settings) => Some(AuditFile::open(settings)?),
        };
        Ok(Self(Some(Arc::new(Writer::start(node, file)?))))
    }

    pub fn is_on(&self) -> bool {
        self.0.is_some()
    }

    /// Records a login attempt. For a failed login, `actor.principal` is the claimed principal or empty, and the error
    /// text must contain no secret.
    pub fn login(&self, actor: Actor<'_>, mechanism: &str, result: Result<(), &str>) {
        let Some(writer) = &self.0 else { return };
        let (lane, outcome) = match result {
            Ok(()) => (Lane::Logins, Outcome::Success),
            Err(_) => (Lane::FailedLogins, Outcome::Failure),
        };
        let event = Event {
            mechanism: Some(bounded(mechanism)),
            error: result.err().map(bounded),
            ..Event::new(Kind::Login, outcome, actor)
        };
        writer.add(lane, event);
    }

    pub fn denial(&self, actor: Actor<'_>, operation: &str, resource_type: &str, name: &str) {
        let Some(writer) = &self.0 else { return };
        let event = Event::new(Kind::Denial, Outcome::Denied, actor);
        writer.add(Lane::Denials, event.on(operation, resource_type, name));
    }

    /// Records an admin change. The details of a refused change are omitted, because they are unvalidated input, such
    /// as a password under a misspelt key.
    pub fn change(&self, actor: Actor<'_>, change: Change, outcome: Outcome, error: Option<&str>) {
        let Some(writer) = &self.0 else { return };
        let lane = match outcome {
            Outcome::Denied | Outcome::Failure => Lane::RefusedChanges,
            _ if change.is_routine => Lane::RoutineChanges,
            _ => Lane::Changes,
        };
        let event = Event {
            error: error.map(bounded),
            details: change.details.filter(|_| lane != Lane::RefusedChanges),
            ..Event::new(Kind::Change, outcome, actor)
        };
        writer.add(lane, event.on(change.operation, change.resource_type, &change.resource));
    }

    /// Writes the queued events and the counts of repeated events. Blocks, with a timeout in case
    /// the destination is stuck.
    pub fn flush(&self) {
        if let Some(writer) = &self.0 {
            writer.flush();
        }
    }

    pub fn register(&self, registry: &mut Registry) {
        if let Some(writer) = &self.0 {
            writer.register(registry);
        }
    }
}
