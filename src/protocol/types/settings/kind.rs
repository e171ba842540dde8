//! The types of Kafka's settings, and how Kafka reads a value of each.

use std::num::ParseIntError;
use std::str::FromStr;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Boolean,
    String,
    Int,
    Short,
    Long,
    Double,
    List,
    Class,
    Password,
}

impl Kind {
    pub(super) fn named(name: &str) -> Option<Self> {
        Some(match name {
            "boolean" => Self::Boolean,
            "string" => Self::String,
            "int" => Self::Int,
            "short" => Self::Short,
            "long" => Self::Long,
            "double" => Self::Double,
            "list" => Self::List,
            "class" => Self::Class,
            "password" => Self::Password,
            _ => return None,
        })
    }

    /// Normalises a value of this type to a spelling that Rust's `parse` accepts. The error says what was
    /// expected, and omits the value.
    pub fn canonical(self, text: &str) -> Result<String, String> {
        let text = text.trim();
        match self {
            Self::String | Self::Class | Self::Password => Ok(text.to_owned()),
            Self::Boolean => Some(text.to_ascii_lowercase())
                .filter(|text| text == "true" || text == "false")
                .ok_or_else(|| "expected true or false".to_owned()),
            Self::Short => integer::<i16>(text),
            Self::Int => integer::<i32>(text),
            Self::Long => integer::<i64>(text),
            Self::Double => {
                let number = text.strip_suffix(['d', 'D', 'f', 'F']).unwrap_or(text);
                let is_number = number.parse::<f64>().is_ok_and(|number| !number.is_nan());
                is_number.then(|| number.to_owned()).ok_or_else(|| "expected a number".to_owned())
            }
            Self::List => {
                let items = text.split(',').map(str::trim).filter(|item| !item.is_empty());
                Ok(items.collect::<Vec<_>>().join(","))
            }
        }
    }
}

fn integer<T: FromStr<Err = ParseIntError> + ToString>(text: &str) -> Result<String, String> {
    let bits = 8 * size_of::<T>();
    let number = text.parse::<T>().map(|number| number.to_string());
    number.map_err(|error| format!("{error}; expected a {bits}-bit integer"))
}
