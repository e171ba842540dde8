//! Deserializers for string fields of request bodies, for which users often send another JSON type.

use std::collections::BTreeMap;

use serde::de::{DeserializeOwned, Error};
use serde::{Deserialize, Deserializer};
use serde_json::Value;

/// Deserializes a map of configs, converting number and boolean values to strings.
pub(super) fn configs<'a, D: Deserializer<'a>, T: DeserializeOwned>(
    from: D,
) -> Result<BTreeMap<String, T>, D::Error> {
    let as_text = |(key, value): (String, Value)| {
        let value =
            if value.is_number() || value.is_boolean() { value.to_string().into() } else { value };
        let text = T::deserialize(value).map_err(|_| {
            D::Error::custom(format!("configs: {key} must be a string, a number or a boolean"))
        })?;
        Ok((key, text))
    };
    BTreeMap::<String, Value>::deserialize(from)?.into_iter().map(as_text).collect()
}

/// Deserializes a record's key or value, which must be a string or null. JSON objects are refused,
/// because parsing would lose the order of their fields and the digits of their numbers.
pub(super) fn payload<'a, D: Deserializer<'a>>(from: D) -> Result<Option<String>, D::Error> {
    let remedy =
        r#"`key` and `value` are strings; send JSON as text, as in "value": "{\"id\": 1}""#;
    Option::deserialize(Value::deserialize(from)?).map_err(|_| D::Error::custom(remedy))
}
