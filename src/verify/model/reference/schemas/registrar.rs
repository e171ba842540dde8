//! Generates random schema registry requests for the model-based tests. They run between the steps of the main
//! workload, and come from a separate random stream.

use kontiki_schemas::registry::Call;
use serde_json::json;

use super::{Effect, Entry, SchemaStep, Stage};
use crate::model::{FaultKind, Model, Setup};
use crate::types::random::Seeded;

/// Generates the requests of the schema registry's clients.
#[derive(Debug)]
#[non_exhaustive]
pub struct Registrar {
    random: Seeded,
    /// The schema subjects under which the test registers new versions. A subject is replaced once a request to delete
    /// it is generated, because that request may arrive late.
    subjects: [String; 3],
}

impl Registrar {
    /// The configs that make `_schemas` compact during a run. The last config makes compaction remove tombstones too.
    pub const COMPACTION: [(&str, &str); 3] = [
        ("segment.ms", "200"),
        ("min.cleanable.dirty.ratio", "0"),
        ("delete.retention.ms", "1000"),
    ];

    /// Returns true if this seed runs a schema registry by default. Seeds that restore older metadata do not, because
    /// that could forget `_schemas`.
    pub fn suits(setup: &Setup) -> bool {
        setup.seed % 13 < 5 && !setup.faults.contains(&FaultKind::OldMetadata)
    }

    /// Creates the generator of schema registry requests for the test run with this seed.
    pub fn new(seed: u64) -> Self {
        Self { random: Seeded(seed ^ 0x7363_6865), subjects: ["a", "b", "c"].map(str::to_owned) }
    }

    /// A request that lists all schema versions, including deleted ones.
    pub fn list() -> SchemaStep {
        SchemaStep { call: Call::get("/schemas?deleted=true"), effect: Effect::List }
    }

    /// A request that registers a schema under a new subject, which the registry has no reason to refuse.
    pub fn new_subject(model: &Model) -> SchemaStep {
        register(model, &format!("new{}", model.schemas.entries.len()), "int", None)
    }

    /// A request that registers a schema for the test's producers, which is never deleted. Its subject is new, and
    /// equals its record name.
    pub fn for_producers(model: &Model) -> SchemaStep {
        let mut step = Self::new_subject(model);
        if let Effect::Register(entry) = &mut step.effect {
            entry.is_in_use = true;
        }
        step
    }

    /// Generates the next random schema registry request, if any. The outcome of the previous request must already be
    /// recorded in `model`.
    pub fn draw(&mut self, model: &Model) -> Option<SchemaStep> {
        let entries = &model.schemas.entries;
        let is_there = |it: &Entry| it.most != Stage::Absent && it.least != Stage::Gone;
        // The newest ones, because the highest id is the easiest to forget.
        let is_free = |it: &Entry| is_there(it) && !it.is_doubtful && !it.is_in_use;
        let known = (0..entries.len()).rev().filter(|it| is_free(&entries[*it]));
        let known = Vec::from_iter(known.take(3));
        let index = known.get(self.random.below(known.len())).copied();
        let (path, mut indexes) = match self.random.below(20) {
            0..5 => {
                let subject = &self.subjects[self.random.below(self.subjects.len())];
                let kind = ["int", "int", "string"][self.random.below(3)];
                let target = index.map(|it| &entries[it]).filter(|it| {
                    it.subject != *subject && !it.has_reference && self.random.below(2) == 0
                });
                return Some(register(model, subject, kind, target));
            }
            5..7 => return Some(Self::list()),
            7..11 => {
                let it = &entries[index?];
                (format!("{}/versions/{}", it.subject, it.place?.1), vec![index?])
            }
            11 => {
                let subject = &entries[index?].subject;
                if entries.iter().any(|it| it.subject == *subject && it.is_doubtful) {
                    return None;
                }
                self.subjects.iter_mut().filter(|it| *it == subject).for_each(|it| it.push('x'));
                let all = (0..entries.len())
                    .filter(|it| entries[*it].subject == *subject && is_there(&entries[*it]));
                (subject.clone(), all.collect())
            }
            _ => return None,
        };
        let is_permanent = indexes.iter().all(|it| entries[*it].least == Stage::Deleted);
        let stage = if is_permanent { Stage::Gone } else { Stage::Deleted };
        indexes.retain(|it| entries[*it].least < stage);
        let call = Call::new("DELETE", format!("/subjects/{path}?permanent={is_permanent}"), "");
        Some(SchemaStep { call, effect: Effect::Delete(indexes, stage) })
    }
}

/// Builds a request that registers a new schema, optionally with a reference to `target`. Two schemas of a subject are
/// compatible if they have the same `kind`.
pub(super) fn register(
    model: &Model,
    subject: &str,
    kind: &str,
    target: Option<&Entry>,
) -> SchemaStep {
    let (name, other) =
        (format!("f{}", model.schemas.entries.len()), target.map_or("int", |it| &it.subject));
    let own = json!({ "name": name, "type": ["null", other], "default": null });
    let fields = [json!({ "name": "kind", "type": kind }), own];
    let schema = json!({ "type": "record", "name": subject, "fields": fields });
    let version = target.and_then(|it| Some(it.place?.1));
    let reference = version.map(|it| json!({ "name": other, "subject": other, "version": it }));
    let body = json!({ "schema": schema.to_string(), "references": reference.as_slice() });
    SchemaStep {
        call: Call::new("POST", format!("/subjects/{subject}/versions"), body.to_string()),
        effect: Effect::Register(Entry {
            subject: subject.to_owned(),
            schema,
            has_reference: reference.is_some(),
            place: None,
            least: Stage::Absent,
            most: Stage::Absent,
            is_doubtful: false,
            is_in_use: false,
        }),
    }
}
