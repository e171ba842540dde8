//! Compares the bounds and enumerations of two JSON schemas, and the keywords (such as `not`) that
//! a reader may only keep unchanged or drop.

use std::cmp::Ordering::{self, Equal, Greater, Less};

use super::compare::{Comparison, Outcome, Stop};
use super::decimal::Decimal;
use super::graph::{ALL, ANYTHING, ARRAY, FRACTION, NUMBER, Node, OBJECT, STRING, Types, Value};
use crate::language::common::Policy;

/// The keywords that limit a value. Each entry has the keyword, the types it applies to, and the
/// rule names reported when the reader adds it and when the reader tightens it.
#[rustfmt::skip]
const LIMITS: [(&str, Types, &str, &str); 13] = [
    ("minimum", NUMBER, "MINIMUM_ADDED", "MINIMUM_INCREASED"),
    ("maximum", NUMBER, "MAXIMUM_ADDED", "MAXIMUM_DECREASED"),
    ("exclusiveMinimum", NUMBER, "EXCLUSIVE_MINIMUM_ADDED", "EXCLUSIVE_MINIMUM_INCREASED"),
    ("exclusiveMaximum", NUMBER, "EXCLUSIVE_MAXIMUM_ADDED", "EXCLUSIVE_MAXIMUM_DECREASED"),
    ("multipleOf", NUMBER, "MULTIPLE_OF_ADDED", "MULTIPLE_OF_CHANGED"),
    ("minLength", STRING, "MIN_LENGTH_ADDED", "MIN_LENGTH_INCREASED"),
    ("maxLength", STRING, "MAX_LENGTH_ADDED", "MAX_LENGTH_DECREASED"),
    ("pattern", STRING, "PATTERN_ADDED", "PATTERN_CHANGED"),
    ("minItems", ARRAY, "MIN_ITEMS_ADDED", "MIN_ITEMS_INCREASED"),
    ("maxItems", ARRAY, "MAX_ITEMS_ADDED", "MAX_ITEMS_DECREASED"),
    ("uniqueItems", ARRAY, "UNIQUE_ITEMS_ADDED", "UNIQUE_ITEMS_ADDED"),
    ("minProperties", OBJECT, "MIN_PROPERTIES_ADDED", "MIN_PROPERTIES_INCREASED"),
    ("maxProperties", OBJECT, "MAX_PROPERTIES_ADDED", "MAX_PROPERTIES_DECREASED"),
];

/// Groups of keywords, with the types they apply to. If the reader has the first keyword of a
/// group, the whole group must be the same in the reader and the writer.
const FIXED: [(Types, &[&str]); 3] = [
    (ALL, &["not"]),
    (ALL, &["if", "then", "else"]),
    (ARRAY, &["contains", "minContains", "maxContains"]),
];

impl Comparison<'_> {
    pub(super) fn constraints(&mut self, reader: &Node, writer: &Node, types: Types) -> Outcome {
        for (name, limited, added, tightened) in LIMITS {
            if types & limited != 0
                && reader.get(name).is_some_and(|it| !satisfies_limit(writer, types, name, it))
            {
                let rule = if writer.has(name) { tightened } else { added };
                let description =
                    format_args!("the reader's {name} may refuse values of the writer");
                self.at(name, |it| it.refuse(rule, description))?;
            }
        }
        for name in ["const", "enum"] {
            if let Some(Value::Literals(known)) = reader.get(name) {
                self.at(name, |it| it.literals(known, writer, types))?;
            }
        }
        for (limited, names) in FIXED {
            for name in names.iter().filter(|_| types & limited != 0 && reader.has(names[0])) {
                if !self.is_same_keyword(name, reader, writer)? {
                    self.cannot_judge(name)?;
                }
            }
        }
        // These depend on all keywords beside and below them, some of which have changed.
        for (name, limited) in [("unevaluatedProperties", OBJECT), ("unevaluatedItems", ARRAY)] {
            if types & limited != 0 && self.is_limit(name, reader)? {
                match (self.policy, limited) {
                    (Policy::Lenient, OBJECT) => {
                        self.at(name, |it| it.other_properties(name, reader, writer))?;
                    }
                    _ => self.cannot_judge(name)?,
                }
            }
        }
        Ok(())
    }

    pub(super) fn cannot_judge(&mut self, name: &'static str) -> Outcome {
        let description = format_args!("a change that affects '{name}' cannot be judged");
        self.at(name, |it| it.refuse("KEYWORD_CHANGED", description))
    }

    fn is_limit(&mut self, name: &str, reader: &Node) -> Result<bool, Stop> {
        Ok(reader.has(name) && !self.reads(reader.schema(name), ANYTHING, ALL)?)
    }

    fn literals(&mut self, known: &[(String, Types)], writer: &Node, types: Types) -> Outcome {
        let Some(Value::Literals(written)) = writer.get("const").or_else(|| writer.get("enum"))
        else {
            return self
                .refuse("ENUM_ADDED", "the reader lists its values and the writer does not");
        };
        match written.iter().find(|it| it.1 & types != 0 && known.binary_search(it).is_err()) {
            Some((value, _)) => self.refuse(
                "ENUM_ARRAY_NARROWED",
                format_args!("the reader lacks the writer's value {value}"),
            ),
            None => Ok(()),
        }
    }
}

/// Returns true if every value that the writer schema allows satisfies the reader schema's keyword `name` (such as
/// `minimum`), whose value is `limit`.
fn satisfies_limit(writer: &Node, types: Types, name: &str, limit: &Value) -> bool {
    let Value::Number(limit) = limit else { return writer.get(name) == Some(limit) };
    let is = |name, orders: &[Ordering]| {
        writer.number(name).is_some_and(|it| orders.contains(&it.compare(limit)))
    };
    let (at_least, at_most) = (|name| is(name, &[Equal, Greater]), |name| is(name, &[Equal, Less]));
    match name {
        "minimum" => at_least(name) || at_least("exclusiveMinimum"),
        "maximum" => at_most(name) || at_most("exclusiveMaximum"),
        "exclusiveMinimum" => at_least(name) || is("minimum", &[Greater]),
        "exclusiveMaximum" => at_most(name) || is("maximum", &[Less]),
        "multipleOf" => {
            writer.number(name).is_some_and(|it| it.is_multiple_of(limit))
                || (types & FRACTION == 0 && Decimal::one().is_multiple_of(limit))
        }
        "minLength" | "minItems" | "minProperties" => limit.sign == 0 || at_least(name),
        _ => at_most(name),
    }
}
