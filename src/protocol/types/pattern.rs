//! Regular expressions that clients and operators write.

use std::convert::Infallible;

use regex::{Regex, RegexBuilder};
use regex_syntax::ast::parse::Parser;
use regex_syntax::ast::{self, Ast, ClassPerlKind, ClassSetItem, Flag, Flags, Visitor};

/// The most classes such as `\w` and `\pL` in one pattern. Each expands to up to some hundred ranges.
const CLASSES_MAX: usize = 200;
const ALL_CHARACTERS: u64 = 0x11_0000;
const WORD_CHARACTERS: u64 = 150_000;
/// The most characters whose other cases are looked up for one pattern.
const FOLDED_MAX: u64 = 4 * ALL_CHARACTERS;

/// Compiles a regular expression in RE2 syntax so that it matches only whole texts. `size_max`
/// bounds its compiled form, in bytes.
pub fn whole_match(pattern: &str, size_max: usize) -> Result<Regex, regex::Error> {
    let plain = unquoted(pattern);
    // By itself first: `a)|(b` is none, although it would be one in parentheses.
    check_cost(&plain, false)?;
    RegexBuilder::new(&format!(r"\A(?:{plain})\z")).size_limit(size_max).build()
}

/// Refuses a pattern that is invalid, or whose character classes would take long to expand. That work comes before the
/// library checks any size. `ignores_case` is the flag with which the pattern will be compiled.
pub fn check_cost(pattern: &str, ignores_case: bool) -> Result<(), regex::Error> {
    let parsed = Parser::new().parse(pattern).map_err(|it| regex::Error::Syntax(it.to_string()))?;
    let Ok(cost) = ast::visit(&parsed, Cost { ignores_case, ..Cost::default() });
    if cost.classes > CLASSES_MAX || (cost.ignores_case && cost.folded > FOLDED_MAX) {
        let reason = "too many large character classes; use ASCII ranges such as [a-z], or match case exactly";
        return Err(regex::Error::Syntax(reason.to_owned()));
    }
    Ok(())
}

/// An upper bound on the work of expanding a pattern's classes.
#[derive(Debug, Default)]
struct Cost {
    classes: usize,
    folded: u64,
    /// True if any part of the pattern may ignore case.
    ignores_case: bool,
    /// The number of brackets and set operations around the present item. Each may fold it again.
    depth: u64,
}

impl Cost {
    fn add_class(&mut self, characters: u64) {
        self.classes += 1;
        self.folded += characters * self.depth.max(1);
    }

    fn add_flags(&mut self, flags: Option<&Flags>) {
        self.ignores_case |=
            flags.and_then(|it| it.flag_state(Flag::CaseInsensitive)) == Some(true);
    }
}

impl Visitor for Cost {
    type Output = Self;
    type Err = Infallible;

    fn finish(self) -> Result<Self, Infallible> {
        Ok(self)
    }

    fn visit_pre(&mut self, ast: &Ast) -> Result<(), Infallible> {
        match ast {
            Ast::Flags(it) => self.add_flags(Some(&it.flags)),
            Ast::Group(it) => self.add_flags(it.flags()),
            Ast::ClassUnicode(_) => self.add_class(ALL_CHARACTERS),
            Ast::ClassPerl(_) => self.add_class(0),
            _ => {}
        }
        self.depth = u64::from(matches!(ast, Ast::ClassBracketed(_)));
        Ok(())
    }

    fn visit_post(&mut self, _: &Ast) -> Result<(), Infallible> {
        self.depth = 0;
        Ok(())
    }

    fn visit_class_set_item_pre(&mut self, item: &ClassSetItem) -> Result<(), Infallible> {
        match item {
            ClassSetItem::Perl(it) if !it.negated => {
                self.add_class(if it.kind == ClassPerlKind::Word { WORD_CHARACTERS } else { 1000 });
            }
            ClassSetItem::Perl(_) | ClassSetItem::Unicode(_) => self.add_class(ALL_CHARACTERS),
            ClassSetItem::Ascii(it) if it.negated => self.add_class(ALL_CHARACTERS),
            ClassSetItem::Range(it) => {
                self.folded += (u64::from(it.end.c) - u64::from(it.start.c)) * self.depth;
            }
            ClassSetItem::Bracketed(it) => {
                if it.negated {
                    self.add_class(ALL_CHARACTERS);
                }
                self.depth += 1;
            }
            _ => {}
        }
        Ok(())
    }

    fn visit_class_set_binary_op_pre(
        &mut self,
        _: &ast::ClassSetBinaryOp,
    ) -> Result<(), Infallible> {
        self.depth += 1;
        Ok(())
    }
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_form_of_a_large_class_counts() {
        let is_refused = |pattern: &str| check_cost(pattern, false).is_err();
        for class in
            [r"\p{Any}", r"[\P{Greek}]", r"[\x00-\x{10FFFF}]", r"[a\D]", "[a[^b]]", "[a[:^digit:]]"]
        {
            let many = class.repeat(5);
            assert!(!is_refused(&many) && !is_refused(&format!("(?i){class}")), "{class}");
            assert!(
                is_refused(&format!("(?i){many}")) && is_refused(&format!("(?si:{many})")),
                "{class}"
            );
            assert!(check_cost(&many, true).is_err(), "{class}");
        }
        assert!(is_refused(r"(?i)[a[b[c[d[\p{Any}]]]]]") && is_refused(&r"\w".repeat(201)));
        assert!(!is_refused(&format!("(?i){}", r"[\w-]+\.\d[^.]".repeat(20))));
        assert!(whole_match("a)|(b", 1 << 20).is_err());
    }
}
