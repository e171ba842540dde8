//! The constraints of a JSON schema, as a graph of subschemas. Most annotations are dropped, and
//! keywords are translated to those of draft 2020-12.

use super::decimal::Decimal;
use crate::language::common::Invalid;

/// An index into [`Graph::nodes`].
pub(super) type Id = usize;
/// The node ids of the schemas `true` and `false`, which every graph contains.
pub(super) const ANYTHING: Id = 0;
pub(super) const NOTHING: Id = 1;

/// A set of JSON types, as bits.
pub(super) type Types = u8;
pub(super) const NULL: Types = 1;
pub(super) const BOOLEAN: Types = 2;
pub(super) const INTEGER: Types = 4;
pub(super) const FRACTION: Types = 8;
pub(super) const STRING: Types = 16;
pub(super) const ARRAY: Types = 32;
pub(super) const OBJECT: Types = 64;
pub(super) const NUMBER: Types = INTEGER | FRACTION;
pub(super) const ALL: Types = 127;
pub(super) const TYPE_NAMES: [(&str, Types); 7] = [
    ("null", NULL),
    ("boolean", BOOLEAN),
    ("integer", INTEGER),
    ("number", NUMBER),
    ("string", STRING),
    ("array", ARRAY),
    ("object", OBJECT),
];

pub(super) const DEPENDENCIES: [&str; 3] =
    ["dependencies", "dependentRequired", "dependentSchemas"];

#[derive(Debug)]
pub(super) struct Graph {
    pub nodes: Vec<Node>,
    pub root: Id,
    /// The nodes whose dynamic anchors share a name. Which of them a `$dynamicRef` resolves to
    /// depends on the evaluation path.
    pub rival_anchors: Vec<Id>,
}

#[derive(Debug)]
pub(super) struct Node {
    pub types: Types,
    /// The subschema's keywords with their values. A `$ref` is stored as an additional entry of
    /// `allOf`.
    pub keywords: Vec<(&'static str, Value)>,
    /// The cost, in comparison steps, of visiting the names and values of this node's keywords.
    pub weight: usize,
    pub has_default: bool,
    /// The types whose values are all Kafka Connect bytes, marked by `"connect.type": "bytes"`. Connect writes a decimal
    /// as a string or as a number, and reads both.
    pub connect_bytes: Types,
}

/// The value of a keyword. The entries of `Names`, `Literals` and `Map` are sorted.
#[derive(Debug, PartialEq)]
pub(super) enum Value {
    True,
    Number(Decimal),
    Text(String),
    Names(Vec<String>),
    Literals(Vec<(String, Types)>),
    Schemas(Vec<Id>),
    Map(Vec<String>, Vec<Id>),
}

impl Graph {
    /// Narrows each node's types to those that its `allOf`, `anyOf` and `oneOf` subschemas allow.
    /// Rejects a schema that applies itself recursively to the same value: validation would not
    /// terminate, and a comparison could prove anything.
    pub(super) fn settle(&mut self) -> Result<(), Invalid> {
        let mut parents = vec![Vec::new(); self.nodes.len()];
        let mut waiting = vec![0_usize; self.nodes.len()];
        for (id, node) in self.nodes.iter().enumerate() {
            for part in node.applied_in_place() {
                parents[part].push(id);
                waiting[id] += 1;
            }
        }
        let mut ready = Vec::from_iter((0..waiting.len()).filter(|&id| waiting[id] == 0));
        while let Some(id) = ready.pop() {
            let node = &self.nodes[id];
            let types = |name| node.schemas(name).iter().map(|&it| self.nodes[it].types);
            let unions = ["anyOf", "oneOf"].map(|it| types(it).reduce(|a, b| a | b).unwrap_or(ALL));
            let allowed = types("allOf").chain(unions).fold(node.types, |a, b| a & b);
            self.nodes[id].connect_bytes = self.connect_bytes(node) & allowed;
            self.nodes[id].types = allowed;
            for &parent in &parents[id] {
                waiting[parent] -= 1;
                ready.extend((waiting[parent] == 0).then_some(parent));
            }
        }
        if waiting.iter().any(|&count| 0 < count) {
            return Err(Invalid::new(
                "a $ref leads back to itself without entering a property or an item",
            ));
        }
        Ok(())
    }

    /// The types that `node` marks as Connect bytes: itself, by one `allOf` part, or by all the alternatives that allow
    /// them.
    fn connect_bytes(&self, node: &Node) -> Types {
        let parts = node.schemas("allOf").iter().map(|&it| self.nodes[it].connect_bytes);
        let alternatives = node.alternatives().iter().map(|&it| &self.nodes[it]);
        let (marked, unmarked) = alternatives.fold((0, 0), |(marked, unmarked), it| {
            (marked | it.connect_bytes, unmarked | (it.types & !it.connect_bytes))
        });
        parts.fold(node.connect_bytes | (marked & !unmarked), |a, b| a | b)
    }
}

impl Node {
    pub(super) fn of(types: Types) -> Self {
        Self { types, keywords: Vec::new(), weight: 0, has_default: false, connect_bytes: 0 }
    }

    /// The types that this reader can accept from `writer`.
    pub(super) fn accepted_types(&self, writer: &Self) -> Types {
        let is_recoded = self.connect_bytes != 0 && self.connect_bytes & writer.connect_bytes == 0;
        self.types | if is_recoded { writer.connect_bytes } else { 0 }
    }

    pub(super) fn get(&self, name: &str) -> Option<&Value> {
        self.keywords.iter().find(|it| it.0 == name).map(|it| &it.1)
    }

    pub(super) fn has(&self, name: &str) -> bool {
        self.get(name).is_some()
    }

    pub(super) fn number(&self, name: &str) -> Option<&Decimal> {
        let Value::Number(number) = self.get(name)? else { return None };
        Some(number)
    }

    pub(super) fn names(&self, name: &str) -> &[String] {
        match self.get(name) {
            Some(Value::Names(names) | Value::Map(names, _)) => names,
            _ => &[],
        }
    }

    pub(super) fn schemas(&self, name: &str) -> &[Id] {
        self.get(name).map_or(&[], Value::schemas)
    }

    pub(super) fn schema(&self, name: &str) -> Id {
        self.schemas(name).first().copied().unwrap_or(ANYTHING)
    }

    pub(super) fn entries(&self, name: &str) -> impl Iterator<Item = (&str, Id)> {
        self.names(name).iter().map(String::as_str).zip(self.schemas(name).iter().copied())
    }

    pub(super) fn entry(&self, name: &str, key: &str) -> Option<Id> {
        let index = self.names(name).binary_search_by_key(&key, String::as_str).ok()?;
        self.schemas(name).get(index).copied()
    }

    /// The subschemas of `oneOf`, or else of `anyOf`. Unless the list is empty, every valid value
    /// matches one of them.
    pub(super) fn alternatives(&self) -> &[Id] {
        self.get("oneOf").or_else(|| self.get("anyOf")).map_or(&[], Value::schemas)
    }

    /// The subschemas that apply to the value itself rather than to a part of it.
    pub(super) fn applied_in_place(&self) -> impl Iterator<Item = Id> {
        let names = ["allOf", "anyOf", "oneOf", "not", "if", "then", "else"];
        names.into_iter().chain(DEPENDENCIES).flat_map(|name| self.schemas(name)).copied()
    }

    pub(super) fn add_part(&mut self, part: Id) {
        match self.keywords.iter_mut().find(|it| it.0 == "allOf") {
            Some((_, Value::Schemas(parts))) => parts.push(part),
            _ => {
                self.keywords.reserve_exact(1);
                self.keywords.push(("allOf", Value::Schemas(vec![part])));
            }
        }
    }
}

impl Value {
    pub(super) fn schemas(&self) -> &[Id] {
        match self {
            Self::Schemas(ids) | Self::Map(_, ids) => ids,
            _ => &[],
        }
    }

    pub(super) fn weight(&self) -> usize {
        let weigh = |size: usize| 1 + size / 32;
        match self {
            Self::True | Self::Schemas(_) => 1,
            Self::Number(number) => weigh(number.digit_count()),
            Self::Text(text) => weigh(text.len()),
            Self::Names(names) | Self::Map(names, _) => {
                names.iter().map(|it| weigh(it.len())).sum()
            }
            Self::Literals(literals) => literals.iter().map(|it| weigh(it.0.len())).sum(),
        }
    }
}
