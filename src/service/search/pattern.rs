//! Compiles a search text or regular expression, with limits on what it may cost.

use regex::bytes::{Regex, RegexBuilder};
use regex_syntax::ParserBuilder;
use regex_syntax::hir::{Hir, HirKind};

const SIZE_MAX: usize = 1024;
/// At worst, each element is tried at each byte of a record, and matching cannot be interrupted.
const ELEMENTS_MAX: usize = 500;
const COMPILED_SIZE_MAX: usize = 4 << 20;

pub(super) fn compile(text: &str, is_regex: bool, ignore_case: bool) -> Result<Regex, String> {
    if !(1..=SIZE_MAX).contains(&text.len()) {
        return Err(format!("the search text must have 1 to {SIZE_MAX} bytes"));
    }
    let pattern = if is_regex { text.to_owned() } else { regex::escape(text) };
    if is_regex {
        let parsed = ParserBuilder::new().utf8(false).build().parse(text).map_err(invalid)?;
        if elements(&parsed) > ELEMENTS_MAX {
            return Err(format!(
                "the regular expression expands to more than {ELEMENTS_MAX} elements; shorten it, or use + or * in place of a count"
            ));
        }
    }
    let mut builder = RegexBuilder::new(&pattern);
    builder.case_insensitive(ignore_case).size_limit(COMPILED_SIZE_MAX).build().map_err(invalid)
}

/// The library draws the pattern over several lines, and gives the reason on the last.
fn invalid(error: impl ToString) -> String {
    let text = error.to_string();
    let reason = text.lines().next_back().unwrap_or_default().trim_start_matches("error: ");
    format!("invalid regular expression: {reason}")
}

fn elements(hir: &Hir) -> usize {
    let inner = hir.kind().subs().iter().map(elements).fold(0, usize::saturating_add);
    match hir.kind() {
        HirKind::Literal(literal) => literal.0.len(),
        HirKind::Repetition(it) => inner.saturating_mul(it.max.unwrap_or(it.min).max(1) as usize),
        _ => inner.saturating_add(1),
    }
}
