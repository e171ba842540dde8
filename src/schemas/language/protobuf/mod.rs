//! Protobuf schemas, from `.proto` text or from a descriptor in Base64.
//!
//! A file is parsed, linked with its imports, checked and printed. The printed text is then parsed
//! again, so that a descriptor must pass the grammar's checks too, and the stored text is known to
//! parse.

macro_rules! ensure {
    ($condition:expr, $($reason:tt)+) => {
        if !$condition {
            return Err(crate::language::common::Invalid::new(format_args!($($reason)+)));
        }
    };
}

pub mod built_in;
mod check;
mod compare;
mod entries;
pub mod guards;
mod layout;
mod limits;
mod link;
mod literal;
mod model;
mod options_decode;
mod options_encode;
mod output;
mod packages;
mod pool;
mod print;
#[cfg(test)]
mod protobuf_test;
mod read;
mod serialize;
mod wire;

use self::entries::{Entries, Names};
use self::layout::Style;
use self::model::{File, Message, join, plain};
use self::pool::{Messages, Pool};
use self::print::print;
use self::wire::Flag;
use crate::language::common::{Incompatibility, Invalid, Source};

type Result<T, E = Invalid> = std::result::Result<T, E>;

/// A valid Protobuf file. All its printed and serialized forms are computed during parsing, because
/// any of them may exceed the size limit.
#[derive(Debug)]
pub struct Schema {
    package: String,
    /// The full names of the messages that the file itself defines, in declaration order, without map entries.
    names: Vec<String>,
    /// The message types of the file and of its imports.
    messages: Messages,
    /// The map entries that only the canonical text has as messages, so that their siblings keep their indexes.
    counted_entries: Names,
    canonical: String,
    normalized: String,
    identity: String,
    serialized: String,
}

impl Schema {
    pub fn parse(source: Source<'_>) -> Result<Self> {
        let mut pool = Pool::default();
        let mut file = read::read(source.text, &pool.budget)?;
        let mut resolved = link::link(&mut pool, &file, source.references)?;
        check::check(&pool, &resolved)?;
        let names = message_names(&file);
        let is_descriptor = guards::descriptor_bytes(source.text.trim()).is_some();
        let mut entries = Entries::of(&pool, &resolved, is_descriptor)?;
        let mut canonical = print(&pool, &file, Style::Canonical, &entries.all())?;
        if canonical != source.text {
            pool.remove_current();
            file = read::read(&canonical, &pool.budget).map_err(within("as printed"))?;
            ensure!(message_names(&file) == names, "no text has its messages in this order");
            resolved = link::link(&mut pool, &file, source.references)?;
            check::check(&pool, &resolved)?;
            entries = Entries::of(&pool, &resolved, false)?;
            canonical = print(&pool, &file, Style::Canonical, &entries.all())?;
        }
        let normalized = print(&pool, &resolved, Style::Normalized, &entries.irregular)?;
        guards::check_tokens(&normalized).map_err(within("with full type names"))?;
        let identity = print(&pool, &resolved, Style::Identity, &entries.all())?;
        let serialized = serialize::serialize(&pool, resolved)?;
        let (package, messages, counted_entries) = (file.package, pool.messages, entries.counted);
        Ok(Self {
            package,
            names,
            messages,
            counted_entries,
            canonical,
            normalized,
            identity,
            serialized,
        })
    }

    /// The schema as `.proto` text without comments, with type names as they were written.
    pub fn canonical(&self) -> String {
        self.canonical.clone()
    }

    /// Text with full type names, and with imports, options, fields and enum values sorted. Maps are written as
    /// `map<>`, because a serializer that asks for normalization does not count their entries.
    pub fn normalized(&self) -> String {
        self.normalized.clone()
    }

    /// A text for deciding whether two schemas are equal. It is the same for a file's `.proto` source and for the
    /// descriptor that any client generates from it, unless the two give a message different indexes.
    pub fn identity(&self) -> String {
        self.identity.clone()
    }

    /// The same as [`Self::identity`], for schemas that are compared after normalization.
    pub fn normalized_identity(&self) -> String {
        self.counted_entries.iter().fold(self.normalized(), |text, it| text + it + "\n")
    }

    /// Whether the index of a message counts a map entry, and so differs in the normalized text.
    pub fn counts_map_entries(&self) -> bool {
        !self.counted_entries.is_empty()
    }

    /// The schema as a `FileDescriptorProto`, encoded in Base64.
    pub fn serialized(&self) -> String {
        self.serialized.clone()
    }

    pub fn record_names(&self) -> Vec<String> {
        self.names.iter().map(|it| plain(it).to_owned()).collect()
    }

    /// The reasons why this schema cannot read all data written with `writer`. Empty if it can.
    pub fn incompatibilities(&self, writer: &Self) -> Vec<Incompatibility> {
        compare::compare(self, writer)
    }

    fn is_map_entry(&self, name: &str) -> bool {
        self.messages.get(name).is_some_and(|it| it.is_map_entry)
    }
}

fn message_names(file: &File) -> Vec<String> {
    fn add(scope: &str, messages: &[Message], names: &mut Vec<String>) {
        for message in messages.iter().filter(|it| !Flag::MAP_ENTRY.is_in(&it.options)) {
            let name = join(scope, &message.name);
            names.push(name.clone());
            add(&name, &message.messages, names);
        }
    }
    let mut names = Vec::new();
    add(&join("", &file.package), &file.messages, &mut names);
    names
}

fn within(place: &str) -> impl Fn(Invalid) -> Invalid {
    move |error| Invalid::new(format_args!("{}: {error}", plain(place)))
}
