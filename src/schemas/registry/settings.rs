//! The `/config` and `/mode` requests, for one subject or, if the subject is `None`, for the whole
//! registry.

use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::alias::ALIAS;
use super::call::LATEST;
use super::config::{
    GROUP, INHERITED, LEVEL, METADATA, NORMALIZE, POLICIES, POLICY, VALIDATE_FIELDS, VALIDATE_NEW,
    choice, invalid_level, read_field,
};
use super::failure::{no_subject, unsupported};
use super::metadata::Metadata;
use super::record::Key;
use super::{Code, Decision, Evaluation, Result, State, Version};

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
/// Marks a stored config whose level nobody has set. Other registries expect a level in every config, so it has one.
const LEVEL_IS_INHERITED: &str = "kontikiLevelIsInherited";
const BODY_SIZE_MAX: usize = 32 << 10;

fn config_key(subject: Option<&str>) -> Key {
    Key::Config(subject.map(Into::into))
}

fn mode_key(subject: Option<&str>) -> Key {
    Key::Mode(subject.map(Into::into))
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
        let fields = self.state.settings.get(key)?;
        let is_inherited = name == LEVEL && fields.contains_key(LEVEL_IS_INHERITED);
        fields.get(name).filter(|it| !it.is_null() && !is_inherited)
    }

    fn config(&self, subject: Option<&str>, name: &str) -> Option<&Value> {
        self.field(&config_key(subject), name).or_else(|| self.field(&config_key(None), name))
    }

    pub(super) fn level(&self, subject: Option<&str>) -> &str {
        choice(&LEVELS, self.config(subject, LEVEL)).unwrap_or(self.context.default_level)
    }

    pub(super) fn normalizes(&self, subject: &str) -> bool {
        self.config(Some(subject), NORMALIZE) == Some(&Value::Bool(true))
    }

    /// Whether a new schema of `subject` must have valid Avro names and defaults: the config `validateNewSchemas`.
    pub(super) fn validates_new_schemas(&self, subject: &str) -> bool {
        self.config(Some(subject), VALIDATE_NEW) != Some(&Value::Bool(false))
    }

    /// Whether `subject` has `compatibilityPolicy=LENIENT`.
    pub(super) fn is_lenient(&self, subject: &str) -> bool {
        choice(&POLICIES, self.config(Some(subject), POLICY)) == Some("LENIENT")
    }

    pub(super) fn validates_fields(&self, subject: &str) -> bool {
        self.config(Some(subject), VALIDATE_FIELDS) == Some(&Value::Bool(true))
    }

    /// Whether two versions of a subject have the same value of the metadata property that `compatibilityGroup` names.
    /// Only such versions are compared.
    pub(super) fn share_group(&self, new: &Version, old: &Version) -> bool {
        let group = self.config(Some(&new.subject), GROUP).and_then(Value::as_str);
        group.is_none_or(|key| new.metadata().property(key) == old.metadata().property(key))
    }

    /// The `defaultMetadata` and `overrideMetadata` that apply to `subject`. `None` if neither is set.
    pub(super) fn configured_metadata(&self, subject: &str) -> Option<[Metadata; 2]> {
        let key = self.nearest_config(Some(subject));
        let both = METADATA.map(|name| Metadata::deserialize(self.field(&key, name)?).ok());
        both.iter().any(Option::is_some).then(|| both.map(Option::unwrap_or_default))
    }

    fn nearest_config(&self, subject: Option<&str>) -> Key {
        config_key(subject.filter(|_| self.subject_without_setting(subject, config_key).is_none()))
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
        let inherits = self.request.flag("defaultToGlobal")?;
        if let Some(name) = self.subject_without_setting(subject, config_key).filter(|_| !inherits)
        {
            return Err(Code::NoConfig.because(format!(
                "Subject '{name}' does not have subject-level compatibility configured"
            )));
        }
        Ok(self.config_view(subject, inherits).into())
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

    /// The config fields of `subject` that have an effect. Those of the global config are included if `inherits` is set.
    fn config_view(&self, subject: Option<&str>, inherits: bool) -> Value {
        let (mut view, key) = (json!({ LEVEL: self.level(subject) }), self.nearest_config(subject));
        for name in INHERITED.into_iter().chain(METADATA) {
            let is_merged = inherits && INHERITED.contains(&name);
            let value = if is_merged { self.config(subject, name) } else { self.field(&key, name) };
            if let Some(value) = value {
                view[name] = value.clone();
            }
        }
        if let Some(alias) = subject.and_then(|it| self.state.alias(it)) {
            view[ALIAS] = alias.into();
        }
        view
    }

    pub(super) fn set_config(&self, subject: Option<&str>) -> Result<Decision> {
        let (mut fields, mut changes, mut answer) = (self.fields()?, Map::new(), Map::new());
        // A client that changes what it has read sends both names, and means this one.
        if let Some(level) = fields.remove("compatibility")
            && !(level.is_null() && fields.contains_key(LEVEL))
        {
            fields.insert(LEVEL.to_owned(), level);
        }
        if fields.is_empty() {
            return Err(invalid_level());
        }
        for (name, sent) in fields {
            let value = read_field(&name, &sent)?;
            if name == ALIAS && subject.is_none() && !value.is_null() {
                return Err(Code::NotPermitted.because("Only a subject can have an alias"));
            }
            let shown = if value.is_null() { sent } else { value.clone() };
            if !shown.is_null() {
                answer
                    .insert(if name == LEVEL { "compatibility" } else { &name }.to_owned(), shown);
            }
            changes.insert(name, value);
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
            ..self.config_view(subject, false).into()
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
        let fields = self.fields()?;
        if choice(&["FORWARD"], fields.get("mode")).is_some() {
            return Err(Code::InvalidMode.because(unsupported("the mode FORWARD")));
        }
        let mode = choice(&MODES, fields.get("mode"));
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

    /// Merges `changes` into the config or mode stored under `key`, keeping its other fields. A null removes its field.
    /// Writes no record if nothing changes.
    fn update(&self, key: &Key, changes: Map<String, Value>, answer: Value) -> Result<Decision> {
        let stored = self.state.settings.get(key);
        let has_text = [ALIAS, GROUP]
            .iter()
            .chain(&METADATA)
            .any(|it| changes.get(*it).is_some_and(|it| !it.is_null()));
        let mut value = stored.cloned().unwrap_or_default();
        if value.remove(LEVEL_IS_INHERITED).is_some() {
            value.remove(LEVEL);
        }
        value.extend(changes);
        value.retain(|_, it| !it.is_null());
        // Confluent's records repeat the subject of their key.
        if value.keys().all(|it| it == "subject") {
            return Ok(Decision { records: self.state.tombstones(key), ..answer.into() });
        }
        if let Key::Config(subject) = key
            && !value.contains_key(LEVEL)
        {
            let level =
                if subject.is_some() { self.level(None) } else { self.context.default_level };
            value.insert(LEVEL.to_owned(), level.into());
            value.insert(LEVEL_IS_INHERITED.to_owned(), true.into());
        }
        if stored == Some(&value) {
            return Ok(answer.into());
        }
        let record = key.record(&value);
        if stored.is_none() || has_text {
            self.check_room(&record)?;
        }
        Ok(Decision { records: vec![record], ..answer.into() })
    }
}
