//! Checks that `broker` and `node` read settings only from typed fields. Only `config` and `broker/settings`
//! may parse their text.

use super::{Findings, check, is_test, lines_with_word, production, rust_files};

/// The paths exempt from this check: the parser of the broker's settings, and config descriptions, which
/// return the text itself.
const EXEMPT: [&str; 2] = ["src/broker/settings/", "src/broker/describe.rs"];

/// Code fragments that access or parse the raw text of a setting.
const BANNED: [&str; 17] = [
    ".texts",
    ".statics.values(",
    ".explicit(",
    ".is_set(",
    ".dynamic_settings(",
    ".static_default(",
    ".agreed_default(",
    ".throttled_rate(",
    ".topic_configs(",
    "image.configs",
    "configs.get(",
    "statics.get(",
    "static_config().get(",
    ".parse(",
    ".parse::",
    "str::parse",
    "from_str",
];

fn settings_are_typed(path: &str, text: &str) -> Findings {
    const ADVICE: &str = "read a field of Config, BrokerConfig or TopicConfig";
    let applies = ["src/broker/", "src/node/"].iter().any(|it| path.starts_with(it));
    if !applies || is_test(path) || EXEMPT.iter().any(|it| path.starts_with(it)) {
        return Vec::new();
    }
    let code = production(text);
    let mut findings = Vec::new();
    for word in BANNED {
        let found = lines_with_word(&code, word);
        findings.extend(found.map(|line| format!("{line}: `{word}`: {ADVICE}")));
    }
    for (line, _) in (1..).zip(code.lines().zip(text.lines())).filter(|(_, it)| has_key(*it)) {
        findings.push(format!("{line}: a look-up by a fixed key: {ADVICE}"));
    }
    findings
}

/// Returns true if a line looks up a string literal or a constant in a map. `code` is the line `text` with its
/// literals blanked.
fn has_key((code, text): (&str, &str)) -> bool {
    [".get(", ".contains_key("].iter().any(|call| {
        let has_constant = code.split(call).skip(1).any(|rest| {
            let argument = rest.split(')').next().unwrap_or_default();
            let name = argument.rsplit("::").next().unwrap_or_default();
            name.len() > 1 && name.chars().all(|it| it.is_ascii_uppercase() || it == '_')
        });
        has_constant || (code.contains(call) && text.contains(&format!("{call}\"")))
    })
}

#[test]
fn broker_and_node_look_up_no_setting_by_name() {
    check(&rust_files(&["src"]), settings_are_typed);
}

#[test]
fn self_test() {
    for violation in [
        "let size = config.texts[key];",
        "let map = config.statics.values();",
        "let count = self.static_config().explicit(key);",
        "let own = image.configs.iter();",
        "let own = image.topic_configs(topic);",
        "let count: u32 = text.parse()?;",
        "let count = text.parse::<u32>();",
        "let threads = live.get(\"num.io.threads\");",
        "let threads = live.get(keys::IO_THREADS);",
        "let is_set = live.contains_key(MIN_ISR);",
    ] {
        for path in ["src/broker/share/a.rs", "src/node/a.rs", "src/node/lib.rs"] {
            assert_eq!(settings_are_typed(path, violation).len(), 1, "{path}: {violation}");
        }
        for path in ["src/broker/settings/a.rs", "src/broker/a_test.rs", "src/config/a.rs"] {
            assert_eq!(settings_are_typed(path, violation).len(), 0, "{path}: {violation}");
        }
    }
    for allowed in [
        "let size = self.config.journal_bytes;",
        "let config = image.topic_config(topic, me);",
        "let header = BatchHeader::parse(batch);",
        "let (partition, used) = (registry.get(id), counter.get());",
        "// live.get(\"num.io.threads\")",
    ] {
        assert_eq!(settings_are_typed("src/broker/a.rs", allowed).len(), 0, "{allowed}");
    }
}
