//! Decides whether two JSON subschemas impose the same constraints, following all their references.
//!
//! Each pair of nodes is visited once and without recursion, so unchanged parts of a schema are
//! recognised at any depth.

use std::collections::BTreeSet;
use std::iter::zip;

use super::compare::{Comparison, PAIR_STEPS, Stop};
use super::graph::{Id, Node, Value};

impl Comparison<'_> {
    pub(super) fn is_same_keyword(
        &mut self,
        name: &str,
        reader: &Node,
        writer: &Node,
    ) -> Result<bool, Stop> {
        Ok(is_alike(reader.get(name), writer.get(name))
            && self.are_same(reader.schemas(name), writer.schemas(name))?)
    }

    pub(super) fn are_same(&mut self, readers: &[Id], writers: &[Id]) -> Result<bool, Stop> {
        if readers.len() != writers.len() {
            return Ok(false);
        }
        self.spend(readers.len())?;
        let mut pending = Vec::from_iter(pairs(readers, writers));
        let (mut different, mut edges) = (Vec::new(), BTreeSet::new());
        while let Some(pair) = pending.pop() {
            if let Some(is_same) = self.same.get(&pair) {
                different.extend((!is_same).then_some(pair));
                continue;
            }
            self.same.insert(pair, true);
            let (reader, writer) = self.nodes(pair.0, pair.1);
            self.spend(PAIR_STEPS + reader.weight)?;
            if reader.types != writer.types
                || reader.keywords.len() != writer.keywords.len()
                || !reader.keywords.iter().all(|(name, it)| is_alike(Some(it), writer.get(name)))
            {
                different.push(pair);
                continue;
            }
            for (name, value) in &reader.keywords {
                for child in pairs(value.schemas(), writer.schemas(name)) {
                    self.spend(2)?;
                    edges.insert((child, pair));
                    pending.push(child);
                }
            }
        }
        while let Some(pair) = different.pop() {
            self.same.insert(pair, false);
            let to_parents = (pair, (0, 0))..=(pair, (Id::MAX, Id::MAX));
            different.extend(edges.extract_if(to_parents, |_| true).map(|(_, parent)| parent));
        }
        Ok(pairs(readers, writers).all(|pair| self.same.get(&pair) == Some(&true)))
    }
}

fn pairs(readers: &[Id], writers: &[Id]) -> impl Iterator<Item = (Id, Id)> {
    zip(readers.iter().copied(), writers.iter().copied())
}

/// Returns true if two keyword values are equal, ignoring the contents of their subschemas.
fn is_alike(reader: Option<&Value>, writer: Option<&Value>) -> bool {
    match (reader, writer) {
        (Some(Value::Schemas(a)), Some(Value::Schemas(b))) => a.len() == b.len(),
        (Some(Value::Map(a, _)), Some(Value::Map(b, _))) => a == b,
        _ => reader == writer,
    }
}
