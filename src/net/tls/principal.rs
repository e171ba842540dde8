//! `ssl.principal.mapping.rules`: from the subject of a client certificate to a user name.

use regex::Regex;

#[derive(Debug)]
pub(super) struct MappingRules(Vec<Rule>);

#[derive(Debug)]
enum Rule {
    Default,
    Replace { whole: Regex, pattern: Regex, replacement: String, case: fn(&str) -> String },
}

impl MappingRules {
    /// A comma-separated list of `RULE:pattern/replacement/[LU]` and `DEFAULT`.
    pub(super) fn parse(mut text: &str) -> Result<Self, String> {
        let mut rules = Vec::new();
        while !text.trim().is_empty() {
            let (rule, rest) = Rule::parse(text.trim())?;
            rules.push(rule);
            text = rest;
        }
        Ok(Self(rules))
    }

    /// The result of the first rule that matches.
    pub(super) fn apply(&self, subject: &str) -> Option<String> {
        self.0.iter().find_map(|rule| match rule {
            Rule::Default => Some(subject.to_owned()),
            Rule::Replace { whole, pattern, replacement, case } => whole
                .is_match(subject)
                .then(|| case(&pattern.replace_all(subject, replacement.as_str()))),
        })
    }
}

impl Rule {
    /// The first rule, and the text after its comma.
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
        let compile = |pattern: &str| Regex::new(pattern).map_err(|error| error.to_string());
        let (pattern, whole) = (compile(pattern)?, compile(&format!("^(?:{pattern})$"))?);
        let replacement = translate_replacement(replacement, pattern.captures_len());
        Ok((Self::Replace { whole, pattern, replacement, case }, rest))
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

/// From Java's replacement syntax to that of `regex`. As in Kafka, a reference to a missing group is literal text.
fn translate_replacement(java: &str, groups: usize) -> String {
    let (mut translated, mut rest) = (String::new(), java.chars());
    while let Some(character) = rest.next() {
        match character {
            '\\' => match rest.next() {
                Some('$') => translated.push_str("$$"),
                other => translated.extend(other),
            },
            '$' if !rest.as_str().starts_with('{') => {
                let text = rest.as_str();
                let digits = text.bytes().take_while(u8::is_ascii_digit).count();
                let is_group =
                    |end: &usize| text[..*end].parse().is_ok_and(|it: usize| it < groups);
                match (1..=digits).rev().find(is_group) {
                    Some(end) => {
                        translated.extend(["${", &text[..end], "}"]);
                        rest = text[end..].chars();
                    }
                    None => translated.push_str("$$"),
                }
            }
            other => translated.push(other),
        }
    }
    translated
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
            assert_eq!(mapped.as_deref(), user, "{rules}");
        }
    }

    #[test]
    fn malformed_rules_are_refused() {
        for rules in ["default", "RULE:a/b", "RULE:a/b/X", "RULE:(/b/", "DEFAULT,,DEFAULT"] {
            assert!(MappingRules::parse(rules).is_err(), "{rules}");
        }
    }
}
