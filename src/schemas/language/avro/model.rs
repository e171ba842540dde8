//! A parsed Avro schema. Its types and those of its references are in one table and refer to each
//! other by index, which allows recursive types.

use std::collections::HashMap;
use std::ops::Index;

pub(super) type TypeId = usize;
/// The JSON attributes that schema resolution ignores, including `logicalType`: each key with its
/// value as JSON text.
pub(super) type Properties = Box<[(String, String)]>;

#[derive(Debug, Default, PartialEq)]
pub(super) struct Model {
    pub types: Vec<Type>,
    pub by_name: HashMap<String, TypeId>,
    /// The first type that the schema itself defines. Types with lower ids come from referenced
    /// schemas.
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
    /// The full name, including the namespace. The aliases are full names too.
    pub name: String,
    pub aliases: Vec<String>,
    pub doc: Option<String>,
}

#[derive(Debug, Default, PartialEq)]
pub(super) enum Shape {
    /// A placeholder during parsing, for a name that is used before it is defined.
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
    /// The field's default value, as JSON text.
    pub default: Option<String>,
    /// The field's sort order. `None` for the default, `ascending`.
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

    /// The full name of a named type, or the keyword (such as `array`) of any other type.
    pub(super) fn name(&self) -> &str {
        self.named.as_ref().map_or(self.keyword(), |it| &it.name)
    }

    pub(super) fn aliases(&self) -> &[String] {
        self.named.as_ref().map_or(&[], |it| &it.aliases)
    }
}
