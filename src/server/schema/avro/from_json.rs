//! Validates JSON against an Avro schema, and converts it to an Avro value for encoding.

use apache_avro::schema::{NamesRef, RecordField, RecordSchema};
use apache_avro::types::Value;
use apache_avro::{Decimal, Schema, Uuid};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Map, Value as Json};

use super::logical::{TimeType, parse_decimal};
use super::union::Distance;
use super::{DEPTH_MAX, resolve};
use crate::schema::limits::{Budget, too_deep};
use crate::schema::{Error, Result};

const DECIMAL_COST: usize = 1000;
const SYMBOLS_SHOWN: usize = 30;

pub(super) struct Reader<'a> {
    pub(super) names: &'a NamesRef<'a>,
    /// Limits the work of a conversion, which nested defaults and unions can make exponential.
    pub(super) budget: Budget,
    /// True if the input is in Avro's own JSON encoding, which, like a default value, writes bytes
    /// and decimals as Latin-1 strings.
    pub(super) is_avro_json: bool,
    pub(super) in_default: bool,
    /// The numbers in the input that lost digits when they were parsed as `f64`, in ascending
    /// order.
    pub(super) shortened: Vec<f64>,
    /// How much the values converted so far differ from their JSON. It is used to choose among the
    /// branches of a union.
    pub(super) distance: Distance,
}

impl<'a> Reader<'a> {
    pub(super) fn new(names: &'a NamesRef<'a>) -> Self {
        Self {
            names,
            budget: Budget::default(),
            is_avro_json: false,
            in_default: false,
            shortened: Vec::new(),
            distance: Distance::default(),
        }
    }

    pub(super) fn is_latin(&self) -> bool {
        self.is_avro_json || self.in_default
    }

    pub(super) fn value(&mut self, schema: &'a Schema, json: &Json, depth: usize) -> Result<Value> {
        self.budget.spend(cost(schema, json))?;
        if depth > DEPTH_MAX {
            return Err(too_deep(DEPTH_MAX));
        }
        let depth = depth + 1;
        match (schema, json) {
            (Schema::Ref { .. }, _) => self.value(resolve(self.names, schema), json, depth),
            (Schema::Union(union), _) => self.union(union.variants(), json, depth),
            (Schema::Record(record), Json::Object(object)) => self.record(record, object, depth),
            (Schema::Array(array), Json::Array(items)) => {
                let items = items.iter().enumerate().map(|(index, item)| {
                    self.value(&array.items, item, depth).map_err(|it| it.within(index))
                });
                items.collect::<Result<_>>().map(Value::Array)
            }
            (Schema::Map(map), Json::Object(object)) => {
                let entries = object.iter().map(|(key, item)| {
                    let value = self.value(&map.types, item, depth).map_err(|it| it.within(key));
                    value.map(|value| (key.clone(), value))
                });
                entries.collect::<Result<_>>().map(Value::Map)
            }
            _ => {
                let value = self.scalar(schema, json).ok_or_else(|| mismatch(schema, json))?;
                self.distance.add(&value, json);
                Ok(value)
            }
        }
    }

    fn record(
        &mut self,
        record: &'a RecordSchema,
        object: &Map<String, Json>,
        depth: usize,
    ) -> Result<Value> {
        if let Some(key) = object.keys().find(|key| !record.lookup.contains_key(*key)) {
            return Err(Error::invalid(format!("{key}: unknown field")));
        }
        let mut values = Vec::new();
        for field in &record.fields {
            self.budget.spend(field.name.len())?;
            let value = match object.get(&field.name) {
                Some(json) => self.value(&field.schema, json, depth),
                None => self.default_of(field, depth),
            };
            values.push((field.name.clone(), value.map_err(|it| it.within(&field.name))?));
        }
        Ok(Value::Record(values))
    }

    fn default_of(&mut self, field: &'a RecordField, depth: usize) -> Result<Value> {
        let text =
            field.doc.as_ref().ok_or_else(|| Error::invalid("missing, and has no default"))?;
        self.budget.spend_on_json(text.as_bytes())?;
        let json: Json = serde_json::from_str(text).map_err(Error::invalid)?;
        self.distance.defaults += 1;
        let outer = std::mem::replace(&mut self.in_default, true);
        let value = self.value(&field.schema, &json, depth);
        self.in_default = outer;
        value.map_err(|error| error.within("invalid default"))
    }

    pub(super) fn scalar(&self, schema: &Schema, json: &Json) -> Option<Value> {
        let integer = || self.integer(json).or_else(|| TimeType::of(schema)?.parse(json.as_str()?));
        Some(match schema {
            Schema::Null if json.is_null() => Value::Null,
            Schema::Boolean => Value::Boolean(json.as_bool()?),
            Schema::Int | Schema::Date | Schema::TimeMillis => {
                Value::Int(integer()?.try_into().ok()?)
            }
            Schema::Float => {
                let number = float_text(json)?.parse::<f32>().ok();
                Value::Float(number.filter(|it| it.is_finite() == json.is_number())?)
            }
            Schema::Double => Value::Double(float_text(json)?.parse().ok()?),
            Schema::String => Value::String(json.as_str()?.to_owned()),
            Schema::Bytes => Value::Bytes(self.bytes(json)?),
            Schema::Fixed(fixed) => {
                Value::Fixed(fixed.size, self.bytes(json).filter(|it| it.len() == fixed.size)?)
            }
            Schema::Enum(schema) => {
                let (index, symbol) = (0..).zip(&schema.symbols).find(|(_, it)| json == *it)?;
                Value::Enum(index, symbol.clone())
            }
            Schema::Uuid(_) if self.is_latin() => {
                Value::Uuid(Uuid::from_slice(&self.bytes(json)?).ok()?)
            }
            Schema::Uuid(_) => Value::Uuid(json.as_str()?.parse().ok()?),
            Schema::Decimal(_) if self.is_latin() => {
                Value::Decimal(Decimal::new(self.bytes(json)?).ok()?)
            }
            Schema::Decimal(schema) => {
                Value::Decimal(parse_decimal(&self.decimal_text(json)?, schema)?)
            }
            _ if type_name(schema) == "long" => Value::Long(integer()?),
            _ => return None,
        })
    }

    /// Reads a whole number, also one written as `1.0` or `1e3` if floating point holds it exactly.
    fn integer(&self, json: &Json) -> Option<i64> {
        const EXACT_MAX: f64 = (1_u64 << 53) as f64;
        json.as_i64().or_else(|| {
            let number = json.as_f64().filter(|it| it.fract() == 0.0 && it.abs() < EXACT_MAX)?;
            // The default of a union takes the first branch that fits, so `1.0` must not fit a long there.
            let is_exact = !self.in_default && !self.is_shortened(number);
            number.to_string().parse().ok().filter(|_| is_exact)
        })
    }

    fn is_shortened(&self, number: f64) -> bool {
        self.shortened.binary_search_by(|other| other.total_cmp(&number)).is_ok()
    }

    fn decimal_text(&self, json: &Json) -> Option<String> {
        match json {
            Json::Number(it) if it.is_f64() && self.is_shortened(it.as_f64()?) => None,
            Json::Number(it) => Some(it.to_string()),
            _ => json.as_str().map(str::to_owned),
        }
    }

    fn bytes(&self, json: &Json) -> Option<Vec<u8>> {
        if self.is_latin() {
            return json.as_str()?.chars().map(|it| u8::try_from(it).ok()).collect();
        }
        STANDARD.decode(json.as_str()?).ok()
    }
}

/// Estimates the memory and work to convert one value, excluding the values nested in it.
fn cost(schema: &Schema, json: &Json) -> usize {
    let of_schema = match schema {
        Schema::Enum(schema) => schema.symbols.len(),
        Schema::Decimal(_) => DECIMAL_COST,
        _ => 0,
    };
    let of_json = match json {
        Json::String(text) => text.len(),
        Json::Object(object) => object.keys().map(String::len).sum(),
        _ => 0,
    };
    size_of::<Value>() + of_schema + of_json
}

fn float_text(json: &Json) -> Option<String> {
    match json.as_str() {
        Some(text @ ("NaN" | "Infinity" | "-Infinity")) => Some(text.to_owned()),
        _ => json.as_number().map(ToString::to_string),
    }
}

/// The name that identifies `schema` as a branch of a union, such as `long` or a record's full
/// name.
pub(super) fn type_name(schema: &Schema) -> &str {
    match schema {
        Schema::Null => "null",
        Schema::Boolean => "boolean",
        Schema::Int | Schema::Date | Schema::TimeMillis => "int",
        Schema::Float => "float",
        Schema::Double => "double",
        Schema::String => "string",
        Schema::Array(_) => "array",
        Schema::Map(_) => "map",
        Schema::Long => "long",
        _ if TimeType::of(schema).is_some() => "long",
        _ => schema.doc().map_or("bytes", |name| name),
    }
}

fn mismatch(schema: &Schema, json: &Json) -> Error {
    let expected = match schema {
        Schema::Enum(schema) if schema.symbols.len() <= SYMBOLS_SHOWN => {
            format!("one of {}", schema.symbols.join(", "))
        }
        Schema::Bytes => "Base64".to_owned(),
        Schema::Fixed(fixed) => format!("{} bytes in Base64", fixed.size),
        Schema::Uuid(_) => "a UUID".to_owned(),
        Schema::Decimal(it) => {
            format!("a decimal({}, {}), in quotes if it has over 15 digits", it.precision, it.scale)
        }
        _ => match TimeType::of(schema).and_then(|time| time.format(1)) {
            Some(example) => format!("a number or text like \"{example}\""),
            None => type_name(schema).to_owned(),
        },
    };
    let found = match json {
        Json::Array(_) => "an array".to_owned(),
        Json::Object(_) => "an object".to_owned(),
        _ => json.to_string(),
    };
    Error::invalid(format!("expected {expected}, found {found}"))
}
