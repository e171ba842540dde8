//! Checks the claims of an ID token (OpenID Connect Core, section 3.1.3.7).

use serde_json::Value;

use super::client::Client;
use crate::sasl::oauth::jwt::{AUDIENCE, Claims, Jwt, session_end, skew_ms, strings, time_ms};
use crate::sasl::oauth::names::{Names, SUBJECT_CLAIM};
use crate::sasl::oauth::quoted;
use crate::sasl::{Authenticated, Failure, Mechanism, Settings};
use crate::types::TimestampMs;
use crate::types::settings::keys::{OIDC_CLIENT_ID, OIDC_ISSUER};

/// The limit that OpenID Connect sets for `sub`.
const SUBJECT_SIZE_MAX: usize = 255;

pub(super) struct IdTokenRules {
    issuer: String,
    client_id: String,
    /// The audiences that a token may have beside the client.
    trusted: Vec<String>,
    skew_ms: i64,
    names: Names,
}

impl IdTokenRules {
    pub(super) fn of(settings: &Settings, client: &Client) -> Result<Self, String> {
        Ok(Self {
            issuer: client.issuer.clone(),
            client_id: client.id.clone(),
            trusted: settings.list(AUDIENCE).into_iter().map(str::to_owned).collect(),
            skew_ms: skew_ms(settings)?,
            names: Names::of(settings)?,
        })
    }

    /// Returns the user and groups of a token. Call this only after the signature has been verified.
    pub(super) fn check(
        &self,
        jwt: &Jwt<'_>,
        nonce: &str,
        now_ms: TimestampMs,
    ) -> Result<Authenticated, Failure> {
        let claims = jwt.claims()?;
        self.check_purpose(&claims, nonce).map_err(Failure::denied)?;
        let subject = self.names.subject(&claims).map_err(Failure::denied)?;
        let user = format!("{}{subject}", self.names.prefix);
        let groups = (self.check_times(&claims, now_ms))
            .and_then(|()| self.check_subject(&claims, subject))
            .and_then(|()| self.names.groups(&claims))
            .map_err(|reason| Failure::denied(reason).with_user(&user))?;
        Ok(Authenticated { groups, ..Authenticated::new(&user, Mechanism::OAuthBearer) })
    }

    fn check_purpose(&self, claims: &Claims, nonce: &str) -> Result<(), String> {
        let text = |name| claims.get(name).and_then(Value::as_str).unwrap_or_default();
        if text("iss") != self.issuer {
            return Err(format!(
                "the ID token's issuer {} is not {OIDC_ISSUER}",
                quoted(text("iss"))
            ));
        }
        let audiences = strings(claims.get("aud")).unwrap_or_default();
        if !audiences.contains(&self.client_id.as_str()) {
            let audiences = quoted(&audiences.join(","));
            return Err(format!("the ID token's audience {audiences} is not {OIDC_CLIENT_ID}"));
        }
        let is_trusted =
            |name: &str| name == self.client_id || self.trusted.iter().any(|it| it == name);
        if let Some(other) = audiences.iter().find(|it| !is_trusted(it)) {
            let other = quoted(other);
            return Err(format!(
                "the ID token also has the audience {other}, which is not in {AUDIENCE}"
            ));
        }
        if (claims.contains_key("azp") || audiences.len() > 1) && text("azp") != self.client_id {
            let party = quoted(text("azp"));
            return Err(format!("the ID token's authorized party {party} is not {OIDC_CLIENT_ID}"));
        }
        if text("nonce") != nonce {
            return Err("the ID token's nonce is not that of this login".to_owned());
        }
        if text("sub").is_empty() {
            Err("the ID token has no sub claim".to_owned())
        } else {
            Ok(())
        }
    }

    fn check_times(&self, claims: &Claims, now_ms: TimestampMs) -> Result<(), String> {
        if time_ms(claims, "iat")? - self.skew_ms > now_ms {
            return Err("the ID token was issued in the future; check the clocks".to_owned());
        }
        session_end(claims, self.skew_ms, now_ms).map(drop)
    }

    fn check_subject(&self, claims: &Claims, subject: &str) -> Result<(), String> {
        let claim = &self.names.subject_claim;
        // Trimming would give two people one principal.
        let is_exact = claims[claim] == subject && subject.trim() == subject;
        if !is_exact || subject.contains(char::is_control) || subject.len() > SUBJECT_SIZE_MAX {
            return Err(format!(
                "the user name in claim {claim} has white space around it, a control character or more than \
                 {SUBJECT_SIZE_MAX} bytes"
            ));
        }
        let is_verified = claims.get("email_verified").is_some_and(|it| it == true || it == "true");
        if claim == "email" && !is_verified {
            return Err(format!(
                "the provider has not verified the email address; verify it there, or change {SUBJECT_CLAIM}"
            ));
        }
        Ok(())
    }
}
