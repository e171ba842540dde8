//! The keywords of each JSON Schema draft, and the form that their values must have.

use std::slice;

use super::compile::{Compiler, Scope};
use super::graph::{
    ALL, ARRAY, BOOLEAN, FRACTION, INTEGER, Id, NULL, Node, OBJECT, STRING, TYPE_NAMES, Types,
    Value,
};
use super::text::{Json, Member, Style};
use crate::language::common::Invalid;

/// A set of JSON Schema drafts, as bits. Clients disagree about the draft of a schema that declares
/// none, so such a schema gets the keywords of all drafts.
pub(super) type Drafts = u8;
pub(super) const DRAFT_4: Drafts = 0b00001;
pub(super) const EVERY: Drafts = 0b11111;
pub(super) const SINCE_2019: Drafts = 0b11000;
const SINCE_6: Drafts = 0b11110;
const SINCE_7: Drafts = 0b11100;
const DRAFT_2019: Drafts = 0b01000;
const DRAFT_2020: Drafts = 0b10000;

pub(super) fn declared_draft(schema: &Json) -> Option<Drafts> {
    let (_, path) = schema.text_of("$schema")?.split_once("://json-schema.org/")?;
    let names = ["draft-04", "draft-06", "draft-07", "draft/2019-09", "draft/2020-12"];
    names.iter().position(|it| path.starts_with(it)).map(|index| 1 << index)
}

#[derive(Clone, Copy, PartialEq)]
enum Form {
    Note,
    Reference,
    Pattern,
    Flag,
    Type,
    Const,
    Enum,
    Number,
    Exclusive,
    Positive,
    Count,
    Names,
    Schema,
    Schemas,
    Items,
    Map,
    Definitions,
    NamesMap,
    Dependencies,
}

const KEYWORDS: &[(Form, Drafts, &[&str])] = &[
    (Form::Type, EVERY, &["type"]),
    (Form::Note, EVERY, &["$schema", "title", "description", "format"]),
    (Form::Note, SINCE_6, &["$id"]),
    (Form::Note, SINCE_2019, &["$anchor", "$dynamicAnchor"]),
    (Form::Reference, EVERY, &["$ref"]),
    (Form::Reference, DRAFT_2019, &["$recursiveRef"]),
    (Form::Reference, DRAFT_2020, &["$dynamicRef"]),
    (Form::Definitions, EVERY, &["definitions", "$defs"]),
    (Form::Const, SINCE_6, &["const"]),
    (Form::Enum, EVERY, &["enum"]),
    (Form::Number, EVERY, &["minimum", "maximum"]),
    (Form::Exclusive, EVERY, &["exclusiveMinimum", "exclusiveMaximum"]),
    (Form::Positive, EVERY, &["multipleOf"]),
    (Form::Count, EVERY, &["minLength", "maxLength"]),
    (Form::Pattern, EVERY, &["pattern"]),
    (Form::Items, EVERY, &["items"]),
    (Form::Schemas, DRAFT_2020, &["prefixItems"]),
    (Form::Schema, !DRAFT_2020, &["additionalItems"]),
    (Form::Count, EVERY, &["minItems", "maxItems"]),
    (Form::Flag, EVERY, &["uniqueItems"]),
    (Form::Schema, SINCE_6, &["contains", "propertyNames"]),
    (Form::Count, SINCE_2019, &["minContains", "maxContains"]),
    (Form::Map, EVERY, &["properties", "patternProperties"]),
    (Form::Schema, EVERY, &["additionalProperties", "not"]),
    (Form::Names, EVERY, &["required"]),
    (Form::Count, EVERY, &["minProperties", "maxProperties"]),
    (Form::Dependencies, !SINCE_2019, &["dependencies"]),
    (Form::NamesMap, SINCE_2019, &["dependentRequired"]),
    (Form::Map, SINCE_2019, &["dependentSchemas"]),
    (Form::Schemas, EVERY, &["allOf", "anyOf", "oneOf"]),
    (Form::Schema, SINCE_7, &["if", "then", "else"]),
    (Form::Schema, SINCE_2019, &["unevaluatedItems", "unevaluatedProperties"]),
];

impl Form {
    fn of(key: &str, drafts: Drafts) -> Option<(&'static str, Self)> {
        let mut rows = KEYWORDS.iter().filter(|row| row.1 & drafts != 0);
        rows.find_map(|(form, _, names)| Some((*names.iter().find(|it| **it == key)?, *form)))
    }

    fn demand(self) -> &'static str {
        match self {
            Self::Note | Self::Reference | Self::Pattern => "a string",
            Self::Flag => "true or false",
            Self::Type => "one or more of null, boolean, integer, number, string, array and object",
            Self::Const => "a value",
            Self::Enum => "an array",
            Self::Number => "a number",
            Self::Exclusive => "a number, or in draft 4 true or false",
            Self::Positive => "a number above 0",
            Self::Count => "an integer of at least 0",
            Self::Names => "an array of property names",
            Self::Schema | Self::Items => "a schema",
            Self::Schemas => "an array of at least one schema",
            Self::Map | Self::Definitions | Self::NamesMap | Self::Dependencies => "an object",
        }
    }
}

impl<'a> Compiler<'a> {
    pub(super) fn keywords(
        &mut self,
        id: Id,
        members: &'a [Member],
        scope: Scope,
    ) -> Result<Node, Invalid> {
        let mut node = Node::of(ALL);
        let mut refers = false;
        for Member { key, value, .. } in members {
            let Some((name, form)) = Form::of(key, scope.drafts) else { continue };
            self.path.push(name.into());
            match (form, value) {
                (Form::Note, Json::Text(_)) | (Form::Flag | Form::Exclusive, Json::Bool(false)) => {
                }
                (Form::Reference, Json::Text(target)) => {
                    refers = true;
                    self.links.push((id, target, scope));
                }
                (Form::Type, _) => {
                    node.types &= types(value).ok_or_else(|| self.must_be(form.demand()))?
                }
                (Form::Definitions, _) => drop(self.value(form, value, scope)?),
                (Form::Items, Json::Array(_)) if scope.drafts != DRAFT_2020 => {
                    node.keywords.push((TUPLE, self.value(form, value, scope)?));
                }
                (Form::Items, _) => {
                    node.keywords.push((name, self.value(Form::Schema, value, scope)?))
                }
                _ => node.keywords.push((name, self.value(form, value, scope)?)),
            }
            self.path.pop();
        }
        // Up to draft 7, a `$ref` hides the keywords beside it.
        if refers && scope.drafts & SINCE_2019 == 0 {
            return Ok(Node::of(ALL));
        }
        simplify(&mut node, refers);
        Ok(node)
    }

    fn value(&mut self, form: Form, json: &'a Json, scope: Scope) -> Result<Value, Invalid> {
        let number = json.number();
        let value = match (form, json) {
            (Form::Pattern, Json::Text(text)) => Some(Value::Text(text.clone())),
            (Form::Flag, Json::Bool(_)) => Some(Value::True),
            (Form::Exclusive, Json::Bool(_)) => {
                (scope.drafts & DRAFT_4 != 0).then_some(Value::True)
            }
            (Form::Number | Form::Exclusive, _) => number.map(Value::Number),
            (Form::Positive, _) => number.filter(|it| 0 < it.sign).map(Value::Number),
            (Form::Count, _) => {
                number.filter(|it| 0 <= it.sign && it.is_integer()).map(Value::Number)
            }
            (Form::Const, _) => Some(Value::Literals(vec![literal(json)])),
            (Form::Enum, Json::Array(items)) => {
                Some(Value::Literals(sorted(items.iter().map(literal).collect())))
            }
            (Form::Names, Json::Array(items)) => {
                let names = items.iter().map(|it| it.text().map(str::to_owned));
                names.collect::<Option<_>>().map(sorted).map(Value::Names)
            }
            (Form::Schema, _) => Some(Value::Schemas(vec![self.schema(json, scope)?])),
            (Form::Schemas, Json::Array(items)) if items.is_empty() => None,
            (Form::Schemas | Form::Items, Json::Array(items)) => Some(self.list(items, scope)?),
            (
                Form::Map | Form::Definitions | Form::NamesMap | Form::Dependencies,
                Json::Object(members),
            ) => Some(self.map(form, members, scope)?),
            _ => None,
        };
        let value = value.ok_or_else(|| self.must_be(form.demand()))?;
        self.spend(value.weight())?;
        Ok(value)
    }

    fn list(&mut self, items: &'a [Json], scope: Scope) -> Result<Value, Invalid> {
        let mut ids = Vec::with_capacity(items.len());
        for (index, item) in items.iter().enumerate() {
            self.path.push(index.to_string().into());
            ids.push(self.schema(item, scope)?);
            self.path.pop();
        }
        Ok(Value::Schemas(ids))
    }

    fn map(&mut self, form: Form, members: &'a [Member], scope: Scope) -> Result<Value, Invalid> {
        let mut ids = Vec::with_capacity(members.len());
        for Member { key, value, .. } in members {
            self.path.push(key.into());
            ids.push(match (form, value) {
                (Form::NamesMap, _) | (Form::Dependencies, Json::Array(_)) => {
                    let names = self.value(Form::Names, value, scope)?;
                    self.add(Node {
                        weight: names.weight(),
                        keywords: vec![("required", names)],
                        ..Node::of(ALL)
                    })?
                }
                _ => self.schema(value, scope)?,
            });
            self.path.pop();
        }
        Ok(Value::Map(members.iter().map(|it| it.key.clone()).collect(), ids))
    }
}

/// A temporary keyword for `items` with an array value. [`simplify`] renames it to `prefixItems`.
const TUPLE: &str = "tuple";

/// Normalizes a node's keywords, so that equivalent constraints from different drafts have one
/// spelling. `refers` tells whether the node has a `$ref`.
fn simplify(node: &mut Node, refers: bool) {
    fn rename(node: &mut Node, from: &str, to: &'static str) {
        node.keywords.retain(|it| it.0 != to);
        node.keywords.iter_mut().filter(|it| it.0 == from).for_each(|it| it.0 = to);
    }
    for (bound, exclusive) in [("minimum", "exclusiveMinimum"), ("maximum", "exclusiveMaximum")] {
        if node.get(exclusive) == Some(&Value::True) {
            rename(node, bound, exclusive);
        }
    }
    if node.has(TUPLE) {
        rename(node, TUPLE, "prefixItems");
        rename(node, "additionalItems", "items");
    }
    node.keywords.retain(|it| it.0 != "additionalItems");
    if !refers && node.applied_in_place().next().is_none() && !node.has("contains") {
        for (from, to) in
            [("unevaluatedProperties", "additionalProperties"), ("unevaluatedItems", "items")]
        {
            if !node.has(to) {
                rename(node, from, to);
            }
        }
    }
    node.keywords.shrink_to_fit();
    for (_, value) in &node.keywords {
        node.weight += value.weight();
        if let Value::Literals(literals) = value {
            node.types &= literals.iter().fold(0, |types, it| types | it.1);
        }
    }
}

fn types(json: &Json) -> Option<Types> {
    let names = match json {
        Json::Array(names) if !names.is_empty() => names,
        _ => slice::from_ref(json),
    };
    names.iter().try_fold(0, |types, name| {
        Some(types | TYPE_NAMES.iter().find(|it| Some(it.0) == name.text())?.1)
    })
}

fn literal(json: &Json) -> (String, Types) {
    let kind = match json {
        Json::Null => NULL,
        Json::Bool(_) => BOOLEAN,
        Json::Number(_) if json.number().is_some_and(|it| it.is_integer()) => INTEGER,
        Json::Number(_) => FRACTION,
        Json::Text(_) => STRING,
        Json::Array(_) => ARRAY,
        Json::Object(_) => OBJECT,
    };
    (json.print(Style::Value), kind)
}

fn sorted<T: Ord>(mut items: Vec<T>) -> Vec<T> {
    items.sort_unstable();
    items.dedup();
    items
}
