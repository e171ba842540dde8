//! The rules that only a new Avro schema must follow: valid namespaces, aliases and field defaults. Older Avro libraries
//! do not enforce them, so stored schemas may break them.

use std::collections::HashMap;

use super::json::{self, Json};
use super::model::{Field, Model, Shape, Type, TypeId};
use super::name;
use super::parse::within;
use crate::language::common::Invalid;

/// The work limit for all defaults of a schema. Each level of nested unions can multiply the work.
const STEPS_MAX: usize = 4_000_000;
const BYTES_PER_STEP: usize = 32;

/// Checks the types that the schema itself defines. Those of its references are stored already.
pub(super) fn validate(model: &Model) -> Result<(), Invalid> {
    let mut validator = Validator { model, steps: 0, current: 0 };
    for (index, it) in
        model.types.iter().enumerate().skip(model.first_own).filter(|it| it.1.named.is_some())
    {
        validator.current = index;
        validator.named(it).map_err(within(it.keyword(), it.name()))?;
    }
    Ok(())
}

struct Validator<'a> {
    model: &'a Model,
    steps: usize,
    /// The index of the type that is being checked.
    current: usize,
}

impl Validator<'_> {
    fn named(&mut self, it: &Type) -> Result<(), Invalid> {
        it.name().split('.').try_for_each(name::check)?;
        it.aliases().iter().try_for_each(|alias| name::check(name::split(alias).1))?;
        let Shape::Record { fields, .. } = &it.shape else { return Ok(()) };
        fields.iter().try_for_each(|it| self.default(it).map_err(within("field", &it.name)))
    }

    fn default(&mut self, field: &Field) -> Result<(), Invalid> {
        let Some(text) = &field.default else { return Ok(()) };
        let (value, kind) = (json::parse(text)?, self.model[field.type_id].keyword());
        // The parser has checked a quoted number, such as "NaN".
        let is_quoted_number = matches!((kind, &value), ("float" | "double", Json::String(_)));
        if is_quoted_number || self.fits(field.type_id, &value)? {
            return Ok(());
        }
        Err(Invalid::new(format!("the default {text} does not fit the field's {kind}")))
    }

    /// As in Java, any string fits an enum or a fixed type, and any branch of a union may fit.
    fn fits(&mut self, id: TypeId, value: &Json) -> Result<bool, Invalid> {
        self.spend(if let Json::Literal(word) = value { word } else { "" })?;
        match (&self.model[id].shape, value) {
            (Shape::Union(branches), _) => {
                branches.iter().try_fold(false, |any, it| Ok(any || self.fits(*it, value)?))
            }
            (Shape::Array(id), Json::Array(items)) => self.all_fit(*id, items.iter()),
            (Shape::Map(id), Json::Object(members)) => {
                self.all_fit(*id, members.iter().map(|it| &it.1))
            }
            (Shape::Record { fields, .. }, Json::Object(members)) => {
                if self.encloses_current(id)? {
                    return Err(Invalid::new(
                        "a default cannot contain a record that encloses its field",
                    ));
                }
                members.iter().try_for_each(|it| self.spend(&it.0))?;
                let members: HashMap<_, _> = members.iter().map(|it| (&*it.0, &it.1)).collect();
                fields.iter().try_fold(true, |all, field| {
                    self.spend(&field.name)?;
                    Ok(all
                        && match members.get(&*field.name) {
                            Some(value) => self.fits(field.type_id, value)?,
                            None => field.default.is_some(),
                        })
                })
            }
            (Shape::Primitive(keyword), Json::Literal(word)) => Ok(match *keyword {
                "null" => *word == "null",
                "boolean" => matches!(*word, "true" | "false"),
                "int" => word.parse::<i32>().is_ok(),
                "long" => word.parse::<i64>().is_ok(),
                "float" | "double" => word.parse::<f64>().is_ok(),
                _ => false,
            }),
            (Shape::Primitive("float" | "double"), Json::Float(_))
            | (
                Shape::Primitive("string" | "bytes") | Shape::Enum { .. } | Shape::Fixed(_),
                Json::String(_),
            ) => Ok(true),
            _ => Ok(false),
        }
    }

    /// Whether the record `id` is the type that is being checked, or defines it inside itself. Types are numbered as they are parsed.
    fn encloses_current(&mut self, id: TypeId) -> Result<bool, Invalid> {
        let mut last = id;
        while let Shape::Record { fields, .. } = &self.model[last].shape {
            fields.iter().try_for_each(|_| self.spend(""))?;
            let Some(inner) = fields.iter().map(|it| it.type_id).max().filter(|it| *it > last)
            else {
                break;
            };
            last = inner;
        }
        Ok((id..=last).contains(&self.current))
    }

    fn all_fit<'j>(
        &mut self,
        id: TypeId,
        mut values: impl Iterator<Item = &'j Json<'j>>,
    ) -> Result<bool, Invalid> {
        values.try_fold(true, |all, it| {
            self.spend("")?;
            Ok(all && self.fits(id, it)?)
        })
    }

    fn spend(&mut self, text: &str) -> Result<(), Invalid> {
        self.steps += 1 + text.len() / BYTES_PER_STEP;
        match self.steps > STEPS_MAX {
            true => Err(Invalid::new("the defaults are too complex to check")),
            false => Ok(()),
        }
    }
}
