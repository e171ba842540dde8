//! Rejects OAuth and Kerberos client properties that would have no effect. The `config` module does
//! the same for a node's settings.

use super::{Mechanism, Settings};
use crate::types::nearest;
use crate::types::settings::{self, Verdict};

/// Keys of Java clients and librdkafka that are not broker settings.
const CLIENT_ONLY: [&str; 7] = [
    "sasl.kerberos.keytab",
    "sasl.kerberos.principal",
    "sasl.oauthbearer.client.id",
    "sasl.oauthbearer.client.secret",
    "sasl.oauthbearer.extensions",
    "sasl.oauthbearer.header.urlencode",
    METHOD,
];
const METHOD: &str = "sasl.oauthbearer.method";

pub(super) fn check(client: &Settings) -> Result<(), String> {
    let prefix = match (client.listener(), client.mechanism()) {
        (None, Mechanism::OAuthBearer) => "sasl.oauthbearer.",
        (None, Mechanism::Gssapi) => "sasl.kerberos.",
        _ => return Ok(()),
    };
    for key in client.keys().filter(|key| key.starts_with(prefix) || key.starts_with("sasl.login."))
    {
        let Some(value) = client.get(key) else { continue };
        let reason = match settings::find(key).map(|setting| setting.verdict(value)) {
            Some(Verdict::Refused(reason)) => reason.to_owned(),
            None if key == METHOD && !value.eq_ignore_ascii_case("oidc") => {
                "must be oidc".to_owned()
            }
            None if !CLIENT_ONLY.contains(&key) => {
                match nearest(key, settings::all().iter().map(|it| it.name).chain(CLIENT_ONLY)) {
                    Some(meant) => format!("not supported; did you mean {meant}?"),
                    None => "not supported".to_owned(),
                }
            }
            _ => continue,
        };
        return Err(client.problem(key, reason));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_and_unsupported_keys_are_named() {
        let check = |key: &str, value: &str| {
            check(&Settings::of_client(
                &[(key.into(), value.into())].into(),
                Mechanism::OAuthBearer,
            ))
        };
        for key in
            ["sasl.oauthbearer.assertion.file", "sasl.oauthbearer.scopes", "sasl.login.x", METHOD]
        {
            assert!(check(key, "x").unwrap_err().starts_with(key));
        }
        assert_eq!(check(METHOD, "OIDC").and(check("sasl.oauthbearer.scope", "x")), Ok(()));
    }
}
