//! GET requests to the servers of an outside registry.

use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use hyper::header::{ACCEPT, AUTHORIZATION, HOST, USER_AGENT};
use hyper::{Request, StatusCode, Uri};
use serde::de::DeserializeOwned;

use super::settings::{RegistrySettings, TOKEN, USER_INFO, tls_problem};
use crate::net::http::{Client, Deadline, Dialer, Encryption, address_to};
use crate::schema::{Error, Result};
use crate::types::HostPort;

/// The size limit of a response body, chosen to fit a long list of subjects.
const BODY_SIZE_MAX: usize = 64 << 20;

pub(super) fn request(
    settings: &RegistrySettings,
    uri: &Uri,
    path: &str,
) -> Result<Request<Bytes>> {
    let mut request = Request::get(format!("{}{path}", uri.path().trim_end_matches('/')))
        .header(HOST, uri.authority().map_or("", |authority| authority.as_str()))
        .header(ACCEPT, "application/vnd.schemaregistry.v1+json, application/json")
        .header(USER_AGENT, "kontiki");
    if let Some(authorization) = &settings.authorization {
        request = request.header(AUTHORIZATION, authorization);
    }
    request.body(Bytes::new()).map_err(Error::invalid)
}

/// Returns the body of a successful response, or `None` for HTTP 404. Errors omit the response
/// body, because it may echo the credentials.
pub(super) fn body(
    address: &HostPort,
    response: Result<(StatusCode, Bytes), String>,
) -> Result<Option<Bytes>> {
    let reason = match response {
        Ok((StatusCode::OK, body)) => return Ok(Some(body)),
        Ok((StatusCode::NOT_FOUND, _)) => return Ok(None),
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

/// A client for sending many GET requests to an external registry. It reuses its connections.
pub struct RestReader {
    settings: RegistrySettings,
    client: Client,
    /// The index of the server that answered last.
    server: AtomicUsize,
}

impl std::fmt::Debug for RestReader {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.settings.fmt(f)
    }
}

impl RestReader {
    pub fn new(settings: RegistrySettings) -> Result<Self> {
        let dialer = Dialer {
            encryption: settings.load_tls().map_err(Error::invalid)?.map(Encryption::Stores),
            proxy: settings.proxy.clone(),
            timeout: settings.timeout,
        };
        let client = Client::new(dialer, Deadline::Total(settings.timeout), BODY_SIZE_MAX);
        Ok(Self { settings, client, server: AtomicUsize::new(0) })
    }

    /// Sends `GET path` and parses the JSON response. `None` if the registry does not have the
    /// resource or does not support the route. Tries each server up to twice.
    pub async fn get<T: DeserializeOwned>(&self, path: &str) -> Result<Option<T>> {
        let (first, count) = (self.server.load(Ordering::Relaxed), self.settings.servers.len());
        let mut outcome = Ok(None);
        for index in (first..first + 2 * count).map(|it| it % count) {
            outcome = Box::pin(self.send(index, path)).await;
            if outcome.is_ok() {
                self.server.store(index, Ordering::Relaxed);
                break;
            }
        }
        let parse = |body: Bytes| {
            serde_json::from_slice(&body)
                .map_err(|_| Error::invalid("the response is not that of a schema registry"))
        };
        outcome
            .and_then(|it| it.map(parse).transpose())
            .map_err(|it| it.within(format!("GET {path}")))
    }

    async fn send(&self, server: usize, path: &str) -> Result<Option<Bytes>> {
        let (uri, address) = &self.settings.servers[server];
        let mut request = request(&self.settings, uri, path)?;
        address_to(&mut request, address, uri.scheme_str() == Some("https"))
            .map_err(Error::invalid)?;
        match self.client.send(request).await {
            Ok(it) if matches!(it.status().as_u16(), 405 | 422 | 501) => Ok(None),
            Ok(it) => body(address, Ok((it.status(), it.into_body()))),
            Err(error) => body(address, Err(error.to_string())),
        }
    }
}
