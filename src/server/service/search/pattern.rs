//! Compiles a search text or regular expression, with limits on what it may cost.

use regex::bytes::{Regex, RegexBuilder};
use regex_syntax::ParserBuilder;
use regex_syntax::hir::{Hir, HirKind};

const SIZE_MAX: usize = 1024;
const ELEMENTS_MAX: usize = 500;
const COMPILED_SIZE_MAX: usize = 4 << 20;

#[derive(Debug)]
pub(super) struct Pattern {
    pub(super) regex: Regex,
    /// The number of elements in the pattern, as a measure of its cost: at worst, each element is
    /// tried at each byte of the input.
    pub(super) elements: usize,
}

pub(super) fn compile(text: &str, is_regex: bool, ignore_case: bool) -> Result<Pattern, String> {
    if !(1..=SIZE_MAX).contains(&text.len()) {
        return Err(format!("the search text must have 1 to {SIZE_MAX} bytes"));
    }
    let pattern = if is_regex { text.to_owned() } else { regex::escape(text) };
    let elements = if is_regex {
        crate::types::pattern::check_cost(text, ignore_case).map_err(invalid)?;
        elements(&ParserBuilder::new().utf8(false).build().parse(text).map_err(invalid)?)
    } else if ignore_case {
        text.chars().count()
    } else {
        1
    };
    if is_regex && elements > ELEMENTS_MAX {
        return Err(format!(
            "the regular expression expands to more than {ELEMENTS_MAX} elements; shorten it, or use + or * in place of a count"
        ));
    }
    let mut builder = RegexBuilder::new(&pattern);
    let regex = builder.case_insensitive(ignore_case).size_limit(COMPILED_SIZE_MAX).build();
    Ok(Pattern { regex: regex.map_err(invalid)?, elements })
}

/// Reduces a regex syntax error to one line. The library prints the pattern over several lines, and
/// the reason on the last.
fn invalid(error: impl ToString) -> String {
    let text = error.to_string();
    let reason = text.lines().next_back().unwrap_or_default().trim_start_matches("error: ");
    format!("invalid regular expression: {reason}")
}

fn elements(hir: &Hir) -> usize {
    let inner = hir.kind().subs().iter().map(elements).fold(0, usize::saturating_add);
    match hir.kind() {
        HirKind::Literal(literal) => literal.0.len(),
        HirKind::Repetition(it) => {
            let copies = it.max.unwrap_or(it.min).max(1) as usize;
            inner.saturating_mul(copies).saturating_add(usize::from(it.max != Some(it.min)))
        }
        _ => inner.saturating_add(1),
    }
}
