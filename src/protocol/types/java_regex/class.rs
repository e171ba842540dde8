//! Java's character classes as sets of characters.

use regex_syntax::hir::{Class, ClassUnicode, ClassUnicodeRange, HirKind};

use super::reader::{DEPTH_MAX, Reader, push_escaped};

/// Java's POSIX character classes: the name, the ASCII definition, and the definition under the `U`
/// flag, both in `regex_syntax` syntax.
const POSIX: &[(&str, &str, &str)] = &[
    ("Lower", "a-z", r"\p{Lowercase}"),
    ("Upper", "A-Z", r"\p{Uppercase}"),
    ("ASCII", "[:ascii:]", "[:ascii:]"),
    ("Alpha", "[:alpha:]", r"\p{Alphabetic}"),
    ("Digit", "0-9", r"\d"),
    ("Alnum", "[:alnum:]", r"\p{Alphabetic}\d"),
    ("Punct", "[:punct:]", r"\pP"),
    ("Graph", "[:graph:]", r"^\s\p{Cc}\p{Cn}"),
    ("Print", "[:print:]", r"^\p{Zl}\p{Zp}\p{Cc}\p{Cn}"),
    ("Blank", "[:blank:]", r"\t\p{Zs}"),
    ("Cntrl", "[:cntrl:]", r"\p{Cc}"),
    ("XDigit", "[:xdigit:]", r"\d\p{Hex_Digit}"),
    ("Space", "[:space:]", r"\s"),
];

const IGNORABLE: &str = r"\x00-\x08\x0e-\x1b\x7f-\x9f\p{Cf}";

/// Java's other character class names that Unicode does not define, with their definitions.
const OF_JAVA: &[(&str, &[&str])] = &[
    ("javaLowerCase", &[r"\p{Lowercase}"]),
    ("javaUpperCase", &[r"\p{Uppercase}"]),
    ("javaTitleCase", &[r"\p{Lt}"]),
    ("javaAlphabetic", &[r"\p{Alphabetic}"]),
    ("javaIdeographic", &[r"\p{Ideographic}"]),
    ("javaDigit", &[r"\d"]),
    ("javaDefined", &[r"\P{Cn}"]),
    ("javaLetter", &[r"\pL"]),
    ("javaLetterOrDigit", &[r"\pL\d"]),
    ("javaSpaceChar", &[r"\pZ"]),
    ("javaWhitespace", &[r"\t-\r\x1c-\x1f[\pZ--[\xa0\x{2007}\x{202f}]]"]),
    ("javaISOControl", &[r"\p{Cc}"]),
    ("javaMirrored", &[r"\p{Bidi_Mirrored}"]),
    ("javaIdentifierIgnorable", &[IGNORABLE]),
    ("javaJavaIdentifierStart", &[r"\pL\p{Nl}\p{Sc}\p{Pc}"]),
    ("javaJavaIdentifierPart", &[r"\pL\p{Nl}\p{Sc}\p{Pc}\d\p{Mc}\p{Mn}", IGNORABLE]),
    ("javaUnicodeIdentifierStart", &[r"\p{ID_Start}"]),
    ("javaUnicodeIdentifierPart", &[r"\p{ID_Continue}", IGNORABLE]),
    ("LD", &[r"\pL\d"]),
    ("L1", &[r"\x00-\xff"]),
    ("all", &[r"\p{Any}"]),
];

/// Parses a bracketed character class whose `[` was just read.
pub(super) fn bracketed(reader: &mut Reader, depth: usize) -> Result<ClassUnicode, String> {
    if depth > DEPTH_MAX {
        return Err("it is nested too deeply".to_owned());
    }
    let is_negated = reader.eat('^');
    // `&&` separates the operands of an intersection. An empty one is left out.
    let mut operands: Vec<Option<ClassUnicode>> = vec![None];
    loop {
        let item = match reader.next().ok_or("a ] is missing")? {
            ']' if operands.iter().any(Option::is_some) => break,
            '[' => bracketed(reader, depth + 1)?,
            '&' if reader.eat('&') => {
                operands.push(None);
                continue;
            }
            '\\' => {
                let letter = reader.escaped()?;
                match predefined(reader, letter)? {
                    Some(class) => class,
                    None => reader.character(letter).and_then(|first| range(reader, first))?,
                }
            }
            first => range(reader, first)?,
        };
        let last = operands.len() - 1;
        operands[last].get_or_insert_with(ClassUnicode::empty).union(&item);
    }
    let mut class = ClassUnicode::new([ClassUnicodeRange::new('\0', char::MAX)]);
    operands.iter().flatten().for_each(|operand| class.intersect(operand));
    Ok(negated_if(is_negated, class))
}

/// Parses a single character or a range that starts with `first`. A hyphen before a bracket is
/// literal.
fn range(reader: &mut Reader, first: char) -> Result<ClassUnicode, String> {
    let before = reader.at;
    let last = match reader.eat('-').then(|| reader.next()).flatten() {
        None | Some('[' | ']') => {
            reader.at = before;
            first
        }
        Some('\\') => reader.escaped().and_then(|letter| reader.character(letter))?,
        Some(last) => last,
    };
    if last < first {
        return Err(format!("the range {first}-{last} is reversed"));
    }
    Ok(between(reader, first, last))
}

/// Returns the class of the characters from `first` to `last`, plus their case variants under the
/// `i` flag. Without the `u` flag, only ASCII letters have case variants.
pub(super) fn between(reader: &Reader, first: char, last: char) -> ClassUnicode {
    let mut class = ClassUnicode::new([ClassUnicodeRange::new(first, last)]);
    if reader.has('i') && reader.has('u') {
        class.case_fold_simple();
    } else if reader.has('i') {
        for letter in (first..=last.min('z')).filter(char::is_ascii_alphabetic) {
            let cases = [letter.to_ascii_lowercase(), letter.to_ascii_uppercase()];
            cases.into_iter().for_each(|it| class.push(ClassUnicodeRange::new(it, it)));
        }
    }
    class
}

/// Parses a predefined class such as `\d` or `\p{...}`, given the `letter` after the backslash.
/// `None` if the letter starts no class.
pub(super) fn predefined(
    reader: &mut Reader,
    letter: char,
) -> Result<Option<ClassUnicode>, String> {
    let is_unicode = reader.has('U');
    let items = match letter.to_ascii_lowercase() {
        'd' | 's' | 'w' if is_unicode => format!("\\{}", letter.to_ascii_lowercase()),
        'd' => "0-9".to_owned(),
        's' => "[:space:]".to_owned(),
        'w' => "[:word:]".to_owned(),
        'h' => r"\t\p{Zs}\x{180e}".to_owned(),
        'v' => r"\n-\r\x85\x{2028}\x{2029}".to_owned(),
        'p' => {
            let name = if reader.eat('{') { reader.until('}')? } else { reader.escaped()?.into() };
            let items = property(&name, is_unicode).filter(|items| parse(items).is_some());
            let items = items.ok_or_else(|| format!("the property {name} is not supported"))?;
            if reader.has('i') { any_case(&items).to_owned() } else { items }
        }
        _ => return Ok(None),
    };
    Ok(parse(&items).map(|class| negated_if(letter.is_ascii_uppercase(), class)))
}

fn property(name: &str, is_unicode: bool) -> Option<String> {
    if !name.chars().all(|it| it.is_ascii_alphanumeric() || "_=".contains(it)) {
        return None;
    }
    if let Some((key, value)) = name.split_once('=') {
        return match key.to_ascii_lowercase().as_str() {
            "sc" | "script" => Some(format!(r"\p{{sc={value}}}")),
            "gc" | "general_category" => property(value, false),
            _ => None,
        };
    }
    let (bare, has_prefix) = name.strip_prefix("Is").map_or((name, false), |bare| (bare, true));
    if is_unicode || has_prefix {
        let found = POSIX.iter().find(|it| it.0.eq_ignore_ascii_case(bare)).map(|it| it.2);
        let found = found.or_else(|| bare.eq_ignore_ascii_case("Word").then_some(r"\w"));
        let found = found.or_else(|| bare.eq_ignore_ascii_case("Titlecase").then_some(r"\p{Lt}"));
        if let Some(items) = found {
            return Some(items.to_owned());
        }
    }
    let posix = POSIX.iter().find(|it| it.0 == bare).map(|it| it.1.to_owned());
    posix.or_else(|| OF_JAVA.iter().find(|it| it.0 == bare).map(|it| it.1.concat())).or_else(|| {
        let is_category = bare.len() <= 2 && bare.starts_with(char::is_uppercase);
        (has_prefix || is_category).then(|| format!(r"\p{{{bare}}}"))
    })
}

/// Widens a lower-case, upper-case or title-case class to all cases, as the `i` flag requires.
fn any_case(items: &str) -> &str {
    match items {
        "a-z" | "A-Z" => "a-zA-Z",
        r"\p{Lu}" | r"\p{Ll}" | r"\p{Lt}" => r"\p{LC}",
        r"\p{Lowercase}" | r"\p{Uppercase}" => r"\p{Cased}",
        other => other,
    }
}

fn parse(items: &str) -> Option<ClassUnicode> {
    match regex_syntax::parse(&format!("[{items}]")).ok()?.into_kind() {
        HirKind::Class(Class::Unicode(class)) => Some(class),
        HirKind::Literal(literal) => {
            let characters = str::from_utf8(&literal.0).ok()?.chars();
            Some(ClassUnicode::new(characters.map(|it| ClassUnicodeRange::new(it, it))))
        }
        _ => None,
    }
}

fn negated_if(is_negated: bool, mut class: ClassUnicode) -> ClassUnicode {
    if is_negated {
        class.negate();
    }
    class
}

pub(super) fn spell(class: &ClassUnicode) -> String {
    if class.ranges().is_empty() {
        return r"[^\s\S]".to_owned();
    }
    let mut text = "[".to_owned();
    for range in class.ranges() {
        push_escaped(&mut text, range.start());
        text.push('-');
        push_escaped(&mut text, range.end());
    }
    text + "]"
}
