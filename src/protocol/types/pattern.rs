//! Regular expressions that clients and operators write.

use regex::{Regex, RegexBuilder};

/// Compiles a regular expression in RE2 syntax so that it matches only whole texts. `size_max`
/// bounds its compiled form, in bytes.
pub fn whole_match(pattern: &str, size_max: usize) -> Result<Regex, regex::Error> {
    let build = |pattern: &str| RegexBuilder::new(pattern).size_limit(size_max).build();
    let plain = unquoted(pattern);
    // By itself first: `a)|(b` is none, although it would be one in parentheses.
    build(&plain).and_then(|_| build(&format!(r"\A(?:{plain})\z")))
}

/// Escapes the text between `\Q` and `\E`, which RE2 treats literally.
fn unquoted(pattern: &str) -> String {
    let mut parts = pattern.split(r"\Q");
    let mut plain = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let (quoted, rest) = part.split_once(r"\E").unwrap_or((part, ""));
        plain.push_str(&regex::escape(quoted));
        plain.push_str(rest);
    }
    plain
}
