//! Fetches the provider's endpoints (OpenID Connect Discovery 1.0) and its signing keys.

use bytes::Bytes;
use hyper::{Request, StatusCode};
use serde_json::Value;

use super::client::Client;
use crate::sasl::oauth::endpoint::Http;
use crate::sasl::oauth::key_store::NO_KEYS;
use crate::sasl::oauth::keys::Keys;
use crate::sasl::oauth::quoted;
use crate::types::settings::keys::OIDC_ISSUER;

pub(super) struct Discovery {
    pub(super) authorization_url: String,
    pub(super) logout_url: Option<String>,
    pub(super) token_endpoint: Http,
    /// Whether the provider takes the client secret only as a form field.
    pub(super) wants_secret_in_form: bool,
    /// Whether the provider names itself in every answer to a login (RFC 9207).
    pub(super) names_issuer: bool,
    pub(super) keys: Keys,
}

impl Discovery {
    /// Blocks.
    pub(super) fn fetch(client: &Client) -> Result<Self, String> {
        let url =
            format!("{}/.well-known/openid-configuration", client.issuer.trim_end_matches('/'));
        let source = client.endpoint(&url).ok_or_else(|| format!("{OIDC_ISSUER} is not a URL"))?;
        let problem = |reason: &str| format!("{}: {reason}", source.name());
        let document: Value = serde_json::from_slice(&get(&source)?)
            .map_err(|_| problem("the response is not JSON"))?;
        let issuer = document["issuer"].as_str().unwrap_or_default();
        if issuer != client.issuer {
            let named = quoted(issuer);
            return Err(problem(&format!(
                "it names the issuer {named}, which {OIDC_ISSUER} must equal"
            )));
        }
        let endpoint = |name: &str| {
            let url = document[name].as_str().unwrap_or_default();
            let http = client
                .endpoint(url)
                .ok_or_else(|| problem(&format!("{name} is not an https URL")))?;
            Ok::<_, String>((url.to_owned(), http))
        };
        let lists = |name: &str, item: &str| {
            document[name].as_array().map(|all| all.iter().any(|it| it == item))
        };
        // Entra supports it, and has no such list.
        if lists("code_challenge_methods_supported", "S256") == Some(false) {
            return Err(problem("the provider does not support PKCE with S256"));
        }
        let takes = |method| lists("token_endpoint_auth_methods_supported", method) == Some(true);
        let (_, jwks) = endpoint("jwks_uri")?;
        let keys =
            Keys::parse(&get(&jwks)?).map_err(|reason| format!("{}: {reason}", jwks.name()))?;
        if keys.count() == 0 {
            return Err(format!("{}: {NO_KEYS}", jwks.name()));
        }
        Ok(Self {
            authorization_url: endpoint("authorization_endpoint")?.0,
            logout_url: endpoint("end_session_endpoint").ok().map(|(url, _)| url),
            token_endpoint: endpoint("token_endpoint")?.1,
            wants_secret_in_form: takes("client_secret_post") && !takes("client_secret_basic"),
            names_issuer: document["authorization_response_iss_parameter_supported"] == true,
            keys,
        })
    }
}

fn get(http: &Http) -> Result<Bytes, String> {
    match http.send(Request::builder(), Bytes::new()) {
        Ok((StatusCode::OK, body)) => Ok(body),
        Ok((status, _)) => Err(format!("{}: HTTP {status}", http.name())),
        Err(reason) => Err(format!("{}: {reason}", http.name())),
    }
}
