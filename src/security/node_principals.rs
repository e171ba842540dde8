//! The principals that the operator has declared to be cluster nodes. ACLs are not consulted, so no ACL
//! can block the quorum.

use crate::types::gather::Gather;
use std::collections::BTreeSet;

const USER: &str = "User:";

#[derive(Debug, Clone, Default)]
pub struct NodePrincipals {
    /// The name patterns in `peer.principals`. If the list is not empty, super users are not
    /// treated as nodes.
    patterns: Vec<String>,
    super_users: BTreeSet<String>,
}

impl NodePrincipals {
    /// Parses the semicolon-separated lists `peer.principals` (`listed`) and `super.users`. Only
    /// `listed` can cause an error.
    pub fn parse(listed: &str, super_users: &str) -> Result<Self, String> {
        let patterns = items(listed).map(|item| match item.strip_prefix(USER) {
            Some(name) if name.contains(USER) => {
                Err("separate the principals with semicolons".to_owned())
            }
            Some("ANONYMOUS") => Err("an anonymous caller cannot be a node".to_owned()),
            Some(name) if !name.is_empty() && name.trim_start() == name => Ok(name.to_owned()),
            _ => Err(format!("{item:?} is not User:NAME")),
        });
        let super_users = items(super_users).filter_map(|it| it.strip_prefix(USER));
        Ok(Self {
            patterns: patterns.collect::<Result<_, _>>()?,
            super_users: super_users.map(str::to_owned).gather(),
        })
    }

    pub fn is_explicit(&self) -> bool {
        !self.patterns.is_empty()
    }

    pub fn contains_all(&self) -> bool {
        self.patterns.iter().any(|it| it == "*")
    }

    pub fn contains(&self, user: &str) -> bool {
        if !self.is_explicit() {
            return self.super_users.contains(user);
        }
        self.contains_all() || self.patterns.iter().any(|pattern| matches(pattern, user))
    }
}

fn items(list: &str) -> impl Iterator<Item = &str> {
    list.split(';').map(str::trim).filter(|item| !item.is_empty())
}

/// Returns true if `user` matches `pattern`. A `*` matches only host name characters, so it cannot span
/// several attributes of a certificate subject.
fn matches(pattern: &str, user: &str) -> bool {
    let user = user.as_bytes();
    // By length, the prefixes of `user` that match the pattern so far.
    let mut matched = vec![false; user.len() + 1];
    matched[0] = true;
    for symbol in pattern.bytes() {
        if symbol == b'*' {
            for (at, byte) in user.iter().enumerate() {
                matched[at + 1] |=
                    matched[at] && (byte.is_ascii_alphanumeric() || b"-_.*".contains(byte));
            }
        } else {
            for (at, byte) in user.iter().enumerate().rev() {
                matched[at + 1] = matched[at] && *byte == symbol;
            }
            matched[0] = false;
        }
    }
    matched[user.len()]
}

#[cfg(any(test, feature = "testing", fuzzing))]
pub fn fuzz(data: &[u8]) {
    if let Ok(principals) = NodePrincipals::parse(&String::from_utf8_lossy(data), "") {
        assert!(principals.patterns.iter().all(|name| principals.contains(name)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_list_replaces_the_super_users_and_a_star_stays_in_its_attribute() {
        let text = " User:node; User:CN=kafka-*,O=acme;";
        fuzz(text.as_bytes());
        let listed = NodePrincipals::parse(text, "User:admin").unwrap();
        for node in ["node", "CN=kafka-1.internal,O=acme"] {
            assert!(listed.contains(node), "{node}");
        }
        for client in
            ["admin", "", "node2", "Node", "CN=kafka-ui,OU=apps,O=acme", "CN=kafka-1,O=acme2"]
        {
            assert!(!listed.contains(client), "{client}");
        }
        let unlisted = NodePrincipals::parse("", "User:admin;User:*;Group:ops").unwrap();
        assert!(unlisted.contains("admin") && !unlisted.contains("ops"));
        assert!(NodePrincipals::parse("User:*", "").unwrap().contains("CN=a,O=b"));
    }

    #[test]
    fn mistakes_are_refused() {
        for text in ["node", "user:node", "User:", "User: a", "User:a,User:b", "User:ANONYMOUS"] {
            assert!(NodePrincipals::parse(text, "").is_err(), "{text}");
        }
    }
}
