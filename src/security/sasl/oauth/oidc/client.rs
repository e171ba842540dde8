//! The console as a client of the provider: its `admin.oidc.*` settings, and its request for an ID token.

use std::collections::BTreeMap;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use hyper::header::{AUTHORIZATION, CONTENT_TYPE};
use hyper::{Method, Request, StatusCode};
use serde_json::Value;

use super::Returned;
use super::discovery::Discovery;
use crate::net::http::{Proxy, parse_http};
use crate::net::tls::{self, Tls};
use crate::sasl::oauth::endpoint::{Http, is_exposed};
use crate::sasl::{Failure, Settings};
use crate::types::settings::check_resolved;
use crate::types::settings::keys::{
    KEYS, OIDC_CLIENT_ID, OIDC_CLIENT_SECRET, OIDC_ISSUER, OIDC_REDIRECT_URLS, OIDC_SCOPES,
    OIDC_TRUSTSTORE,
};

const PREFIX: &str = "admin.oidc.";

/// The answer to a code, from a provider that accepts the client.
pub(super) enum Redeemed {
    Token(String),
    CodeRefused,
}

/// The type does not implement `Debug`, because it holds the client secret.
pub(super) struct Client {
    pub(super) issuer: String,
    pub(super) id: String,
    secret: Option<String>,
    /// Never empty.
    pub(super) redirect_urls: Vec<String>,
    /// Separated by spaces.
    pub(super) scopes: String,
    tls: tls::Settings,
    proxy: Option<Proxy>,
}

impl Client {
    pub(super) fn of(settings: &Settings) -> Result<Option<Self>, String> {
        let given = KEYS.iter().filter(|key| key.name.starts_with(PREFIX)).filter_map(|key| {
            Some((key.name, settings.get(key.name).filter(|value| *value != key.default)?))
        });
        let given = BTreeMap::from_iter(given);
        let Some(issuer) = settings.get(OIDC_ISSUER) else {
            return given.keys().next().map_or(Ok(None), |key| {
                Err(format!("{key}: has no effect without {OIDC_ISSUER}; set that, or remove it"))
            });
        };
        let missing =
            |key| settings.problem(key, format!("must be set with {OIDC_ISSUER} (docs/sso.md)"));
        let id = settings.get(OIDC_CLIENT_ID).ok_or_else(|| missing(OIDC_CLIENT_ID))?;
        let redirect_urls = settings.list(OIDC_REDIRECT_URLS);
        if redirect_urls.is_empty() {
            return Err(missing(OIDC_REDIRECT_URLS));
        }
        check_issuer(issuer).map_err(|reason| settings.problem(OIDC_ISSUER, reason))?;
        for url in &redirect_urls {
            check_redirect_url(url).map_err(|it| settings.problem(OIDC_REDIRECT_URLS, it))?;
        }
        let secret = settings.get(OIDC_CLIENT_SECRET);
        check_resolved(secret.unwrap_or_default())
            .map_err(|reason| format!("{OIDC_CLIENT_SECRET} {reason}"))?;
        let scopes = settings.list(OIDC_SCOPES).into_iter().flat_map(str::split_whitespace);
        let scopes = Vec::from_iter(scopes);
        if !scopes.contains(&"openid") {
            return Err(settings.problem(OIDC_SCOPES, "must include openid"));
        }
        Ok(Some(Self {
            issuer: issuer.to_owned(),
            id: id.to_owned(),
            secret: secret.map(str::to_owned),
            redirect_urls: redirect_urls.into_iter().map(str::to_owned).collect(),
            scopes: scopes.join(" "),
            tls: tls_settings(&given, issuer)?,
            proxy: Proxy::read(PREFIX, |key| settings.get(key))?,
        }))
    }

    /// Checks a URL of the provider. Only a provider on loopback may do without TLS.
    pub(super) fn endpoint(&self, url: &str) -> Option<Http> {
        let is_safe =
            url.starts_with("https://") || (self.issuer.starts_with("http://") && !is_exposed(url));
        Http::new(url, &self.tls, self.proxy.clone()).filter(|_| is_safe && !url.contains('#'))
    }

    /// Exchanges a code for its ID token (OpenID Connect Core, section 3.1.3). Blocks. A temporary failure is one of the
    /// provider or of the client's registration, and not of this code.
    pub(super) fn redeem(
        &self,
        discovery: &Discovery,
        returned: &Returned,
    ) -> Result<Redeemed, Failure> {
        let mut form = form_urlencoded::Serializer::new(String::new());
        form.append_pair("grant_type", "authorization_code")
            .append_pair("code", &returned.code)
            .append_pair("redirect_uri", &returned.redirect_url)
            .append_pair("code_verifier", &returned.verifier);
        let mut request = Request::builder()
            .method(Method::POST)
            .header(CONTENT_TYPE, "application/x-www-form-urlencoded");
        match &self.secret {
            Some(secret) if !discovery.wants_secret_in_form => {
                // RFC 6749, section 2.3.1.
                let encoded = [&self.id, secret]
                    .map(|it| String::from_iter(form_urlencoded::byte_serialize(it.as_bytes())));
                let basic = STANDARD.encode(encoded.join(":"));
                request = request.header(AUTHORIZATION, format!("Basic {basic}"));
            }
            secret => {
                let secret = secret.as_ref().map(|it| ("client_secret", it));
                form.append_pair("client_id", &self.id).extend_pairs(secret);
            }
        }
        let http = &discovery.token_endpoint;
        let fault = |reason: &str| Failure::temporary(format!("{}: {reason}", http.name()));
        let (status, body) = http.send(request, form.finish().into()).map_err(|it| fault(&it))?;
        // No text of the response is passed on, because it could repeat the secret or the code.
        let body: Value = serde_json::from_slice(&body).unwrap_or_default();
        match (status, body["error"].as_str()) {
            (StatusCode::OK, None) => {
                (body["id_token"].as_str().map(|it| Redeemed::Token(it.into())))
                    .ok_or_else(|| fault("the response has no id_token"))
            }
            (_, Some("invalid_client" | "unauthorized_client" | "unsupported_grant_type"))
            | (StatusCode::UNAUTHORIZED, None) => Err(fault(&format!(
                "the provider refuses the console's client; check {OIDC_CLIENT_ID} and {OIDC_CLIENT_SECRET}, \
                 and that the client may use the authorization code flow"
            ))),
            _ if status.is_server_error() || status == StatusCode::TOO_MANY_REQUESTS => {
                Err(fault(&format!("HTTP {status}")))
            }
            (_, Some("invalid_grant")) => Ok(Redeemed::CodeRefused),
            // A caller can provoke these with a malformed code, so they are no fault of the provider.
            (_, Some(error)) => {
                let known = ["invalid_request", "invalid_scope", "access_denied"].contains(&error);
                Err(Failure::denied(format!(
                    "the provider refused the request with {}; check the client's registration and {OIDC_CLIENT_SECRET}",
                    if known { error } else { "an unknown error" }
                )))
            }
            _ => Err(fault(&format!("HTTP {status}"))),
        }
    }
}

/// Errors omit the URL, which may contain a password.
fn check_url(url: &str) -> Result<(), &'static str> {
    let has_scheme = url.starts_with("https://") || url.starts_with("http://");
    if !has_scheme || parse_http(url).is_none() || url.contains(['?', '#', '*']) {
        return Err(
            "expected https://HOST[:PORT]/PATH, without a login, a query, a fragment or a wildcard",
        );
    }
    if is_exposed(url) { Err("plain http is for loopback only; use https") } else { Ok(()) }
}

fn check_issuer(url: &str) -> Result<(), &'static str> {
    match url.contains("/.well-known/") {
        true => Err("expected the issuer, without /.well-known/openid-configuration"),
        false => check_url(url),
    }
}

fn check_redirect_url(url: &str) -> Result<(), String> {
    check_url(url)?;
    // A page sends its own address, which is compared as text.
    match url.ends_with('/') {
        true => Ok(()),
        false => {
            Err(format!("the console's URL ends with a slash; use {url}/ here and at the provider"))
        }
    }
}

fn tls_settings(given: &BTreeMap<&str, &str>, issuer: &str) -> Result<tls::Settings, String> {
    let options =
        given.iter().map(|(key, value)| (key[PREFIX.len()..].to_owned(), (*value).to_owned()));
    let problem = |reason: String| {
        format!(" {reason}").replace(" ssl.", &format!(" {PREFIX}ssl.")).split_off(1)
    };
    let settings = tls::Settings::of_client(&options.collect()).map_err(problem)?;
    if issuer.starts_with("https://") {
        Tls::load(settings.clone(), tls::Metrics::default()).map_err(problem)?;
    } else if settings.has_stores() {
        return Err(format!(
            "{OIDC_TRUSTSTORE}: has no effect unless {OIDC_ISSUER} starts with https://"
        ));
    }
    Ok(settings)
}
