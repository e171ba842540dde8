//! The fields of a config: which values a request may set, and which of them have no effect.

use serde_json::{Value, json};

use super::alias::ALIAS;
use super::body::RuleSet;
use super::call::check_subject;
use super::failure::unsupported;
use super::metadata::Metadata;
use super::{Code, Failure, LEVELS, Result};

pub(super) const LEVEL: &str = "compatibilityLevel";
pub(super) const NORMALIZE: &str = "normalize";
pub(super) const POLICY: &str = "compatibilityPolicy";
pub(super) const POLICIES: [&str; 2] = ["STRICT", "LENIENT"];
pub(super) const GROUP: &str = "compatibilityGroup";
pub(super) const VALIDATE_NEW: &str = "validateNewSchemas";
pub(super) const VALIDATE_FIELDS: &str = "validateFields";
pub(super) const DEFAULT_METADATA: &str = "defaultMetadata";
pub(super) const OVERRIDE_METADATA: &str = "overrideMetadata";
/// The fields that a subject takes from the global config one by one.
pub(super) const INHERITED: [&str; 5] = [NORMALIZE, POLICY, GROUP, VALIDATE_NEW, VALIDATE_FIELDS];
/// The fields that a subject takes from the global config only if it has no config at all.
pub(super) const METADATA: [&str; 2] = [DEFAULT_METADATA, OVERRIDE_METADATA];

pub(super) fn choice(choices: &[&'static str], value: Option<&Value>) -> Option<&'static str> {
    let value = value?.as_str()?;
    choices.iter().copied().find(|it| it.eq_ignore_ascii_case(value))
}

pub(super) fn invalid_level() -> Failure {
    Code::InvalidLevel.because("Invalid compatibility level. Valid values are none, backward, forward, full, backward_transitive, forward_transitive, and full_transitive")
}

/// Whether the config `name` has the same effect with `value` as when it is set nowhere.
pub fn is_neutral(name: &str, value: &Value) -> bool {
    match value {
        Value::Bool(flag) => *flag == (name == VALIDATE_NEW),
        Value::String(text) => text.is_empty() || name == POLICY && text == POLICIES[0],
        _ => value.is_null(),
    }
}

/// Checks the value that a request gives to the config `name`, and returns the value to store. Null removes the field.
pub(super) fn read_field(name: &str, value: &Value) -> Result<Value> {
    let invalid =
        |kind: &str| Code::Unprocessable.because(format!("The config {name} must be {kind}"));
    let flag = || {
        let quoted = || value.as_str()?.to_ascii_lowercase().parse().ok();
        value.as_bool().or_else(quoted).ok_or_else(|| invalid("true or false"))
    };
    let text = || value.as_str().ok_or_else(|| invalid("a string"));
    Ok(match name {
        _ if value.is_null() => Value::Null,
        LEVEL => choice(&LEVELS, Some(value)).ok_or_else(invalid_level)?.into(),
        POLICY => json!(choice(&POLICIES, Some(value)).ok_or_else(|| {
            Code::InvalidLevel
                .because("Invalid compatibility policy. Valid values are strict and lenient")
        })?),
        NORMALIZE | VALIDATE_NEW | VALIDATE_FIELDS => flag()?.into(),
        ALIAS | "aliasForDeks" if text()?.is_empty() => Value::Null,
        ALIAS => check_subject(text()?)?.into(),
        GROUP => text()?.into(),
        DEFAULT_METADATA | OVERRIDE_METADATA => {
            let metadata = serde_json::from_value::<Metadata>(value.clone()).ok();
            let metadata = metadata.filter(|_| value.is_object());
            let kind = "an object of tags, properties and sensitive names";
            json!(metadata.ok_or_else(|| invalid(kind))?.without_empty_parts())
        }
        "validateRules" if !flag()? => Value::Null,
        "defaultRuleSet" | "overrideRuleSet" => {
            match serde_json::from_value::<RuleSet>(value.clone()) {
                Ok(it) if !it.has_rules() => Value::Null,
                _ => return Err(unsupported(&format!("rule sets ({name})"))),
            }
        }
        _ => return Err(unsupported(&format!("the config {name}={value}"))),
    })
}
