//! Parses the text of an Avro schema into a `Model`. Rejects the schemas that Avro's Java parser
//! rejects, except for what `validate` checks.

use std::collections::HashSet;

use super::json::{self, Json};
use super::model::{Field, Model, Named, Properties, Shape, Type, TypeId};
use super::{name, repeat};
use crate::language::common::{Invalid, Source};

/// The limit on the estimated memory of a parsed schema, in bytes. The size of the text does not
/// bound that memory, because every parsed name repeats its namespace.
const MODEL_SIZE_MAX: usize = 24 << 20;
const ITEM_SIZE: usize = 80;
/// The largest size of a `fixed` type: the maximum length of a Java array.
const FIXED_SIZE_MAX: u32 = (1 << 31) - 9;
const TYPE_KEYS: [&str; 10] =
    ["type", "name", "namespace", "doc", "aliases", "fields", "symbols", "size", "items", "values"];
const FIELD_KEYS: [&str; 6] = ["name", "type", "doc", "default", "order", "aliases"];

type Result<T> = std::result::Result<T, Invalid>;

pub(super) fn parse(source: Source<'_>) -> Result<Model> {
    let mut parser = Parser::default();
    let mut seen = HashSet::new();
    for (name, text) in source.references.iter().filter(|it| seen.insert(&it.1)) {
        parser.document(text).map_err(within("reference", name))?;
    }
    parser.document(source.text)?;
    Ok(parser.model)
}

#[derive(Default)]
struct Parser {
    model: Model,
    size: usize,
}

impl Parser {
    fn document(&mut self, text: &str) -> Result<()> {
        self.model.first_own = self.model.types.len();
        self.model.root = self.schema(&json::parse(text)?, "")?;
        let own = &self.model.types[self.model.first_own..];
        let Some(unknown) = own.iter().find(|it| it.shape == Shape::Undefined) else {
            return Ok(());
        };
        let (full, simple) = (unknown.name(), name::split(unknown.name()).1);
        Err(Invalid::new(match simple {
            "union" => "write a union as an array of types".to_owned(),
            _ if name::COMPLEX.contains(&simple) => {
                format!(r#"'{simple}' needs an object of its own: {{"type":"{simple}",...}}"#)
            }
            _ => format!("unknown type '{full}': define it, or add a reference that does"),
        }))
    }

    fn schema(&mut self, json: &Json, namespace: &str) -> Result<TypeId> {
        let keyword = match json {
            Json::String(name) => name,
            Json::Object(_) => required(json, "type", "a string", Json::as_str)?,
            Json::Array(branches) => return self.union(branches, namespace),
            _ => {
                return Err(Invalid::new(format!(
                    "a type is a string, object or array, not {json}"
                )));
            }
        };
        let mut inner = |key| self.schema(required(json, key, "a type", Some)?, namespace);
        let shape = match (name::primitive(keyword), keyword) {
            (Some(primitive), _) => Shape::Primitive(primitive),
            _ if json.as_str().is_some() => return self.mention(keyword, namespace),
            (_, "array") => Shape::Array(inner("items")?),
            (_, "map") => Shape::Map(inner("values")?),
            (_, "record" | "error" | "enum" | "fixed") => {
                let named = self.named(json, namespace)?;
                let full = named.name.clone();
                return self.define(json, keyword, named).map_err(within(keyword, &full));
            }
            _ => return self.mention(keyword, namespace),
        };
        let properties = self.properties(json, |key| TYPE_KEYS.contains(&key))?;
        self.add(Type { shape, named: None, properties })
    }

    fn union(&mut self, branches: &[Json], namespace: &str) -> Result<TypeId> {
        if branches.iter().any(|it| it.as_array().is_some()) {
            return Err(Invalid::new("a union cannot be a branch of a union"));
        }
        let ids: Vec<_> =
            branches.iter().map(|it| self.schema(it, namespace)).collect::<Result<_>>()?;
        check_unique("union branch", ids.iter().map(|id| self.model[*id].name()))?;
        self.add(Type { shape: Shape::Union(ids), ..Type::default() })
    }

    /// Resolves a type that is referred to by name. A simple name is looked up in `namespace`, then
    /// in the null namespace; if neither defines it, it is taken as a forward reference.
    fn mention(&mut self, written: &str, namespace: &str) -> Result<TypeId> {
        let full = name::qualify(written, namespace);
        self.spend(full.len())?;
        let mut known = [&full, written].into_iter().filter_map(|it| self.model.by_name.get(it));
        match known.find(|id| self.model[**id].shape != Shape::Undefined) {
            Some(id) => Ok(*id),
            None => self.declare(&full),
        }
    }

    fn declare(&mut self, full: &str) -> Result<TypeId> {
        if let Some(id) = self.model.by_name.get(full) {
            return Ok(*id);
        }
        let named = Some(Box::new(Named { name: full.to_owned(), ..Named::default() }));
        let id = self.add(Type { named, ..Type::default() })?;
        self.model.by_name.insert(full.to_owned(), id);
        Ok(id)
    }

    fn named(&mut self, json: &Json, namespace: &str) -> Result<Named> {
        let written = required(json, "name", "a string", Json::as_str)?;
        let full = name::qualify(written, json.text("namespace").unwrap_or(namespace));
        let full = name::relative(&full, "");
        self.spend(full.len())?;
        name::check(name::split(full).1)?;
        if name::primitive(full).is_some() {
            return Err(Invalid::new(format!("'{full}' is the name of a primitive type")));
        }
        let namespace = name::split(full).0;
        let aliases =
            self.aliases(json, |it| name::qualify(name::relative(it, namespace), namespace))?;
        Ok(Named { name: full.to_owned(), aliases, doc: json.text("doc").map(Into::into) })
    }

    fn define(&mut self, json: &Json, keyword: &str, named: Named) -> Result<TypeId> {
        let id = self.declare(&named.name)?;
        let is_error = keyword == "error";
        let mut shape = match keyword {
            "enum" => self.enumeration(json)?,
            "fixed" => Shape::Fixed(required(json, "size", "a number of bytes", fixed_size)?),
            _ => Shape::Record { fields: Box::default(), is_error },
        };
        let (is_new, count) = (self.model[id].shape == Shape::Undefined, self.model.types.len());
        if !is_new && repeat::is_harmless(&self.model[id], &shape) {
            return Ok(id);
        }
        if !is_new && id >= self.model.first_own {
            return Err(Invalid::new("it is defined twice: the second time, write only its name"));
        }
        if let Shape::Record { .. } = shape {
            if is_new {
                // Its fields must find it defined.
                self.model.types[id].shape = shape;
            }
            shape =
                Shape::Record { fields: self.fields(json, name::split(&named.name).0)?, is_error };
        }
        let is_known =
            |key: &str| TYPE_KEYS.contains(&key) || (keyword, key) == ("enum", "default");
        let properties = self.properties(json, is_known)?;
        let defined = Type { shape, named: Some(named.into()), properties };
        if is_new {
            self.model.types[id] = defined;
        } else if repeat::is_same(&self.model, &self.model[id], &defined) {
            // An equal definition adds only unnamed types, which nothing else refers to.
            self.model.types.truncate(count);
        } else {
            return Err(Invalid::new("a reference defines it differently"));
        }
        Ok(id)
    }

    fn enumeration(&mut self, json: &Json) -> Result<Shape> {
        let symbols = strings(json, "symbols")?;
        symbols.iter().try_for_each(|it| name::check(it).and(self.spend(it.len())))?;
        check_unique("symbol", symbols.iter().copied())?;
        let default = json.text("default");
        if let Some(default) = default.filter(|it| !symbols.contains(it)) {
            return Err(Invalid::new(format!("the default '{default}' is not one of the symbols")));
        }
        let symbols = symbols.into_iter().map(Into::into).collect();
        Ok(Shape::Enum { symbols, default: default.map(Into::into) })
    }

    fn fields(&mut self, json: &Json, namespace: &str) -> Result<Box<[Field]>> {
        let mut fields = Vec::new();
        for field in required(json, "fields", "an array", Json::as_array)? {
            let name = required(field, "name", "a string", Json::as_str)?;
            name::check(name)?;
            fields.push(self.field(field, name, namespace).map_err(within("field", name))?);
        }
        check_unique("field", fields.iter().map(|it| it.name.as_str()))?;
        Ok(fields.into())
    }

    fn field(&mut self, json: &Json, name: &str, namespace: &str) -> Result<Field> {
        self.spend(size_of::<Field>())?;
        let type_id = self.schema(required(json, "type", "a type", Some)?, namespace)?;
        let default = match (json.get("default"), self.model[type_id].keyword()) {
            (Some(Json::String(_)), "float" | "double") => {
                Some(required(json, "default", "a number", quoted_float)?)
            }
            (default, _) => default.map(Json::to_string),
        };
        let order = json
            .get("order")
            .map(|_| required(json, "order", "ascending, descending or ignore", order));
        Ok(Field {
            name: name.to_owned(),
            type_id,
            doc: json.text("doc").map(Into::into),
            default,
            order: order.transpose()?.filter(|it| *it != "ascending"),
            aliases: self.aliases(json, str::to_owned)?,
            properties: self.properties(json, |key| FIELD_KEYS.contains(&key))?,
        })
    }

    fn aliases(&mut self, json: &Json, full: impl Fn(&str) -> String) -> Result<Vec<String>> {
        let mut aliases = Vec::new();
        if json.get("aliases").is_some() {
            let mut seen = HashSet::new();
            for alias in strings(json, "aliases")? {
                let alias = full(alias);
                self.spend(alias.len())?;
                aliases.extend(seen.insert(alias.clone()).then_some(alias));
            }
        }
        Ok(aliases)
    }

    fn properties(&mut self, json: &Json, is_known: impl Fn(&str) -> bool) -> Result<Properties> {
        let others = json.members().iter().filter(|it| !is_known(&it.0));
        others.map(|it| self.spend(0).map(|()| (it.0.to_string(), it.1.to_string()))).collect()
    }

    fn add(&mut self, new: Type) -> Result<TypeId> {
        self.spend(new.name().len())?;
        self.model.types.push(new);
        Ok(self.model.types.len() - 1)
    }

    fn spend(&mut self, size: usize) -> Result<()> {
        self.size += ITEM_SIZE + size;
        match self.size > MODEL_SIZE_MAX {
            true => Err(Invalid::new("the schema has too many or too long names")),
            false => Ok(()),
        }
    }
}

fn required<'a, T>(
    json: &'a Json,
    key: &str,
    expected: &str,
    read: impl Fn(&'a Json<'a>) -> Option<T>,
) -> Result<T> {
    let value =
        json.get(key).ok_or_else(|| Invalid::new(format!("'{key}' is missing in {json}")))?;
    read(value).ok_or_else(|| Invalid::new(format!("'{key}' must be {expected}, not {value}")))
}

fn strings<'a>(json: &'a Json, key: &str) -> Result<Vec<&'a str>> {
    required(json, key, "an array of strings", |it| {
        it.as_array()?.iter().map(Json::as_str).collect()
    })
}

fn fixed_size(json: &Json) -> Option<u32> {
    json.to_string().parse().ok().filter(|it| *it <= FIXED_SIZE_MAX)
}

fn order(json: &Json) -> Option<&'static str> {
    let text = json.as_str()?;
    ["ascending", "descending", "ignore"].into_iter().find(|it| it.eq_ignore_ascii_case(text))
}

fn quoted_float(json: &Json) -> Option<String> {
    let text = json.as_str()?.trim_matches(|it| it <= ' ');
    let is_word = text.ends_with("NaN") || text.ends_with("Infinity");
    let number = text.strip_suffix(['f', 'F', 'd', 'D']).unwrap_or(text).parse().ok()?;
    (is_word || text.contains(char::is_numeric)).then(|| Json::Float(number).to_string())
}

fn check_unique<'a>(what: &str, mut names: impl Iterator<Item = &'a str>) -> Result<()> {
    let mut seen = HashSet::new();
    let repeated = names.find(|it| !seen.insert(*it));
    repeated.map_or(Ok(()), |it| Err(Invalid::new(format!("the {what} '{it}' occurs twice"))))
}

pub(super) fn within(what: &str, name: &str) -> impl Fn(Invalid) -> Invalid {
    move |cause| Invalid::new(format!("{what} '{name}': {cause}"))
}
