//! Reads the characters of a Java regular expression under the active flags, handling quoting,
//! comments and escapes.

use std::fmt::Write;

/// The maximum nesting depth of groups and character classes.
pub(super) const DEPTH_MAX: usize = 30;

pub(super) struct Reader {
    characters: Vec<char>,
    pub(super) at: usize,
    /// The active inline flags, as the letters written in `(?...)`.
    pub(super) flags: String,
}

impl Reader {
    /// Creates a reader for `pattern`, replacing the characters quoted between `\Q` and `\E` with escapes.
    pub(super) fn new(pattern: &str) -> Self {
        let (mut plain, mut rest) = (String::new(), pattern.chars());
        while let Some(character) = rest.next() {
            if character == '\\'
                && let Some(after) = rest.as_str().strip_prefix('Q')
            {
                let (quoted, after) = after.split_once(r"\E").unwrap_or((after, ""));
                quoted.chars().for_each(|it| push_escaped(&mut plain, it));
                rest = after.chars();
            } else {
                plain.push(character);
                plain.extend(if character == '\\' { rest.next() } else { None });
            }
        }
        Self { characters: plain.chars().collect(), at: 0, flags: String::new() }
    }

    pub(super) fn has(&self, flag: char) -> bool {
        self.flags.contains(flag)
    }

    /// Returns the next character without consuming it. Under the `x` flag, skips whitespace and comments.
    pub(super) fn peek(&mut self) -> Option<char> {
        let mut is_comment = false;
        loop {
            let character = *self.characters.get(self.at)?;
            is_comment = character == '#' || (is_comment && !"\n\r".contains(character));
            if !self.has('x') || !(is_comment || " \t\n\x0b\x0c\r".contains(character)) {
                return Some(character);
            }
            self.at += 1;
        }
    }

    pub(super) fn next(&mut self) -> Option<char> {
        self.peek().inspect(|_| self.at += 1)
    }

    pub(super) fn eat(&mut self, wanted: char) -> bool {
        self.peek() == Some(wanted) && self.next().is_some()
    }

    /// Consumes and returns the character after a backslash.
    pub(super) fn escaped(&mut self) -> Result<char, String> {
        self.at += 1;
        self.characters.get(self.at - 1).copied().ok_or_else(|| "it ends in a backslash".to_owned())
    }

    /// Consumes the text up to and including `end`, and returns it without `end`.
    pub(super) fn until(&mut self, end: char) -> Result<String, String> {
        let mut text = String::new();
        while !self.eat(end) {
            text.push(self.next().ok_or_else(|| format!("a {end} is missing"))?);
        }
        Ok(text)
    }

    /// Parses a number of up to `count` digits, stopping before a digit that would make it exceed `max`.
    pub(super) fn number(&mut self, radix: u32, count: usize, max: u32) -> Option<u32> {
        let mut number = None;
        for _ in 0..count {
            let digit = self.peek().and_then(|it| it.to_digit(radix));
            let longer =
                digit.and_then(|it| number.unwrap_or(0u32).checked_mul(radix)?.checked_add(it));
            if longer.is_none_or(|it| it > max) {
                break;
            }
            (number, self.at) = (longer, self.at + 1);
        }
        number
    }

    /// Parses a character escape such as `\n` or `\x41`, given the `letter` after the backslash.
    pub(super) fn character(&mut self, letter: char) -> Result<char, String> {
        let code = match letter {
            't' => Some(9),
            'n' => Some(10),
            'f' => Some(12),
            'r' => Some(13),
            'a' => Some(7),
            'e' => Some(27),
            'c' => self.next().map(|it| u32::from(it) ^ 64),
            '0' => self.number(8, 3, 255),
            'x' if self.eat('{') => self.number(16, usize::MAX, u32::MAX).filter(|_| self.eat('}')),
            'x' => self.hexadecimal(2),
            'u' => self.utf16(),
            other => (!other.is_ascii_alphanumeric()).then_some(other.into()),
        };
        code.and_then(char::from_u32).ok_or_else(|| format!("\\{letter} is invalid or unsupported"))
    }

    fn hexadecimal(&mut self, count: usize) -> Option<u32> {
        (0..count).try_fold(0, |number, _| Some(number * 16 + self.next()?.to_digit(16)?))
    }

    fn utf16(&mut self) -> Option<u32> {
        let mut units = vec![u16::try_from(self.hexadecimal(4)?).ok()?];
        if (0xd800..0xdc00).contains(&units[0]) && self.eat('\\') && self.eat('u') {
            units.push(u16::try_from(self.hexadecimal(4)?).ok()?);
        }
        char::decode_utf16(units).next()?.ok().map(u32::from)
    }
}

/// Appends `character` as a `\x{...}` escape, which Java and Rust patterns both read literally.
pub(super) fn push_escaped(text: &mut String, character: char) {
    let _ = write!(text, "\\x{{{:x}}}", u32::from(character));
}
