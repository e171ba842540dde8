//! Kafka's built-in config providers (KIP-421): `${NAME:[PATH:]KEY}` from a variable, a file or a directory.
//!
//! A placeholder that its provider cannot resolve is an error, whereas Kafka keeps the placeholder as the value.

use std::collections::BTreeMap;
use std::path::Path;

use regex::Regex;

use super::{Entry, parse};
use crate::types::gather::Gather;
use crate::types::settings::list_items;
use crate::types::text_file::{read_commented, read_text};

const PROVIDERS: &str = "config.providers";
const PACKAGE: &str = "org.apache.kafka.common.config.provider.";

pub struct Providers<'a> {
    settings: BTreeMap<&'a str, &'a str>,
}

impl<'a> Providers<'a> {
    pub fn declared_in(entries: &'a [Entry]) -> Self {
        Self { settings: entries.iter().map(|it| (it.key.as_str(), it.value.trim())).gather() }
    }

    /// Replaces the placeholders of declared providers. An error never contains a resolved value.
    pub fn resolve(&self, value: &str) -> Result<String, String> {
        let declared = self.settings.get(PROVIDERS).copied().unwrap_or_default();
        if let Some(name) = list_items(declared).find(|name| is_mistyped(value, name)) {
            return Err(format!("malformed placeholder; expected ${{{name}:...}}"));
        }
        let (mut resolved, mut rest) = (String::new(), value);
        while let Some((before, opened)) = rest.split_once("${")
            && let Some((placeholder, after)) = opened.split_once('}')
        {
            resolved.push_str(before);
            resolved.push_str(&match placeholder.split_once(':') {
                Some((name, reference)) if list_items(declared).any(|it| it == name) => self
                    .look_up(name, reference)
                    .map_err(|reason| format!("cannot resolve ${{{placeholder}}}: {reason}"))?,
                _ => format!("${{{placeholder}}}"),
            });
            rest = after;
        }
        Ok(resolved + rest)
    }

    fn setting(&self, provider: &str, name: &str) -> Option<&str> {
        self.settings.get(format!("{PROVIDERS}.{provider}.{name}").as_str()).copied()
    }

    fn look_up(&self, provider: &str, reference: &str) -> Result<String, String> {
        let (path, key) = reference.split_once(':').unwrap_or(("", reference));
        let class = self.setting(provider, "class");
        let class = class.ok_or_else(|| format!("{PROVIDERS}.{provider}.class is not set"))?;
        match class.strip_prefix(PACKAGE).unwrap_or(class) {
            "EnvVarConfigProvider" | "io.strimzi.kafka.EnvVarConfigProvider" => {
                self.variable(provider, reference.trim_start_matches(':'))
            }
            "FileConfigProvider" => {
                let all = parse(&read_commented(self.allowed(provider, Path::new(path))?)?)?;
                let found = all.into_iter().rfind(|property| property.key == key);
                found.map(|it| it.value).ok_or_else(|| "the file has no such key".to_owned())
            }
            "DirectoryConfigProvider" if path.is_empty() || key.contains('/') => {
                Err("expected a directory and the name of a file in it".to_owned())
            }
            "DirectoryConfigProvider" => {
                read_text(self.allowed(provider, &Path::new(path).join(key))?)
            }
            _ => Err(format!(
                "{class} is not supported; use Kafka's EnvVarConfigProvider, FileConfigProvider or DirectoryConfigProvider"
            )),
        }
    }

    fn variable(&self, provider: &str, name: &str) -> Result<String, String> {
        if let Some(pattern) = self.setting(provider, "param.allowlist.pattern") {
            let pattern = Regex::new(&format!("^(?:{pattern})$"));
            if !pattern.map_err(|it| format!("invalid allowlist.pattern: {it}"))?.is_match(name) {
                return Err("allowlist.pattern does not match the variable".to_owned());
            }
        }
        std::env::var(name).map_err(|_| "the variable is not set, or is not UTF-8".to_owned())
    }

    /// Returns `path` if the provider's `allowed.paths` permit reading it.
    fn allowed<'p>(&self, provider: &str, path: &'p Path) -> Result<&'p Path, String> {
        let allowed = self.setting(provider, "param.allowed.paths").unwrap_or_default();
        if !allowed.is_empty() {
            let real = path.canonicalize().map_err(|error| error.to_string())?;
            let mut roots = list_items(allowed).filter_map(|it| Path::new(it).canonicalize().ok());
            if !roots.any(|root| real.starts_with(root)) {
                return Err("the file is outside allowed.paths".to_owned());
            }
        }
        Ok(path)
    }
}

/// Returns true if `value` has a placeholder for `provider` with a missing `$` or brace. Such text would otherwise be
/// used literally, possibly as a password.
fn is_mistyped(value: &str, provider: &str) -> bool {
    value.match_indices(&format!("{provider}:")).any(|(at, _)| {
        let (before, after) = value.split_at(at);
        if before.ends_with("${") {
            after.split_once('}').is_none_or(|(reference, _)| reference.contains("${"))
        } else {
            before.ends_with(['$', '{']) || before.ends_with("$(")
        }
    })
}
