//! Reads one schema and its references over the registry's REST API. Blocks.
//!
//! Invariant: requests go only to the configured servers. A subject is one escaped segment of the path.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use kontiki_schemas::registry::{Call, escape};
use serde::Deserialize;

use super::{Origin, RegistrySettings, rest};
use crate::net::fetch::Fetch;
use crate::net::tls::Tls;
use crate::schema::compiled::Sources;
use crate::schema::limits::check_reference_count;
use crate::schema::wire::SchemaId;
use crate::schema::{Error, Format, Result};
use crate::types::time;

/// The limit on the total size of the responses for one schema and its references.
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
    /// The referenced version; -1 means the latest.
    version: i32,
}

pub(in crate::schema) fn id_path(id: SchemaId) -> String {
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
    let version = version.map_or("latest".to_owned(), |it| it.to_string());
    Ok(format!("/subjects/{}/versions/{version}", escape(subject)))
}

/// Downloads the schema at `path` with its references. Tries the server at index `server` first, and
/// sets `server` to the one that answered.
pub(super) fn download(origin: &Origin, server: &mut usize, path: &str) -> Result<Downloaded> {
    let mut download = Download {
        origin,
        server,
        deadline: time::now() + origin.timeout(),
        tls: match origin {
            Origin::Outside(settings) => settings.load_tls().map_err(Error::unavailable)?,
            Origin::BuiltIn(_) => None,
        },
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
    origin: &'a Origin,
    server: &'a mut usize,
    deadline: Instant,
    tls: Option<Arc<Tls>>,
    size: usize,
    /// The names of the references requested so far.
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

    fn get(&mut self, path: &str) -> Result<Bytes> {
        match self.origin {
            Origin::Outside(settings) => self.get_outside(settings, path),
            Origin::BuiltIn(_) if time::now() >= self.deadline => Err(self.origin.timed_out()),
            Origin::BuiltIn(ask) => {
                ask(Call::get(path)).map(Bytes::from).map_err(|it| match it.http_status() {
                    404 => Error::invalid("not found in the cluster's schema registry"),
                    403 | 500.. => Error::unavailable(it),
                    _ => Error::invalid(it),
                })
            }
        }
    }

    /// Sends a GET request to an external registry. Tries each server once, giving it an equal share of
    /// the remaining time.
    fn get_outside(&mut self, settings: &RegistrySettings, path: &str) -> Result<Bytes> {
        let count = settings.servers.len();
        let mut outcome = Err(self.origin.timed_out());
        for left in (1..=u32::try_from(count).unwrap_or(u32::MAX)).rev() {
            let timeout = self.deadline.saturating_duration_since(time::now()) / left;
            if timeout.is_zero() {
                break;
            }
            outcome = self.send(settings, path, timeout);
            if !outcome.as_ref().is_err_and(Error::is_unavailable) {
                break;
            }
            *self.server = (*self.server + 1) % count;
        }
        outcome
    }

    fn send(&self, settings: &RegistrySettings, path: &str, timeout: Duration) -> Result<Bytes> {
        let (uri, address) = &settings.servers[*self.server];
        let fetch = Fetch {
            address: address.clone(),
            tls: self.tls.clone(),
            proxy: settings.proxy.clone(),
            connect_timeout: timeout,
            read_timeout: timeout,
        };
        rest::body(address, fetch.send(rest::request(settings, uri, path)?))?
            .ok_or_else(|| Error::invalid("not found in the schema registry"))
    }
}
