//! Adapts Kontiki's HTTP client for `object_store`, with errors that name the cause and the setting to check.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use http_body_util::BodyExt;
use hyper::{Method, Request};
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
};
use object_store::{ClientConfigKey, ClientOptions};

use super::refusal::Refusal;
use super::settings::{BucketSettings, ENDPOINT, TIMEOUT, tls_problem};
use crate::BoxFuture;
use crate::http::{Client, Deadline, Dialer, Encryption, Error, parse_http};
use crate::tls::{self, Tls};

const BODY_SIZE_MAX: usize = 1 << 30;

#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(super) struct Problem(String);

impl Problem {
    pub(super) fn cause_of(error: &object_store::Error) -> Option<&Self> {
        let first: &(dyn std::error::Error + 'static) = error;
        std::iter::successors(Some(first), |it| it.source()).find_map(|it| it.downcast_ref())
    }
}

fn failure(is_retried: bool, text: String) -> HttpError {
    let kind = if is_retried { HttpErrorKind::Request } else { HttpErrorKind::Unknown };
    HttpError::new(kind, Problem(text))
}

#[derive(Clone)]
pub(super) struct Http {
    client: Client,
    /// The client for the cloud's instance metadata service. It bypasses the proxy, which would see this
    /// machine's credentials or return the proxy host's.
    metadata_client: Client,
    is_for_metadata: bool,
    credentials: String,
    /// True once a connection to the store has succeeded. Until then, a connection failure is more likely a
    /// wrong setting than an outage, so it is not retried.
    has_connected: Arc<AtomicBool>,
}

impl Http {
    pub(super) fn new(
        settings: &BucketSettings,
        has_connected: Arc<AtomicBool>,
    ) -> Result<Self, String> {
        // Without stores, an error counts only for `https`: a machine may have no CA bundle.
        let tls = Tls::load(settings.tls.clone(), tls::Metrics::default()).map_err(tls_problem);
        if settings.tls.has_stores() {
            tls.as_ref().map_err(String::clone)?;
            if settings.get(ENDPOINT).is_some_and(|it| it.starts_with("http:")) {
                return Err(format!(
                    "{ENDPOINT} must start with https://, because a TLS store is set"
                ));
            }
        }
        let encryption = Some(tls.map_or_else(Encryption::Unavailable, Encryption::Stores));
        let client = |proxy| {
            let dialer =
                Dialer { encryption: encryption.clone(), proxy, timeout: settings.timeout / 3 };
            Client::new(dialer, Deadline::Silence(settings.timeout), BODY_SIZE_MAX)
        };
        Ok(Self {
            client: client(settings.proxy.clone()),
            metadata_client: client(None),
            is_for_metadata: false,
            credentials: settings.credentials_source(),
            has_connected,
        })
    }

    async fn send(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let (head, body) = request.into_parts();
        let invalid = || failure(false, format!("{ENDPOINT} gives no valid URL"));
        let (_, address) = parse_http(&head.uri.to_string()).ok_or_else(invalid)?;
        // A store gets a POST only to delete objects.
        let deletes =
            head.uri.query().is_some_and(|it| it == "delete" || it.contains("comp=batch"));
        let is_token_service = self.is_for_metadata || (head.method == Method::POST && !deletes);
        let (server, setting) = match is_token_service {
            true => (format!("the token service {address}"), self.credentials.as_str()),
            false => (address.to_string(), ENDPOINT),
        };
        let mut request = Request::from_parts(head, body.collect().await?.to_bytes());
        let client = if self.is_for_metadata { &self.metadata_client } else { &self.client };
        client.add_proxy_login(&mut request);
        let response = client.send(request.clone()).await;
        if !is_token_service && !matches!(response, Err(Error::Connect(_))) {
            self.has_connected.store(true, Ordering::Relaxed);
        }
        let response = response.map_err(|error| match error {
            Error::Connect(reason) => {
                let reason = tls_problem(reason).replace("security.protocol", "the scheme");
                let text = format!(
                    "cannot connect to {server}: {reason}; check the network and {setting}"
                );
                failure(self.has_connected.load(Ordering::Relaxed), text)
            }
            Error::TimedOut => failure(true, format!("{server} does not answer within {TIMEOUT}")),
            Error::Incomplete(reason) => {
                failure(true, format!("{server} gives no complete answer: {reason}"))
            }
        })?;
        if !response.status().is_success() {
            let refusal = Refusal::of(&request, &response);
            if is_token_service || !refusal.is_missing_object() {
                let text = refusal.describe(&self.credentials, is_token_service);
                return Err(failure(refusal.is_passing(), format!("{server} {text}")));
            }
        }
        Ok(response.map(Into::into))
    }
}

impl HttpConnector for Http {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        // The library sets this only for the metadata service of a machine or a container.
        let allows_http = options.get_config_value(&ClientConfigKey::AllowHttp);
        let is_for_metadata = allows_http.as_deref() == Some("true");
        Ok(HttpClient::new(Self { is_for_metadata, ..self.clone() }))
    }
}

impl HttpService for Http {
    fn call<'this, 'future>(
        &'this self,
        request: HttpRequest,
    ) -> BoxFuture<'future, Result<HttpResponse, HttpError>>
    where
        'this: 'future,
    {
        Box::pin(self.send(request))
    }
}

impl fmt::Debug for Http {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Http").finish_non_exhaustive()
    }
}
