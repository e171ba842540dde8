//! Java system properties in the variables that Kafka's start scripts pass to the JVM.

/// The environment variables that are searched for Java system properties, highest precedence
/// first.
const VARIABLES: [&str; 4] = ["KAFKA_OPTS", "EXTRA_ARGS", "JDK_JAVA_OPTIONS", "JAVA_TOOL_OPTIONS"];

/// Returns the Java system property `name`, set as `-Dname=value` in this process's JVM option
/// variables, such as `KAFKA_OPTS`.
pub(crate) fn java_property(name: &str) -> Option<String> {
    find_java_property(name, |variable| std::env::var(variable).ok()).map(|(_, value)| value)
}

/// Finds the Java system property `name`. Returns the environment variable that sets it, and its
/// value.
pub fn find_java_property(
    name: &str,
    variable: impl Fn(&str) -> Option<String>,
) -> Option<(&'static str, String)> {
    let prefix = format!("-D{name}=");
    VARIABLES.into_iter().find_map(|source| {
        let text = variable(source)?;
        // Compose and env files often leave quotes around the whole list.
        let mut found = text.rmatch_indices(&prefix);
        let (at, _) =
            found.find(|(at, _)| text[..*at].chars().next_back().is_none_or(is_boundary))?;
        let rest = &text[at + prefix.len()..];
        let value = match rest.chars().next()? {
            quote @ ('"' | '\'') => rest[1..].split(quote).next()?,
            _ => rest.split(is_boundary).next()?,
        };
        Some((source, value.to_owned()))
    })
}

fn is_boundary(c: char) -> bool {
    c.is_whitespace() || c == '"' || c == '\''
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_definition_counts() {
        for (options, value) in [
            ("-Xmx1g -Da=/x\n-Da=/y -Dab=z", Some("/y")),
            ("\"-Da=/x -Db=1\"", Some("/x")),
            ("-Da='/my files/x'", Some("/my files/x")),
            ("-Db=-Da=x -Da", None),
        ] {
            let found = find_java_property("a", |_| Some(options.to_owned()));
            assert_eq!(found.as_ref().map(|it| it.1.as_str()), value, "{options}");
        }
    }
}
