//! Audit events and their JSON form. Field names and values are a public interface: they may be
//! added, but never renamed.

use std::fmt::Write;
use std::net::IpAddr;

use serde::Serialize;
use serde_json::{Value, json};

use crate::types::{NodeId, TimestampMs};

const TEXT_SIZE_MAX: usize = 512;
const DETAILS_SIZE_MAX: usize = 16 << 10;

/// The client that caused an audit event.
#[derive(Debug, Clone, Copy)]
pub struct Actor<'a> {
    pub principal: &'a str,
    pub address: IpAddr,
    pub listener: &'a str,
    pub client_id: Option<&'a str>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Outcome {
    Success,
    Failure,
    Denied,
    /// The outcome is unknown: the change may or may not have been applied.
    Unknown,
}

/// One item of an admin request, as recorded in the audit trail.
#[derive(Debug, Clone)]
pub struct Change {
    pub(super) operation: &'static str,
    pub(super) resource_type: &'static str,
    pub(super) resource: String,
    /// The change's details as a JSON object, kept as text so that its memory size is known.
    pub(super) details: Option<String>,
    pub(super) is_routine: bool,
}

impl Change {
    pub fn new(operation: &'static str, resource_type: &'static str, name: &str) -> Self {
        Self { operation, resource_type, resource: bounded(name), details: None, is_routine: false }
    }

    /// Attaches `details`, a JSON object that must contain no secrets. Oversized details are truncated.
    pub fn with(self, mut details: Value) -> Self {
        // Long values go first, so that one of them cannot hide the others.
        shorten_texts(&mut details);
        let mut text = details.to_string();
        if text.len() > DETAILS_SIZE_MAX {
            let start = &text[..text.floor_char_boundary(DETAILS_SIZE_MAX)];
            text = json!({ "truncated": start }).to_string();
        }
        Self { details: Some(text), ..self }
    }

    /// Marks the change as one that applications make constantly, so that repeats are counted
    /// instead of logged one by one.
    pub fn routine(self) -> Self {
        Self { is_routine: true, ..self }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Kind {
    Login,
    Denial,
    Change,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize)]
pub(super) struct Event {
    pub(super) event: Kind,
    pub(super) outcome: Outcome,
    pub(super) principal: Option<String>,
    pub(super) address: IpAddr,
    pub(super) listener: String,
    pub(super) client_id: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) mechanism: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) operation: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) resource_type: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) resource: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) error: Option<String>,
    #[serde(skip)]
    pub(super) details: Option<String>,
}

impl Event {
    pub(super) fn new(event: Kind, outcome: Outcome, actor: Actor<'_>) -> Self {
        Self {
            event,
            outcome,
            principal: Some(actor.principal).filter(|it| !it.is_empty()).map(bounded),
            address: actor.address.to_canonical(),
            listener: bounded(actor.listener),
            client_id: actor.client_id.map(bounded),
            mechanism: None,
            operation: None,
            resource_type: None,
            resource: None,
            error: None,
            details: None,
        }
    }

    pub(super) fn on(self, operation: &str, resource_type: &str, name: &str) -> Self {
        Self {
            operation: Some(bounded(operation)),
            resource_type: Some(bounded(resource_type)),
            resource: Some(bounded(name)),
            ..self
        }
    }

    /// Removes the fields that a client can vary at will, so that a flood of events collapses into one summary.
    pub(super) fn summary(mut self) -> Self {
        if self.event == Kind::Login && self.outcome != Outcome::Success {
            (self.principal, self.mechanism, self.error) = (None, None, None);
        }
        Self { client_id: None, resource: None, details: None, ..self }
    }

    /// Returns the approximate memory use of the queued event, in bytes.
    pub(super) fn size(&self) -> usize {
        let texts = [&self.principal, &self.client_id, &self.resource, &self.error, &self.details];
        2 * size_of::<Self>() + texts.into_iter().flatten().map(String::len).sum::<usize>()
    }
}

/// An event that happened `count` times, most recently at `timestamp_ms`.
#[derive(Debug)]
pub(super) struct Entry {
    pub(super) timestamp_ms: TimestampMs,
    pub(super) event: Event,
    pub(super) count: u64,
}

impl Entry {
    pub(super) fn line(&self, node: NodeId) -> String {
        #[derive(Serialize)]
        struct Line<'a> {
            timestamp_ms: TimestampMs,
            node: NodeId,
            #[serde(flatten)]
            event: &'a Event,
            #[serde(skip_serializing_if = "Option::is_none")]
            details: Option<Value>,
            count: u64,
        }
        let &Self { timestamp_ms, ref event, count } = self;
        let details = event.details.as_ref().and_then(|text| serde_json::from_str(text).ok());
        let line = Line { timestamp_ms, node, event, details, count };
        printable(&serde_json::to_string(&line).expect("strings and numbers are JSON"))
    }
}

/// Escapes the characters that JSON allows in strings but that are unsafe in a log: Unicode line separators,
/// terminal controls and direction marks.
fn printable(json: &str) -> String {
    let mut line = String::with_capacity(json.len());
    for c in json.chars() {
        if matches!(c, ' '..='~') || c.is_alphanumeric() {
            line.push(c);
            continue;
        }
        for unit in c.encode_utf16(&mut [0; 2]) {
            let _ = write!(line, "\\u{unit:04x}");
        }
    }
    line
}

pub(super) fn bounded(text: &str) -> String {
    const MARK: &str = "...";
    if text.len() <= TEXT_SIZE_MAX {
        return text.to_owned();
    }
    [&text[..text.floor_char_boundary(TEXT_SIZE_MAX - MARK.len())], MARK].concat()
}

fn shorten_texts(value: &mut Value) {
    match value {
        Value::String(text) => *text = bounded(text),
        Value::Array(items) => items.iter_mut().for_each(shorten_texts),
        Value::Object(fields) => fields.values_mut().for_each(shorten_texts),
        _ => {}
    }
}
