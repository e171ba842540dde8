//! Rewrites the structure of a Java pattern: groups, flags, anchors and quantifiers.

use super::class::{self, spell};
use super::reader::{DEPTH_MAX, Reader};

const TERMINATORS: &str = r"\n\r\x85\x{2028}\x{2029}";
const NOT_INSIDE_CRLF: &str = r"(?!(?<=\r)\n)";

pub(super) struct Translation {
    pub(super) pattern: String,
    /// The name of each capturing group, if it has one, starting with group 1. In `pattern`, groups are only numbered.
    pub(super) names: Vec<Option<String>>,
}

struct Translator {
    reader: Reader,
    names: Vec<Option<String>>,
}

/// A translated pattern element to which a quantifier can apply.
struct Atom {
    text: String,
    /// True if the element never consumes a character. `fancy_regex` cannot repeat such elements.
    is_assertion: bool,
}

impl Atom {
    fn consuming(text: String) -> Self {
        Self { text, is_assertion: false }
    }

    fn assertion(text: &str) -> Self {
        Self { text: text.to_owned(), is_assertion: true }
    }
}

pub(super) fn translate(java: &str) -> Result<Translation, String> {
    let mut translator = Translator { reader: Reader::new(java), names: Vec::new() };
    let pattern = translator.alternatives(0)?.text;
    match translator.reader.peek() {
        None => Ok(Translation { pattern, names: translator.names }),
        Some(_) => Err("a ) has no (".to_owned()),
    }
}

impl Translator {
    fn alternatives(&mut self, depth: usize) -> Result<Atom, String> {
        let mut all = Atom::assertion("");
        while self.reader.peek().is_some_and(|it| it != ')') {
            if self.reader.eat('|') {
                all.text.push('|');
            } else if let Some(atom) = self.atom(depth)? {
                all.is_assertion &= atom.is_assertion;
                all.text += &self.quantified(atom)?;
            }
        }
        Ok(all)
    }

    /// Translates the next pattern element. Returns `None` if it only changes flags.
    fn atom(&mut self, depth: usize) -> Result<Option<Atom>, String> {
        // Java lets a count follow nothing.
        if self.reader.peek() == Some('{') {
            return Ok(Some(Atom::assertion("")));
        }
        let ends = self.terminators();
        Ok(Some(match self.reader.next().unwrap_or_default() {
            '(' => return self.group(depth + 1),
            '[' => Atom::consuming(spell(&class::bracketed(&mut self.reader, depth)?)),
            '\\' => self.escape()?,
            '.' if self.reader.has('s') => Atom::consuming("(?s:.)".to_owned()),
            '.' => Atom::consuming(format!("[^{ends}]")),
            '^' if self.reader.has('m') => {
                Atom::assertion(&format!(r"(?<![^{ends}])(?!\z){}", self.outside_crlf()))
            }
            '^' => Atom::assertion(r"\A"),
            '$' if self.reader.has('m') => {
                Atom::assertion(&format!("(?![^{ends}]){}", self.outside_crlf()))
            }
            '$' => self.end_of_text(),
            quantifier @ ('?' | '*' | '+') => {
                return Err(format!("a {quantifier} follows nothing"));
            }
            literal => self.literal(literal),
        }))
    }

    fn terminators(&self) -> &'static str {
        if self.reader.has('d') { r"\n" } else { TERMINATORS }
    }

    fn outside_crlf(&self) -> &'static str {
        if self.reader.has('d') { "" } else { NOT_INSIDE_CRLF }
    }

    /// Returns an assertion that matches at the end of the text, or before a final line terminator.
    fn end_of_text(&self) -> Atom {
        let (ends, crlf) = (self.terminators(), if self.reader.has('d') { "" } else { r"\r\n|" });
        Atom::assertion(&format!(r"(?=(?:{crlf}[{ends}])?\z){}", self.outside_crlf()))
    }

    fn literal(&self, character: char) -> Atom {
        Atom::consuming(spell(&class::between(&self.reader, character, character)))
    }

    fn escape(&mut self) -> Result<Atom, String> {
        let letter = self.reader.escaped()?;
        if let Some(class) = class::predefined(&mut self.reader, letter)? {
            return Ok(Atom::consuming(spell(&class)));
        }
        Ok(match letter {
            'A' | 'z' | 'G' => Atom::assertion(&format!("\\{letter}")),
            'Z' => self.end_of_text(),
            'b' | 'B' => {
                let word = if self.reader.has('U') { r"\w" } else { r"[\pL\d_\p{Mn}]" };
                let (after_word, otherwise) = if letter == 'b' { ('!', '=') } else { ('=', '!') };
                Atom::assertion(&format!(
                    "(?:(?<={word})(?{after_word}{word})|(?<!{word})(?{otherwise}{word}))"
                ))
            }
            'R' => Atom::consuming(format!(r"(?:\r\n|[\x0b\x0c{TERMINATORS}])")),
            '1'..='9' => {
                self.reader.at -= 1;
                let groups = u32::try_from(self.names.len()).unwrap_or(u32::MAX);
                let number = self.reader.number(10, usize::MAX, groups.max(9));
                self.reference(number.unwrap_or_default() as usize)
            }
            'k' if self.reader.eat('<') => {
                let name = Some(self.reader.until('>')?);
                let at = self.names.iter().position(|it| *it == name);
                self.reference(1 + at.ok_or(r"\k names no earlier group")?)
            }
            _ => self.reader.character(letter).map(|it| self.literal(it))?,
        })
    }

    fn reference(&self, group: usize) -> Atom {
        Atom::consuming(format!(r"(?{}:\{group})", if self.reader.has('i') { "i" } else { "" }))
    }

    /// Translates the group whose `(` was just read. Returns `None` if it only changes flags, which then apply until
    /// the enclosing group ends.
    fn group(&mut self, depth: usize) -> Result<Option<Atom>, String> {
        if depth > DEPTH_MAX {
            return Err("it is nested too deeply".to_owned());
        }
        let (reader, mut name) = (&mut self.reader, None);
        let outer_flags = reader.flags.clone();
        let opening = if !reader.eat('?') {
            "("
        } else if reader.eat('=') {
            "(?="
        } else if reader.eat('!') {
            "(?!"
        } else if reader.eat('>') {
            "(?>"
        // Java has no `(?P<name>`, but earlier releases of Kontiki do.
        } else if reader.eat('<') || (reader.eat('P') && reader.eat('<')) {
            if reader.eat('=') {
                "(?<="
            } else if reader.eat('!') {
                "(?<!"
            } else {
                name = Some(reader.until('>')?);
                "("
            }
        } else if self.change_flags()? == ':' {
            "(?:"
        } else {
            return Ok(None);
        };
        if let Some(text) = &name {
            let is_valid = text.starts_with(|it: char| it.is_ascii_alphabetic() || it == '_')
                && text.chars().all(|it| it.is_ascii_alphanumeric() || it == '_');
            if !is_valid || self.names.contains(&name) {
                return Err(format!("the group name {text} is invalid or repeated"));
            }
        }
        if opening == "(" {
            self.names.push(name);
        }
        let inner = self.alternatives(depth)?;
        self.reader.until(')')?;
        self.reader.flags = outer_flags;
        let is_assertion = inner.is_assertion || opening.ends_with(['=', '!']);
        Ok(Some(Atom { text: format!("{opening}{})", inner.text), is_assertion }))
    }

    /// Applies the inline flags of a `(?...` group, and returns the `:` or `)` that follows them.
    fn change_flags(&mut self) -> Result<char, String> {
        let mut is_on = true;
        loop {
            match self.reader.next().ok_or("a ) is missing")? {
                end @ (':' | ')') => return Ok(end),
                '-' if is_on => is_on = false,
                flag if "idmsuxU".contains(flag) => {
                    let letters = [flag, if flag == 'U' { 'u' } else { flag }];
                    self.reader.flags.retain(|it| !letters.contains(&it));
                    self.reader.flags.extend(letters.iter().filter(|_| is_on));
                }
                other => return Err(format!("the flag {other} is not supported")),
            }
        }
    }

    fn quantified(&mut self, Atom { text, is_assertion }: Atom) -> Result<String, String> {
        let (min, max) = if self.reader.eat('?') {
            (0, Some(1))
        } else if self.reader.eat('*') {
            (0, None)
        } else if self.reader.eat('+') {
            (1, None)
        } else if self.reader.eat('{') {
            self.counts().ok_or("a { starts no valid count; escape it")?
        } else {
            return Ok(text);
        };
        let is_lazy = self.reader.eat('?');
        let is_possessive = !is_lazy && self.reader.eat('+');
        let repeated = if !is_assertion {
            let max = max.map_or(String::new(), |it| it.to_string());
            format!("{text}{{{min},{max}}}{}", if is_lazy { "?" } else { "" })
        } else if min > 0 {
            text
        } else if is_lazy || max == Some(0) {
            format!("(?:|{text})")
        } else {
            format!("(?:{text}|)")
        };
        Ok(if is_possessive { format!("(?>{repeated})") } else { repeated })
    }

    fn counts(&mut self) -> Option<(u32, Option<u32>)> {
        let number = |reader: &mut Reader| reader.number(10, usize::MAX, u32::MAX >> 1);
        let min = number(&mut self.reader)?;
        let max = if self.reader.eat(',') { number(&mut self.reader) } else { Some(min) };
        (self.reader.eat('}') && max.is_none_or(|max| max >= min)).then_some((min, max))
    }
}
