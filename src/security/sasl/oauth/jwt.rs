//! Parses a JSON Web Token and checks its claims. The `keys` module checks its signature.

use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::Deserialize;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::{Map, Value};

use super::algorithm::Algorithm;
use super::names::Names;
use super::{is_true, quoted};
use crate::sasl::{Authenticated, Failure, Mechanism, Settings};
use crate::types::TimestampMs;
use crate::types::settings::keys::EXPECTED_TYPE;

const ISSUER: &str = "sasl.oauthbearer.expected.issuer";
pub const AUDIENCE: &str = "sasl.oauthbearer.expected.audience";

pub(super) type Claims = Map<String, Value>;

/// A parsed JWT whose signature and claims have not been verified.
pub(super) struct Jwt<'a> {
    pub(super) algorithm: &'static Algorithm,
    pub(super) key_id: Option<String>,
    pub(super) signed: &'a str,
    pub(super) signature: &'a str,
    header: &'a str,
    payload: &'a str,
}

#[derive(Deserialize)]
struct Header {
    alg: String,
    kid: Option<String>,
    crit: Option<IgnoredAny>,
}

impl<'a> Jwt<'a> {
    pub(super) fn parse(token: &'a str) -> Result<Self, String> {
        const MALFORMED: &str = "the token is not a signed JWT";
        let (signed, signature) = token.rsplit_once('.').ok_or(MALFORMED)?;
        let (header, payload) = signed.split_once('.').ok_or(MALFORMED)?;
        let Header { alg, kid, crit } = decode(header).ok_or(MALFORMED)?;
        if crit.is_some() {
            return Err("the token has critical header extensions".to_owned());
        }
        let algorithm = Algorithm::named(&alg)
            .ok_or_else(|| format!("the token's algorithm {} is not accepted", quoted(&alg)))?;
        Ok(Self { algorithm, key_id: kid, signed, signature, header, payload })
    }

    pub(super) fn claims(&self) -> Result<Claims, Failure> {
        decode(self.payload)
            .ok_or_else(|| Failure::denied("the token's payload is not a JSON object"))
    }
}

fn decode<T: DeserializeOwned>(part: &str) -> Option<T> {
    serde_json::from_slice(&URL_SAFE_NO_PAD.decode(part.trim_end_matches('=')).ok()?).ok()
}

pub(super) fn time_ms(claims: &Claims, name: &str) -> Result<TimestampMs, String> {
    let seconds = claims.get(name).and_then(Value::as_f64);
    let since_epoch = seconds.and_then(|seconds| Duration::try_from_secs_f64(seconds).ok());
    let time = since_epoch.and_then(|it| it.as_millis().try_into().ok());
    time.ok_or_else(|| format!("the token's {name} claim is missing or not a time"))
}

/// Returns a token's `exp` claim without verifying the token. A client uses it to schedule the
/// renewal of its own token.
pub(super) fn unverified_expiry_ms(token: &str) -> Option<TimestampMs> {
    time_ms(&decode(token.split('.').nth(1)?)?, "exp").ok()
}

/// A listener's requirements for the claims of a JWT.
#[derive(Default)]
pub(super) struct Expected {
    issuer: Option<String>,
    /// The accepted audiences. If empty, any audience is accepted.
    audiences: Vec<String>,
    skew_ms: i64,
    /// The required `typ` header, in its short form.
    media_type: Option<String>,
    names: Names,
    scope_claim: String,
}

impl Expected {
    pub(super) fn of(settings: &Settings) -> Result<Self, String> {
        for (key, claim) in [(ISSUER, "issuer"), (AUDIENCE, "audience")] {
            let waiver = format!("sasl.oauthbearer.allow.unverified.{claim}");
            if !is_true(settings, &waiver)? && settings.list(key).is_empty() {
                let reason = format!("must be set, unless {waiver}=true accepts any {claim}");
                return Err(settings.problem(key, reason));
            }
        }
        let media_type = settings.get(EXPECTED_TYPE).map(short_type);
        if media_type.as_ref().is_some_and(|it| it.contains([',', ' ', '"', '\''])) {
            return Err(settings.problem(EXPECTED_TYPE, "expected one type, such as at+jwt"));
        }
        let scope_claim = settings.get("sasl.oauthbearer.scope.claim.name").unwrap_or("scope");
        Ok(Self {
            issuer: settings.get(ISSUER).map(str::to_owned),
            audiences: settings.list(AUDIENCE).into_iter().map(str::to_owned).collect(),
            skew_ms: skew_ms(settings)?,
            media_type,
            names: Names::of(settings)?,
            scope_claim: scope_claim.to_owned(),
        })
    }

    /// Checks the token's claims and returns the authenticated user. Call this only after the
    /// signature has been verified.
    pub(super) fn check(
        &self,
        jwt: &Jwt<'_>,
        now_ms: TimestampMs,
    ) -> Result<Authenticated, Failure> {
        let claims = jwt.claims()?;
        let subject = self.names.subject(&claims).map_err(Failure::denied)?;
        let user = format!("{}{subject}", self.names.prefix);
        let refuse = |reason: String| Failure::denied(reason).with_user(&user);
        self.check_type(jwt).and_then(|()| self.check_purpose(&claims)).map_err(refuse)?;
        let expires_ms = Some(session_end(&claims, self.skew_ms, now_ms).map_err(refuse)?);
        let groups = self.names.groups(&claims).map_err(refuse)?;
        Ok(Authenticated {
            expires_ms,
            groups,
            ..Authenticated::new(&user, Mechanism::OAuthBearer)
        })
    }

    /// Returns true if `id` names the user of `login`, with or without the principal prefix.
    pub(super) fn is_user(&self, id: &str, login: &Authenticated) -> bool {
        *login.user == *id || login.user.strip_prefix(&self.names.prefix) == Some(id)
    }

    fn check_type(&self, jwt: &Jwt<'_>) -> Result<(), String> {
        let Some(expected) = &self.media_type else { return Ok(()) };
        let header: Value = decode(jwt.header).unwrap_or_default();
        match header["typ"].as_str().unwrap_or_default() {
            named if short_type(named) == *expected => Ok(()),
            named => Err(format!("the token's type {} is not {EXPECTED_TYPE}", quoted(named))),
        }
    }

    fn check_purpose(&self, claims: &Claims) -> Result<(), String> {
        let issuer = claims.get("iss").and_then(Value::as_str).unwrap_or_default();
        if self.issuer.as_ref().is_some_and(|expected| expected != issuer) {
            return Err(format!("the token's issuer {} is not {ISSUER}", quoted(issuer)));
        }
        let audiences = named_strings(claims, "aud")?;
        let is_named = |expected: &String| audiences.contains(&expected.as_str());
        if !self.audiences.is_empty() && !self.audiences.iter().any(is_named) {
            let audiences = quoted(&audiences.join(","));
            return Err(format!("the token's audience {audiences} is not in {AUDIENCE}"));
        }
        named_strings(claims, &self.scope_claim).map(drop)
    }
}

/// A media type as `typ` may abbreviate it (RFC 7515, section 4.1.9).
fn short_type(media_type: &str) -> String {
    let lower = media_type.to_ascii_lowercase();
    lower.strip_prefix("application/").unwrap_or(&lower).to_owned()
}

pub(super) fn skew_ms(settings: &Settings) -> Result<i64, String> {
    let seconds: u32 = settings.parsed("sasl.oauthbearer.clock.skew.seconds", 30)?;
    Ok(i64::from(seconds) * 1000)
}

/// Checks that the token is valid at `now_ms`, and returns when a session with it ends.
pub(super) fn session_end(
    claims: &Claims,
    skew_ms: i64,
    now_ms: TimestampMs,
) -> Result<TimestampMs, String> {
    let (expires_ms, issued_ms) = (time_ms(claims, "exp")?, time_ms(claims, "iat")?);
    let tolerated_ms = expires_ms.saturating_add(skew_ms);
    if now_ms >= tolerated_ms {
        return Err(format!("the token expired {} s ago", (now_ms - expires_ms) / 1000));
    }
    if expires_ms < issued_ms {
        return Err("the token expires before it was issued".to_owned());
    }
    if claims.contains_key("nbf") && time_ms(claims, "nbf")? - skew_ms > now_ms {
        return Err("the token is not valid yet; check the clocks".to_owned());
    }
    // A session that ended before it began would make the tolerance useless.
    Ok(if now_ms < expires_ms { expires_ms } else { tolerated_ms })
}

/// Reads a claim that is absent, a string or a list of strings. `None` if it is anything else.
pub(super) fn strings(claim: Option<&Value>) -> Option<Vec<&str>> {
    match claim {
        None | Some(Value::Null) => Some(Vec::new()),
        Some(Value::Array(items)) => items.iter().map(Value::as_str).collect(),
        Some(other) => other.as_str().map(|one| vec![one]),
    }
}

fn named_strings<'a>(claims: &'a Claims, name: &str) -> Result<Vec<&'a str>, String> {
    strings(claims.get(name))
        .ok_or_else(|| format!("the token's {name} claim is not a string or a list of strings"))
}

/// Fuzz target: checks `data` both as a whole token and as a token's JSON payload.
#[cfg(any(test, feature = "testing", fuzzing))]
pub fn fuzz(data: &[u8]) {
    let header = URL_SAFE_NO_PAD.encode(r#"{"alg":"RS256"}"#);
    let wrapped = format!("{header}.{}.", URL_SAFE_NO_PAD.encode(data));
    let set = [(crate::types::settings::keys::GROUPS_CLAIM.to_owned(), "/a/0".to_owned())];
    let names = Names::of(&Settings::of_client(&set.into(), Mechanism::OAuthBearer));
    let expected =
        Expected { names: names.expect("a valid pointer"), skew_ms: 1, ..Expected::default() };
    for token in [&*String::from_utf8_lossy(data), &wrapped] {
        if let Ok(Ok(login)) = Jwt::parse(token).map(|jwt| expected.check(&jwt, 1000)) {
            assert!(!login.user.is_empty() && login.expires_ms > Some(1000));
        }
    }
}
