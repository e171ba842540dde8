//! JSON Schema: records are shown as they were written, and validated when they are encoded.

use std::error::Error as StdError;
use std::fmt;
use std::sync::atomic::{AtomicUsize, Ordering};

use jsonschema::{Draft, Retrieve, Uri};
use serde::de::IgnoredAny;
use serde_json::Value;
use url::Url;

use super::compiled::Sources;
use super::file::read_schema;
use super::limits::{check_reference_count, too_deep};
use super::output::Output;
use super::{Error, Result};

const DEPTH_MAX: usize = 100;
/// The base URI for relative references in a registry schema that has no `$id`.
const REGISTRY_BASE: &str = "registry://references/.root";

/// Checks that `bytes` is valid JSON, and writes it to `output` without the white space between
/// tokens.
pub(super) fn compact(bytes: &[u8], output: &mut Output) -> Result<()> {
    let text = str::from_utf8(bytes).map_err(Error::invalid)?;
    serde_json::from_str::<IgnoredAny>(text).map_err(json_error)?;
    let (mut start, mut depth, mut in_string) = (0, 0, false);
    let mut rest = text.bytes().enumerate();
    while let Some((at, byte)) = rest.next() {
        match byte {
            b'"' => in_string = !in_string,
            b'\\' => _ = rest.next(),
            _ if in_string => {}
            b'[' | b'{' if depth == DEPTH_MAX => return Err(too_deep(DEPTH_MAX)),
            b'[' | b'{' => depth += 1,
            b']' | b'}' => depth -= 1,
            _ if byte.is_ascii_whitespace() => {
                output.raw(&text[start..at])?;
                start = at + 1;
            }
            _ => {}
        }
    }
    output.raw(&text[start..])
}

/// Converts a JSON parse error. Omits "line 1" from the message, because the caller reports the
/// line number in its own input.
pub(super) fn json_error(error: serde_json::Error) -> Error {
    Error::invalid(error.to_string().replace(" at line 1 column ", " at column "))
}

pub(super) struct Validator(jsonschema::Validator);

/// Supplies the JSON Schema validator with the documents that `$ref` names, and counts those requested so far. The
/// validator has no other source of documents.
struct References(Sources, AtomicUsize);

impl Retrieve for References {
    fn retrieve(&self, uri: &Uri<String>) -> Result<Value, Box<dyn StdError + Send + Sync>> {
        check_reference_count(self.1.fetch_add(1, Ordering::Relaxed) + 1)?;
        Ok(serde_json::from_str(&referenced(&self.0, uri.as_str())?)?)
    }
}

impl Validator {
    pub(super) fn new(sources: &Sources) -> Result<Self> {
        Self::compile(sources).map_err(|error| error.within("invalid JSON Schema"))
    }

    fn compile(sources: &Sources) -> Result<Self> {
        let root: Value = serde_json::from_str(&sources.root).map_err(Error::invalid)?;
        let file = sources.path.as_ref().and_then(|path| Url::from_file_path(path).ok());
        // The library wants these escaped, as RFC 3986 does.
        let base =
            "[]^|".chars().fold(file.map_or(REGISTRY_BASE.to_owned(), String::from), |url, it| {
                url.replace(it, &format!("%{:X}", u32::from(it)))
            });
        let mut options = jsonschema::options()
            .with_base_uri(base)
            .with_retriever(References(sources.clone(), AtomicUsize::new(0)));
        match root["$schema"].as_str().map(|it| it.trim_end_matches('#')) {
            None => options = options.with_draft(Draft::Draft7),
            Some(uri) if uri.ends_with("://json-schema.org/schema") => {
                options = options.with_draft(Draft::Draft202012)
            }
            Some(_) => {}
        }
        options.build(&root).map(Self).map_err(Error::invalid)
    }

    pub(super) fn check(&self, value: &Value) -> Result<()> {
        let causes = Vec::from_iter(self.0.iter_errors(value).map(|error| {
            match error.instance_path().as_str().strip_prefix('/') {
                Some(path) => format!("{path}: {error}"),
                None => error.to_string(),
            }
        }));
        if causes.is_empty() { Ok(()) } else { Err(Error::invalid(causes.join("; "))) }
    }
}

impl fmt::Debug for Validator {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Validator").finish_non_exhaustive()
    }
}

/// The text of the reference or local file that a resolved `$ref` names.
fn referenced(sources: &Sources, url: &str) -> Result<String> {
    let missing = || Error::invalid("no such reference; URLs are never fetched");
    let parsed = Url::parse(url).map_err(Error::invalid)?;
    if let Some(root) = &sources.path {
        let path = match parsed.scheme() {
            "file" => parsed.to_file_path().ok(),
            // An `$id` turns the name of a neighbouring file into a URL.
            _ => url.rsplit('/').next().map(|name| root.with_file_name(name)),
        };
        return read_schema(&path.filter(|path| path.is_file()).ok_or_else(missing)?);
    }
    let candidates = sources.references.iter().filter(|(name, _)| {
        parsed.join(name).is_ok_and(|it| it == parsed)
            || url.ends_with(&format!("/{}", name.trim_start_matches(['.', '/'])))
    });
    Ok(candidates.max_by_key(|(name, _)| name.len()).ok_or_else(missing)?.1.clone())
}
