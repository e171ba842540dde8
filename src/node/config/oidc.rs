//! Loads the console's login at an identity provider, and warns about OAuth settings that are probably mistakes.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::keys::*;
use super::{NodeSasl, Problems, Texts, Topology};
use crate::admin::ConsoleLogins;
use crate::security::node_principals::NodePrincipals;
use crate::security::sasl::oauth::{self, AUDIENCE, JWKS_URL};
use crate::security::sasl::{Authenticator, Mechanism, Settings};
use crate::types::roles::Roles;

type Explicit = BTreeMap<String, String>;

const SUPER_USERS: &str = "super.users";
const AUTHORIZER: &str = "authorizer.class.name";
/// The settings of OAUTHBEARER that also apply to the ID tokens of console logins.
const SHARED: [&str; 3] =
    ["sasl.oauthbearer.sub.claim.name", "sasl.oauthbearer.clock.skew.seconds", AUDIENCE];

impl Texts {
    pub(super) fn console_logins(
        &self,
        sasl: &NodeSasl,
    ) -> Result<Option<Arc<ConsoleLogins>>, Problems> {
        let (lifetime_ms, listed, super_users) = self.read(|reader| {
            let text = |key| reader.text(key).to_owned();
            let (listed, super_users) = (text(PEER_PRINCIPALS), text(SUPER_USERS));
            (reader.number(OIDC_LIFETIME, 1000..=86_400_000), listed, super_users)
        })?;
        let Some(provider) = sasl.provider.clone() else { return Ok(None) };
        let nodes = NodePrincipals::parse(&listed, "")
            .map_err(|reason| Problems(vec![format!("{PEER_PRINCIPALS}: {reason}")]))?;
        let own = [&sasl.to_controllers, &sasl.to_brokers]
            .into_iter()
            .filter_map(|it| it.as_ref()?.user());
        let reserved = users(&super_users).chain(own).map(str::to_owned).collect();
        let caught_up = Default::default();
        Ok(Some(Arc::new(ConsoleLogins { provider, lifetime_ms, reserved, nodes, caught_up })))
    }
}

/// The names in a list of principals such as `User:a;User:b`.
fn users(list: &str) -> impl Iterator<Item = &str> {
    list.split(';').filter_map(|it| it.trim().strip_prefix("User:"))
}

/// Returns true if console logins read the SASL setting `key`, which then has an effect without any SASL listener.
pub(super) fn is_for_console(set: &Explicit, key: &str) -> bool {
    let name = key
        .strip_prefix("listener.name.admin.")
        .map_or(key, |name| name.strip_prefix("oauthbearer.").unwrap_or(name));
    SHARED.contains(&name) && set.get(OIDC_ISSUER).is_some_and(|it| !it.is_empty())
}

/// Gives console logins a prefix unless one is `set`, if only an empty one. Without it, the provider's `billing` would be
/// the user `billing` of every other mechanism.
pub(super) fn with_console_prefix(mut all: Explicit, set: &Explicit) -> Explicit {
    if !set.contains_key(PRINCIPAL_PREFIX) {
        all.insert(PRINCIPAL_PREFIX.to_owned(), "oidc:".to_owned());
    }
    all
}

pub(super) fn notes(set: &Explicit, sasl: &NodeSasl, topology: &Topology) -> Vec<String> {
    let text = |key: &str| set.get(key).map_or("", |it| it.trim());
    let with_tokens = sasl.all().filter(|it| it.mechanisms().contains(&Mechanism::OAuthBearer));
    let listeners = Vec::from_iter(
        with_tokens.map(|it| Settings::of_listener(set, it.listener(), Mechanism::OAuthBearer)),
    );
    let mut notes = Vec::new();
    for settings in &listeners {
        if settings.get(JWKS_URL).is_some_and(oauth::is_exposed) {
            let reason = "keys that come over plain http can be replaced on the way, which lets anyone in; use https";
            notes.push(settings.problem(JWKS_URL, reason));
        }
        let audiences = settings.list(AUDIENCE);
        let takes_id_tokens = audiences.is_empty() || audiences.contains(&text(OIDC_CLIENT_ID));
        if sasl.provider.is_some() && takes_id_tokens && settings.get(EXPECTED_TYPE).is_none() {
            let reason = format!(
                "the ID tokens of {OIDC_CLIENT_ID} would pass as access tokens; give the console a client id that \
                 is no expected audience, or set {EXPECTED_TYPE}"
            );
            notes.push(settings.problem(AUDIENCE, reason));
        }
    }
    // A dedicated controller needs the brokers' settings, whether or not it takes tokens.
    if listeners.is_empty() && sasl.provider.is_none() && topology.roles != Roles::Controller {
        let unused =
            [GROUPS_CLAIM, PRINCIPAL_PREFIX].into_iter().filter(|key| !text(key).is_empty());
        notes.extend(
            unused.map(|key| format!("{key} has no effect without OAUTHBEARER or {OIDC_ISSUER}")),
        );
    }
    if text(AUTHORIZER).is_empty() && sasl.provider.is_some() {
        notes.push(format!("{OIDC_ISSUER}: without {AUTHORIZER}, everyone who can log in at the provider may do everything"));
    } else if text(AUTHORIZER).is_empty() && !listeners.is_empty() && !text(GROUPS_CLAIM).is_empty()
    {
        notes.push(format!(
            "{GROUPS_CLAIM}: without {AUTHORIZER}, groups neither grant nor deny anything"
        ));
    }
    let is_shared = |it: &Arc<Authenticator>| it.mechanisms() != [Mechanism::OAuthBearer];
    if sasl.provider.is_some()
        && set.contains_key(PRINCIPAL_PREFIX)
        && text(PRINCIPAL_PREFIX).is_empty()
        && sasl.all().any(is_shared)
    {
        notes.push(format!(
            "{PRINCIPAL_PREFIX} is empty, so a user of {OIDC_ISSUER} gets the rights of a SASL user with the same name"
        ));
    }
    let mut logins = [&sasl.to_controllers, &sasl.to_brokers].into_iter().flatten();
    let key = if text(PEER_PRINCIPALS).is_empty() { SUPER_USERS } else { PEER_PRINCIPALS };
    let (prefix, named) = (text(PRINCIPAL_PREFIX), Vec::from_iter(users(text(key))));
    if logins.any(|it| it.mechanism() == Mechanism::OAuthBearer)
        && !named.is_empty()
        && named.iter().all(|name| !name.starts_with(prefix) && *name != "*")
    {
        notes.push(format!(
            "{key} names nobody with the prefix {prefix:?}, which the names of nodes have too, because they log in by \
             OAUTHBEARER; list them as User:{prefix}NAME, unless they all have one name"
        ));
    }
    notes.sort();
    notes.dedup();
    notes
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Config;
    use crate::security::acl::AclSettings;

    const ACLS: &str = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer super.users=User:root";
    const CONSOLE: &str = "admin.oidc.issuer=http://localhost admin.oidc.client.id=console \
        admin.oidc.client.secret=hunter2 admin.oidc.redirect.urls=https://a.test/";
    const TOKENS: &str = "listeners=PLAINTEXT://127.0.0.1:1,SASL_PLAINTEXT://127.0.0.1:2 sasl.enabled.mechanisms=OAUTHBEARER \
        sasl.oauthbearer.jwks.endpoint.url=http://127.0.0.1/keys sasl.oauthbearer.expected.issuer=i \
        sasl.oauthbearer.expected.audience=kafka";
    const NODES: &str = "inter.broker.listener.name=SASL_PLAINTEXT sasl.oauthbearer.token.endpoint.url=http://127.0.0.1/t \
        sasl.oauthbearer.client.credentials.client.id=a sasl.oauthbearer.client.credentials.client.secret=b";
    const PREFIX: &str = "sasl.oauthbearer.principal.prefix=oidc:";
    const GROUPS: &str = "sasl.oauthbearer.groups.claim.name=groups";

    fn load(settings: &[&str]) -> Result<Config, String> {
        let pairs = settings.iter().flat_map(|it| it.split(' ')).chain(["node.id=1"]);
        let set =
            pairs.filter_map(|it| it.split_once('=')).map(|it| (it.0.to_owned(), it.1.to_owned()));
        Config::load(None, &Vec::from_iter(set)).map_err(|it| it.to_string())
    }

    #[test]
    fn doubtful_settings_get_one_warning() {
        let passwords = "listener.name.admin.sasl.enabled.mechanisms=SCRAM-SHA-256";
        let shared_audience = "sasl.oauthbearer.expected.audience=console";
        for (settings, expected) in [
            (&[ACLS, CONSOLE, TOKENS, GROUPS, PREFIX][..], None),
            (&[ACLS, CONSOLE, "sasl.oauthbearer.sub.claim.name=email"], None),
            (
                &[
                    ACLS,
                    CONSOLE,
                    "listener.name.admin.oauthbearer.sasl.oauthbearer.sub.claim.name=upn",
                ],
                None,
            ),
            (&[TOKENS, "sasl.oauthbearer.jwks.endpoint.url=http://keys.test/"], Some("plain http")),
            (&[ACLS, CONSOLE, TOKENS, shared_audience], Some("pass as access tokens")),
            (
                &[ACLS, CONSOLE, TOKENS, shared_audience, "sasl.oauthbearer.expected.type=at+jwt"],
                None,
            ),
            (&[ACLS, CONSOLE, passwords], None),
            (
                &[ACLS, CONSOLE, passwords, "sasl.oauthbearer.principal.prefix="],
                Some("the same name"),
            ),
            (&[CONSOLE], Some("may do everything")),
            (&[TOKENS, GROUPS], Some("neither grant nor deny")),
            (&[ACLS, PREFIX], Some("has no effect")),
            (&[ACLS, TOKENS, NODES], None),
            (&[ACLS, TOKENS, NODES, PREFIX], Some("User:oidc:NAME")),
            (&[ACLS, TOKENS, NODES, PREFIX, "peer.principals=User:oidc:a"], None),
        ] {
            let config = load(settings).unwrap();
            let notes = config.listeners.sasl.notes;
            assert_eq!(notes.len(), usize::from(expected.is_some()), "{settings:?}: {notes:?}");
            assert!(notes.concat().contains(expected.unwrap_or_default()), "{notes:?}");
        }
    }

    #[test]
    fn console_logins_have_a_prefix_unless_an_empty_one_is_set() {
        let terms = |settings: &[&str]| {
            load(settings).unwrap().listeners.sasl.provider.unwrap().terms().to_owned()
        };
        assert_eq!(terms(&[CONSOLE]), terms(&[CONSOLE, PREFIX]));
        assert!(!terms(&[CONSOLE, "sasl.oauthbearer.principal.prefix="]).contains("oidc:"));
    }

    #[test]
    fn settings_without_effect_stop_the_start_and_the_secret_is_never_shown() {
        for (settings, named) in [
            (&["sasl.oauthbearer.expected.type=at+jwt"][..], "no listener uses SASL"),
            (&["admin.oidc.login.lifetime.ms=60000"], OIDC_ISSUER),
            (&[CONSOLE, "admin.oidc.login.lifetime.ms=1"], OIDC_LIFETIME),
            (
                &[TOKENS, "listener.name.sasl_plaintext.sasl.oauthbearer.principal.prefix=a"],
                "cannot be set per listener",
            ),
        ] {
            assert!(load(settings).unwrap_err().contains(named), "{settings:?}");
        }
        let config = load(&[CONSOLE]).unwrap();
        assert!(
            !format!("{config:?} {:?} {:?}", config.listeners, config.broker).contains("hunter2")
        );
        assert_eq!(config.listeners.admin.anonymous, crate::admin::Anonymous::Nowhere);
    }

    #[test]
    fn the_claim_and_the_prefix_join_the_fingerprint_only_when_set() {
        let fingerprint = |more| {
            let settings: AclSettings = load(&[ACLS, more]).unwrap().access.authorizer.unwrap();
            settings.fingerprint()
        };
        // Released nodes compute this text.
        let released = format!("false,{:x}", xxhash_rust::xxh3::xxh3_64(b"User:root"));
        assert_eq!(fingerprint(""), released);
        let all = ["", GROUPS, PREFIX, "sasl.oauthbearer.groups.claim.name=roles"].map(fingerprint);
        assert_eq!(std::collections::BTreeSet::from(all).len(), 4);
    }
}
