//! Avro schemas: validation, printing and schema resolution that match Avro's Java library.

mod json;
mod model;
mod name;
mod parse;
mod print;
mod repeat;
mod resolve;
mod validate;

#[cfg(test)]
mod resolve_test;
#[cfg(test)]
mod text_test;

use crate::language::common::{Incompatibility, Invalid, Source};
use model::Model;
use print::Form;

#[derive(Debug)]
pub struct Schema {
    model: Model,
    canonical: String,
    normalized: String,
}

impl Schema {
    pub fn parse(source: Source<'_>) -> Result<Self, Invalid> {
        let model = parse::parse(source)?;
        let canonical = print::print(&model, Form::Canonical, model.first_own)?;
        // A definition moves to the first use of its name, which may lie deeper.
        json::parse(&canonical).map_err(|_| json::too_deep())?;
        let normalized = print::print(&model, Form::Normalized, model.first_own)?;
        Ok(Self { model, canonical, normalized })
    }

    /// The text that Java's `Schema.toString()` prints. Types defined in referenced schemas appear
    /// by name only.
    pub fn canonical(&self) -> String {
        self.canonical.clone()
    }

    /// The canonical text with properties, aliases and the keys inside values sorted.
    pub fn normalized(&self) -> String {
        self.normalized.clone()
    }

    /// The canonical or normalized text with the referenced types defined in it. It can be too deep to print.
    pub fn resolved(&self, normalize: bool) -> Result<String, Invalid> {
        print::print(&self.model, if normalize { Form::Normalized } else { Form::Canonical }, 0)
    }

    /// Checks the namespaces, aliases and field defaults, which parsing does not.
    pub fn validate(&self) -> Result<(), Invalid> {
        validate::validate(&self.model)
    }

    /// The full name of the top-level type. Empty if that type has no name.
    pub fn record_names(&self) -> Vec<String> {
        self.model[self.model.root].named.iter().map(|it| it.name.to_string()).collect()
    }

    /// The reasons why this schema cannot read all data written with `writer`. Empty if it can.
    pub fn incompatibilities(&self, writer: &Self) -> Vec<Incompatibility> {
        // Even if it has ambiguous aliases, or is too complex to compare.
        if self.model == writer.model {
            return Vec::new();
        }
        resolve::incompatibilities(&self.model, &writer.model)
    }
}
