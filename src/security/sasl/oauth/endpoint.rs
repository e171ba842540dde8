//! The configured URL of a JWKS or a token endpoint.
//!
//! Invariant: a `file:` URL works only if the process's environment allows it, so that a properties file alone cannot
//! make a client send a local file to a server.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use bytes::Bytes;
use hyper::header::{ACCEPT, HOST, USER_AGENT};
use hyper::http::request::Builder;
use hyper::{StatusCode, Uri};

use crate::net::fetch::{BODY_SIZE_MAX, Fetch};
use crate::net::http::{Proxy, parse_http};
use crate::net::tls::{self, Tls};
use crate::sasl::renewal::millis;
use crate::sasl::{Settings, java_property};
use crate::types::HostPort;
use crate::types::gather::Gather;
use crate::types::text_file::read_text;

const ALLOWED_URLS: &str = "org.apache.kafka.sasl.oauthbearer.allowed.urls";
const TIMEOUT_MS: u64 = 5000;

pub(super) enum Endpoint {
    File(PathBuf),
    Http(Box<Http>),
}

pub(super) struct Http {
    uri: Uri,
    address: HostPort,
    tls: Option<tls::Settings>,
    proxy: Option<Proxy>,
    connect_timeout: Duration,
    read_timeout: Duration,
}

impl Endpoint {
    pub(super) fn of(settings: &Settings, key: &str) -> Result<Self, String> {
        Self::among(settings, key, java_property(ALLOWED_URLS).as_deref())
    }

    /// Reads the endpoint URL from the setting `key`, and checks it against the comma-separated `allowed` list.
    /// Errors omit the URL, which may contain a secret.
    pub(super) fn among(
        settings: &Settings,
        key: &str,
        allowed: Option<&str>,
    ) -> Result<Self, String> {
        let problem = |reason: &str| format!("{}: {reason}", settings.key(key));
        let url = settings.get(key).ok_or_else(|| {
            problem(
                "must be set for OAUTHBEARER; unsigned tokens are not supported (docs/oauth.md)",
            )
        })?;
        let file = url.strip_prefix("file:");
        if !allowed.map_or(file.is_none(), |list| list.split(',').any(|it| it.trim() == url)) {
            let advice =
                format!("the URL is not allowed; list it in KAFKA_OPTS=-D{ALLOWED_URLS}=URL");
            return Err(problem(&advice));
        }
        if let Some(file) = file {
            let path = file_path(file).ok_or_else(|| problem("expected file:/absolute/path"))?;
            return Ok(Self::File(path));
        }
        let (uri, address) = parse_http(url).ok_or_else(|| {
            problem("expected an https://, http:// or file: URL, without a user name or password")
        })?;
        let timeout = |key| match millis(settings, key, TIMEOUT_MS)? {
            Duration::ZERO => Err(settings.problem(key, "must be at least 1")),
            timeout => Ok(timeout),
        };
        let tls = (uri.scheme_str() == Some("https")).then(|| tls_settings(settings)).transpose();
        Ok(Self::Http(Box::new(Http {
            tls: tls.map_err(|reason| problem(&format!("invalid TLS options: {reason}")))?,
            proxy: proxy(settings, allowed)?,
            uri,
            address,
            connect_timeout: timeout("sasl.login.connect.timeout.ms")?,
            read_timeout: timeout("sasl.login.read.timeout.ms")?,
        })))
    }
}

impl Http {
    /// An endpoint with the default timeouts. `None` if `url` is not an HTTP URL.
    pub(super) fn new(url: &str, tls: &tls::Settings, proxy: Option<Proxy>) -> Option<Self> {
        let (uri, address) = parse_http(url)?;
        let tls = (uri.scheme_str() == Some("https")).then(|| tls.clone());
        let timeout = Duration::from_millis(TIMEOUT_MS);
        Some(Self { uri, address, tls, proxy, connect_timeout: timeout, read_timeout: timeout })
    }

    /// The URL without its query, for messages.
    pub(super) fn name(&self) -> String {
        format!(
            "{}://{}{}",
            self.uri.scheme_str().unwrap_or_default(),
            self.address,
            self.uri.path()
        )
    }

    /// Sends a request to the endpoint and blocks for the response. Reloads the TLS stores each time, so that
    /// replacing them needs no restart.
    pub(super) fn send(
        &self,
        request: Builder,
        body: Bytes,
    ) -> Result<(StatusCode, Bytes), String> {
        let query = self.uri.query().map(|query| format!("?{query}")).unwrap_or_default();
        let request = request
            .uri(format!("{}{query}", self.uri.path()))
            .header(HOST, self.uri.authority().map_or("", |authority| authority.as_str()))
            .header(ACCEPT, "application/json, application/jwk-set+json")
            .header(USER_AGENT, "kontiki");
        let fetch = Fetch {
            address: self.address.clone(),
            tls: self.tls.clone().map(|it| Tls::load(it, tls::Metrics::default())).transpose()?,
            proxy: self.proxy.clone(),
            connect_timeout: self.connect_timeout,
            read_timeout: self.read_timeout,
        };
        let (status, body) = fetch.send(request.body(body).map_err(|error| error.to_string())?)?;
        if status.is_redirection() {
            return Err(format!("HTTP {status}; redirects are not followed, so set the final URL"));
        }
        Ok((status, body))
    }
}

/// Returns true if `url` is plain HTTP to a host other than loopback.
pub fn is_exposed(url: &str) -> bool {
    parse_http(url).is_some_and(|(uri, HostPort { host, .. })| {
        let is_loopback = host.parse().is_ok_and(|it: IpAddr| it.to_canonical().is_loopback());
        uri.scheme_str() == Some("http") && !is_loopback && !host.eq_ignore_ascii_case("localhost")
    })
}

fn file_path(text: &str) -> Option<PathBuf> {
    let path = text.strip_prefix("//").unwrap_or(text);
    let path = percent_encoding::percent_decode_str(path).decode_utf8().ok()?;
    path.starts_with('/').then(|| path.into_owned().into())
}

/// Reads the HTTP proxy from the JAAS options. The proxy receives the requests, so its URL must also be in the
/// `allowed` list, if there is one.
fn proxy(settings: &Settings, allowed: Option<&str>) -> Result<Option<Proxy>, String> {
    let Some(entry) = settings.jaas()? else { return Ok(None) };
    if let (Some(url), Some(list)) = (entry.get("proxy.url"), allowed)
        && list.split(',').all(|it| it.trim() != url)
    {
        return Err(entry.problem(format!("proxy.url is not allowed; list it in {ALLOWED_URLS}")));
    }
    Proxy::read("", |key| entry.get(key)).map_err(|reason| entry.problem(reason))
}

/// Reads the TLS settings for an HTTPS endpoint. As in Kafka, they come from the JAAS options or else the JVM's trust
/// store properties, never from the listener.
fn tls_settings(settings: &Settings) -> Result<tls::Settings, String> {
    let entry = settings.jaas()?;
    let options = entry.iter().flat_map(|entry| entry.options());
    let mut options: BTreeMap<_, _> =
        options.map(|(name, value)| (name.to_owned(), value.to_owned())).gather();
    if !options.keys().any(|name| name.starts_with("ssl.truststore.")) {
        for (key, suffix) in [("location", ""), ("password", "Password"), ("type", "Type")] {
            let value = java_property(&format!("javax.net.ssl.trustStore{suffix}"));
            options.extend(value.map(|value| (format!("ssl.truststore.{key}"), value)));
        }
    }
    let tls = tls::Settings::of_client(&options)?;
    Tls::load(tls.clone(), tls::Metrics::default())?;
    Ok(tls)
}

/// Reads a small text file, blocking. Accepts only regular files, because opening a pipe could block forever.
pub(super) fn read_file(path: &Path) -> Result<String, String> {
    if path.metadata().is_ok_and(|file| !file.is_file() || file.len() > BODY_SIZE_MAX as u64) {
        return Err(format!("{} is not a regular file of at most 1 MiB", path.display()));
    }
    Ok(read_text(path)?.trim().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sasl::oauth::provider_test::settings;

    fn parse(url: &str, allowed: Option<&str>) -> Result<String, String> {
        const KEY: &str = "sasl.oauthbearer.token.endpoint.url";
        Ok(match Endpoint::among(&settings(&[(KEY, url)]), KEY, allowed)? {
            Endpoint::File(path) => path.display().to_string(),
            Endpoint::Http(http) => http.name(),
        })
    }

    #[test]
    fn files_need_the_allow_list_and_a_list_binds_every_url() {
        let list = Some("file:///a%20b+c=d, http://[::1]/k?secret, file://host/a");
        assert_eq!(parse("file:///a%20b+c=d", list).unwrap(), "/a b+c=d");
        assert_eq!(parse("http://[::1]/k?secret", list).unwrap(), "http://[::1]:80/k");
        assert_eq!(parse("http://localhost:81", None).unwrap(), "http://localhost:81/");
        for (url, list) in [("file:/a", None), ("file:/a", list), ("http://[::1]/k", list)] {
            assert!(parse(url, list).unwrap_err().contains(ALLOWED_URLS), "{url}");
        }
        assert!(parse("file://host/a", list).unwrap_err().contains("absolute"));
    }

    #[test]
    fn other_urls_are_refused_without_being_shown() {
        for url in ["FILE:/a", "ftp://a/", "/a", "a:1", "http://a:hunter2@a/", "http://a:99999/"] {
            let error = parse(url, None).unwrap_err();
            assert!(error.contains("expected") && !error.contains("hunter2"), "{url}: {error}");
        }
    }
}
