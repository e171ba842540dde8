//! The routes of the REST API, and the permission that each needs.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use serde::{Deserialize, Serialize};
use url::form_urlencoded;

use super::failure::unsupported;
use super::guid::parse_guid;
use super::{Code, Result};

/// The query parameter that registers a schema without a compatibility check. Confluent's API lacks it.
pub(super) const UNCHECKED: &str = "unchecked";

/// The size limit of a request body. It leaves room for JSON escapes in a schema of the maximum size.
pub const BODY_SIZE_MAX: usize = 2 << 20;
const TARGET_SIZE_MAX: usize = 32 << 10;
const SUBJECT_SIZE_MAX: usize = 1024;
pub(super) const LATEST: i32 = -1;

/// An HTTP request to the schema registry. CLI commands and brokers also send their registry requests in
/// this form.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Call {
    pub method: String,
    /// The path and the query string, percent-encoded.
    pub target: String,
    pub body: String,
}

impl Call {
    pub fn new(method: &str, target: impl Into<String>, body: impl Into<String>) -> Self {
        Self { method: method.to_owned(), target: target.into(), body: body.into() }
    }

    pub fn get(target: impl Into<String>) -> Self {
        Self::new("GET", target, "")
    }

    /// The segments of the path, without a leading `/contexts/.`, and the query string.
    fn parts(&self) -> Result<(Vec<&str>, &str)> {
        let (path, query) = self.target.split_once('?').unwrap_or((&self.target, ""));
        let mut segments: Vec<&str> = path.trim_matches('/').split('/').collect();
        if let ["contexts", context, ..] = segments[..] {
            if segments.len() == 2 || !matches!(unescape(context).trim_matches(':'), "." | "") {
                return Err(unsupported("contexts"));
            }
            segments.drain(..2);
        }
        Ok((segments, query))
    }

    /// Replaces the subject in the path with `escaped`.
    pub(super) fn with_subject(self, escaped: &str) -> Result<Self> {
        let (mut segments, query) = self.parts()?;
        if let Some(index) = subject_index(&segments) {
            segments[index] = escaped;
        }
        let target = format!("/{}?{query}", segments.join("/"));
        Ok(Self { target: target.trim_end_matches('?').to_owned(), ..self })
    }
}

/// Percent-encodes a name for use as one path segment or as a query value.
pub fn escape(name: &str) -> String {
    const ESCAPED: &AsciiSet =
        &NON_ALPHANUMERIC.remove(b'*').remove(b'-').remove(b'.').remove(b'_');
    utf8_percent_encode(name, ESCAPED).to_string()
}

#[derive(Debug, Clone, Copy)]
pub(super) enum Id {
    Number(i32),
    Guid(u128),
}

/// What a GET request asks for about a schema: all of it, only its text, or the subjects, versions or other schemas
/// that use it.
#[derive(Debug, Clone, Copy)]
pub(super) enum View {
    Whole,
    Text,
    Subjects,
    Versions,
    Referrers,
}

#[derive(Debug, Clone, Copy)]
pub(super) enum Operation {
    Root,
    Types,
    Contexts,
    ClusterId,
    ServerVersion,
    Constraints,
    Schemas,
    Subjects,
    Versions,
    ById(Id, View),
    ByVersion(i32, View),
    ByMetadata,
    LookUp,
    Check(Option<i32>),
    Register,
    DeleteSubject,
    DeleteVersion(i32),
    GetConfig,
    SetConfig,
    DeleteConfig,
    GetMode,
    SetMode,
    DeleteMode,
}

/// The permission that a request needs on its subject. `Write` and `Alter` carry the operation's name
/// for the audit log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Permission {
    Describe,
    Write(&'static str),
    Alter(&'static str),
}

/// A [`Call`] that has been matched to a route. Its body is parsed later, by `State::decide`.
#[derive(Debug)]
pub struct Request {
    pub call: Call,
    pub(super) operation: Operation,
    subject: Option<String>,
    query: Vec<(String, String)>,
    pub(super) is_direct: bool,
}

impl Request {
    pub fn route(call: Call) -> Result<Self> {
        if call.body.len() > BODY_SIZE_MAX || call.target.len() > TARGET_SIZE_MAX {
            return Err(Code::InvalidSchema.because("Invalid schema: the request is too large"));
        }
        let (segments, query) = call.parts()?;
        let Some(operation) = operation(&call.method, &segments)? else {
            let is_served = |method: &&str| !matches!(operation(method, &segments), Ok(None));
            return Err(match ["GET", "POST", "PUT", "DELETE"].iter().any(is_served) {
                true => Code::MethodNotAllowed.because("HTTP 405 Method Not Allowed"),
                false => Code::NotFound.because("HTTP 404 Not Found"),
            });
        };
        let subject = match subject_index(&segments).map(|it| unescape(segments[it])) {
            // The config and mode of the default context are the global ones.
            Some(name) if matches!((segments[0], &*name), ("config" | "mode", ":.:" | ":.")) => {
                None
            }
            Some(name) => Some(check_subject(&name)?.to_owned()),
            None => None,
        };
        let query = form_urlencoded::parse(query.as_bytes()).into_owned().collect();
        let request = Self { call, operation, subject, query, is_direct: false };
        let refused = ["findTags", "ruleType"].into_iter().find(|it| request.text(it).is_some());
        match refused.or(request.flag("recursive")?.then_some("recursive")) {
            Some(name) => Err(unsupported(&format!("the parameter {name}"))),
            None => Ok(request),
        }
    }

    pub fn subject(&self) -> Option<&str> {
        self.subject.as_deref()
    }

    pub fn permission(&self) -> Permission {
        use Operation::*;
        match self.operation {
            Root | Types | Contexts | ClusterId | ServerVersion | Constraints | Schemas
            | Subjects | Versions | ById(..) | ByVersion(..) | ByMetadata | LookUp | Check(_)
            | GetConfig | GetMode => Permission::Describe,
            // It has the effect of a registration under the level NONE, and setting that level needs Alter.
            Register if self.flag(UNCHECKED).unwrap_or(false) => {
                Permission::Alter("RegisterSchema")
            }
            Register => Permission::Write("RegisterSchema"),
            DeleteSubject => Permission::Alter("DeleteSubject"),
            DeleteVersion(_) => Permission::Alter("DeleteSchemaVersion"),
            SetConfig | DeleteConfig => Permission::Alter("AlterSchemaConfig"),
            SetMode | DeleteMode => Permission::Alter("AlterSchemaMode"),
        }
    }

    /// Returns true if the request is cheap to answer: it parses no schema and builds no long list.
    pub fn is_quick(&self) -> bool {
        use Operation::*;
        matches!(
            self.operation,
            Root | Types
                | Contexts
                | ClusterId
                | ServerVersion
                | Versions
                | ById(..)
                | ByVersion(..)
                | GetConfig
                | GetMode
        ) && self.text("format").is_none()
    }

    /// Returns true if a successful answer is correct even from a stale state, because a schema id
    /// always names the same schema.
    pub fn has_immutable_answer(&self) -> bool {
        matches!(
            self.operation,
            Operation::Root
                | Operation::Types
                | Operation::Contexts
                | Operation::ClusterId
                | Operation::ServerVersion
                | Operation::ById(_, View::Whole | View::Text)
        )
    }

    /// Returns true if the request may be answered from a stale state during an outage. Only a deletion
    /// changes the answer to such a lookup, and serializers need it to keep working.
    pub fn accepts_old_state(&self) -> bool {
        matches!(
            self.operation,
            Operation::LookUp | Operation::ByVersion(1.., View::Whole | View::Text)
        )
    }

    /// Returns true if the request is idempotent: a retry gives the same answer, whether or not the
    /// first attempt made its change.
    pub fn is_repeatable(&self) -> bool {
        matches!(self.operation, Operation::Register | Operation::SetConfig | Operation::SetMode)
    }

    pub(super) fn all<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a str> {
        self.query.iter().filter(move |(key, _)| key == name).map(|(_, value)| value.as_str())
    }

    pub(super) fn text<'a>(&'a self, name: &'a str) -> Option<&'a str> {
        self.all(name).find(|it| !it.is_empty())
    }

    pub(super) fn flag(&self, name: &str) -> Result<bool> {
        let value = self.text(name).map_or(Ok(false), |it| it.to_ascii_lowercase().parse());
        value.map_err(|_| Code::BadRequest.because(format!("{name} must be true or false")))
    }

    /// Parses the pagination cursor `after=VERSION:SUBJECT` into (subject, version). Unlike `offset`,
    /// the cursor skips no entry if the list changes between two pages.
    pub(super) fn after(&self) -> Result<(&str, i32)> {
        let parts = self.text("after").unwrap_or("0:").split_once(':');
        parts
            .and_then(|(version, subject)| Some((subject, version.parse().ok()?)))
            .ok_or_else(|| Code::BadRequest.because("after must be VERSION:SUBJECT"))
    }

    /// Applies the query parameters `offset` and `limit` to `items`. A negative value is treated as
    /// absent.
    pub(super) fn page<I: Iterator>(
        &self,
        items: I,
    ) -> Result<impl Iterator<Item = I::Item> + use<I>> {
        let number = |name: &str| {
            let number = self.text(name).map_or(Ok(-1), str::parse::<i64>);
            number
                .map(|it| usize::try_from(it).ok())
                .map_err(|_| Code::BadRequest.because(format!("{name} must be a number")))
        };
        Ok(items.skip(number("offset")?.unwrap_or(0)).take(number("limit")?.unwrap_or(usize::MAX)))
    }
}

fn operation(method: &str, path: &[&str]) -> Result<Option<Operation>> {
    use Operation::*;
    Ok(Some(match (method, path) {
        ("GET" | "POST", [""]) => Root,
        ("GET", ["contexts"]) => Contexts,
        ("GET", ["v1", "metadata", "id"]) => ClusterId,
        ("GET", ["v1", "metadata", "version"]) => ServerVersion,
        ("GET", ["kontiki", "constraints"]) => Constraints,
        ("GET", ["schemas"]) => Schemas,
        ("GET", ["schemas", "types"]) => Types,
        ("GET", ["schemas", "guids", guid]) => {
            return Ok(parse_guid(guid).map(|it| ById(Id::Guid(it), View::Whole)));
        }
        ("GET", ["schemas", "ids", id, rest @ ..]) => {
            let view = match rest {
                [] => View::Whole,
                ["schema"] => View::Text,
                ["subjects"] => View::Subjects,
                ["versions"] => View::Versions,
                _ => return Ok(None),
            };
            return Ok(id.parse().ok().map(|it| ById(Id::Number(it), view)));
        }
        ("GET", ["subjects"]) => Subjects,
        ("POST", ["subjects", _]) => LookUp,
        ("DELETE", ["subjects", _]) => DeleteSubject,
        ("GET", ["subjects", _, "metadata"]) => ByMetadata,
        ("GET", ["subjects", _, "versions"]) => Versions,
        ("POST", ["subjects", _, "versions"]) => Register,
        ("GET", ["subjects", _, "versions", it]) => ByVersion(version(it)?, View::Whole),
        ("GET", ["subjects", _, "versions", it, "schema"]) => ByVersion(version(it)?, View::Text),
        ("GET", ["subjects", _, "versions", it, "referencedby"]) => {
            ByVersion(version(it)?, View::Referrers)
        }
        ("DELETE", ["subjects", _, "versions", it]) => DeleteVersion(version(it)?),
        ("POST", ["compatibility", "subjects", _, "versions"]) => Check(None),
        ("POST", ["compatibility", "subjects", _, "versions", it]) => Check(Some(version(it)?)),
        ("GET", ["config"] | ["config", _]) => GetConfig,
        ("PUT", ["config"] | ["config", _]) => SetConfig,
        ("DELETE", ["config"] | ["config", _]) => DeleteConfig,
        ("GET", ["mode"] | ["mode", _]) => GetMode,
        ("PUT", ["mode"] | ["mode", _]) => SetMode,
        ("DELETE", ["mode"] | ["mode", _]) => DeleteMode,
        (_, ["subjects", _, "versions", _, "tags"]) => return Err(unsupported("tags")),
        (_, ["schemas", "guids", _, "ids"]) => return Err(unsupported("the ids of a GUID")),
        (_, ["exporters", ..]) => return Err(unsupported("exporters")),
        (_, ["dek-registry", ..]) => return Err(unsupported("field encryption")),
        _ => return Ok(None),
    }))
}

fn version(text: &str) -> Result<i32> {
    match text.parse() {
        _ if text.eq_ignore_ascii_case("latest") => Ok(LATEST),
        Ok(number @ (LATEST | 1..)) => Ok(number),
        _ => Err(Code::InvalidVersion.because(format!(
            "The specified version '{text}' is not a valid version id. Allowed values are between [1, 2^31-1] and the string \"latest\""
        ))),
    }
}

fn subject_index(path: &[&str]) -> Option<usize> {
    match path {
        ["subjects" | "config" | "mode", _, ..] => Some(1),
        ["compatibility", _, _, ..] => Some(2),
        _ => None,
    }
}

fn unescape(segment: &str) -> String {
    percent_decode_str(segment).decode_utf8_lossy().into_owned()
}

/// Validates a subject name, and returns it without the prefix of the default context.
pub(super) fn check_subject(name: &str) -> Result<&str> {
    let name = without_context(name)?;
    if !(1..=SUBJECT_SIZE_MAX).contains(&name.len())
        || name.contains(|it: char| it.is_control() || it == char::REPLACEMENT_CHARACTER)
    {
        return Err(Code::InvalidSubject.because(format!(
            "A subject has 1 to {SUBJECT_SIZE_MAX} bytes of UTF-8, without control characters"
        )));
    }
    Ok(name)
}

/// Strips the prefix of the default context (`:.:`) or the wildcard context (`:*:`) from a subject.
/// Fails for any other context.
pub(super) fn without_context(subject: &str) -> Result<&str> {
    if subject == ":." {
        return Ok("");
    }
    let name = subject.strip_prefix(":.:").or(subject.strip_prefix(":*:")).unwrap_or(subject);
    if name.starts_with(":.") { Err(unsupported("contexts")) } else { Ok(name) }
}
