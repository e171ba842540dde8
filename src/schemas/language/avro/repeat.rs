//! Decides whether a second definition of a named Avro type repeats the first.

use std::collections::BTreeSet;

use super::json;
use super::model::{Field, Model, Properties, Shape, Type, TypeId};

/// Returns true if `again` defines the same type as `first`. As in Java, docs, aliases and the order of properties may
/// differ.
pub(super) fn is_same(model: &Model, first: &Type, again: &Type) -> bool {
    let are_same = |a: &TypeId, b: &TypeId| {
        let (first, again) = (&model[*a], &model[*b]);
        a == b || first.named.is_none() && again.named.is_none() && is_same(model, first, again)
    };
    let is_same_field = |(a, b): (&Field, &Field)| {
        (&a.name, a.order) == (&b.name, b.order)
            && a.default.as_deref().map(json::sorted) == b.default.as_deref().map(json::sorted)
            && sorted(&a.properties) == sorted(&b.properties)
            && are_same(&a.type_id, &b.type_id)
    };
    let has_same_shape = match (&first.shape, &again.shape) {
        (Shape::Record { fields: a, .. }, Shape::Record { fields: b, .. }) => {
            a.len() == b.len() && a.iter().zip(b).all(is_same_field)
        }
        (Shape::Array(a), Shape::Array(b)) | (Shape::Map(a), Shape::Map(b)) => are_same(a, b),
        (Shape::Union(a), Shape::Union(b)) => {
            a.len() == b.len() && a.iter().zip(b).all(|(a, b)| are_same(a, b))
        }
        (a, b) => a == b,
    };
    has_same_shape && sorted(&first.properties) == sorted(&again.properties)
}

/// Returns true if Java accepts `again` as a redefinition of `first` within one text. It compares the two before it has
/// read the second's fields and properties, so only an identical enum or fixed type passes, and only if `first` has no
/// properties.
pub(super) fn is_harmless(first: &Type, again: &Shape) -> bool {
    let is_same = match (&first.shape, again) {
        (Shape::Enum { symbols, .. }, Shape::Enum { symbols: again, .. }) => symbols == again,
        (Shape::Fixed(size), Shape::Fixed(again)) => size == again,
        _ => false,
    };
    is_same && first.properties.is_empty()
}

fn sorted(properties: &Properties) -> BTreeSet<(&String, String)> {
    properties.iter().map(|(key, value)| (key, json::sorted(value))).collect()
}
