//! The `/config` and `/mode` requests, for one subject or, if the subject is `None`, for the whole
//! registry.

use serde_json::{Map, Value, json};

use super::call::LATEST;
use super::failure::{no_subject, unsupported};
use super::record::Key;
use super::{Code, Decision, Evaluation, Result, State};

pub const LEVELS: [&str; 7] = [
    "NONE",
    "BACKWARD",
    "BACKWARD_TRANSITIVE",
    "FORWARD",
    "FORWARD_TRANSITIVE",
    "FULL",
    "FULL_TRANSITIVE",
];
pub(super) const IMPORT: &str = "IMPORT";
/// A read-only mode that, when set globally, overrides the modes of all subjects.
const OVERRIDE: &str = "READONLY_OVERRIDE";
const MODES: [&str; 4] = ["READWRITE", "READONLY", OVERRIDE, IMPORT];
const LEVEL: &str = "compatibilityLevel";
const POLICY: &str = "compatibilityPolicy";
const POLICIES: [&str; 2] = ["STRICT", "LENIENT"];
const VALIDATE_NEW: &str = "validateNewSchemas";
const BODY_SIZE_MAX: usize = 32 << 10;

fn config_key(subject: Option<&str>) -> Key {
    Key::Config(subject.map(Into::into))
}

fn mode_key(subject: Option<&str>) -> Key {
    Key::Mode(subject.map(Into::into))
}

fn choice(choices: &[&'static str], value: Option<&Value>) -> Option<&'static str> {
    let value = value?.as_str()?;
    choices.iter().copied().find(|it| it.eq_ignore_ascii_case(value))
}

/// `kontiki schema import` sets a mode on the subject `IMPORT_MARKER` + NAME while it keeps the subject NAME, or with an
/// empty name the registry, in import mode.
pub const IMPORT_MARKER: &str = "__kontiki_import.";

impl State {
    /// Whether `kontiki schema import` has left the registry or a subject in import mode, because it is running or was
    /// interrupted.
    pub fn has_open_import(&self) -> bool {
        let later = self.settings.range(mode_key(Some(IMPORT_MARKER))..);
        let mut marked = later.map_while(|(key, _)| match key {
            Key::Mode(Some(marker)) => marker.strip_prefix(IMPORT_MARKER),
            _ => None,
        });
        marked.any(|subject| {
            let mode = self.settings.get(&mode_key(Some(subject).filter(|it| !it.is_empty())));
            choice(&MODES, mode.and_then(|it| it.get("mode"))) == Some("IMPORT")
        })
    }
}

impl Evaluation<'_> {
    fn field(&self, key: &Key, name: &str) -> Option<&Value> {
        self.state.settings.get(key)?.get(name).filter(|it| !it.is_null())
    }

    fn config(&self, subject: Option<&str>, name: &str) -> Option<&Value> {
        self.field(&config_key(subject), name).or_else(|| self.field(&config_key(None), name))
    }

    pub(super) fn level(&self, subject: Option<&str>) -> &str {
        choice(&LEVELS, self.config(subject, LEVEL)).unwrap_or(self.context.default_level)
    }

    pub(super) fn normalizes(&self, subject: &str) -> bool {
        self.config(Some(subject), "normalize") == Some(&Value::Bool(true))
    }

    /// Whether a new schema of `subject` must have valid Avro names and defaults: the config `validateNewSchemas`.
    pub(super) fn validates_new_schemas(&self, subject: &str) -> bool {
        self.config(Some(subject), VALIDATE_NEW) != Some(&Value::Bool(false))
    }

    /// Whether `subject` has `compatibilityPolicy=LENIENT`.
    pub(super) fn is_lenient(&self, subject: &str) -> bool {
        choice(&POLICIES, self.config(Some(subject), POLICY)) == Some("LENIENT")
    }

    pub(super) fn mode(&self, subject: Option<&str>) -> &str {
        let [own, global] =
            [subject, None].map(|it| choice(&MODES, self.field(&mode_key(it), "mode")));
        own.filter(|_| global != Some(OVERRIDE)).or(global).unwrap_or(MODES[0])
    }

    pub(super) fn check_writable(&self, subject: Option<&str>) -> Result<()> {
        if self.mode(subject).starts_with("READONLY") {
            let what = subject.map_or("The registry".to_owned(), |it| format!("Subject {it}"));
            return Err(Code::NotPermitted.because(format!("{what} is in read-only mode")));
        }
        Ok(())
    }

    pub(super) fn get_config(&self, subject: Option<&str>) -> Result<Decision> {
        if let Some(name) = self.subject_without_setting(subject, config_key)
            && !self.request.flag("defaultToGlobal")?
        {
            return Err(Code::NoConfig.because(format!(
                "Subject '{name}' does not have subject-level compatibility configured"
            )));
        }
        Ok(self.config_view(subject).into())
    }

    /// Returns `subject` if it has no config or mode of its own; `key` selects which of the two.
    /// Otherwise `None`.
    fn subject_without_setting<'s>(
        &self,
        subject: Option<&'s str>,
        key: fn(Option<&str>) -> Key,
    ) -> Option<&'s str> {
        subject.filter(|_| !self.state.settings.contains_key(&key(subject)))
    }

    fn config_view(&self, subject: Option<&str>) -> Value {
        let mut view = json!({ LEVEL: self.level(subject) });
        for name in ["normalize", VALIDATE_NEW, POLICY] {
            if let Some(value) = self.config(subject, name) {
                view[name] = value.clone();
            }
        }
        view
    }

    pub(super) fn set_config(&self, subject: Option<&str>) -> Result<Decision> {
        let invalid = || {
            Code::InvalidLevel.because("Invalid compatibility level. Valid values are none, backward, forward, full, backward_transitive, forward_transitive, and full_transitive")
        };
        let (mut changes, mut answer) = (Map::new(), Map::new());
        for (name, value) in self.fields()? {
            match (name.as_str(), &value) {
                (_, Value::Null) => {}
                ("compatibility" | LEVEL, _) => {
                    let level = choice(&LEVELS, Some(&value)).ok_or_else(invalid)?;
                    // A client that changes what it has read sends both, and means the first.
                    changes.entry(LEVEL).or_insert(level.into());
                    answer.entry("compatibility").or_insert(level.into());
                }
                (POLICY, _) => {
                    let policy = choice(&POLICIES, Some(&value)).ok_or_else(|| {
                        Code::InvalidLevel.because(
                            "Invalid compatibility policy. Valid values are strict and lenient",
                        )
                    })?;
                    changes.insert(name.clone(), policy.into());
                    answer.insert(name, policy.into());
                }
                ("normalize" | VALIDATE_NEW, Value::Bool(_)) => {
                    changes.insert(name.clone(), value.clone());
                    answer.insert(name, value);
                }
                (_, Value::Bool(false)) => {}
                ("defaultRuleSet" | "overrideRuleSet", _) => {
                    return Err(unsupported(&format!("rule sets ({name})")));
                }
                _ => return Err(unsupported(&format!("the config {name}={value}"))),
            }
        }
        if changes.is_empty() {
            return Err(invalid());
        }
        self.check_writable(subject)?;
        self.update(&config_key(subject), changes, answer.into())
    }

    pub(super) fn delete_config(&self, subject: Option<&str>) -> Result<Decision> {
        if let Some(name) = self.subject_without_setting(subject, config_key) {
            return Err(no_subject(name));
        }
        self.check_writable(subject)?;
        Ok(Decision {
            records: self.state.tombstones(&config_key(subject)),
            ..self.config_view(subject).into()
        })
    }

    pub(super) fn get_mode(&self, subject: Option<&str>) -> Result<Decision> {
        if let Some(name) = self.subject_without_setting(subject, mode_key)
            && !self.request.flag("defaultToGlobal")?
        {
            return Err(Code::NoMode
                .because(format!("Subject '{name}' does not have subject-level mode configured")));
        }
        Ok(json!({ "mode": self.mode(subject) }).into())
    }

    pub(super) fn set_mode(&self, subject: Option<&str>) -> Result<Decision> {
        let mode = choice(&MODES, self.fields()?.get("mode"));
        let mode = mode.ok_or_else(|| {
            Code::InvalidMode
                .because(format!("Invalid mode. Valid values are {}", MODES.join(", ")))
        })?;
        let has_schemas = match subject {
            Some(name) => self.state.version(name, LATEST, false).is_some(),
            None => self.state.with_prefix("").any(|it| !it.deleted),
        };
        if mode == IMPORT
            && self.mode(subject) != IMPORT
            && has_schemas
            && !self.request.flag("force")?
        {
            return Err(Code::NotPermitted.because("Cannot import since found existing subjects; pass force=true to import beside them"));
        }
        let changes = Map::from_iter([("mode".to_owned(), mode.into())]);
        self.update(&mode_key(subject), changes.clone(), changes.into())
    }

    pub(super) fn delete_mode(&self, subject: Option<&str>) -> Result<Decision> {
        if let Some(name) = self.subject_without_setting(subject, mode_key) {
            return Err(no_subject(name));
        }
        Ok(Decision {
            records: self.state.tombstones(&mode_key(subject)),
            ..json!({ "mode": self.mode(subject) }).into()
        })
    }

    fn fields(&self) -> Result<Map<String, Value>> {
        if self.request.call.body.len() > BODY_SIZE_MAX {
            return Err(Code::Unprocessable
                .because(format!("The body is over the limit of {BODY_SIZE_MAX} bytes")));
        }
        self.request.body()
    }

    /// Merges `changes` into the config or mode stored under `key`, keeping its other fields.
    /// Writes no record if nothing changes.
    fn update(&self, key: &Key, changes: Map<String, Value>, answer: Value) -> Result<Decision> {
        let stored = self.state.settings.get(key);
        let mut value = stored.cloned().unwrap_or_default();
        value.extend(changes);
        if stored == Some(&value) {
            return Ok(answer.into());
        }
        // Other registries expect a level in every config.
        if matches!(key, Key::Config(_)) {
            value.entry(LEVEL).or_insert_with(|| self.level(None).into());
        }
        let record = key.record(&value);
        if stored.is_none() {
            self.check_room(&record)?;
        }
        Ok(Decision { records: vec![record], ..answer.into() })
    }
}
