//! `sasl.kerberos.principal.to.local.rules`: from a Kerberos principal to a user name.

use crate::types::java_regex::{JavaRegex, Replacement, TooCostly};

const SYNTAX: &str = "expected DEFAULT or RULE:[n:format](filter)s/pattern/replacement/[g][/L|/U]";

#[derive(Debug)]
pub(super) struct Rules(Vec<Rule>);

#[derive(Debug)]
enum Rule {
    /// The `DEFAULT` rule: maps any principal in the default realm to its first component.
    Default,
    Format(Box<Format>),
}

#[derive(Debug)]
struct Format {
    components: usize,
    /// The rule's format string, in which `$0` is the realm and `$1` and `$2` are the principal's
    /// components.
    template: String,
    filter: Option<JavaRegex>,
    /// The pattern, its replacement, and how many matches are replaced.
    substitution: Option<(JavaRegex, Replacement, usize)>,
    case: fn(&str) -> String,
}

impl Rules {
    pub(super) fn parse(list: &str) -> Result<Self, String> {
        let rules = list.split(',').map(|text| match text.trim() {
            "DEFAULT" => Ok(Rule::Default),
            text => Format::parse(text)
                .map(|it| Rule::Format(it.into()))
                .map_err(|it| format!("rule {text:?}: {it}")),
        });
        rules.collect::<Result<_, _>>().map(Self)
    }

    pub(super) fn are_all_default(&self) -> bool {
        self.0.iter().all(|rule| matches!(rule, Rule::Default))
    }

    /// Maps a Kerberos principal to a user name with the first matching rule.
    pub(super) fn apply(
        &self,
        principal: &str,
        default_realm: Option<&str>,
    ) -> Result<String, String> {
        let (name, realm) = principal.split_once('@').unwrap_or_default();
        let parts: Vec<_> = [realm].into_iter().chain(name.split('/')).collect();
        // With an escaped separator, the parts would differ from those that the KDC vouched for.
        if parts.len() > 3 || parts.iter().any(|it| it.is_empty() || it.contains(['\\', '@', '/']))
        {
            return Err("the principal is not name@REALM or name/instance@REALM".to_owned());
        }
        if name == "WELLKNOWN/ANONYMOUS" {
            return Err("anonymous tickets are not accepted".to_owned());
        }
        let user = self.0.iter().find_map(|rule| match rule {
            Rule::Default => (default_realm == Some(realm)).then(|| Ok(parts[1].to_owned())),
            Rule::Format(format) => format.apply(&parts).transpose(),
        });
        match user.transpose().map_err(|error| error.to_string())? {
            None => Err("no rule matches the principal".to_owned()),
            Some(user) if user.is_empty() || user.contains(['/', '@']) => {
                Err(format!("the result {user:?} is empty or contains / or @"))
            }
            Some(user) => Ok(user),
        }
    }
}

impl Format {
    fn parse(text: &str) -> Result<Self, String> {
        let (head, mut rest) =
            text.strip_prefix("RULE:[").and_then(|it| it.split_once(']')).ok_or(SYNTAX)?;
        let (components, template) = head.split_once(':').ok_or(SYNTAX)?;
        let components = usize::from(components.parse::<u8>().map_err(|_| SYNTAX)?);
        if expand(template, &vec![""; components + 1]).is_none() {
            return Err(format!("the format may only refer to $0 to ${components}"));
        }
        let (mut filter, mut substitution) = (None, None);
        if let Some(inner) = rest.strip_prefix('(') {
            let (pattern, after) = inner.split_once(')').ok_or(SYNTAX)?;
            (filter, rest) = (Some(JavaRegex::new(pattern)?), after);
        }
        if let Some(inner) = rest.strip_prefix("s/") {
            let (pattern, inner) = inner.split_once('/').ok_or(SYNTAX)?;
            let (replacement, flags) = inner.split_once('/').ok_or(SYNTAX)?;
            let pattern = JavaRegex::new(pattern)?;
            let replacement = pattern
                .replacement(replacement, false)
                .ok_or("the replacement refers to a missing group, or ends in a backslash")?;
            let limit = if flags.starts_with('g') { usize::MAX } else { 1 };
            substitution = Some((pattern, replacement, limit));
            rest = flags.strip_prefix('g').unwrap_or(flags);
        }
        let case: fn(&str) -> String = match rest.strip_prefix('/').unwrap_or(rest) {
            "" => str::to_owned,
            "L" => str::to_lowercase,
            "U" => str::to_uppercase,
            _ => return Err(SYNTAX.to_owned()),
        };
        Ok(Self { components, template: template.to_owned(), filter, substitution, case })
    }

    fn apply(&self, parts: &[&str]) -> Result<Option<String>, TooCostly> {
        let name = expand(&self.template, parts).filter(|_| parts.len() == self.components + 1);
        let Some(name) = name else { return Ok(None) };
        if !self.filter.as_ref().map_or(Ok(true), |filter| filter.matches(&name))? {
            return Ok(None);
        }
        Ok(Some(match &self.substitution {
            Some((pattern, by, limit)) => (self.case)(&pattern.replace(&name, by, *limit)?),
            None => (self.case)(&name),
        }))
    }
}

fn expand(template: &str, parts: &[&str]) -> Option<String> {
    let mut pieces = template.split('$');
    let mut text = pieces.next()?.to_owned();
    for piece in pieces {
        let (index, literal) = piece.split_at(piece.bytes().take_while(u8::is_ascii_digit).count());
        text.extend([*parts.get(index.parse::<usize>().ok()?)?, literal]);
    }
    Some(text)
}

/// Fuzz target. `data` holds a list of rules, a line break and a principal.
#[cfg(any(test, feature = "testing", fuzzing))]
pub fn fuzz(data: &[u8]) {
    let text = String::from_utf8_lossy(data);
    let (rules, principal) = text.split_once('\n').unwrap_or((&text, "a/b@A"));
    if let Ok(user) = Rules::parse(rules).and_then(|rules| rules.apply(principal, Some("A"))) {
        assert!(!user.is_empty() && !user.contains(['/', '@']));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_matching_rule_names_the_user() {
        for (rules, principal, user) in [
            ("DEFAULT", "alice@A", Some("alice")),
            ("DEFAULT", "kafka/host@A", Some("kafka")),
            ("DEFAULT", "alice@B", None),
            ("DEFAULT", "a/b/c@A", None),
            ("RULE:[1:$1@$0](.*@B)s/@.*//, DEFAULT", "bob@B", Some("bob")),
            ("RULE:[1:$1@$0](.*@B)s/@.*//, DEFAULT", "bob@BC", None),
            (r"RULE:[1:$1@$0](.*@\QB.C\E$)s/@\QB.C\E$//L", "Bob@B.C", Some("bob")),
            (r"RULE:[1:$1@$0](.*@\QB.C\E$)s/@.*//", "Bob@BxC", None),
            ("RULE:[1:$1],RULE:[2:$2-$1]/U", "app/host@B", Some("HOST-APP")),
            ("RULE:[1:$1]s/a/o/", "banana@B", Some("bonana")),
            ("RULE:[1:$1]s/a/o/g/U", "banana@B", Some("BONONO")),
            (r"RULE:[1:$1]s/(.)(?<r>.*)/${r}$10\$/", "abc@B", Some("bca0$")),
            ("RULE:[2:$1](kafka)s/.*/broker/", "kafka/host@B", Some("broker")),
            ("RULE:[1:$1]s/.*/x/g", "alice@B", Some("xx")),
            ("RULE:[1:$1@$0],DEFAULT", "alice@A", None),
        ] {
            let mapped = Rules::parse(rules).unwrap().apply(principal, Some("A"));
            assert_eq!(mapped.ok().as_deref(), user, "{rules} {principal}");
            fuzz(format!("{rules}\n{principal}").as_bytes());
        }
    }

    #[test]
    fn rules_give_the_user_that_kafka_gives() {
        for fields in crate::types::java_regex::recorded("kerberos") {
            let user =
                Rules::parse(&fields[0]).and_then(|rules| rules.apply(&fields[1], Some("A")));
            assert_eq!(
                user.map_or("refused".into(), |it| format!("'{it}'")),
                fields[2],
                "{fields:?}"
            );
        }
    }

    #[test]
    fn ambiguous_and_anonymous_principals_are_refused() {
        let rules = Rules::parse("RULE:[1:$1],RULE:[2:$1]").unwrap();
        for principal in ["a", "@A", r"a\/b@A", r"a\@A@B", "WELLKNOWN/ANONYMOUS@A"] {
            assert!(rules.apply(principal, None).is_err(), "{principal}");
        }
    }

    #[test]
    fn malformed_rules_are_refused() {
        for rules in [
            "default",
            "DEFAULT,,DEFAULT",
            "RULE:[1:$2]",
            "RULE:[:$1]",
            "RULE:[1:$1]([)",
            "RULE:[1:$1]s/a/b",
            "RULE:[1:$1]s/a/$1/",
            "RULE:[1:$1]/LU",
        ] {
            assert!(Rules::parse(rules).is_err(), "{rules}");
        }
    }
}
