//! Avro's schema resolution, with the verdicts and rule names of Java's `SchemaCompatibility`.

use std::collections::{HashMap, HashSet};
use std::fmt::Display;
use std::{iter, mem};

use super::model::{Field, Model, Shape, Type, TypeId};
use super::name;
use crate::language::common::{INCOMPATIBILITIES_MAX, Incompatibility};

const STEPS_MAX: usize = 2_000_000;
/// The units of work that each cache entry counts towards `STEPS_MAX`. Entries live until the comparison ends, so that
/// limit then bounds memory too.
const ENTRY_STEPS: usize = 4;
const BYTES_PER_STEP: usize = 32;
const DEPTH_MAX: usize = 2000;

pub(super) fn incompatibilities(reader: &Model, writer: &Model) -> Vec<Incompatibility> {
    let root = name::split(reader[reader.root].name()).1;
    let mut resolver = Resolver {
        reader,
        writer,
        pairs: HashMap::new(),
        unions: HashMap::new(),
        path: vec![root],
        is_trial: false,
        depth: 0,
        steps: 0,
        found: Vec::new(),
    };
    let result = resolver.reads(reader.root, writer.root);
    if result.is_err() && resolver.found.len() < INCOMPATIBILITIES_MAX {
        let description = "the reader and the writer are too large or too deep to compare";
        resolver.found.push(Incompatibility::new(root, "TOO_COMPLEX", description));
    }
    resolver.found
}

/// Ends the comparison early because a limit was reached.
struct Stop;
type Verdict = Result<bool, Stop>;

enum Pair {
    /// The reader's type can read the writer's. Also assumed while the pair is being compared, so
    /// that the comparison of recursive types terminates.
    Readable,
    FailedTrial,
    Reported,
}

/// The key by which the branches of a reader's union are indexed. Only branches whose key matches
/// the writer's type are tried.
#[derive(PartialEq, Eq, Hash)]
enum Key<'a> {
    Unnamed,
    SimpleName(&'a str),
    FullName(&'a str),
}

impl<'a> Key<'a> {
    fn of(it: &'a Type) -> Self {
        it.named.as_ref().map_or(Self::Unnamed, |it| Self::SimpleName(name::split(&it.name).1))
    }
}

struct Resolver<'a> {
    reader: &'a Model,
    writer: &'a Model,
    pairs: HashMap<(TypeId, TypeId), Pair>,
    /// An index of the branches of each reader union, so that comparing two wide unions takes
    /// linear time.
    unions: HashMap<TypeId, HashMap<Key<'a>, Vec<TypeId>>>,
    path: Vec<&'a str>,
    /// True while one branch of a union is being tried. Failures are then not reported, because
    /// another branch may still match.
    is_trial: bool,
    depth: usize,
    steps: usize,
    found: Vec<Incompatibility>,
}

impl<'a> Resolver<'a> {
    fn reads(&mut self, reader: TypeId, writer: TypeId) -> Verdict {
        self.spend(ENTRY_STEPS)?;
        let pair = (reader, writer);
        let meanwhile = match self.pairs.get(&pair) {
            None => Pair::Readable,
            Some(Pair::FailedTrial) if !self.is_trial => Pair::Reported,
            Some(known) => return Ok(matches!(known, Pair::Readable)),
        };
        self.pairs.insert(pair, meanwhile);
        self.depth += 1;
        let readable = self.compare(reader, writer)?;
        self.depth -= 1;
        if !readable {
            self.pairs.insert(pair, if self.is_trial { Pair::FailedTrial } else { Pair::Reported });
        }
        Ok(readable)
    }

    fn compare(&mut self, reader_id: TypeId, writer_id: TypeId) -> Verdict {
        let (reader, writer) = (&self.reader[reader_id], &self.writer[writer_id]);
        self.spend_on([reader.name(), writer.name()])?;
        match (&reader.shape, &writer.shape) {
            (_, Shape::Union(branches)) => {
                branches.iter().try_fold(true, |all, it| Ok(all & self.reads(reader_id, *it)?))
            }
            (Shape::Union(branches), _) => {
                let candidates = self.candidates(reader_id, branches, writer)?;
                self.any_reads(&candidates, writer_id)
            }
            (Shape::Primitive(to), Shape::Primitive(from)) if promotes(from, to) => Ok(true),
            (Shape::Array(to), Shape::Array(from)) | (Shape::Map(to), Shape::Map(from)) => {
                self.reads(*to, *from)
            }
            (Shape::Record { fields, .. }, Shape::Record { fields: written, .. }) => {
                Ok(self.names(reader, writer)? & self.fields(fields, written)?)
            }
            (Shape::Enum { symbols, default }, Shape::Enum { symbols: written, .. }) => Ok(self
                .names(reader, writer)?
                & (default.is_some() || self.symbols(symbols, written)?)),
            (Shape::Fixed(size), Shape::Fixed(written)) => {
                let why = format_args!("the reader has {size} bytes and the writer {written}");
                Ok(self.names(reader, writer)?
                    & (size == written || self.fail("FIXED_SIZE_MISMATCH", why)?))
            }
            _ => {
                let (to, from) = (reader.keyword(), writer.keyword());
                let why = format_args!("the reader's {to} cannot read the writer's {from}");
                self.fail("TYPE_MISMATCH", why)
            }
        }
    }

    fn candidates(
        &mut self,
        union: TypeId,
        branches: &[TypeId],
        writer: &'a Type,
    ) -> Result<Vec<TypeId>, Stop> {
        if !self.unions.contains_key(&union) {
            let mut index = HashMap::<_, Vec<_>>::new();
            for id in branches {
                let branch = &self.reader[*id];
                self.spend(ENTRY_STEPS * (1 + branch.aliases().len()))?;
                self.spend_on(branch.aliases())?;
                let aliases = branch.aliases().iter().map(|it| Key::FullName(it));
                for key in aliases.chain([Key::of(branch)]) {
                    index.entry(key).or_default().push(*id);
                }
            }
            self.unions.insert(union, index);
        }
        let keys = [Key::of(writer), Key::FullName(writer.name())];
        let lists = keys.iter().filter_map(|key| self.unions.get(&union)?.get(key));
        let mut candidates: Vec<_> = lists.flatten().copied().collect();
        self.spend_on(candidates.iter().map(|id| self.reader[*id].name()))?;
        // The writer's namesake is the likeliest to fit, and the best to explain a failure.
        candidates.sort_by_key(|id| self.reader[*id].name() != writer.name());
        Ok(candidates)
    }

    fn any_reads(&mut self, candidates: &[TypeId], writer_id: TypeId) -> Verdict {
        let was_trial = mem::replace(&mut self.is_trial, true);
        let readable =
            candidates.iter().try_fold(false, |any, it| Ok(any || self.reads(*it, writer_id)?))?;
        self.is_trial = was_trial;
        if readable || was_trial {
            return Ok(readable);
        }
        let writer = &self.writer[writer_id];
        let why = format!("no branch of the reader's union reads the writer's {}", writer.name());
        self.fail("MISSING_UNION_BRANCH", why)?;
        // Java stops here, which does not tell what changed inside an optional record.
        if let Some(nearest) =
            candidates.iter().find(|id| self.reader[**id].keyword() == writer.keyword())
        {
            self.reads(*nearest, writer_id)?;
        }
        Ok(false)
    }

    fn names(&mut self, reader: &Type, writer: &Type) -> Verdict {
        self.spend_on(reader.aliases())?;
        let (to, from) = (reader.name(), writer.name());
        if Key::of(reader) == Key::of(writer) || reader.aliases().iter().any(|it| it == from) {
            return Ok(true);
        }
        let why = format_args!("the reader's {to} has no alias for the writer's {from}");
        self.fail("NAME_MISMATCH", why)
    }

    fn symbols(&mut self, known: &[String], written: &[String]) -> Verdict {
        self.spend_on(known.iter().chain(written))?;
        let known: HashSet<_> = known.iter().collect();
        let missing: Vec<_> =
            written.iter().filter(|it| !known.contains(it)).map(String::as_str).collect();
        if missing.is_empty() {
            return Ok(true);
        }
        let why = format!("the reader's enum has no default and lacks {}", missing.join(", "));
        self.fail("MISSING_ENUM_SYMBOLS", why)
    }

    fn fields(&mut self, fields: &'a [Field], written: &[Field]) -> Verdict {
        self.spend_on(written.iter().map(|it| &it.name))?;
        let written: HashMap<_, _> = written.iter().map(|it| (&it.name, it)).collect();
        let mut readable = true;
        for field in fields {
            let aliases = field.aliases.iter().filter(|it| **it != field.name);
            let names = iter::once(&field.name).chain(aliases);
            self.spend_on(names.clone())?;
            let mut sources = names.filter_map(|it| written.get(it));
            self.path.push(&field.name);
            readable &= match (sources.next(), sources.next()) {
                (Some(source), None) => self.reads(field.type_id, source.type_id)?,
                // Java throws an exception, so it has no name for this.
                (Some(Field { name: one, .. }), Some(Field { name: other, .. })) => self.fail(
                    "AMBIGUOUS_FIELD_ALIAS",
                    format_args!("the reader's field matches the writer's {one} and {other}"),
                )?,
                (None, _) if field.default.is_some() => true,
                (None, _) => self.fail(
                    "READER_FIELD_MISSING_DEFAULT_VALUE",
                    "the writer lacks this field and the reader has no default for it",
                )?,
            };
            self.path.pop();
        }
        Ok(readable)
    }

    fn fail(&mut self, rule: &'static str, description: impl Display) -> Verdict {
        if !self.is_trial {
            let path: Vec<_> = self.path.iter().map(|name| format!("{name:.200}")).collect();
            self.found.push(Incompatibility::new(path.join("."), rule, description));
        }
        if self.found.len() < INCOMPATIBILITIES_MAX { Ok(false) } else { Err(Stop) }
    }

    fn spend_on(&mut self, names: impl IntoIterator<Item: AsRef<str>>) -> Result<(), Stop> {
        self.spend(names.into_iter().map(|it| 1 + it.as_ref().len() / BYTES_PER_STEP).sum())
    }

    fn spend(&mut self, steps: usize) -> Result<(), Stop> {
        self.steps += steps;
        if self.steps > STEPS_MAX || self.depth > DEPTH_MAX { Err(Stop) } else { Ok(()) }
    }
}

fn promotes(from: &str, to: &str) -> bool {
    match to {
        "long" => matches!(from, "int" | "long"),
        "float" => matches!(from, "int" | "long" | "float"),
        "double" => matches!(from, "int" | "long" | "float" | "double"),
        "bytes" | "string" => matches!(from, "bytes" | "string"),
        _ => from == to,
    }
}
