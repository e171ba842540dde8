//! Where a client gets its access token: a file, or the client_credentials grant (RFC 6749, section 4.4).

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use hyper::header::{AUTHORIZATION, CONTENT_TYPE};
use hyper::{Method, Request, StatusCode};
use serde_json::Value;

use super::endpoint::{Endpoint, Http, read_file};
use super::jwt::unverified_expiry_ms;
use super::message::is_token;
use super::{check_class, is_true, quoted};
use crate::sasl::renewal::{Renewal, Schedule, fraction, retry_backoff};
use crate::sasl::{Failure, Settings, Workers};
use crate::types::time;

pub(super) const TOKEN_URL: &str = "sasl.oauthbearer.token.endpoint.url";
const RETRIEVER: &str = "sasl.oauthbearer.jwt.retriever.class";
/// The lifetime assumed for a token if neither the token nor the response states one.
const LIFETIME_ASSUMED: Duration = Duration::from_secs(60);
/// The minimum interval between token requests that are triggered by rejected tokens.
const REPLACEMENT_SPACING: Duration = Duration::from_secs(2);

pub(super) enum TokenSource {
    /// A token file. It is read at every login, because another program renews it.
    File(PathBuf),
    Grant(Arc<Renewal<String>>),
}

impl TokenSource {
    pub(super) fn of(settings: &Settings, endpoint: Endpoint) -> Result<Self, String> {
        let http = match endpoint {
            Endpoint::Http(http) => http,
            Endpoint::File(path) => {
                check_class(settings, RETRIEVER, &["DefaultJwtRetriever", "FileJwtRetriever"])?;
                read_token(&path).map_err(|reason| settings.problem(TOKEN_URL, reason))?;
                return Ok(Self::File(path));
            }
        };
        check_class(
            settings,
            RETRIEVER,
            &["DefaultJwtRetriever", "ClientCredentialsJwtRetriever"],
        )?;
        let seconds = |key, default: u16| {
            settings.parsed(key, default).map(|seconds| Duration::from_secs(seconds.into()))
        };
        let schedule = Schedule {
            factor: fraction(settings, "sasl.login.refresh.window.factor", 0.8)?,
            jitter: fraction(settings, "sasl.login.refresh.window.jitter", 0.05)?,
            period_min: seconds("sasl.login.refresh.min.period.seconds", 60)?,
            buffer: seconds("sasl.login.refresh.buffer.seconds", 300)?,
        };
        let grant = Grant::of(settings, http)?;
        let obtain =
            move || grant.request().map(|(token, lifetime)| schedule.lease(token, lifetime));
        Ok(Self::Grant(Renewal::new(
            "access token",
            retry_backoff(settings, "sasl.login")?,
            obtain,
        )))
    }

    pub(super) async fn token(&self, workers: &Workers) -> Result<Arc<String>, Failure> {
        match self {
            Self::File(path) => {
                let path = path.clone();
                workers
                    .run(move || read_token(&path))
                    .await?
                    .map(Arc::new)
                    .map_err(Failure::temporary)
            }
            Self::Grant(renewal) => renewal.get().await,
        }
    }

    /// Schedules an early renewal after a server rejected the token, whose signing key may have been
    /// withdrawn long before the token expires.
    pub(super) fn on_refused(&self) {
        if let Self::Grant(renewal) = self {
            renewal.renew_early(REPLACEMENT_SPACING);
        }
    }
}

fn read_token(path: &Path) -> Result<String, String> {
    let token = Some(read_file(path)?).filter(|it| is_token(it) && it.split('.').count() == 3);
    token.ok_or_else(|| format!("{} must contain one JWT and nothing else", path.display()))
}

/// A prepared `client_credentials` token request. The type does not implement `Debug`, because it
/// holds the client secret.
struct Grant {
    http: Box<Http>,
    authorization: String,
    form: String,
}

impl Grant {
    fn of(settings: &Settings, http: Box<Http>) -> Result<Self, String> {
        let entry = settings.jaas()?;
        let option = |name: &str| entry.as_ref()?.get(name).filter(|value| !value.is_empty());
        let encodes = is_true(settings, "sasl.oauthbearer.header.urlencode")?;
        let credential =
            |part: &str, name: &str| -> Result<String, String> {
                let key = format!("sasl.oauthbearer.client.credentials.client.{part}");
                let of_librdkafka = format!("sasl.oauthbearer.client.{part}");
                match settings.get(&key).or(settings.get(&of_librdkafka)).or(option(name)) {
                    Some(value) if encodes => {
                        Ok(form_urlencoded::byte_serialize(value.as_bytes()).collect())
                    }
                    Some(value) => Ok(value.to_owned()),
                    None => Err(settings
                        .problem(&key, format!("must be set, or else the JAAS option {name}"))),
                }
            };
        let basic =
            [credential("id", "clientId")?, credential("secret", "clientSecret")?].join(":");
        let scope = settings.get("sasl.oauthbearer.scope").or(option("scope"));
        let form = form_urlencoded::Serializer::new(String::new())
            .append_pair("grant_type", "client_credentials")
            .extend_pairs(scope.map(|scope| ("scope", scope)))
            .finish();
        Ok(Self { http, authorization: format!("Basic {}", STANDARD.encode(basic)), form })
    }

    /// Requests an access token from the token endpoint, and returns it with its lifetime. Blocks.
    fn request(&self) -> Result<(String, Duration), Failure> {
        let failed =
            |reason: &str| format!("cannot get a token from {}: {reason}", self.http.name());
        let request = Request::builder()
            .method(Method::POST)
            .header(AUTHORIZATION, &self.authorization)
            .header(CONTENT_TYPE, "application/x-www-form-urlencoded");
        let response = self.http.send(request, self.form.clone().into());
        let (status, body) = response.map_err(|reason| Failure::temporary(failed(&reason)))?;
        let body: Value = serde_json::from_slice(&body).unwrap_or_default();
        if !status.is_success() {
            // The rest of the body could repeat the secret.
            let code = body["error"].as_str().map(|code| format!(", error {}", quoted(code)));
            let reason = failed(&format!("HTTP {status}{}", code.unwrap_or_default()));
            let is_temporary = status.is_server_error()
                || [StatusCode::REQUEST_TIMEOUT, StatusCode::TOO_MANY_REQUESTS].contains(&status);
            return Err(Failure { is_temporary, ..Failure::denied(reason) });
        }
        let token = body["access_token"].as_str().or(body["id_token"].as_str());
        let token = token.filter(|token| is_token(token));
        let token =
            token.ok_or_else(|| Failure::denied(failed("the response has no access_token")))?;
        let left_ms = unverified_expiry_ms(token).map(|at| at.saturating_sub(time::wall_ms()));
        let lifetimes = [
            left_ms.and_then(|left_ms| left_ms.try_into().ok()).map(Duration::from_millis),
            body["expires_in"].as_u64().map(Duration::from_secs),
        ];
        let lifetime = lifetimes.into_iter().flatten().filter(|it| !it.is_zero()).min();
        Ok((token.to_owned(), lifetime.unwrap_or(LIFETIME_ASSUMED)))
    }
}
