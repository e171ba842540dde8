//! The console's login at an OpenID Connect provider: the authorization code flow with PKCE (`docs/sso.md`).
//!
//! ```text
//! Provider -> client (settings, token request) -> discovery (endpoints and keys)
//!          -> attempt (verifier, state, nonce) -> id_token (claims)
//! ```
//! Invariant: a node stores nothing between the two steps of a login, so any node can finish it. Nothing that a caller
//! sends chooses a URL, and the provider's tokens never leave this module.

mod attempt;
mod client;
mod discovery;
mod id_token;
#[cfg(test)]
mod oidc_test;

use std::collections::BTreeMap;
use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use self::attempt::Attempt;
pub use self::attempt::random_secret;
use self::client::{Client, Redeemed};
use self::discovery::Discovery;
use self::id_token::IdTokenRules;
use super::jwt::Jwt;
use super::keys::Signature;
use super::names::SUBJECT_CLAIM;
use super::quoted;
use crate::sasl::renewal::{FOREVER, Lease, Renewal};
use crate::sasl::{Authenticated, Failure, Mechanism, Settings, Workers};
use crate::types::settings::keys::{
    GROUPS_CLAIM, OIDC_CLIENT_ID, OIDC_ISSUER, OIDC_REDIRECT_URLS, PRINCIPAL_PREFIX,
};
use crate::types::{Backoff, time};

const REFRESH: Duration = Duration::from_secs(60);
/// The least time between two fetches that callers cause.
const FETCH_SPACING: Duration = Duration::from_secs(2);
/// How long a worker rests after a failed token request, so that callers without a login cannot use up the provider's
/// rate limit for the client.
const FAILURE_PAUSE: Duration = Duration::from_millis(250);
/// How long a failure of the token endpoint counts as a problem, unless a later request shows that it is over.
const FAULT_DURATION: Duration = Duration::from_secs(300);

/// The last failure of the token endpoint, with its time.
type Fault = Arc<Mutex<Option<(String, Instant)>>>;

/// The identity provider of the console.
pub struct Provider {
    client: Arc<Client>,
    rules: IdTokenRules,
    terms: String,
    discovery: Arc<Renewal<Discovery>>,
    fault: Fault,
    /// Redeem the codes. They bound the requests that callers without a login can cause.
    workers: Workers,
}

/// The first step of a login. The type does not implement `Debug`, because the verifier is a secret.
pub struct Begun {
    /// Where the browser goes to log in.
    pub url: String,
    pub state: String,
    pub verifier: String,
}

/// What the browser has when it is back from the provider. The type does not implement `Debug`, because it holds secrets.
#[derive(Clone)]
pub struct Returned {
    pub code: String,
    pub state: String,
    /// The `iss` parameter (RFC 9207).
    pub issuer: Option<String>,
    pub verifier: String,
    pub redirect_url: String,
}

impl Provider {
    /// Reads the provider from a node's settings, which include the defaults. `None` if no issuer is set. Reads the trust
    /// store, but uses no network.
    pub fn load(texts: &BTreeMap<String, String>) -> Result<Option<Arc<Self>>, String> {
        let settings = Settings::of_listener(texts, "ADMIN", Mechanism::OAuthBearer);
        let Some(client) = Client::of(&settings)?.map(Arc::new) else { return Ok(None) };
        let (rules, fault) = (IdTokenRules::of(&settings, &client)?, Fault::default());
        let (fetching, covered) = (client.clone(), fault.clone());
        let backoff = Backoff::new(Duration::from_millis(500), Duration::from_secs(5));
        let discovery = Renewal::new("OpenID provider's keys", backoff, move || {
            let value = Discovery::fetch(&fetching).map_err(|reason| {
                // The outage is reported from here on, until a fetch succeeds.
                *covered.lock() = None;
                Failure::temporary(reason)
            })?;
            Ok(Lease { value, renew_after: REFRESH, lifetime: FOREVER })
        });
        let keys = [OIDC_ISSUER, OIDC_CLIENT_ID, SUBJECT_CLAIM, PRINCIPAL_PREFIX, GROUPS_CLAIM];
        let usual = |key: &str| if key == SUBJECT_CLAIM { "sub" } else { "" };
        let terms = keys.map(|key| settings.get(key).unwrap_or(usual(key))).join("\n");
        Ok(Some(Arc::new(Self { client, rules, terms, discovery, fault, workers: Workers::new() })))
    }

    /// The settings that decide the user and the groups of a login. A login is valid only while they stay the same.
    pub fn terms(&self) -> &str {
        &self.terms
    }

    /// Starts to fetch the provider's endpoints and keys in the background.
    pub(crate) fn activate(&self) {
        self.discovery.activate();
    }

    /// Why new logins fail at present, if that is known.
    pub(crate) fn problem(&self) -> Option<String> {
        let recent = |(_, at): &(String, Instant)| time::now() < *at + FAULT_DURATION;
        let fault = self.fault.lock().clone().filter(recent).map(|(reason, _)| reason);
        self.discovery.failure().map(|it| it.reason).or(fault)
    }

    /// Returns `wanted` if it is one of the configured redirect URLs, or the first of them if it is `None`.
    pub fn redirect_url(&self, wanted: Option<&str>) -> Result<&str, String> {
        let urls = &self.client.redirect_urls;
        let found = urls.iter().find(|url| wanted.is_none_or(|wanted| wanted == *url));
        found.map(String::as_str).ok_or_else(|| {
            let (wanted, urls) = (quoted(wanted.unwrap_or_default()), urls.join(" or "));
            format!("{wanted} is not in {OIDC_REDIRECT_URLS}; open the console at {urls}")
        })
    }

    /// Begins a login. Fails if the provider did not answer lately, so that the browser is not sent to a dead end.
    pub async fn begin(&self, redirect_url: &str) -> Result<Begun, Failure> {
        let redirect_url = self.redirect_url(Some(redirect_url)).map_err(Failure::denied)?;
        let lately = time::now().checked_sub(FETCH_SPACING).unwrap_or_else(time::now);
        let discovery = self.discovery.newer_than(lately, FETCH_SPACING).await?;
        let attempt = Attempt::new(time::wall_ms());
        let url = with_query(
            &discovery.authorization_url,
            &[
                ("response_type", "code"),
                ("client_id", &self.client.id),
                ("redirect_uri", redirect_url),
                ("scope", &self.client.scopes),
                ("state", &attempt.state()),
                ("nonce", &attempt.nonce()),
                ("code_challenge", &attempt.challenge()),
                ("code_challenge_method", "S256"),
            ],
        );
        Ok(Begun { url, state: attempt.state(), verifier: attempt.verifier })
    }

    /// Redeems the code of a login, and returns the user and groups of its ID token. The reason of a failure that is not
    /// temporary may be shown to the caller.
    pub async fn finish(&self, returned: Returned, from: IpAddr) -> Result<Authenticated, Failure> {
        self.redirect_url(Some(&returned.redirect_url)).map_err(Failure::denied)?;
        let attempt = Attempt::resume(&returned.verifier, &returned.state, time::wall_ms());
        let attempt = attempt.map_err(Failure::denied)?;
        let discovery = self.discovery.get().await?;
        self.check_issuer(&discovery, returned.issuer.as_deref()).map_err(Failure::denied)?;
        let (client, endpoints) = (self.client.clone(), discovery.clone());
        let redeem = move || {
            let redeemed = client.redeem(&endpoints, &returned);
            if !matches!(redeemed, Ok(Redeemed::Token(_))) {
                std::thread::sleep(FAILURE_PAUSE);
            }
            redeemed
        };
        let redeemed = self.workers.for_source(from).run(redeem).await?;
        match &redeemed {
            Err(failure) if failure.is_temporary => {
                *self.fault.lock() = Some((failure.reason.clone(), time::now()));
                self.discovery.renew_early(FETCH_SPACING);
            }
            // Such an answer does not show that the provider accepts the client.
            Err(_) => {}
            Ok(_) => *self.fault.lock() = None,
        }
        let Redeemed::Token(token) = redeemed? else {
            return Err(Failure::denied(
                "the provider refused the code, which has expired, was used before or belongs to another login",
            ));
        };
        let received_at = time::now();
        let jwt = Jwt::parse(&token).map_err(Failure::denied)?;
        let mut signature = discovery.keys.verify(&jwt);
        // The provider may have a new key, even under an old id.
        if signature != Signature::Valid {
            let newer = self.discovery.newer_than(received_at, FETCH_SPACING).await?;
            signature = newer.keys.verify(&jwt);
        }
        if signature != Signature::Valid {
            return Err(Failure::denied("the ID token has no signature by a key of the provider"));
        }
        self.rules.check(&jwt, &attempt.nonce(), time::wall_ms())
    }

    fn check_issuer(&self, discovery: &Discovery, named: Option<&str>) -> Result<(), String> {
        match named {
            Some(named) if named != self.client.issuer => Err(format!(
                "the answer came from the issuer {}, which is not {OIDC_ISSUER}",
                quoted(named)
            )),
            None if discovery.names_issuer => {
                Err("the answer lacks the iss parameter, which this provider always sends"
                    .to_owned())
            }
            _ => Ok(()),
        }
    }

    /// Where a user can end the session at the provider, if it has such a page. Does not wait for the provider.
    pub fn logout_url(&self) -> Option<String> {
        let discovery = self.discovery.cached()?;
        Some(with_query(discovery.logout_url.as_ref()?, &[("client_id", &self.client.id)]))
    }
}

impl fmt::Debug for Provider {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Provider").field("issuer", &self.client.issuer).finish_non_exhaustive()
    }
}

fn with_query(url: &str, pairs: &[(&str, &str)]) -> String {
    let query = form_urlencoded::Serializer::new(String::new()).extend_pairs(pairs).finish();
    format!("{url}{}{query}", if url.contains('?') { '&' } else { '?' })
}
