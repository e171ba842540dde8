//! Prints a parsed Avro schema as JSON text. A named type is defined where it is first used.

use super::json::{self, Quoted, separator};
use super::model::{Field, Model, Properties, Shape, Type, TypeId};
use super::name;
use crate::language::common::Invalid;

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Form {
    Canonical,
    Normalized,
}

/// Types with ids below `first_printed` appear by name only.
pub(super) fn print(model: &Model, form: Form, first_printed: TypeId) -> Result<String, Invalid> {
    let defined = (0..model.types.len()).map(|id| id < first_printed).collect();
    let mut printer = Printer { model, form, defined, out: String::new() };
    printer.schema(model.root, "", 0)?;
    Ok(printer.out)
}

struct Printer<'a> {
    model: &'a Model,
    form: Form,
    defined: Vec<bool>,
    out: String,
}

impl Printer<'_> {
    fn schema(&mut self, id: TypeId, namespace: &str, depth: usize) -> Result<(), Invalid> {
        if depth > json::DEPTH_MAX {
            return Err(json::too_deep());
        }
        let it = &self.model[id];
        if std::mem::replace(&mut self.defined[id], true) {
            return self.mention(id, namespace);
        }
        match &it.shape {
            Shape::Primitive(keyword) if it.properties.is_empty() => self.string(keyword),
            Shape::Union(branches) => {
                self.out.push('[');
                for (index, branch) in branches.iter().enumerate() {
                    self.out += separator(index);
                    self.schema(*branch, namespace, depth + 1)?;
                }
                self.out.push(']');
            }
            _ => self.object(it, namespace, depth + 1)?,
        }
        Ok(())
    }

    fn mention(&mut self, id: TypeId, namespace: &str) -> Result<(), Invalid> {
        let written = name::relative(self.model[id].name(), namespace);
        let read = name::qualify(written, namespace);
        // Avro has no spelling for a name of the null namespace once another one hides it.
        if self.model.by_name.get(&read).is_some_and(|it| *it != id && self.defined[*it]) {
            return Err(Invalid::new(format!("'{read}' hides '{written}': rename one of them")));
        }
        self.string(written);
        Ok(())
    }

    fn object(&mut self, it: &Type, outer: &str, depth: usize) -> Result<(), Invalid> {
        self.out += r#"{"type":"#;
        self.string(it.keyword());
        let (namespace, simple) = name::split(it.name());
        if let Some(named) = &it.named {
            self.text("name", Some(simple));
            self.text("namespace", (namespace != outer).then_some(namespace));
            self.text("doc", named.doc.as_deref());
        }
        match &it.shape {
            Shape::Record { fields, .. } => {
                self.key("fields").out.push('[');
                for (index, field) in fields.iter().enumerate() {
                    self.out += separator(index);
                    self.field(field, namespace, depth)?;
                }
                self.out.push(']');
            }
            Shape::Enum { symbols, default } => {
                self.key("symbols").strings(symbols);
                self.text("default", default.as_deref());
            }
            Shape::Fixed(size) => self.key("size").out += &size.to_string(),
            Shape::Array(items) => self.key("items").schema(*items, outer, depth)?,
            Shape::Map(values) => self.key("values").schema(*values, outer, depth)?,
            Shape::Primitive(_) | Shape::Union(_) | Shape::Undefined => {}
        }
        self.properties(&it.properties);
        // Java drops the dot of ".Old", which moves that alias into the type's namespace.
        self.aliases(it.aliases().iter().map(|alias| name::relative(alias, namespace)));
        self.out.push('}');
        Ok(())
    }

    fn field(&mut self, field: &Field, namespace: &str, depth: usize) -> Result<(), Invalid> {
        self.out += r#"{"name":"#;
        self.string(&field.name);
        self.key("type").schema(field.type_id, namespace, depth)?;
        self.text("doc", field.doc.as_deref());
        if let Some(default) = &field.default {
            self.value("default", default);
        }
        self.text("order", field.order);
        self.aliases(field.aliases.iter().map(String::as_str));
        self.properties(&field.properties);
        self.out.push('}');
        Ok(())
    }

    fn properties(&mut self, properties: &Properties) {
        for (key, value) in self.ordered(properties.iter()) {
            self.value(key, value);
        }
    }

    fn value(&mut self, key: &str, text: &str) {
        match self.form {
            Form::Canonical => self.key(key).out += text,
            Form::Normalized => self.key(key).out += &json::sorted(text),
        }
    }

    fn aliases<'a>(&mut self, aliases: impl Iterator<Item = &'a str>) {
        let aliases = self.ordered(aliases);
        if !aliases.is_empty() {
            self.key("aliases").strings(&aliases);
        }
    }

    fn ordered<T: Ord>(&self, items: impl Iterator<Item = T>) -> Vec<T> {
        let mut items: Vec<_> = items.collect();
        if self.form == Form::Normalized {
            items.sort_unstable();
        }
        items
    }

    fn text(&mut self, key: &str, value: Option<&str>) {
        if let Some(value) = value {
            self.key(key).string(value);
        }
    }

    fn key(&mut self, key: &str) -> &mut Self {
        self.out += &format!(",{}:", Quoted(key));
        self
    }

    fn strings(&mut self, items: &[impl AsRef<str>]) {
        self.out.push('[');
        for (index, item) in items.iter().enumerate() {
            self.out += separator(index);
            self.string(item.as_ref());
        }
        self.out.push(']');
    }

    fn string(&mut self, text: &str) {
        self.out += &Quoted(text).to_string();
    }
}
