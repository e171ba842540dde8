//! Escapes characters that a terminal would act on. Clients choose group, client and transactional ids freely.

/// Returns true for the characters that must be escaped: control characters (C0, DEL, C1), line separators,
/// and the bidirectional marks that reorder text.
fn is_special(c: char) -> bool {
    c.is_control()
        || matches!(c, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

fn replace_special(text: &str, replacement: impl Fn(char) -> String) -> String {
    let mut escaped = String::with_capacity(text.len());
    for c in text.chars() {
        if is_special(c) {
            escaped.push_str(&replacement(c));
        } else {
            escaped.push(c);
        }
    }
    escaped
}

/// Escapes control and other special characters, including line breaks, in a value that is printed within a
/// line. It is idempotent.
pub fn escape(text: &str) -> String {
    replace_special(text, |c| c.escape_default().to_string())
}

/// Escapes control and other special characters in multi-line output, keeping its line feeds.
pub(super) fn escape_lines(text: &str) -> String {
    text.split('\n').map(escape).collect::<Vec<_>>().join("\n")
}

/// Escapes the special characters that remain in compact JSON, whose encoder escapes only C0 controls. The
/// JSON still decodes to the same value.
pub fn escape_json(json: &str) -> String {
    replace_special(json, |c| format!("\\u{:04x}", u32::from(c)))
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "é\x1b[31m\x07\r\n\t\x7f\u{9b}\u{202e}\"";

    #[test]
    fn special_characters_become_visible() {
        assert_eq!(escape(TEXT), r#"é\u{1b}[31m\u{7}\r\n\t\u{7f}\u{9b}\u{202e}""#);
        assert_eq!(escape(&escape(TEXT)), escape(TEXT));
        assert_eq!(escape_lines("a\r\nb\n"), "a\\r\nb\n");
    }

    #[test]
    fn json_keeps_its_value() {
        let json = escape_json(&serde_json::to_string(TEXT).unwrap());
        assert!(!json.contains(is_special), "{json:?}");
        assert_eq!(serde_json::from_str::<String>(&json).unwrap(), TEXT);
    }
}
