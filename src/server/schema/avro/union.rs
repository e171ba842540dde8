//! Avro unions in JSON: chooses the branch that a JSON value belongs to, and decides when a value
//! must name its branch to be unambiguous.

use apache_avro::Schema;
use apache_avro::types::Value;
use serde_json::Value as Json;

use super::from_json::{Reader, type_name};
use super::logical::{format_decimal, parse_decimal};
use super::resolve;
use crate::schema::{Error, Result};

/// The JSON key that marks a binary value inside an explicitly named union branch as being in Kontiki's encoding (such
/// as Base64) instead of Avro's Latin-1 encoding. Example: `{"bytes": {"value": "YQ=="}}`.
pub(super) const OWN_SPELLING: &str = "value";

/// How much a converted Avro value differs from its JSON input. Of the branches of a union, the one
/// with the smallest distance is chosen.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Distance {
    rounded: usize,
    /// The number of values of Avro's decimal and integer types that the JSON input gave as floating-point numbers.
    converted: usize,
    pub(super) defaults: usize,
}

impl Distance {
    pub(super) fn add(&mut self, value: &Value, json: &Json) {
        let Json::Number(given) = json else { return };
        let (shortest, exact) = match value {
            Value::Float(it) => (it.to_string(), f64::from(*it)),
            Value::Double(it) => (it.to_string(), *it),
            _ => {
                self.converted += usize::from(given.is_f64());
                return;
            }
        };
        let is_kept = match given.is_f64() {
            true => [shortest.parse().ok(), Some(exact)].contains(&given.as_f64()),
            false => format!("{exact:.0}") == given.to_string(),
        };
        self.rounded += usize::from(!is_kept);
    }

    fn plus(self, other: Self) -> Self {
        Self {
            rounded: self.rounded + other.rounded,
            converted: self.converted + other.converted,
            defaults: self.defaults + other.defaults,
        }
    }
}

pub(super) fn is_binary(schema: &Schema) -> bool {
    matches!(schema, Schema::Bytes | Schema::Fixed(_) | Schema::Decimal(_) | Schema::Uuid(_))
}

/// Returns true for record, enum and fixed types, whose name is part of a value's meaning.
fn is_named(schema: &Schema) -> bool {
    schema.doc().is_some()
}

impl<'a> Reader<'a> {
    /// Converts `json` to a union value. Uses the branch that the JSON names, as in `{"long": 1}`,
    /// or else the branch that fits most closely.
    pub(super) fn union(
        &mut self,
        branches: &'a [Schema],
        json: &Json,
        depth: usize,
    ) -> Result<Value> {
        let (names, before, mut reasons) = (self.names, self.distance, Vec::new());
        if let Some(value) = self.named(branches, json, depth, &mut reasons) {
            return Ok(value);
        }
        let mut fitting = Vec::<(Distance, u32, &Schema, Value)>::new();
        for (index, branch) in (0..).zip(branches) {
            self.distance = Distance::default();
            match self.value(branch, json, depth) {
                Ok(value) => {
                    let branch = resolve(names, branch);
                    fitting.push((self.distance, index, branch, value));
                    if self.in_default
                        || (self.distance == Distance::default() && !is_named(branch))
                    {
                        break;
                    }
                }
                Err(_) if matches!(branch, Schema::Null) && branches.len() > 1 => {}
                Err(error) => {
                    self.budget.spend(error.text.len())?;
                    reasons.push(error.text);
                }
            }
        }
        // Defaults tell records apart, and never make a map of one.
        let is_rival = |it: &Schema| is_named(it) && is_named(fitting[0].2);
        let rank = |(distance, _, branch, _): &(Distance, u32, &Schema, Value)| Distance {
            defaults: usize::from(distance.defaults > 0 || !is_rival(branch)),
            ..*distance
        };
        let nearest = (0..fitting.len())
            .min_by_key(|at| rank(&fitting[*at]))
            .ok_or_else(|| Error::invalid(reasons.join("; or ")))?;
        let first = &fitting[nearest];
        if let Some(second) = fitting[nearest + 1..]
            .iter()
            .find(|it| rank(it) == rank(first) && is_named(first.2) && is_named(it.2))
        {
            let (first, second) = (type_name(first.2), type_name(second.2));
            return Err(Error::invalid(format!(
                r#"fits both {first} and {second}; name one, as in {{"{first}": ...}}"#
            )));
        }
        let (distance, index, _, value) = fitting.swap_remove(nearest);
        self.distance = before.plus(distance);
        Ok(Value::Union(index, Box::new(value)))
    }

    fn named(
        &mut self,
        branches: &'a [Schema],
        json: &Json,
        depth: usize,
        reasons: &mut Vec<String>,
    ) -> Option<Value> {
        let wrapper = json.as_object().filter(|it| it.len() == 1 && !self.in_default);
        for (index, branch) in (0..).zip(branches) {
            let Some(inner) = wrapper.and_then(|it| it.get(type_name(resolve(self.names, branch))))
            else {
                continue;
            };
            match self.named_branch(branch, inner, depth) {
                Ok(value) => return Some(Value::Union(index, Box::new(value))),
                Err(error) => reasons.push(error.text),
            }
        }
        None
    }

    fn named_branch(&mut self, branch: &'a Schema, json: &Json, depth: usize) -> Result<Value> {
        let resolved = resolve(self.names, branch);
        if self.is_latin() || !is_binary(resolved) {
            return self.value(branch, json, depth);
        }
        if let Some(own) =
            json.as_object().filter(|it| it.len() == 1).and_then(|it| it.get(OWN_SPELLING))
        {
            return self.value(branch, own, depth);
        }
        let of_avro = Reader { is_avro_json: true, ..Reader::new(self.names) }
            .scalar(resolved, json)
            .filter(|it| match (it, resolved) {
                (Value::Decimal(it), Schema::Decimal(schema)) => format_decimal(it.clone(), schema)
                    .is_some_and(|text| parse_decimal(&text, schema).is_some()),
                _ => true,
            });
        let value = self.value(branch, json, depth);
        if of_avro.is_some_and(|it| value.as_ref() != Ok(&it)) {
            return Err(Error::invalid(format!(
                r#"{json} means other bytes in Avro's own JSON; pass --avro-json for that, or write {{"{OWN_SPELLING}": {json}}}"#
            )));
        }
        value
    }

    /// Returns true if the JSON `text`, without a branch name around it, would be read back as the
    /// union branch at `index`.
    pub(super) fn selects(&mut self, branches: &'a [Schema], index: u32, text: &[u8]) -> bool {
        let resolved = branches.iter().map(|it| resolve(self.names, it));
        let is_object = |it: &&Schema| matches!(it, Schema::Record(_) | Schema::Map(_));
        let is_plain = match text {
            [b'[' | b'n' | b't' | b'f', ..] => true,
            [b'{', _, key @ ..] => {
                resolved.clone().filter(is_object).count() == 1
                    && !resolved.clone().any(|it| key.starts_with(type_name(it).as_bytes()))
            }
            _ => resolved.filter(|it| !matches!(it, Schema::Null)).count() == 1,
        };
        // Beyond the budget, every doubtful branch is named.
        is_plain || (self.budget.spend_on_json(text).is_ok() && serde_json::from_slice(text).is_ok_and(|json| {
self.named(branches, &json, 1, &mut Vec::new()).is_none() && matches!(self.union(branches, &json, 1), Ok(Value::Union(found, _)) if found == index)
}))
    }
}
