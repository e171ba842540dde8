//! Takes a caller's user name and groups from the claims of a token.
//!
//! Invariant: a token gives all of its groups or is refused, because a missing group could be one that an ACL denies.

use std::sync::Arc;

use serde_json::Value;

use super::jwt::Claims;
use crate::sasl::Settings;
use crate::types::settings::keys::{GROUPS_CLAIM, PRINCIPAL_PREFIX};

pub(super) const SUBJECT_CLAIM: &str = "sasl.oauthbearer.sub.claim.name";
const SUBJECT_SIZE_MAX: usize = 4096;
const PREFIX_SIZE_MAX: usize = 64;
const GROUPS_MAX: usize = 1000;
const GROUPS_SIZE_MAX: usize = 32 << 10;

#[derive(Default)]
pub(super) struct Names {
    pub(super) subject_claim: String,
    pub(super) prefix: String,
    /// The groups claim as it was set, and the names of the JSON members that lead to it.
    groups_claim: Option<(String, Vec<String>)>,
}

impl Names {
    pub(super) fn of(settings: &Settings) -> Result<Self, String> {
        let prefix = settings.get(PRINCIPAL_PREFIX).unwrap_or_default();
        let is_plain = prefix.chars().all(|it| it.is_ascii_graphic() && !";,*\"'".contains(it));
        if !is_plain || prefix.len() > PREFIX_SIZE_MAX || prefix.starts_with("User:") {
            let reason = format!(
                "expected up to {PREFIX_SIZE_MAX} ASCII characters such as oidc:, without User:, quotes, \
                 spaces, `;`, `,` and `*`"
            );
            return Err(settings.problem(PRINCIPAL_PREFIX, reason));
        }
        let groups_claim = settings.get(GROUPS_CLAIM).map(|claim| {
            let path = path_of(claim).map_err(|reason| settings.problem(GROUPS_CLAIM, reason))?;
            Ok::<_, String>((claim.to_owned(), path))
        });
        Ok(Self {
            subject_claim: settings.get(SUBJECT_CLAIM).unwrap_or("sub").to_owned(),
            prefix: prefix.to_owned(),
            groups_claim: groups_claim.transpose()?,
        })
    }

    /// The user's name at the provider, without the white space around it.
    pub(super) fn subject<'a>(&self, claims: &'a Claims) -> Result<&'a str, String> {
        let subject = claims.get(&self.subject_claim).and_then(Value::as_str).unwrap_or_default();
        // Java's definition of white space, so that names equal those in Kafka.
        let subject = subject.trim_matches(|character| character <= ' ');
        if subject.is_empty() || subject.len() > SUBJECT_SIZE_MAX {
            let claim = &self.subject_claim;
            return Err(format!(
                "the token has no user name in claim {claim}; see {SUBJECT_CLAIM}"
            ));
        }
        Ok(subject)
    }

    /// The token's groups, sorted and each once.
    pub(super) fn groups(&self, claims: &Claims) -> Result<Arc<[String]>, String> {
        const FEWER: &str = "let the provider send only the groups that this cluster uses";
        let Some((claim, path)) = &self.groups_claim else { return Ok(Arc::default()) };
        // Entra's markers for groups that did not fit into the token.
        let is_elsewhere = claims.get("_claim_names").is_some_and(|it| it.get(&path[0]).is_some());
        let has_more = claims.get("hasgroups").is_some_and(|it| it == true || it == "true");
        if is_elsewhere || (has_more && path[0] == "groups") {
            return Err(format!("the provider left the groups out of the token; {FEWER}"));
        }
        let malformed = || {
            format!(
                "the token's claim {claim} is not a string or a list of strings; see {GROUPS_CLAIM}"
            )
        };
        let mut value = match &path[..] {
            [name] if !claim.starts_with('/') => find(claims, name).map_err(|()| malformed())?,
            _ => claims.get(&path[0]),
        };
        if let Some(other) =
            claims.keys().find(|it| **it != path[0] && it.eq_ignore_ascii_case(&path[0]))
            && value.is_none()
        {
            return Err(format!("the token has the claim {other}, and {GROUPS_CLAIM} is {claim}"));
        }
        for name in &path[1..] {
            value = match value {
                None | Some(Value::Null) => None,
                Some(Value::Object(members)) => members.get(name),
                Some(Value::Array(items)) => {
                    items.get(name.parse::<usize>().map_err(|_| malformed())?)
                }
                Some(_) => return Err(malformed()),
            };
        }
        let mut groups = super::jwt::strings(value).ok_or_else(malformed)?;
        groups.retain(|name| !name.is_empty());
        groups.sort_unstable();
        groups.dedup();
        if groups.len() > GROUPS_MAX
            || groups.iter().map(|it| it.len()).sum::<usize>() > GROUPS_SIZE_MAX
        {
            let kib = GROUPS_SIZE_MAX >> 10;
            return Err(format!(
                "the token has more than {GROUPS_MAX} groups or {kib} KiB of them; {FEWER}"
            ));
        }
        Ok(groups.into_iter().map(str::to_owned).collect())
    }
}

/// The member `name` or else, if `.` or `/` divide it, the nested member that it leads to. Fails if a part of it names
/// something other than an object.
fn find<'a>(members: &'a Claims, name: &str) -> Result<Option<&'a Value>, ()> {
    if let Some(value) = members.get(name) {
        return Ok(Some(value));
    }
    for (at, _) in name.match_indices(['.', '/']) {
        if let Some(outer) = members.get(&name[..at]).filter(|it| !it.is_null())
            && let Some(value) = find(outer.as_object().ok_or(())?, &name[at + 1..])?
        {
            return Ok(Some(value));
        }
    }
    Ok(None)
}

/// Splits a JSON Pointer (RFC 6901). Any other text is left whole, for [`find`].
fn path_of(claim: &str) -> Result<Vec<String>, &'static str> {
    let Some(pointer) = claim.strip_prefix('/') else {
        // Such a name would match no claim, and so drop every group.
        return match claim.starts_with(['"', '\'', '.'])
            || claim.starts_with("$.")
            || claim.ends_with(']')
        {
            true => {
                Err("expected a name or a JSON Pointer such as /realm_access/roles, without quotes")
            }
            false => Ok(vec![claim.to_owned()]),
        };
    };
    if !pointer.split('~').skip(1).all(|rest| rest.starts_with(['0', '1'])) {
        return Err("in a JSON Pointer, write ~0 for ~ and ~1 for / in a name");
    }
    Ok(pointer.split('/').map(|name| name.replace("~1", "/").replace("~0", "~")).collect())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::sasl::oauth::provider_test::settings;

    fn groups(claim: &str, claims: &Value) -> Result<String, String> {
        let names = Names::of(&settings(&[(GROUPS_CLAIM, claim)]))?;
        Ok(names.groups(claims.as_object().unwrap())?.join("|"))
    }

    #[test]
    fn groups_are_taken_as_written() {
        let overage = json!({"roles": "r", "hasgroups": true, "_claim_names": {"groups": "src1"}});
        for (claim, claims, expected) in [
            ("groups", json!({"groups": ["b", "/a/b", " b", "B", "b", ""]}), " b|/a/b|B|b"),
            ("groups", json!({"groups": "a, b"}), "a, b"),
            ("groups", json!({"groups": null}), ""),
            ("https://a.test/groups", json!({"https://a.test/groups": ["a"]}), "a"),
            ("/realm_access/roles", json!({"realm_access": {"roles": ["a"]}}), "a"),
            ("/realm_access/roles", json!({}), ""),
            ("realm_access.roles", json!({"realm_access": {"roles": ["a"]}}), "a"),
            ("realm_access/roles", json!({"realm_access": {"roles": ["a"]}}), "a"),
            ("realm_access.roles", json!({"realm_access": {}}), ""),
            ("access.my.app.roles", json!({"access": {"my": {}, "my.app": {"roles": "a"}}}), "a"),
            ("a.b", json!({"a.b": "whole", "a": {"b": "nested"}}), "whole"),
            ("/a~1b/1/~0", json!({"a/b": [0, {"~": "a"}]}), "a"),
            ("roles", overage, "r"),
            ("", json!({"groups": 7, "hasgroups": true}), ""),
        ] {
            assert_eq!(groups(claim, &claims).as_deref(), Ok(expected), "{claim} in {claims}");
        }
    }

    #[test]
    fn a_token_that_would_lose_groups_is_refused() {
        let many =
            |count: usize| json!({"groups": Vec::from_iter((0..count).map(|it| it.to_string()))});
        assert!(groups("groups", &many(GROUPS_MAX)).is_ok());
        for (claim, claims, reason) in [
            ("groups", json!({"groups": ["a", 7]}), "not a string"),
            ("groups", json!({"groups": {"a": true}}), "not a string"),
            ("/a/b", json!({"a": "{\"b\": []}"}), "not a string"),
            ("/a/b", json!({"a": [{"b": "g"}]}), "not a string"),
            ("a.b", json!({"a": [{"b": "g"}]}), "not a string"),
            ("Groups", json!({"groups": ["a"]}), "has the claim groups"),
            ("groups", json!({"_claim_names": {"groups": "src1"}}), "left the groups out"),
            ("/groups", json!({"hasgroups": true}), "left the groups out"),
            ("groups", many(GROUPS_MAX + 1), "more than 1000"),
            ("groups", json!({"groups": "g".repeat(GROUPS_SIZE_MAX + 1)}), "32 KiB"),
        ] {
            assert!(groups(claim, &claims).unwrap_err().contains(reason), "{claim}: {reason}");
        }
    }

    #[test]
    fn invalid_settings_are_refused_by_name() {
        for (key, value) in [
            (GROUPS_CLAIM, "/a~b"),
            (GROUPS_CLAIM, "$.groups"),
            (GROUPS_CLAIM, ".groups"),
            (GROUPS_CLAIM, "realm_access[roles]"),
            (GROUPS_CLAIM, "\"groups\""),
            (PRINCIPAL_PREFIX, "User:oidc:"),
            (PRINCIPAL_PREFIX, "a b"),
            (PRINCIPAL_PREFIX, "\"oidc:\""),
        ] {
            assert!(
                Names::of(&settings(&[(key, value)])).is_err_and(|it| it.starts_with(key)),
                "{value}"
            );
        }
    }
}
