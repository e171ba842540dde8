//! JSON Schema: records are shown as they were written, and validated when they are encoded.

use std::fmt;

use boon::{CompileError, Compiler, Draft, SchemaIndex, Schemas, SchemeUrlLoader, ValidationError};
use serde::de::IgnoredAny;
use serde_json::Value;
use url::Url;

use super::compiled::Sources;
use super::file::read_schema;
use super::limits::{check_reference_count, too_deep};
use super::output::Output;
use super::{Error, Result};

const DEPTH_MAX: usize = 100;
/// The base of relative references in a registry's schema that has no `$id`.
const REGISTRY_BASE: &str = "registry://references/.root";

/// Checks the syntax, and removes the white space between tokens.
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

/// Leaves out line 1, because the caller names the line of its input.
pub(super) fn json_error(error: serde_json::Error) -> Error {
    Error::invalid(error.to_string().replace(" at line 1 column ", " at column "))
}

pub(super) struct Validator {
    schemas: Schemas,
    root: SchemaIndex,
}

impl Validator {
    pub(super) fn new(sources: &Sources) -> Result<Self> {
        Self::compile(sources).map_err(|error| error.within("invalid JSON Schema"))
    }

    /// The compiler can load nothing itself. It starts again with each document that it reports as missing.
    fn compile(sources: &Sources) -> Result<Self> {
        let parse = |text: &str| serde_json::from_str::<Value>(text).map_err(Error::invalid);
        let failed = |error: CompileError| Error::invalid(format!("{error:#}").replace('\n', " "));
        let file = sources.path.as_ref().and_then(|path| Url::from_file_path(path).ok());
        let base = file.as_ref().map_or(REGISTRY_BASE, Url::as_str);
        let mut documents = vec![(base.to_owned(), parse(&sources.root)?)];
        loop {
            let (mut compiler, mut schemas) = (Compiler::new(), Schemas::new());
            compiler.use_loader(Box::new(SchemeUrlLoader::new()));
            compiler.set_default_draft(Draft::V7);
            for (url, document) in &documents {
                compiler.add_resource(url, document.clone()).map_err(failed)?;
            }
            let url = match compiler.compile(base, &mut schemas) {
                Ok(root) => return Ok(Self { schemas, root }),
                Err(
                    CompileError::LoadUrlError { url, .. }
                    | CompileError::UnsupportedUrlScheme { url },
                ) => url,
                Err(error) => return Err(failed(error)),
            };
            check_reference_count(documents.len())?;
            let document = referenced(sources, &url).and_then(|text| parse(&text));
            let document = document.map_err(|error| error.within(&url))?;
            documents.push((url, document));
        }
    }

    pub(super) fn check(&self, value: &Value) -> Result<()> {
        let outcome = self.schemas.validate(value, self.root);
        outcome.map_err(|error| Error::invalid(causes(&error)))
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

fn causes(error: &ValidationError<'_, '_>) -> String {
    if !error.causes.is_empty() {
        return Vec::from_iter(error.causes.iter().map(causes)).join("; ");
    }
    match error.instance_location.to_string().strip_prefix('/') {
        Some(path) => format!("{path}: {}", error.kind),
        None => error.kind.to_string(),
    }
}
