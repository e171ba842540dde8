//! Checks that format levels are compared only where formats are chosen, refused or raised. All other code may
//! assume a level that this release runs at.

use regex::Regex;

use super::{Findings, check, is_test, production, rust_files};

/// The prefixes of the paths that may compare levels.
const ALLOWED: &[&str] = &[
    "src/metadata/format",
    "src/controller/formats.rs",
    "src/quorum/format",
    "src/quorum/migration",
    "src/client/upgrade.rs",
    "src/cluster/upgrade.rs",
    "src/cli/upgrade.rs",
    // The lowest level of an envelope, checked at compile time.
    "src/protocol/envelope/mod.rs",
    // The controller waits for the migration.
    "src/quorum/controller_loop.rs",
];

/// An expression that ends in a format level.
const LEVEL: &str = r"(?:\bformat_levels?\(\)|\bFORMAT_LEVEL_M(?:IN|AX)\b|SCHEMA\.level\b|\bschema\.level\b|\.finalized\b)";
/// A comparison operator. Those of one character need spaces, which tell them from angle brackets.
const OPERATOR: &str = r"(?:\s[<>]\s|[<>=!]=)";

fn levels_are_not_compared(path: &str, text: &str) -> Findings {
    if is_test(path) || ALLOWED.iter().any(|it| path.starts_with(it)) {
        return Vec::new();
    }
    let forms = [
        format!(r"{LEVEL}(?:\.(?:start|end)\(\))?\s*{OPERATOR}"),
        format!(r"{OPERATOR}\s*[\w:.()*&]*?{LEVEL}"),
        format!(r"{LEVEL}\s*\.(?:contains|cmp|min|max)\("),
        format!(r"\b(?:match|let \w+ =) [\w:.()]*?{LEVEL}\s*[{{;]"),
    ];
    let (code, comparison) = (production(text), Regex::new(&forms.join("|")).unwrap());
    let finding = |at: usize| {
        let line = 1 + code[..at].matches('\n').count();
        format!(
            "{line}: a format level is compared: use `require_level`, or a function in metadata/format*"
        )
    };
    comparison.find_iter(&code).map(|it| finding(it.start())).collect()
}

#[test]
fn format_levels_are_compared_in_few_places() {
    let mut files = rust_files(&["src"]);
    files.retain(|it| ["level", "LEVEL", "finalized"].iter().any(|word| it.text.contains(word)));
    check(&files, levels_are_not_compared);
}

#[test]
fn self_test() {
    for violation in [
        "if image.format_level() >= 9 {}",
        "let is_old = self.image().format_level()\n    < Row::SCHEMA.level;",
        "let has_it = level >= P::SCHEMA.level;",
        "if 9 <= image.format_level() {}",
        "if level == FORMAT_LEVEL_MAX {}",
        "if *broker.format_levels().end() < 9 {}",
        "registration.format_levels().contains(&9)",
        "if levels.finalized != 9 {}",
        "match image.format_level() { 8 => 1, _ => 2 }",
        "let level = service.node.image().format_level();",
    ] {
        for path in ["src/broker/a.rs", "src/controller/a.rs", "src/metadata/snapshot.rs"] {
            assert_eq!(levels_are_not_compared(path, violation).len(), 1, "{path}: {violation}");
        }
        for path in ["src/metadata/format_level.rs", "src/cli/upgrade.rs", "src/broker/a_test.rs"] {
            assert_eq!(levels_are_not_compared(path, violation).len(), 0, "{path}: {violation}");
        }
    }
    for allowed in [
        "require_level(&image, C::SCHEMA.level)?;",
        "let format = (NAME, FORMAT_LEVEL_MIN, image.format_level());",
        "Ok(image) => image.format_level(),",
        "fn level<T>() -> Option<T> { image.format_level() }",
        "if compression.level < 0 {}",
        "// image.format_level() >= 9",
    ] {
        assert_eq!(levels_are_not_compared("src/broker/a.rs", allowed).len(), 0, "{allowed}");
    }
}
