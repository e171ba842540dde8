//! `sasl.kerberos.principal.to.local.rules`: from a Kerberos principal to a user name.

use regex::Regex;

const SYNTAX: &str = "expected DEFAULT or RULE:[n:format](filter)s/pattern/replacement/[g][/L|/U]";

#[derive(Debug)]
pub(super) struct Rules(Vec<Rule>);

#[derive(Debug)]
enum Rule {
    /// The first component of any principal in the default realm.
    Default,
    Format(Format),
}

#[derive(Debug)]
struct Format {
    components: usize,
    /// `$0` is the realm, and `$1` and `$2` are the components.
    template: String,
    filter: Option<Regex>,
    /// The pattern, its replacement, and whether all matches are replaced.
    substitution: Option<(Regex, String, bool)>,
    case: fn(&str) -> String,
}

impl Rules {
    pub(super) fn parse(list: &str) -> Result<Self, String> {
        let rules = list.split(',').map(|text| match text.trim() {
            "DEFAULT" => Ok(Rule::Default),
            text => {
                Format::parse(text).map(Rule::Format).map_err(|it| format!("rule {text:?}: {it}"))
            }
        });
        rules.collect::<Result<_, _>>().map(Self)
    }

    pub(super) fn are_all_default(&self) -> bool {
        self.0.iter().all(|rule| matches!(rule, Rule::Default))
    }

    /// The first rule that matches decides.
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
            Rule::Default => (default_realm == Some(realm)).then(|| parts[1].to_owned()),
            Rule::Format(format) => format.apply(&parts),
        });
        match user {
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
        let compile =
            |pattern: &str| Regex::new(&unquote(pattern)).map_err(|error| error.to_string());
        let (mut filter, mut substitution) = (None, None);
        if let Some(inner) = rest.strip_prefix('(') {
            let (pattern, after) = inner.split_once(')').ok_or(SYNTAX)?;
            (filter, rest) = (Some(compile(&format!("^(?:{pattern})$"))?), after);
        }
        if let Some(inner) = rest.strip_prefix("s/") {
            let (pattern, inner) = inner.split_once('/').ok_or(SYNTAX)?;
            let (replacement, flags) = inner.split_once('/').ok_or(SYNTAX)?;
            let pattern = compile(pattern)?;
            let replacement = translate(replacement, &pattern)
                .ok_or("the replacement refers to a missing group, or ends in a backslash")?;
            substitution = Some((pattern, replacement, flags.starts_with('g')));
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

    fn apply(&self, parts: &[&str]) -> Option<String> {
        let name = expand(&self.template, parts).filter(|_| parts.len() == self.components + 1)?;
        if self.filter.as_ref().is_some_and(|filter| !filter.is_match(&name)) {
            return None;
        }
        Some(match &self.substitution {
            Some((pattern, by, true)) => (self.case)(&replace_all(pattern, &name, by)),
            Some((pattern, by, false)) => (self.case)(&pattern.replace(&name, by.as_str())),
            None => (self.case)(&name),
        })
    }
}

/// Unlike `Regex::replace_all`, Java also replaces an empty match that directly follows another match.
fn replace_all(pattern: &Regex, name: &str, by: &str) -> String {
    let (mut text, mut copied, mut next) = (String::new(), 0, Some(0));
    while let Some(groups) = next.and_then(|at| pattern.captures_at(name, at)) {
        let found = groups.get_match();
        text.push_str(&name[copied..found.start()]);
        groups.expand(by, &mut text);
        copied = found.end();
        next = match found.is_empty() {
            true => name[copied..].chars().next().map(|skipped| copied + skipped.len_utf8()),
            false => Some(copied),
        };
    }
    text + &name[copied..]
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

/// Replaces Java's `\Q...\E`, which generated rules put around realm names.
fn unquote(pattern: &str) -> String {
    let mut pieces = pattern.split(r"\Q");
    let mut text = pieces.next().unwrap_or_default().to_owned();
    for piece in pieces {
        let (literal, rest) = piece.split_once(r"\E").unwrap_or((piece, ""));
        text.extend([regex::escape(literal).as_str(), rest]);
    }
    text
}

/// From Java's replacement syntax to that of `regex`. `None` where Java would throw an exception.
fn translate(java: &str, pattern: &Regex) -> Option<String> {
    let (mut text, mut rest) = (String::new(), java.chars());
    while let Some(character) = rest.next() {
        match character {
            '\\' => text.push_str(&rest.next()?.to_string().replace('$', "$$")),
            '$' => {
                let (group, after) = split_group(rest.as_str(), pattern)?;
                text.extend(["${", group, "}"]);
                rest = after.chars();
            }
            other => text.push(other),
        }
    }
    Some(text)
}

/// Splits off `{name}`, or the longest number that is a group.
fn split_group<'a>(text: &'a str, pattern: &Regex) -> Option<(&'a str, &'a str)> {
    if let Some(named) = text.strip_prefix('{') {
        return named
            .split_once('}')
            .filter(|it| pattern.capture_names().any(|name| name == Some(it.0)));
    }
    let digits = text.bytes().take_while(u8::is_ascii_digit).count();
    let mut splits = (1..=digits).map(|end| text.split_at(end));
    splits.rfind(|it| it.0.parse().is_ok_and(|group: usize| group < pattern.captures_len()))
}

/// The input is a list of rules, a line break and a principal.
#[cfg(any(test, fuzzing))]
pub(crate) fn fuzz(data: &[u8]) {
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
