//! An output buffer for printing indented `.proto` text, with a size limit.

use super::Result;
use super::limits::check_output_size;
use super::literal::{Literal, Setting, quote};

/// The kind of a printed statement. A blank line separates statements of different sections.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Section {
    Header,
    Imports,
    Reserved,
    Options,
    Members,
    Oneofs,
    Ranges,
    Types,
    Extensions,
    Services,
}

#[derive(Default)]
pub(super) struct Output {
    pub text: String,
    /// The section of the last statement in the innermost open block.
    section: Option<Section>,
    /// The section of the last statement in each enclosing block, outermost first.
    outer: Vec<Option<Section>>,
}

impl Output {
    pub(super) fn push(&mut self, text: &str) -> Result<()> {
        self.text += text;
        check_output_size(self.text.len())
    }

    fn new_line(&mut self) {
        self.text.push('\n');
        self.text.extend(self.outer.iter().map(|_| "  "));
    }

    pub(super) fn line(&mut self, section: Section, text: &str) -> Result<()> {
        if self.section.replace(section).is_some_and(|it| it != section) {
            self.text.push('\n');
        }
        if !self.text.is_empty() {
            self.new_line();
        }
        self.push(text)
    }

    pub(super) fn open(&mut self, bracket: &str) -> Result<()> {
        self.outer.push(self.section.take());
        self.push(bracket)
    }

    pub(super) fn block(&mut self, section: Section, keyword: &str, name: &str) -> Result<()> {
        self.line(section, &format!("{keyword} {name}"))?;
        self.open(" {")
    }

    pub(super) fn close(&mut self, bracket: &str) -> Result<()> {
        if std::mem::replace(&mut self.section, self.outer.pop().flatten()).is_some() {
            self.new_line();
        }
        self.push(bracket)
    }

    pub(super) fn option_statements(&mut self, settings: &[Setting]) -> Result<()> {
        settings.iter().try_for_each(|it| {
            self.line(Section::Options, "option ")?;
            self.setting(it, " = ")?;
            self.push(";")
        })
    }

    pub(super) fn option_list(&mut self, settings: &[Setting]) -> Result<()> {
        match settings {
            [] => Ok(()),
            [only] => {
                self.push(" [")?;
                self.setting(only, " = ")?;
                self.push("]")
            }
            _ => self.list([" [", "]"], settings, |out, it| out.setting(it, " = ")),
        }
    }

    fn setting(&mut self, (name, value): &Setting, separator: &str) -> Result<()> {
        self.push(name)?;
        self.push(separator)?;
        self.literal(value)
    }

    fn literal(&mut self, value: &Literal) -> Result<()> {
        match value {
            Literal::Word(word) => self.push(word),
            Literal::Text(bytes) => self.push(&quote(bytes)),
            Literal::Message(all) => self.list(["{", "}"], all, |out, it| out.setting(it, ": ")),
            Literal::List(all) => self.list(["[", "]"], all, Self::literal),
        }
    }

    fn list<T>(
        &mut self,
        [open, close]: [&str; 2],
        items: &[T],
        print: fn(&mut Self, &T) -> Result<()>,
    ) -> Result<()> {
        self.open(open)?;
        for (index, item) in items.iter().enumerate() {
            self.push(if index == 0 { "" } else { "," })?;
            self.line(Section::Members, "")?;
            print(self, item)?;
        }
        self.close(close)
    }
}
