//! Confluent's REST API as a function: a [`Call`] and the [`State`] of `_schemas` give an answer and records to append.
//!
//! Invariant: the state changes only by replay, and compaction of the replayed records does not change it.

mod alias;
mod body;
mod call;
mod candidate;
mod compatibility;
mod config;
mod constraints;
mod delete;
mod failure;
mod guid;
mod metadata;
mod read;
mod record;
mod register;
#[cfg(test)]
mod registry_test;
mod reserved;
mod retired;
mod settings;
mod state;
mod submission;
mod version;

use serde_json::{Value, json};

use self::call::Operation;
pub use self::call::{BODY_SIZE_MAX, Call, Permission, Request, escape};
pub use self::config::is_neutral;
pub use self::constraints::Constraints;
pub use self::failure::{Code, Failure};
use self::record::Key;
pub use self::record::Record;
pub use self::retired::RESERVATION;
pub use self::settings::{IMPORT_MARKER, LEVELS};
pub use self::state::State;
pub use self::version::Version;

type Result<T, E = Failure> = std::result::Result<T, E>;

/// The number of schema ids that the registry skips when it takes over `_schemas` from another writer, as after a
/// restore. A copy of `_schemas` can lack the last ids that its source assigned, while records and clients still use
/// them.
const IDS_SKIPPED: i32 = 10_000;
/// 2027-01-01. When the registry takes over `_schemas` from another writer, it raises the next schema id to at least
/// the number of seconds since this date, so that two independent copies of `_schemas` are unlikely to assign the same
/// ids.
const CLOCK_START_MS: i64 = 1_798_761_600_000;
/// The cap on a schema id derived from the clock, so that a wrong clock cannot exhaust the ids.
const CLOCK_ID_MAX: i64 = 1 << 30;

/// The inputs to a registry request other than the state: settings, the time and callbacks.
pub struct Context<'a> {
    /// The default compatibility level: the value of `schema.compatibility.level`.
    pub default_level: &'a str,
    /// Identifies the current writer of `_schemas`. The value changes after a restore, a cluster link cut-over, an
    /// unclean leader election or a recovery of the quorum.
    pub writer: &'a str,
    /// True if `_schemas` may be missing schema ids that were assigned: it has any record, or may have lost records.
    /// Consulted only if no record identifies the registry that last wrote the topic.
    pub may_lack_ids: bool,
    pub cluster_id: &'a str,
    pub wall_ms: i64,
    /// The limit on the estimated memory of the registry's state, in bytes.
    pub size_max: usize,
    /// Returns the reason why `_schemas` accepts no writes, if any. The reason is only reported here; the code that
    /// appends the records enforces it.
    pub read_only: &'a dyn Fn() -> Option<String>,
    /// Whether the caller may see a subject in a list.
    pub is_visible: &'a dyn Fn(&str) -> bool,
    /// Returns true if the request was cancelled. It is polled between schemas, so that long work stops with its
    /// request.
    pub is_cancelled: &'a dyn Fn() -> bool,
}

/// The outcome of a request: a response body and the records to append. The body may be sent only after the records are
/// committed, as one batch that directly follows the last record replayed into the state.
#[derive(Debug, PartialEq, Eq)]
pub struct Decision {
    pub body: String,
    pub records: Vec<Record>,
}

impl From<Value> for Decision {
    fn from(body: Value) -> Self {
        Self { body: body.to_string(), records: Vec::new() }
    }
}

/// The evaluation of one request against one registry state.
struct Evaluation<'a> {
    state: &'a State,
    request: &'a Request,
    context: &'a Context<'a>,
}

impl State {
    /// Computes the response to `request` and the records to append, without changing the state. Needs a stack of
    /// [`crate::language::common::STACK_SIZE`], unless [`Request::is_quick`] is true.
    pub fn decide(&self, request: &Request, context: &Context<'_>) -> Result<Decision> {
        let evaluation = Evaluation { state: self, request, context };
        let mut decision = evaluation.decide()?;
        if decision.records.is_empty() {
            return Ok(decision);
        }
        if evaluation.takes_over() {
            decision.records.splice(0..0, self.missing_tombstones());
        }
        let mark = json!({ "highestId": evaluation.highest_id(), "writer": context.writer });
        decision.records.push(Key::Ids.record(&mark));
        Ok(decision)
    }
}

impl Evaluation<'_> {
    fn decide(&self) -> Result<Decision> {
        self.check_not_alias()?;
        let subject = self.request.subject();
        let name = subject.unwrap_or_default();
        match self.request.operation {
            Operation::Root => Ok(json!({}).into()),
            Operation::Types => Ok(json!(["JSON", "PROTOBUF", "AVRO"]).into()),
            Operation::Contexts => self.list_contexts(),
            Operation::ClusterId => Ok(json!({
                "scope": { "path": [], "clusters": {
                    "kafka-cluster": self.context.cluster_id,
                    "schema-registry-cluster": "schema-registry",
                } },
                "id": "",
            })
            .into()),
            Operation::ServerVersion => {
                Ok(json!({ "version": env!("CARGO_PKG_VERSION"), "commitId": "unknown" }).into())
            }
            Operation::Constraints => self.constraints(),
            Operation::Schemas => self.list_schemas(),
            Operation::Subjects => self.list_subjects(),
            Operation::Versions => self.list_versions(name),
            Operation::ById(id, view) => self.by_id(id, view),
            Operation::ByVersion(number, view) => self.by_version(name, number, view),
            Operation::ByMetadata => self.by_metadata(name),
            Operation::LookUp => self.look_up(name),
            Operation::Check(number) => self.check(name, number),
            Operation::Register => self.register(name),
            Operation::DeleteSubject => self.delete_subject(name),
            Operation::DeleteVersion(number) => self.delete_version(name, number),
            Operation::GetConfig => self.get_config(subject),
            Operation::SetConfig => self.set_config(subject),
            Operation::DeleteConfig => self.delete_config(subject),
            Operation::GetMode => self.get_mode(subject),
            Operation::SetMode => self.set_mode(subject),
            Operation::DeleteMode => self.delete_mode(subject),
        }
    }

    /// Returns true if the last records of `_schemas` are from another writer, which may have assigned schema ids that
    /// are missing from this log.
    fn takes_over(&self) -> bool {
        self.state.has_foreign_end
            || self.state.writer().map_or(self.context.may_lack_ids, |it| it != self.context.writer)
    }

    /// The highest schema id that may already be in use. A new schema must get a higher id.
    fn highest_id(&self) -> i32 {
        if !self.takes_over() {
            return self.state.highest_id;
        }
        let seconds = ((self.context.wall_ms - CLOCK_START_MS) / 1000).min(CLOCK_ID_MAX);
        self.state.highest_id.saturating_add(IDS_SKIPPED).max(seconds.try_into().unwrap_or(0))
    }

    fn check_not_cancelled(&self) -> Result<()> {
        if (self.context.is_cancelled)() {
            Err(Code::TimedOut.because("The request timed out"))
        } else {
            Ok(())
        }
    }

    fn check_room(&self, record: &Record) -> Result<()> {
        let size_max = self.context.size_max;
        if self.state.size() + record.size() > size_max {
            return Err(Code::NotPermitted.because(format!(
                "The registry is full; delete schemas permanently, or raise schema.registry.max.bytes={size_max}"
            )));
        }
        Ok(())
    }
}
