//! The static settings of the authorizer.

use std::collections::BTreeSet;

use xxhash_rust::xxh3::xxh3_64;

use crate::metadata::RegisterBrokerRecord;
use crate::types::settings::keys::{GROUPS_CLAIM, PRINCIPAL_PREFIX};

const CLASS: &str = "authorizer.class.name";
const SUPER_USERS: &str = "super.users";
const ALLOW_IF_NO_ACL: &str = "allow.everyone.if.no.acl.found";
/// Marks the part of a fingerprint that stands for the groups claim.
const GROUPS_MARK: &str = ",groups=";

/// The authorizer classes of ZooKeeper-based Kafka clusters, which have the same rules as
/// `StandardAuthorizer`.
const OLDER_CLASSES: [&str; 2] =
    ["kafka.security.authorizer.AclAuthorizer", "kafka.security.auth.SimpleAclAuthorizer"];

/// The settings of a node that has an authorizer.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AclSettings {
    /// The principals in `super.users`, each as `User:name`.
    pub super_users: BTreeSet<String>,
    /// The value of `allow.everyone.if.no.acl.found`.
    pub allow_if_no_acl: bool,
    /// The value of `sasl.oauthbearer.groups.claim.name`. Empty if tokens give no groups.
    pub groups_claim: String,
    /// The value of `sasl.oauthbearer.principal.prefix`.
    pub principal_prefix: String,
}

impl AclSettings {
    pub const KEYS: [&str; 5] =
        [CLASS, SUPER_USERS, ALLOW_IF_NO_ACL, GROUPS_CLAIM, PRINCIPAL_PREFIX];
    pub const STANDARD_CLASS: &str = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";

    /// Parses the authorizer settings. `get` returns the value of a key, if set. Returns `None` if
    /// no authorizer is configured.
    pub fn parse<'a>(get: impl Fn(&str) -> Option<&'a str>) -> Result<Option<Self>, String> {
        let [class, users, allow, claim, prefix] =
            Self::KEYS.map(|key| get(key).unwrap_or_default().trim());
        let standard = Self::STANDARD_CLASS;
        let allow_if_no_acl = allow.eq_ignore_ascii_case("true");
        if class.is_empty() {
            let (key, value) = match (users, allow) {
                ("", _) if allow.is_empty() || allow_if_no_acl => return Ok(None),
                ("", _) => (ALLOW_IF_NO_ACL, allow),
                _ => (SUPER_USERS, users),
            };
            return Err(format!(
                "{key}={value}: there is no authorizer, so every client could do everything; \
                 set {CLASS}={standard}, or remove the setting"
            ));
        }
        if class != standard && !OLDER_CLASSES.contains(&class) {
            return Err(format!(
                "{CLASS}={class}: Java plugins cannot be loaded; for ACLs, use {standard}"
            ));
        }
        let super_users =
            super_users(users).map_err(|reason| format!("{SUPER_USERS}={users}: {reason}"))?;
        let (groups_claim, principal_prefix) = (claim.to_owned(), prefix.to_owned());
        Ok(Some(Self { super_users, allow_if_no_acl, groups_claim, principal_prefix }))
    }

    pub fn is_super_user(&self, principal: &str) -> bool {
        self.super_users.contains(principal)
    }

    /// Returns a fingerprint that is equal on nodes with the same authorizer settings. Brokers list
    /// it among the features of their registration.
    pub fn fingerprint(&self) -> String {
        let users = Vec::from_iter(self.super_users.iter().cloned()).join(";");
        let users = xxh3_64(users.as_bytes());
        // An unset setting adds nothing, so that the fingerprint equals that of a release without the setting.
        let part = |mark: &str, value: &str| match value {
            "" => String::new(),
            _ => format!("{mark}{:x}", xxh3_64(value.as_bytes())),
        };
        let (groups, names) =
            (part(GROUPS_MARK, &self.groups_claim), part(",prefix=", &self.principal_prefix));
        format!("{},{users:x}{groups}{names}", self.allow_if_no_acl)
    }

    /// Returns true if the broker has an authorizer and takes groups from OAuth tokens.
    pub fn reads_groups(broker: &RegisterBrokerRecord) -> bool {
        Self::fingerprint_of(broker).is_some_and(|it| it.contains(GROUPS_MARK))
    }

    /// Returns the authorizer fingerprint in a broker's registration, or `None` if the broker has
    /// no authorizer.
    pub fn fingerprint_of(broker: &RegisterBrokerRecord) -> Option<&String> {
        broker.features.authorizer.as_ref()
    }

    /// Returns warnings about settings that are valid but probably mistakes.
    pub fn warnings(&self) -> Vec<String> {
        let doubt = |user: &String| {
            let reason = if user.contains(',') && !user.contains('=') {
                "is one principal; semicolons separate principals"
            } else if user.replace("\\,", "").contains(", ") || user.contains(" = ") {
                "matches no certificate; write the name without spaces around `,` and `=`"
            } else if user == "User:*" {
                "is not a wildcard here"
            } else if user == "User:ANONYMOUS" {
                "lets every client that does not authenticate do everything"
            } else if !user.starts_with("User:") {
                "matches no client; all principals have the type User"
            } else {
                return None;
            };
            Some(format!("{SUPER_USERS}: {user:?} {reason}"))
        };
        let mut warnings: Vec<_> = self.super_users.iter().filter_map(doubt).collect();
        if self.super_users.is_empty() && !self.allow_if_no_acl {
            warnings.push(format!("{SUPER_USERS} is empty, so no client can create the first ACL"));
        }
        warnings
    }
}

/// Parses `super.users`. Semicolons separate the principals, because certificate names contain
/// commas.
fn super_users(text: &str) -> Result<BTreeSet<String>, String> {
    let check = |user: &str| {
        let (kind, name) = user.split_once(':').unwrap_or_default();
        let is_type = !kind.is_empty() && kind.chars().all(char::is_alphanumeric);
        let is_misspelt = kind != "User" && kind.eq_ignore_ascii_case("User");
        if !is_type || is_misspelt || name.is_empty() || name.starts_with(char::is_whitespace) {
            return Err(format!("{user:?} is not a principal; expected User:NAME"));
        }
        if name.split([',', ' ', '\t', '\n']).skip(1).any(|part| part.starts_with("User:")) {
            return Err("separate principals with semicolons, as in User:a;User:b".to_owned());
        }
        Ok(user.to_owned())
    };
    text.split(';').map(str::trim).filter(|user| !user.is_empty()).map(check).collect()
}

/// Fuzz target: checks that parsed `super.users` survive a round trip, and that a parsed CIDR range
/// matches its own network address.
#[cfg(any(test, feature = "testing", fuzzing))]
pub fn fuzz(data: &[u8]) {
    let text = String::from_utf8_lossy(data);
    if let Ok(users) = super_users(&text) {
        let written = Vec::from_iter(users.iter().cloned()).join(";");
        assert_eq!(super_users(&written), Ok(users));
    }
    let host = super::Host::parse(&text);
    if let Ok(range) = text.parse::<ipnet::IpNet>() {
        let host = host.expect("the controller accepts this range");
        assert_eq!(host.mask.network_of(Some(range.network())), Some(host.network));
    }
}
