//! Compares the content models of objects and arrays in two JSON schemas.
//!
//! A model is open if it allows any additional properties or items, closed if it allows none, and
//! partially open otherwise. A property or item that only one schema declares is compared with what
//! the other schema allows in its place.

use regex::bytes::RegexBuilder;

use super::compare::{Comparison, Outcome, Stop};
use super::graph::{ALL, ANYTHING, DEPENDENCIES, Id, Node, OBJECT, STRING};
use crate::language::common::Policy;

const PROPERTIES: &str = "properties";
const PATTERNS: &str = "patternProperties";
const ADDITIONAL: &str = "additionalProperties";

/// The rule names reported for an incompatible property or item: the first if the writer's content
/// model is open, the second if the reader's is closed.
type Rules = [&'static str; 2];
const PROPERTY: Rules =
    ["PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL", "PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL"];
const ITEM: Rules = ["ITEM_ADDED_TO_OPEN_CONTENT_MODEL", "ITEM_REMOVED_FROM_CLOSED_CONTENT_MODEL"];
const OTHER_PROPERTIES: Rules = ["ADDITIONAL_PROPERTIES_NARROWED", "ADDITIONAL_PROPERTIES_REMOVED"];
const OTHER_ITEMS: Rules = ["ADDITIONAL_ITEMS_NARROWED", "ADDITIONAL_ITEMS_REMOVED"];

impl<'a> Comparison<'a> {
    pub(super) fn properties(&mut self, reader: &'a Node, writer: &'a Node) -> Outcome {
        for name in reader.names("required") {
            let has_default =
                reader.entry(PROPERTIES, name).is_some_and(|it| self.reader[it].has_default);
            if !has_default && writer.names("required").binary_search(name).is_err() {
                let description =
                    format_args!("the reader requires '{name}' and the writer does not");
                self.at("required", |it| it.refuse("REQUIRED_ATTRIBUTE_ADDED", description))?;
            }
        }
        let removed =
            writer.names(PROPERTIES).iter().filter(|it| reader.entry(PROPERTIES, it).is_none());
        for name in reader.names(PROPERTIES).iter().chain(removed) {
            self.at(PROPERTIES, |it| it.at(name, |it| it.property(name, reader, writer)))?;
        }
        self.at(PATTERNS, |it| it.pattern_properties(reader, writer))?;
        self.at(ADDITIONAL, |it| it.other_properties(ADDITIONAL, reader, writer))?;
        let name = "propertyNames";
        self.at(name, |it| it.read(reader.schema(name), writer.schema(name), STRING))
    }

    pub(super) fn dependencies(&mut self, reader: &'a Node, writer_id: Id) -> Outcome {
        let writer = &self.writer[writer_id];
        let is_closed = !writer.has(PATTERNS) && self.writer[writer.schema(ADDITIONAL)].types == 0;
        for keyword in DEPENDENCIES {
            for (name, demand) in reader.entries(keyword) {
                if is_closed && writer.entry(PROPERTIES, name).is_none() {
                    continue;
                }
                let twin =
                    [keyword].iter().chain(&DEPENDENCIES).find_map(|it| writer.entry(it, name));
                self.at(keyword, |it| {
                    it.at(name, |it| it.read(demand, twin.unwrap_or(writer_id), OBJECT))
                })?;
            }
        }
        Ok(())
    }

    pub(super) fn items(&mut self, reader: &Node, writer: &Node) -> Outcome {
        let count = reader.schemas("prefixItems").len().max(writer.schemas("prefixItems").len());
        let item = |node: &Node, index: usize| {
            node.schemas("prefixItems").get(index).copied().unwrap_or(node.schema("items"))
        };
        self.at("items", |it| {
            for index in 0..count {
                it.at(index.to_string(), |it| {
                    it.place(item(reader, index), item(writer, index), ITEM)
                })?;
            }
            it.place(item(reader, count), item(writer, count), OTHER_ITEMS)
        })
    }

    fn place(&mut self, reader: Id, writer: Id, [open, closed]: Rules) -> Outcome {
        if self.reader[reader].types == 0 && self.writer[writer].types != 0 {
            self.refuse(closed, "the writer allows a value here and the reader is closed to it")
        } else if writer == ANYTHING && !self.reads(reader, writer, ALL)? {
            self.refuse(open, "the writer is open to any value here and the reader is not")
        } else {
            self.read(reader, writer, ALL)
        }
    }

    /// Compares the schemas of `keyword`, which applies to the properties that no other keyword covers.
    pub(super) fn other_properties(
        &mut self,
        keyword: &str,
        reader: &Node,
        writer: &Node,
    ) -> Outcome {
        self.undeclared(reader.schema(keyword), writer.schema(keyword), OTHER_PROPERTIES)
    }

    /// Compares the schemas for a property that at most one side declares. The lenient policy assumes that an open
    /// writer does not write such a property, and that a closed reader skips it.
    fn undeclared(&mut self, reader: Id, writer: Id, rules: Rules) -> Outcome {
        if self.policy == Policy::Lenient && (writer == ANYTHING || self.reader[reader].types == 0)
        {
            return self.spend(2);
        }
        self.place(reader, writer, rules)
    }

    fn property(&mut self, name: &str, reader: &'a Node, writer: &'a Node) -> Outcome {
        let (demands, doubtful) = self.applicable(name, reader)?;
        let (promises, _) = self.applicable(name, writer)?;
        let (&first, others) = promises.split_first().unwrap_or((&ANYTHING, &[]));
        'demands: for demand in demands.into_iter().chain(doubtful) {
            for &promise in others {
                if self.reads(demand, promise, ALL)? {
                    continue 'demands;
                }
            }
            match reader.entry(PROPERTIES, name).and(writer.entry(PROPERTIES, name)) {
                Some(_) => self.place(demand, first, PROPERTY)?,
                None => self.undeclared(demand, first, PROPERTY)?,
            }
        }
        Ok(())
    }

    /// Compares `patternProperties`, for the properties that neither schema declares by name.
    /// Assumes that any two patterns may match the same name.
    fn pattern_properties(&mut self, reader: &'a Node, writer: &'a Node) -> Outcome {
        for (pattern, demand) in reader.entries(PATTERNS) {
            self.at(pattern, |it| match writer.entry(PATTERNS, pattern) {
                Some(twin) => it.read(demand, twin, ALL),
                None => (writer.schemas(PATTERNS).iter().chain(&[writer.schema(ADDITIONAL)]))
                    .try_for_each(|&promise| it.undeclared(demand, promise, PROPERTY)),
            })?;
        }
        for (pattern, promise) in writer.entries(PATTERNS) {
            if reader.entry(PATTERNS, pattern).is_none() {
                self.at(pattern, |it| it.undeclared(reader.schema(ADDITIONAL), promise, PROPERTY))?;
            }
        }
        Ok(())
    }

    /// Returns the subschemas of `node` that certainly apply to the property `name`, and those that
    /// may apply.
    fn applicable(&mut self, name: &str, node: &'a Node) -> Result<(Vec<Id>, Vec<Id>), Stop> {
        let (mut sure, mut doubtful) = (Vec::from_iter(node.entry(PROPERTIES, name)), Vec::new());
        for (pattern, id) in node.entries(PATTERNS) {
            match self.matches(pattern, name)? {
                Some(true) => sure.push(id),
                Some(false) => {}
                None => doubtful.push(id),
            }
        }
        if sure.is_empty() {
            let list = if doubtful.is_empty() { &mut sure } else { &mut doubtful };
            list.push(node.schema(ADDITIONAL));
        }
        Ok((sure, doubtful))
    }

    /// Returns whether `pattern` matches `name`. `None` (unknown) if the pattern is too large, or
    /// if regular expression dialects may disagree.
    fn matches(&mut self, pattern: &'a str, name: &str) -> Result<Option<bool>, Stop> {
        const PATTERN_SIZE_MAX: usize = 256;
        const PROGRAM_SIZE_MAX: usize = 32 << 10;
        const COMPILE_STEPS: usize = 10_000;
        const RUST_ONLY: [&str; 6] = ["[:", "&&", "--", "~~", r"\<", r"\>"];
        // A counted repetition makes a large program of a short pattern.
        let is_large = PATTERN_SIZE_MAX < pattern.len();
        let steps_per_byte =
            if is_large || pattern.contains('{') { 32 } else { 1 + pattern.len() / 16 };
        self.spend((1 + name.len()) * steps_per_byte)?;
        if is_large || !name.bytes().all(|it| it == b' ' || it.is_ascii_graphic()) {
            return Ok(None);
        }
        if !self.patterns.contains_key(pattern) {
            self.spend(COMPILE_STEPS)?;
        }
        let regex = self.patterns.entry(pattern).or_insert_with(|| {
            let has_flags = pattern.split("(?").skip(1).any(|it| !it.starts_with(':'));
            if has_flags || RUST_ONLY.iter().any(|it| pattern.contains(it)) {
                return None;
            }
            RegexBuilder::new(pattern)
                .unicode(false)
                .size_limit(PROGRAM_SIZE_MAX)
                .dfa_size_limit(PROGRAM_SIZE_MAX)
                .build()
                .ok()
        });
        Ok(regex.as_ref().map(|it| it.is_match(name.as_bytes())))
    }
}
