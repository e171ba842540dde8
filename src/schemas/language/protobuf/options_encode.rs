//! Checks the options written in `.proto` text against their definitions, and encodes them in the
//! wire format.

use std::collections::HashSet;

use super::limits::deeper;
use super::literal::{Literal, Setting, written_option};
use super::model::{Label, Type, join, plain, split};
use super::pool::{Member, Pool};
use super::wire::{Item, UNINTERPRETED, items, wire_type};
use super::{Invalid, Result, within};

/// The kind of declaration that options are attached to.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Target {
    File,
    Message,
    Field,
    Oneof,
    ExtensionRange,
    Enum,
    EnumValue,
    Service,
    Method,
}

impl Target {
    pub(super) fn message(self) -> String {
        format!(".google.protobuf.{self:?}Options")
    }
}

/// Encodes the uninterpreted options in `options` as regular fields. A custom option that no import
/// defines stays uninterpreted: `protoc` rejects such options, but schemas written for other
/// registries contain them.
pub(super) fn encode(pool: &Pool, scope: &str, target: Target, options: &[u8]) -> Result<Vec<u8>> {
    let mut encoder = Encoder { pool, scope, set: HashSet::new(), path: Vec::new() };
    let mut out = Vec::new();
    for item in items(options) {
        let item = item?;
        if item.number != UNINTERPRETED {
            item.write(&mut out);
            continue;
        }
        let (path, value) = written_option(item.bytes, &pool.budget)?;
        ensure!(
            !["features", "uninterpreted_option"].contains(&&*path[0]),
            "proto2 and proto3 have no option {}",
            path[0]
        );
        if path[0].starts_with('(') && pool.find(scope, bare(&path[0]), false)?.is_none() {
            item.write(&mut out);
            continue;
        }
        let encoded = encoder.option(&target.message(), &path, &value, &mut out);
        encoded.map_err(within(&format!("option {}", path.join("."))))?;
    }
    Ok(out)
}

fn bare(name: &str) -> &str {
    name.trim_matches(['(', ')', '[', ']'])
}

struct Encoder<'a> {
    pool: &'a Pool,
    scope: &'a str,
    /// The option fields that already have a value, each as a path of field numbers.
    set: HashSet<Vec<u32>>,
    path: Vec<u32>,
}

impl<'a> Encoder<'a> {
    fn member(&self, message: &str, name: &str) -> Result<&'a Member> {
        let (pool, known) = (self.pool, self.pool.message(message)?);
        let field = |name: &str| known.field(*known.numbers.get(name)?);
        let extension =
            |scope| Ok(pool.find_extension(scope, bare(name))?.filter(|it| it.extendee == message));
        let found = match name.chars().next() {
            Some('(') => extension(self.scope)?,
            Some('[') => extension(split(message).0)?.or(extension("")?),
            _ => field(name)
                .or_else(|| field(&name.to_ascii_lowercase()).filter(|it| it.kind == Type::Group)),
        };
        found.ok_or_else(|| Invalid::new(format!("{} has no field {name}", plain(message))))
    }

    /// Descends into the option field `member`: appends its number to the current path of field numbers, and marks that
    /// path as having a value. Returns true if it had none before.
    fn enter(&mut self, member: &Member) -> Result<bool> {
        self.pool.budget.spend(8 * deeper(self.path.len())?)?;
        self.path.push(member.number);
        Ok(self.set.insert(self.path.clone()))
    }

    fn option(
        &mut self,
        message: &str,
        path: &[String],
        value: &Literal,
        out: &mut Vec<u8>,
    ) -> Result<()> {
        let member = self.member(message, &path[0])?;
        let (is_new, is_repeated) = (self.enter(member)?, member.label == Label::Repeated);
        if path.len() == 1 {
            ensure!(is_new || is_repeated, "it is set twice");
            self.value(member, value, false, out)?;
        } else {
            ensure!(!is_repeated, "{} is repeated, so it needs a whole value in braces", path[0]);
            let mut inner = Vec::new();
            self.option(&member.type_name, &path[1..], value, &mut inner)?;
            write(member, 0, &inner, out);
        }
        self.path.pop();
        Ok(())
    }

    fn message(&mut self, message: &str, settings: &[Setting]) -> Result<Vec<u8>> {
        let (mut out, mut numbers, mut oneofs) = (Vec::new(), HashSet::new(), HashSet::new());
        if let (".google.protobuf.Any", [(url, Literal::Message(inner))]) = (message, settings)
            && let Some((_, name)) = bare(url).rsplit_once('/')
        {
            let value = self.message(&self.pool.find_message("", &join("", name))?, inner)?;
            write(self.member(message, "type_url")?, 0, bare(url).as_bytes(), &mut out);
            write(self.member(message, "value")?, 0, &value, &mut out);
            return Ok(out);
        }
        for (name, value) in settings {
            let member = self.member(message, name)?;
            let is_repeated = member.label == Label::Repeated;
            ensure!(numbers.insert(member.number) || is_repeated, "{name} is set twice");
            if let Some(oneof) = &member.oneof {
                ensure!(oneofs.insert(oneof), "{oneof} is set twice");
            }
            let values = match value {
                Literal::List(values) if is_repeated => values,
                _ => std::slice::from_ref(value),
            };
            self.enter(member)?;
            for value in values {
                self.value(member, value, true, &mut out).map_err(within(name))?;
            }
            self.path.pop();
        }
        let fields = &self.pool.message(message)?.fields;
        self.pool.budget.spend(2 * fields.len())?;
        for field in fields.iter().filter(|it| it.label == Label::Required) {
            ensure!(numbers.contains(&field.number), "{} is required", field.name);
        }
        Ok(out)
    }

    fn value(
        &mut self,
        member: &Member,
        value: &Literal,
        in_braces: bool,
        out: &mut Vec<u8>,
    ) -> Result<()> {
        let mismatch = || Invalid::new(format!("expected a value of type {}", member.type_text()));
        match (member.kind, value) {
            (Type::Message | Type::Group, Literal::Message(settings)) => {
                write(member, 0, &self.message(&member.type_name, settings)?, out)
            }
            (Type::String | Type::Bytes, Literal::Text(bytes)) => write(member, 0, bytes, out),
            (Type::Enum, Literal::Word(word)) => {
                let known = self.pool.enumeration(&member.type_name)?;
                let number = word
                    .parse()
                    .ok()
                    .filter(|it| in_braces && (known.is_open || known.names.contains_key(it)));
                let number = known.numbers.get(word).copied().or(number).ok_or_else(mismatch)?;
                write(member, i64::from(number).cast_unsigned(), &[], out);
            }
            (kind, Literal::Word(word)) => {
                write(member, bits(kind, word, in_braces).ok_or_else(mismatch)?, &[], out)
            }
            _ => return Err(mismatch()),
        }
        Ok(())
    }
}

fn write(member: &Member, bits: u64, bytes: &[u8], out: &mut Vec<u8>) {
    Item { number: member.number, wire_type: wire_type(member.kind), bits, bytes }.write(out);
}

pub(super) fn bits(kind: Type, word: &str, in_braces: bool) -> Option<u64> {
    let zigzag = |it: i64| ((it << 1) ^ (it >> 63)).cast_unsigned();
    Some(match kind {
        Type::Int32 | Type::Sfixed32 => i64::from(word.parse::<i32>().ok()?).cast_unsigned(),
        Type::Int64 | Type::Sfixed64 => word.parse::<i64>().ok()?.cast_unsigned(),
        Type::Uint32 | Type::Fixed32 => word.parse::<u32>().ok()?.into(),
        Type::Uint64 | Type::Fixed64 => word.parse().ok()?,
        Type::Sint32 => zigzag(word.parse::<i32>().ok()?.into()),
        Type::Sint64 => zigzag(word.parse().ok()?),
        Type::Float => word.parse::<f32>().ok()?.to_bits().into(),
        Type::Double => word.parse::<f64>().ok()?.to_bits(),
        Type::Bool => match (word, in_braces) {
            ("true", _) | ("True" | "t" | "1", true) => 1,
            ("false", _) | ("False" | "f" | "0", true) => 0,
            _ => return None,
        },
        _ => return None,
    })
}
