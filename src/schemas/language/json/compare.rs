//! JSON Schema compatibility: tries to prove that the reader schema accepts every value that the
//! writer schema accepts. Whatever cannot be proven is reported as incompatible.
//!
//! The exceptions follow Confluent's registry. The alternatives of a `oneOf` are assumed to be mutually exclusive, or no
//! event type could be added to a union of open objects. A reader is assumed to fill in the default of a missing
//! property, and to read Kafka Connect's bytes both as a string and as a number.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::mem;

use regex::bytes::Regex;

use super::graph::{ALL, ARRAY, Graph, Id, Node, OBJECT, TYPE_NAMES, Types};
use super::text::path;
use crate::language::common::{INCOMPATIBILITIES_MAX, Incompatibility, Policy};

/// The work limit of one comparison. It is enough to compare the largest valid schema with itself.
const STEPS_MAX: usize = 1_700_000;
pub(super) const PAIR_STEPS: usize = 10;
const DEPTH_MAX: usize = 500;

pub(super) fn compare(reader: &Graph, writer: &Graph, policy: Policy) -> Vec<Incompatibility> {
    let mut comparison = Comparison {
        reader: &reader.nodes,
        writer: &writer.nodes,
        policy,
        ..Comparison::default()
    };
    if let Err(Stop::Exhausted) = comparison.roots(reader, writer) {
        let description = "the schemas are too complex to compare";
        comparison.found.push(Incompatibility::new("#", "TOO_COMPLEX", description));
    }
    comparison.found
}

pub(super) enum Stop {
    /// A tentative comparison, whose failures are not reported, has failed; or the maximum number of incompatibilities
    /// has been found.
    Refused,
    Exhausted,
}

pub(super) type Outcome = Result<(), Stop>;
/// The claim that a reader subschema (first id) accepts all values of the given types that a writer
/// subschema (second id) accepts.
type Claim = (Id, Id, Types);

#[derive(Default)]
pub(super) struct Comparison<'a> {
    pub reader: &'a [Node],
    pub writer: &'a [Node],
    pub policy: Policy,
    pub same: BTreeMap<(Id, Id), bool>,
    pub patterns: BTreeMap<&'a str, Option<Regex>>,
    /// The (reader, writer, types) triples whose compatibility is proven or being proven. Assuming the latter makes the
    /// comparison of recursive schemas terminate.
    assumed: BTreeSet<Claim>,
    /// The entries of `assumed`, in the order they were added. A tentative comparison that fails removes the entries
    /// that it added, because they may depend on the one that failed.
    trail: Vec<Claim>,
    refuted: BTreeSet<Claim>,
    is_trial: bool,
    path: Vec<Cow<'a, str>>,
    found: Vec<Incompatibility>,
    depth: usize,
    steps: usize,
}

impl<'a> Comparison<'a> {
    pub(super) fn read(&mut self, reader: Id, writer: Id, types: Types) -> Outcome {
        self.spend(2)?;
        let types = types & self.writer[writer].types;
        let claim = (reader, writer, types);
        if self.is_trial && self.refuted.contains(&claim) {
            return Err(Stop::Refused);
        }
        if types == 0 || self.assumed.contains(&claim) || self.are_same(&[reader], &[writer])? {
            return Ok(());
        }
        if self.depth == DEPTH_MAX {
            return Err(Stop::Exhausted);
        }
        self.assumed.insert(claim);
        self.trail.push(claim);
        self.depth += 1;
        let found_before = self.found.len();
        let outcome = self.split_writer(claim);
        self.depth -= 1;
        if outcome.is_err() || found_before < self.found.len() {
            self.refuted.insert(claim);
            self.assumed.remove(&claim);
        }
        outcome
    }

    /// Returns true if `reader` accepts all of `writer`'s values of `types`. Unlike `read`, it
    /// records no incompatibility.
    pub(super) fn reads(&mut self, reader: Id, writer: Id, types: Types) -> Result<bool, Stop> {
        self.trial(|it| it.read(reader, writer, types))
    }

    pub(super) fn at(
        &mut self,
        step: impl Into<Cow<'a, str>>,
        check: impl FnOnce(&mut Self) -> Outcome,
    ) -> Outcome {
        self.path.push(step.into());
        let outcome = check(self);
        self.path.pop();
        outcome
    }

    pub(super) fn refuse(&mut self, rule: &'static str, description: impl Display) -> Outcome {
        if !self.is_trial {
            self.found.push(Incompatibility::new(path(&self.path), rule, description));
        }
        if self.is_trial || self.found.len() == INCOMPATIBILITIES_MAX {
            return Err(Stop::Refused);
        }
        Ok(())
    }

    pub(super) fn spend(&mut self, steps: usize) -> Outcome {
        self.steps += steps;
        if STEPS_MAX < self.steps { Err(Stop::Exhausted) } else { Ok(()) }
    }

    pub(super) fn nodes(&self, reader: Id, writer: Id) -> (&'a Node, &'a Node) {
        (&self.reader[reader], &self.writer[writer])
    }

    fn roots(&mut self, reader: &Graph, writer: &Graph) -> Outcome {
        let is_static = reader.rival_anchors.is_empty() && writer.rival_anchors.is_empty();
        if is_static {
            return self.read(reader.root, writer.root, ALL);
        }
        if self.are_same(&[reader.root], &[writer.root])?
            && self.are_same(&reader.rival_anchors, &writer.rival_anchors)?
        {
            return Ok(());
        }
        self.cannot_judge("$dynamicRef")
    }

    fn trial(&mut self, check: impl FnOnce(&mut Self) -> Outcome) -> Result<bool, Stop> {
        let (mark, was_trial) = (self.trail.len(), mem::replace(&mut self.is_trial, true));
        let outcome = check(self);
        self.is_trial = was_trial;
        if let Err(Stop::Refused) = outcome {
            for claim in self.trail.drain(mark..) {
                self.assumed.remove(&claim);
            }
            return Ok(false);
        }
        outcome.map(|()| true)
    }

    /// Proves that the reader schema accepts the writer schema's values, by decomposing the writer. It suffices that
    /// the reader accepts what the writer's own keywords allow, or one of the writer's `allOf` parts, or all of its
    /// `oneOf` or `anyOf` alternatives.
    fn split_writer(&mut self, claim @ (reader_id, writer_id, types): Claim) -> Outcome {
        let (reader, writer) = self.nodes(reader_id, writer_id);
        self.spend(PAIR_STEPS + reader.weight + writer.weight)?;
        let refused = types & !reader.accepted_types(writer);
        if let Some((name, _)) = TYPE_NAMES.iter().find(|it| it.1 & refused != 0) {
            let rule = if types & reader.types == 0 { "TYPE_CHANGED" } else { "TYPE_NARROWED" };
            return self.refuse(
                rule,
                format_args!("the writer allows the type {name} and the reader does not"),
            );
        }
        let referent = |node: &Node| match node.schemas("allOf") {
            &[part] if node.keywords.len() == 1 => Some(part),
            _ => None,
        };
        let referents = (referent(reader), referent(writer));
        if referents != (None, None) {
            return self.read(
                referents.0.unwrap_or(reader_id),
                referents.1.unwrap_or(writer_id),
                types,
            );
        }
        if writer.has("anyOf")
            && !writer.has("oneOf")
            && self.share_a_type(reader.schemas("oneOf"))?
        {
            let description = "the writer allows a value that matches several alternatives";
            return self.at("oneOf", |it| it.refuse("COMBINED_TYPE_CHANGED", description));
        }
        let (parts, alternatives) = (writer.schemas("allOf"), writer.alternatives());
        if parts.is_empty() && alternatives.is_empty() {
            return self.split_reader(claim);
        }
        if self.trial(|it| it.split_reader(claim))? {
            return Ok(());
        }
        for &part in parts {
            if self.reads(reader_id, part, types)? {
                return Ok(());
            }
        }
        let read_each =
            |it: &mut Self| alternatives.iter().try_for_each(|&one| it.read(reader_id, one, types));
        if !alternatives.is_empty() && self.trial(read_each)? {
            return Ok(());
        }
        self.split_reader(claim)
    }

    fn split_reader(&mut self, (reader_id, writer_id, types): Claim) -> Outcome {
        let (reader, writer) = self.nodes(reader_id, writer_id);
        self.constraints(reader, writer, types)?;
        if types & OBJECT != 0 {
            self.properties(reader, writer)?;
            self.dependencies(reader, writer_id)?;
        }
        if types & ARRAY != 0 {
            self.items(reader, writer)?;
        }
        for (index, &part) in reader.schemas("allOf").iter().enumerate() {
            let twin = writer.schemas("allOf").get(index).copied().unwrap_or(writer_id);
            if !self.reads(part, twin, types)? && !self.reads(part, writer_id, types)? {
                self.read(part, twin, types)?;
            }
        }
        for name in ["anyOf", "oneOf"] {
            if !reader.has(name) || self.is_same_keyword(name, reader, writer)? {
                continue;
            }
            let whole = [writer_id];
            let written =
                if writer.alternatives().is_empty() { &whole } else { writer.alternatives() };
            self.at(name, |it| it.union(reader.schemas(name), written, types))?;
        }
        Ok(())
    }

    fn union(&mut self, readers: &[Id], writers: &[Id], types: Types) -> Outcome {
        // Alternatives mostly keep their order, so each search starts at the last match.
        let mut start = 0;
        for (position, &writer) in writers.iter().enumerate() {
            self.spend(1)?;
            let mut unread = types & self.writer[writer].types;
            let mut order = (start..readers.len()).chain(0..start);
            while unread != 0
                && let Some(index) = order.next()
            {
                let shared =
                    unread & self.reader[readers[index]].accepted_types(&self.writer[writer]);
                if self.reads(readers[index], writer, shared)? && shared != 0 {
                    unread &= !shared;
                    start = index;
                }
            }
            if unread != 0 {
                self.refuse(
                    "SUM_TYPE_NARROWED",
                    format_args!(
                        "no alternative of the reader covers the writer's alternative {position}"
                    ),
                )?;
                if readers.len() == writers.len() {
                    self.at(position.to_string(), |it| it.read(readers[position], writer, unread))?;
                }
            }
        }
        Ok(())
    }

    fn share_a_type(&mut self, readers: &[Id]) -> Result<bool, Stop> {
        self.spend(readers.len())?;
        let mut types = readers.iter().map(|&it| self.reader[it].types);
        Ok(types.try_fold(0, |seen, it| (seen & it == 0).then_some(seen | it)).is_none())
    }
}
