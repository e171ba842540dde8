//! The model of the schema registry. It checks that an id always names the same schema, that every broker has the
//! acknowledged changes, that the versions of a subject are compatible, and that no reference dangles.
//!
//! Each schema is registered once, and gets no further request after an unknown outcome. So it only moves forward
//! through its stages: absent, live, soft-deleted, permanently deleted.

mod registrar;
#[cfg(test)]
mod schemas_test;

use std::collections::{BTreeMap, BTreeSet};

use kontiki_schemas::registry::Call;
use serde_json::Value;

pub use self::registrar::Registrar;
use super::Model;
use crate::model::{Anomaly, Finding, Outcome};

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Stage {
    Absent,
    Live,
    Deleted,
    Gone,
}

#[derive(Debug, Clone)]
struct Entry {
    subject: String,
    schema: Value,
    has_reference: bool,
    /// The schema's id and version, once they are known.
    place: Option<(i64, i64)>,
    /// The earliest stage (absent, live, soft-deleted, permanently deleted) that the schema may be in. `most` is the
    /// latest.
    least: Stage,
    most: Stage,
    /// True if a registry request about this schema had an unknown outcome, and so may still take effect.
    is_doubtful: bool,
    /// True if records carry the schema's id. Such a schema is never deleted.
    is_in_use: bool,
}

#[derive(Debug, Clone, Default)]
pub(super) struct Schemas {
    entries: Vec<Entry>,
    /// The schema ids that were assigned. In the model of a cluster that was copied from another, this includes the ids
    /// that the original cluster has assigned since.
    ids: BTreeSet<i64>,
}

/// One schema registry request, to be sent to one broker.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct SchemaStep {
    pub call: Call,
    effect: Effect,
}

#[derive(Debug, Clone)]
enum Effect {
    Register(Entry),
    /// Soft-deletes or permanently deletes (as the `Stage` says) the model's schemas at these indexes.
    Delete(Vec<usize>, Stage),
    List,
}

fn finding(anomaly: Anomaly, text: String) -> Finding {
    Finding::new(anomaly, None, format!("in the schema registry, {text}"))
}

fn schema_of(row: &Value) -> Value {
    serde_json::from_str(row["schema"].as_str().unwrap_or_default()).unwrap_or_default()
}

fn stage_of(row: &Value) -> Stage {
    if row["deleted"] == true { Stage::Deleted } else { Stage::Live }
}

impl Schemas {
    fn place(&mut self, index: usize, row: &Value) -> Option<Finding> {
        let Some(place) = row["id"].as_i64().zip(row["version"].as_i64()) else {
            return Some(finding(Anomaly::Phantom, format!("{row} lacks an id or a version")));
        };
        let is_taken = |it: &Entry| it.place.is_some_and(|it| it.0 == place.0);
        let text = match self.entries[index].place {
            Some(known) if known == place => return None,
            Some(known) => format!("{row} had the id and version {known:?}"),
            None if self.entries.iter().any(is_taken) => {
                format!("{row} has the id of another schema")
            }
            None => {
                self.entries[index].place = Some(place);
                self.ids.insert(place.0);
                return None;
            }
        };
        Some(finding(Anomaly::Duplicated, text))
    }

    fn judge(&mut self, rows: &[Value]) -> Vec<Finding> {
        let (mut findings, mut stages) = (Vec::new(), BTreeMap::new());
        for row in rows {
            let schema = schema_of(row);
            match self
                .entries
                .iter()
                .position(|it| it.schema == schema && row["subject"] == it.subject)
            {
                Some(index) => {
                    findings.extend(self.place(index, row));
                    stages.insert(index, stage_of(row));
                }
                None => {
                    findings.push(finding(Anomaly::Phantom, format!("nobody has registered {row}")))
                }
            }
        }
        for (index, it) in self.entries.iter_mut().enumerate() {
            let unlisted = if it.least == Stage::Absent { Stage::Absent } else { Stage::Gone };
            let found = stages.get(&index).copied().unwrap_or(unlisted);
            let anomaly = match found {
                _ if found < it.least => Anomaly::Revived,
                _ if found <= it.most => {
                    it.least = found;
                    continue;
                }
                Stage::Live => Anomaly::Phantom,
                _ => Anomaly::Lost,
            };
            let Entry { subject, least, most, .. } = it;
            let text = format!(
                "schema f{index} of {subject} is {found:?}, and should be from {least:?} to {most:?}"
            );
            findings.push(finding(anomaly, text));
        }
        // A lost or revived version would break the rules too.
        if findings.is_empty() {
            findings.extend(rows.iter().filter_map(|row| broken_rule(row, rows)));
        }
        findings
    }
}

fn broken_rule(row: &Value, rows: &[Value]) -> Option<Finding> {
    let reference = &row["references"][0];
    let is_target = |it: &Value| {
        ["subject", "version"].iter().all(|key| it[key] == reference[key])
            && stage_of(it) <= stage_of(row)
    };
    if !reference.is_null() && !rows.iter().any(is_target) {
        return Some(finding(Anomaly::Lost, format!("the reference of {row} was deleted")));
    }
    let other = rows.iter().find(|it| {
        it["subject"] == row["subject"]
            && stage_of(it).max(stage_of(row)) == Stage::Live
            && schema_of(it)["fields"][0] != schema_of(row)["fields"][0]
    })?;
    Some(finding(Anomaly::Phantom, format!("{row} is incompatible with {other}")))
}

impl Model {
    /// Records the result of a registry request. `answer` is the response body, or how the request failed. Anomalies
    /// are reported through [`Model::take_findings`].
    pub fn end_schema_step(&mut self, step: &SchemaStep, answer: Result<&str, Outcome>) {
        let outcome = answer.err().unwrap_or(Outcome::Ok);
        let Call { method, target, .. } = &step.call;
        let mut remark = format!("SCHEMA {method} {target} -> {outcome:?}");
        let (indexes, stage) = match &step.effect {
            Effect::List => {
                let findings = answer.map(|it| self.judge_schemas(it));
                self.findings.extend(findings.unwrap_or_default());
                return self.note(None, &remark);
            }
            Effect::Delete(indexes, stage) => (indexes.clone(), *stage),
            Effect::Register(entry) => {
                let index = self.schemas.entries.len();
                self.schemas.entries.push(entry.clone());
                remark += &format!(": f{index}");
                if let Ok(body) = answer {
                    let row: Value = serde_json::from_str(body).unwrap_or_default();
                    remark += &format!(", id {}, version {}", row["id"], row["version"]);
                    let reused = row["id"].as_i64().filter(|id| self.schemas.ids.contains(id));
                    let reused = reused
                        .map(|id| finding(Anomaly::Duplicated, format!("id {id} is given twice")));
                    self.findings.extend(reused.or_else(|| self.schemas.place(index, &row)));
                }
                (vec![index], Stage::Live)
            }
        };
        for index in indexes {
            let it = &mut self.schemas.entries[index];
            match outcome {
                Outcome::Ok => (it.least, it.most) = (stage, stage),
                Outcome::Unknown => (it.most, it.is_doubtful) = (stage, true),
                Outcome::Refused => {}
            }
        }
        self.note(None, &remark);
    }

    /// The id for test producers to put in their records: that of the newest schema made by
    /// [`Registrar::for_producers`] that is known to be registered.
    pub fn schema_of_producers(&self) -> Option<i32> {
        let is_usable = |it: &&Entry| it.is_in_use && it.least == Stage::Live;
        self.schemas.entries.iter().rfind(is_usable)?.place?.0.try_into().ok()
    }

    /// Checks the registry's list of schemas (the response to [`Registrar::list`]) against the model. Only a response
    /// without anomalies updates the model, so that a mirrored registry can be polled until it has caught up.
    pub fn judge_schemas(&mut self, body: &str) -> Vec<Finding> {
        let Ok(rows) = serde_json::from_str::<Vec<Value>>(body) else {
            return vec![finding(Anomaly::Phantom, format!("this is no list: {body}"))];
        };
        let mut learned = self.schemas.clone();
        let findings = learned.judge(&rows);
        if findings.is_empty() {
            self.schemas = learned;
        }
        findings
    }

    /// In the model of a copied cluster, reserves the schema ids that `origin` has assigned, which the copy must not reuse.
    pub fn reserve_schema_ids(&mut self, origin: &Self) {
        self.schemas.ids.extend(&origin.schemas.ids);
    }

    /// Adopts the schemas of `other`, after a cluster link rollback has brought that cluster's changes to this one.
    pub fn take_over_schemas(&mut self, other: &Self) {
        self.schemas.clone_from(&other.schemas);
    }
}
