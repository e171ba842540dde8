//! The types of a schema and of its references, in one table, so that they can be recursive.

use std::collections::HashMap;
use std::ops::Index;

pub(super) type TypeId = usize;
/// The keys that resolution ignores, `logicalType` too, with their values as JSON.
pub(super) type Properties = Box<[(String, String)]>;

#[derive(Debug, Default, PartialEq)]
pub(super) struct Model {
    pub types: Vec<Type>,
    pub by_name: HashMap<String, TypeId>,
    /// The types before it come from references.
    pub first_own: TypeId,
    pub root: TypeId,
}

impl Index<TypeId> for Model {
    type Output = Type;

    fn index(&self, id: TypeId) -> &Type {
        &self.types[id]
    }
}

#[derive(Debug, Default, PartialEq)]
pub(super) struct Type {
    pub shape: Shape,
    pub named: Option<Box<Named>>,
    pub properties: Properties,
}

#[derive(Debug, Default, PartialEq)]
pub(super) struct Named {
    /// With its namespace, like the aliases.
    pub name: String,
    pub aliases: Vec<String>,
    pub doc: Option<String>,
}

#[derive(Debug, Default, PartialEq)]
pub(super) enum Shape {
    /// While parsing, a name whose definition has not come yet.
    #[default]
    Undefined,
    Primitive(&'static str),
    Record {
        fields: Box<[Field]>,
        is_error: bool,
    },
    Enum {
        symbols: Vec<String>,
        default: Option<String>,
    },
    Fixed(u32),
    Array(TypeId),
    Map(TypeId),
    Union(Vec<TypeId>),
}

#[derive(Debug, PartialEq)]
pub(super) struct Field {
    pub name: String,
    pub type_id: TypeId,
    pub doc: Option<String>,
    /// As JSON.
    pub default: Option<String>,
    /// Unless it is ascending.
    pub order: Option<&'static str>,
    pub aliases: Vec<String>,
    pub properties: Properties,
}

impl Type {
    pub(super) fn keyword(&self) -> &'static str {
        match self.shape {
            Shape::Undefined => "undefined",
            Shape::Primitive(keyword) => keyword,
            Shape::Record { is_error: true, .. } => "error",
            Shape::Record { .. } => "record",
            Shape::Enum { .. } => "enum",
            Shape::Fixed(_) => "fixed",
            Shape::Array(_) => "array",
            Shape::Map(_) => "map",
            Shape::Union(_) => "union",
        }
    }

    /// The full name, or else the keyword.
    pub(super) fn name(&self) -> &str {
        self.named.as_ref().map_or(self.keyword(), |it| &it.name)
    }

    pub(super) fn aliases(&self) -> &[String] {
        self.named.as_ref().map_or(&[], |it| &it.aliases)
    }
}
