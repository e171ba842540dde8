//! The authorizer and audit log settings of a node.

use super::both;
use crate::config::keys::ALLOW_UNENFORCED_ACLS;
use crate::config::{Problems, Texts, Topology};
use crate::security::acl::AclSettings;
use crate::security::audit::Destination;

#[derive(Debug)]
pub(crate) struct AccessSettings {
    pub(crate) authorizer: Option<AclSettings>,
    /// True if the node must refuse to serve a cluster that has ACLs: it has no authorizer, and
    /// unenforced ACLs are not explicitly allowed.
    pub(crate) guards_acls: bool,
    pub(crate) audit: Destination,
}

impl AccessSettings {
    pub(in crate::config) fn read(texts: &Texts, topology: &Topology) -> Result<Self, Problems> {
        let allows_unenforced = texts.read(|reader| reader.boolean(ALLOW_UNENFORCED_ACLS));
        let ((authorizer, allows_unenforced), audit) =
            both(both(authorizer(texts), allows_unenforced), texts.audit(topology))?;
        Ok(Self { guards_acls: authorizer.is_none() && !allows_unenforced, authorizer, audit })
    }
}

/// Parses the authorizer's settings. `None` if the node has no authorizer.
fn authorizer(texts: &Texts) -> Result<Option<AclSettings>, Problems> {
    let all = texts.all();
    AclSettings::parse(|key| all.get(key).map(String::as_str))
        .map_err(|problem| Problems(vec![problem]))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Config;

    fn load(class: &str, key: &str, value: &str) -> Result<Option<AclSettings>, String> {
        crate::security::acl::settings::fuzz(value.as_bytes());
        let set = [("node.id", "1"), ("authorizer.class.name", class), (key, value)];
        let config = Config::load(None, &set.map(|(key, value)| (key.into(), value.into())));
        config.map(|it| it.access.authorizer).map_err(|problems| problems.to_string())
    }

    const STANDARD: &str = AclSettings::STANDARD_CLASS;
    const OPEN: &str = "allow.everyone.if.no.acl.found";

    #[test]
    fn kafkas_classes_and_spellings_are_accepted() {
        for class in [STANDARD, "kafka.security.authorizer.AclAuthorizer "] {
            let settings =
                load(class, "super.users", "User:a; User:CN=b,O=C D ;").unwrap().unwrap();
            assert!(!settings.allow_if_no_acl && settings.warnings().is_empty());
            assert_eq!(Vec::from_iter(settings.super_users), ["User:CN=b,O=C D", "User:a"]);
        }
        assert!(load(STANDARD, OPEN, "TRUE ").unwrap().unwrap().allow_if_no_acl);
        assert_eq!(load("", OPEN, "true"), Ok(None));
    }

    #[test]
    fn wrong_or_incomplete_settings_stop_the_start_by_name() {
        for (class, key, value, reason) in [
            ("", "authorizer.class.name", "com.example.Ranger", "plugins"),
            ("", "super.users", "User:a", "no authorizer"),
            ("", OPEN, "false", "no authorizer"),
            (STANDARD, OPEN, "yes", "true"),
            ("", ALLOW_UNENFORCED_ACLS, "yes", "true"),
            (STANDARD, "super.users", "User:a,User:b", "semicolons"),
            (STANDARD, "super.users", "User:CN=a,O=b, User:b", "semicolons"),
            (STANDARD, "super.users", "admin", "User:NAME"),
            (STANDARD, "super.users", "user:admin", "User:NAME"),
            (STANDARD, "super.users", "\"User:admin\"", "User:NAME"),
            (STANDARD, "super.users", "10.0.0.0/8", "User:NAME"),
        ] {
            let problem = load(class, key, value).unwrap_err();
            assert!(problem.starts_with(key) && problem.contains(reason), "{problem}");
        }
    }

    #[test]
    fn doubtful_super_users_get_a_warning() {
        for users in ["", "User:a,b", "User:CN=a, O=b", "User:*", "Group:a", "User:ANONYMOUS"] {
            let settings = load(STANDARD, "super.users", users).unwrap().unwrap();
            assert_eq!(settings.warnings().len(), 1, "{users}");
        }
    }
}
