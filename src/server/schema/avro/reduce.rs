//! Reduces an Avro schema and its references to the parts that the binary encoding depends on.
//!
//! The parser of `apache-avro` can panic when it reports an invalid default, expands nested defaults exponentially, and
//! copies a type for each alias and each enclosing record. The reduced schema therefore has no aliases or properties,
//! and carries a field's default only as the text of its `doc`. Named types get numbered names, with their full name in
//! `doc`.

use std::collections::HashMap;

use serde_json::{Value, json};

use super::logical::DIGITS_MAX;
use super::text::without_comments;
use crate::schema::compiled::Sources;
use crate::schema::limits::{Budget, check_name_size};
use crate::schema::{Error, Result};

const PRIMITIVES: [&str; 8] =
    ["null", "boolean", "int", "long", "float", "double", "bytes", "string"];
/// The estimated memory, in bytes, for one type or field. `SYMBOL_SIZE` is the same for one enum symbol.
const TYPE_SIZE: usize = 300;
const SYMBOL_SIZE: usize = 40;

/// Combines the reduced schemas into one Avro record type, with a field for each reference and a last field for the
/// root schema.
pub(super) fn bundle(sources: &Sources, budget: &mut Budget) -> Result<Value> {
    let mut reducer = Reducer { names: HashMap::new(), copies: 2, budget };
    let mut fields = Vec::new();
    for text in sources.references.iter().map(|(_, text)| text).chain([&sources.root]) {
        reducer.budget.spend_on_json(text.as_bytes())?;
        let schema: Value =
            serde_json::from_str(&without_comments(text)).map_err(Error::invalid)?;
        let name = format!("f{}", fields.len());
        fields.push(json!({"name": name, "type": reducer.reduce(&schema, "")?}));
    }
    Ok(json!({"type": "record", "name": "bundle", "fields": fields}))
}

struct Reducer<'a> {
    /// Maps the full name of each named Avro type to the short, numbered name that replaces it in the reduced schema.
    names: HashMap<String, String>,
    /// How many copies of the current type the `apache-avro` parser will keep, which grows with nesting. It multiplies
    /// the type's estimated memory.
    copies: usize,
    budget: &'a mut Budget,
}

impl Reducer<'_> {
    /// Returns the reduced form of `schema`. The recursion is bounded by the depth limit of `serde_json`, which parsed
    /// the schema.
    fn reduce(&mut self, schema: &Value, namespace: &str) -> Result<Value> {
        self.budget.spend(TYPE_SIZE * self.copies)?;
        match schema {
            Value::String(name) if PRIMITIVES.contains(&name.as_str()) => Ok(schema.clone()),
            Value::String(name) => {
                let found = self.names.get(&full_name(name, namespace)?).or(self.names.get(name));
                let unknown = || Error::invalid(format!("unknown type {schema}"));
                Ok(found.ok_or_else(unknown)?.as_str().into())
            }
            Value::Array(branches) if !branches.is_empty() => {
                branches.iter().map(|branch| self.reduce(branch, namespace)).collect()
            }
            Value::Object(_) => match schema["type"].as_str() {
                Some(kind @ ("array" | "map")) => {
                    let key = if kind == "array" { "items" } else { "values" };
                    let mut reduced = json!({"type": kind});
                    reduced[key] = self.reduce(&schema[key], namespace)?;
                    Ok(reduced)
                }
                Some(kind @ ("record" | "error" | "enum" | "fixed")) => {
                    self.define(kind, schema, namespace)
                }
                Some(kind) if PRIMITIVES.contains(&kind) => Ok(with_logical_type(kind, schema)),
                _ => self.reduce(&schema["type"], namespace),
            },
            _ => Err(Error::invalid(format!("expected a type, found {schema}"))),
        }
    }

    fn define(&mut self, kind: &str, schema: &Value, namespace: &str) -> Result<Value> {
        let namespace = schema["namespace"].as_str().unwrap_or(namespace);
        let name = full_name(name_of(schema)?, namespace)?;
        // Unique, because the budget only grows. Two references may define one name; the later wins from there on.
        let numbered = format!("t{}", self.budget.spent);
        self.names.insert(name.clone(), numbered.clone());
        self.copies += 1;
        self.budget.spend(name.len() * self.copies)?;
        let missing = |key| Error::invalid(format!("{kind} {name} has no valid \"{key}\""));
        let mut reduced = with_logical_type(if kind == "error" { "record" } else { kind }, schema);
        match kind {
            "fixed" => {
                reduced["size"] = schema["size"].as_u64().ok_or_else(|| missing("size"))?.into();
            }
            "enum" => {
                for symbol in schema["symbols"].as_array().ok_or_else(|| missing("symbols"))? {
                    let size = symbol.as_str().ok_or_else(|| missing("symbols"))?.len();
                    check_name_size(size)?;
                    self.budget.spend((SYMBOL_SIZE + size) * self.copies)?;
                }
                reduced["symbols"] = schema["symbols"].clone();
            }
            _ => {
                let namespace = name.rsplit_once('.').map_or("", |(namespace, _)| namespace);
                let fields = schema["fields"].as_array().ok_or_else(|| missing("fields"))?;
                let fields = fields.iter().map(|field| self.field(field, namespace));
                reduced["fields"] = fields.collect::<Result<Value>>()?;
            }
        }
        self.copies -= 1;
        reduced["name"] = numbered.into();
        reduced["doc"] = name.into();
        Ok(reduced)
    }

    fn field(&mut self, field: &Value, namespace: &str) -> Result<Value> {
        let name = name_of(field)?;
        self.budget.spend(2 * name.len() * self.copies)?;
        let mut reduced = json!({"name": name});
        reduced["type"] = self.reduce(&field["type"], namespace).map_err(|it| it.within(name))?;
        if let Some(default) = field.get("default").map(Value::to_string) {
            self.budget.spend(default.len() * self.copies)?;
            reduced["doc"] = default.into();
        }
        Ok(reduced)
    }
}

fn name_of(schema: &Value) -> Result<&str> {
    schema["name"].as_str().ok_or_else(|| Error::invalid("a type or field has no \"name\""))
}

fn full_name(name: &str, namespace: &str) -> Result<String> {
    check_name_size(name.len() + namespace.len())?;
    if name.contains('.') || namespace.is_empty() {
        return Ok(name.trim_start_matches('.').to_owned());
    }
    Ok(format!("{namespace}.{name}"))
}

/// Returns the type `kind` with the logical type that `schema` declares. An unknown or invalid logical type is ignored,
/// as the Avro specification requires.
fn with_logical_type(kind: &str, schema: &Value) -> Value {
    let logical = schema["logicalType"].as_str().unwrap_or_default();
    let precision = schema["precision"].as_u64().unwrap_or_default();
    let scale = schema.get("scale").map_or(Some(0), Value::as_u64).unwrap_or(u64::MAX);
    let is_valid = match logical {
        "date" | "time-millis" => kind == "int",
        "time-micros" | "timestamp-millis" | "timestamp-micros" | "timestamp-nanos" => {
            kind == "long"
        }
        "local-timestamp-millis" | "local-timestamp-micros" | "local-timestamp-nanos" => {
            kind == "long"
        }
        "uuid" => kind == "fixed" && schema["size"] == 16,
        "decimal" => {
            let is_small = schema["size"].as_u64().is_some_and(|size| size <= DIGITS_MAX);
            (kind == "bytes" || kind == "fixed" && is_small)
                && precision > 0
                && scale <= precision.min(DIGITS_MAX)
        }
        _ => false,
    };
    if is_valid {
        json!({"type": kind, "logicalType": logical, "precision": precision, "scale": scale})
    } else {
        json!({"type": kind})
    }
}
