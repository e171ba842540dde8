//! Recognizes secrets that a typing mistake has moved into a key, or into the value of a setting that is shown.

use super::classify::is_known;
use super::keys::{REGISTRY_TOKEN, REGISTRY_URL, REGISTRY_USER};
use crate::types::settings::{self, Kind};

fn secret_names() -> impl Iterator<Item = &'static str> {
    let secrets = settings::all().iter().filter(|setting| setting.kind == Kind::Password);
    secrets
        .map(|setting| setting.name)
        .chain(["sasl.scram.initial.users", "delegation.token.master.key"])
        .chain([REGISTRY_USER, REGISTRY_TOKEN])
        .chain(["remote.storage.proxy.password", "schema.registry.proxy.password"])
        .chain(["aws.access.key.id", "aws.secret.access.key", "aws.session.token"])
        .chain(["gcs.credentials.json", "azure.account.key", "azure.sas.token"])
}

/// Checks whether the value of a non-secret setting contains a secret. If so, returns an error message that
/// does not quote the value.
pub(super) fn in_value(key: &str, value: &str) -> Option<String> {
    let is_assigned =
        |name: &&str| value.split(*name).skip(1).any(|it| it.trim_start().starts_with('='));
    let authority = value.split_once("://").and_then(|(_, rest)| rest.split('/').next());
    if let Some(name) = secret_names().find(is_assigned) {
        Some(format!(
            "the value contains the setting {name}; give that its own line, and remove a stray \\ before it"
        ))
    } else if value.contains("PRIVATE KEY-----") {
        Some(
            "the value contains a private key, which belongs in ssl.keystore.key or a file"
                .to_owned(),
        )
    } else if (key.ends_with(".endpoint.url") && authority.is_some_and(|it| it.contains('@')))
        || ((key == REGISTRY_URL || key.ends_with(".proxy.url")) && value.contains('@'))
    {
        Some("the URL must not contain a user name or password".to_owned())
    } else {
        None
    }
}

/// Checks whether an unknown key may be part of a secret. If so, returns an error message that does not quote
/// the key. `follows_secret` is true if the previous line set a secret.
pub(super) fn in_key(key: &str, value: &str, follows_secret: bool) -> Option<String> {
    if is_known(key) {
        None
    } else if let Some(name) = secret_names().find(|name| value.is_empty() && key.contains(name)) {
        Some(format!("expected {name}=VALUE"))
    } else if follows_secret && (value.is_empty() || !key.contains('.') || key.starts_with("user_"))
    {
        // Probably a password, or a line of a PEM key or a JAAS entry.
        Some("to continue a value, end the previous line with \\".to_owned())
    } else {
        None
    }
}
