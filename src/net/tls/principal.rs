//! `ssl.principal.mapping.rules`: from the subject of a client certificate to a user name.

use crate::types::java_regex::{JavaRegex, Replacement, TooCostly};

#[derive(Debug)]
pub(super) struct MappingRules(Vec<Rule>);

#[derive(Debug)]
enum Rule {
    Default,
    Replace { pattern: Box<JavaRegex>, replacement: Replacement, case: fn(&str) -> String },
}

impl MappingRules {
    /// Parses a comma-separated list of `RULE:pattern/replacement/[LU]` and `DEFAULT`.
    pub(super) fn parse(mut text: &str) -> Result<Self, String> {
        let mut rules = Vec::new();
        while !text.trim().is_empty() {
            let (rule, rest) = Rule::parse(text.trim())?;
            rules.push(rule);
            text = rest;
        }
        Ok(Self(rules))
    }

    /// Maps a certificate subject to a user name with the first matching rule. Fails if no rule
    /// matches.
    pub(super) fn apply(&self, subject: &str) -> Result<String, String> {
        match self.0.iter().find_map(|rule| rule.apply(subject).transpose()) {
            Some(user) => user.map_err(|error| format!("for {subject:?}, {error}")),
            None => Err(format!("no rule matches {subject:?}")),
        }
    }
}

impl Rule {
    fn apply(&self, subject: &str) -> Result<Option<String>, TooCostly> {
        Ok(match self {
            Self::Default => Some(subject.to_owned()),
            Self::Replace { pattern, replacement, case } if pattern.matches(subject)? => {
                Some(case(&pattern.replace(subject, replacement, usize::MAX)?))
            }
            Self::Replace { .. } => None,
        })
    }

    /// Parses the first rule in `text`, and returns it with the text after its comma.
    fn parse(text: &str) -> Result<(Self, &str), String> {
        let invalid = || format!("expected RULE:pattern/replacement/[LU] or DEFAULT at {text:?}");
        let Some(rest) = text.strip_prefix("RULE:") else {
            let (word, rest) = text.split_once(',').unwrap_or((text, ""));
            return if word.trim() == "DEFAULT" {
                Ok((Self::Default, rest))
            } else {
                Err(invalid())
            };
        };
        let (pattern, rest) = split_at_slash(rest).ok_or_else(invalid)?;
        let (replacement, rest) = split_at_slash(rest).ok_or_else(invalid)?;
        let (flag, rest) = rest.split_once(',').unwrap_or((rest, ""));
        let case: fn(&str) -> String = match flag.trim() {
            "" => str::to_owned,
            "L" => str::to_lowercase,
            "U" => str::to_uppercase,
            _ => return Err(invalid()),
        };
        let pattern = Box::new(JavaRegex::new(pattern)?);
        // As in Kafka, the number of a missing group is literal text.
        let replacement = pattern.replacement(replacement, true).ok_or_else(|| {
            format!("the replacement {replacement} names a group that the pattern lacks")
        })?;
        Ok((Self::Replace { pattern, replacement, case }, rest))
    }
}

/// Splits at the first slash that is not escaped.
fn split_at_slash(text: &str) -> Option<(&str, &str)> {
    let mut is_escaped = false;
    text.split_once(|character: char| {
        let is_end = character == '/' && !is_escaped;
        is_escaped = character == '\\' && !is_escaped;
        is_end
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_rule_that_matches_the_whole_subject_decides() {
        for (rules, user) in [
            ("DEFAULT", Some("CN=App/1,OU=Ops")),
            ("RULE:^CN=(.*?),OU=(.*)$/$1@$2/L, DEFAULT", Some("app/1@ops")),
            ("RULE:^CN=x$/x/ , RULE:^.*OU=(.*)$/$1_team/U", Some("OPS_TEAM")),
            (r"RULE:^CN=(\w+)\/.*$/$10\/$4\$/", Some("App0/$4$")),
            ("RULE:CN=App/app/", None),
        ] {
            let mapped = MappingRules::parse(rules).unwrap().apply("CN=App/1,OU=Ops");
            assert_eq!(mapped.ok().as_deref(), user, "{rules}");
        }
    }

    #[test]
    fn rules_give_the_principal_that_kafka_gives() {
        for fields in crate::types::java_regex::recorded("ssl") {
            let user = MappingRules::parse(&fields[0]).and_then(|rules| rules.apply(&fields[1]));
            assert_eq!(
                user.map_or("refused".into(), |it| format!("'{it}'")),
                fields[2],
                "{fields:?}"
            );
        }
    }

    #[test]
    fn a_rule_that_takes_too_long_does_not_pass_the_subject_to_the_next() {
        let rules = MappingRules::parse(r"RULE:(a|aa)+\1b/x/,DEFAULT").unwrap();
        assert!(
            rules.apply(&format!("{}cb", "a".repeat(60))).unwrap_err().contains("too many steps")
        );
    }

    #[test]
    fn malformed_rules_are_refused() {
        for rules in ["default", "RULE:a/b", "RULE:a/b/X", "RULE:(/b/", "DEFAULT,,DEFAULT"] {
            assert!(MappingRules::parse(rules).is_err(), "{rules}");
        }
    }
}
