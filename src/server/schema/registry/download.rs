//! Reads one schema and its references over the registry's REST API. Blocks.
//!
//! Invariant: requests go only to the configured servers. A subject is one escaped segment of the path.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use hyper::header::{ACCEPT, AUTHORIZATION, HOST, USER_AGENT};
use hyper::{Request, StatusCode};
use serde::Deserialize;

use super::settings::{RegistrySettings, TOKEN, USER_INFO, tls_problem};
use crate::net::fetch::Fetch;
use crate::net::tls::Tls;
use crate::schema::compiled::Sources;
use crate::schema::limits::check_reference_count;
use crate::schema::wire::SchemaId;
use crate::schema::{Error, Format, Result};
use crate::types::time;

/// Of all responses for one schema.
const TOTAL_SIZE_MAX: usize = 4 << 20;

pub(in crate::schema) struct Downloaded {
    pub(super) id: Option<u32>,
    pub(in crate::schema) format: Format,
    pub(in crate::schema) sources: Sources,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct SchemaResponse {
    id: Option<u32>,
    schema: String,
    schema_type: Option<String>,
    references: Option<Vec<Reference>>,
}

#[derive(Deserialize)]
struct Reference {
    name: String,
    subject: String,
    /// -1 is the latest.
    version: i32,
}

pub(super) fn id_path(id: SchemaId) -> String {
    match id {
        SchemaId::Number(number) => format!("/schemas/ids/{number}"),
        SchemaId::Guid(guid) => format!("/schemas/guids/{guid}"),
    }
}

pub(super) fn subject_path(subject: &str, version: Option<u32>) -> Result<String> {
    // A proxy may unescape the path before it resolves dots.
    if subject.is_empty() || subject.split(['/', '\\']).any(|part| part == "..") {
        return Err(Error::invalid(format!("invalid subject {subject:?}")));
    }
    let subject = String::from_iter(form_urlencoded::byte_serialize(subject.as_bytes()));
    let version = version.map_or("latest".to_owned(), |it| it.to_string());
    Ok(format!("/subjects/{}/versions/{version}", subject.replace('+', "%20")))
}

/// Starts with the server at index `server`, and leaves there the one that answered.
pub(super) fn download(
    settings: &RegistrySettings,
    server: &mut usize,
    path: &str,
) -> Result<Downloaded> {
    let mut download = Download {
        settings,
        server,
        deadline: time::now() + settings.timeout,
        tls: settings.load_tls().map_err(Error::unavailable)?,
        size: 0,
        names: Vec::new(),
        references: Vec::new(),
    };
    let root = download.with_references(path)?;
    let format = match root.schema_type.as_deref() {
        None | Some("AVRO") => Format::Avro,
        Some("PROTOBUF") => Format::Protobuf,
        Some("JSON") => Format::JsonSchema,
        Some(other) => return Err(Error::invalid(format!("unknown schema type {other:?}"))),
    };
    let sources = Sources { root: root.schema, references: download.references, path: None };
    Ok(Downloaded { id: root.id, format, sources })
}

struct Download<'a> {
    settings: &'a RegistrySettings,
    server: &'a mut usize,
    deadline: Instant,
    tls: Option<Arc<Tls>>,
    size: usize,
    /// Of the references requested so far.
    names: Vec<String>,
    references: Vec<(String, String)>,
}

impl Download<'_> {
    fn with_references(&mut self, path: &str) -> Result<SchemaResponse> {
        let body = self.get(path)?;
        self.size += body.len();
        if self.size > TOTAL_SIZE_MAX {
            return Err(Error::invalid(format!("more than {} MiB in all", TOTAL_SIZE_MAX >> 20)));
        }
        let mut response: SchemaResponse = serde_json::from_slice(&body).map_err(|_| {
            Error::unavailable("the response is no schema; check schema.registry.url")
        })?;
        for Reference { name, subject, version } in response.references.take().unwrap_or_default() {
            if self.names.contains(&name) {
                continue;
            }
            self.names.push(name.clone());
            check_reference_count(self.names.len())?;
            // Old records outlive the soft deletion of their schemas.
            let path = subject_path(&subject, version.try_into().ok())? + "?deleted=true";
            let found = self.with_references(&path);
            let found = found.map_err(|error| error.within(format!("reference {name}")))?;
            self.references.push((name, found.schema));
        }
        Ok(response)
    }

    /// Tries each server once, with an equal share of the time that is left.
    fn get(&mut self, path: &str) -> Result<Bytes> {
        let count = self.settings.servers.len();
        let mut outcome = Err(super::timed_out(self.settings));
        for left in (1..=u32::try_from(count).unwrap_or(u32::MAX)).rev() {
            let timeout = self.deadline.saturating_duration_since(time::now()) / left;
            if timeout.is_zero() {
                break;
            }
            outcome = self.send(path, timeout);
            if !outcome.as_ref().is_err_and(Error::is_unavailable) {
                break;
            }
            *self.server = (*self.server + 1) % count;
        }
        outcome
    }

    fn send(&self, path: &str, timeout: Duration) -> Result<Bytes> {
        let (uri, address) = &self.settings.servers[*self.server];
        let mut request = Request::get(format!("{}{path}", uri.path().trim_end_matches('/')))
            .header(HOST, uri.authority().map_or("", |authority| authority.as_str()))
            .header(ACCEPT, "application/vnd.schemaregistry.v1+json, application/json")
            .header(USER_AGENT, "kontiki");
        if let Some(authorization) = &self.settings.authorization {
            request = request.header(AUTHORIZATION, authorization);
        }
        let fetch = Fetch {
            address: address.clone(),
            tls: self.tls.clone(),
            proxy: self.settings.proxy.clone(),
            connect_timeout: timeout,
            read_timeout: timeout,
        };
        // An error's body is not shown, because it may repeat the node's login.
        let reason = match fetch.send(request.body(Bytes::new()).map_err(Error::invalid)?) {
            Ok((StatusCode::OK, body)) => return Ok(body),
            Ok((StatusCode::NOT_FOUND, _)) => {
                return Err(Error::invalid("not found in the schema registry"));
            }
            Ok((status @ (StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN), _)) => {
                format!("HTTP {status}; check {USER_INFO} or {TOKEN}")
            }
            Ok((status, _)) if status.is_redirection() => {
                format!("HTTP {status}; redirects are not followed, so set the final URL")
            }
            Ok((status, _)) => format!("HTTP {status}"),
            Err(reason) => tls_problem(reason),
        };
        Err(Error::unavailable(format!("schema registry {address}: {reason}")))
    }
}
