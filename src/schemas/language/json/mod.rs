//! JSON Schema, drafts 4 to 2020-12: validity, canonical text and compatibility.
//!
//! No record is validated here, and no `$ref` is fetched.

mod compare;
#[cfg(test)]
mod compare_test;
mod compile;
mod constraints;
mod content;
mod decimal;
mod equality;
mod graph;
mod keywords;
#[cfg(test)]
mod parse_test;
mod text;

use crate::language::common::{Incompatibility, Invalid, Policy, Source};
use graph::Graph;
use text::{Json, Style};

/// A valid JSON Schema, together with the schemas that it references.
#[derive(Debug)]
pub struct Schema {
    document: Json,
    graph: Graph,
}

impl Schema {
    /// Parses a schema: checks the value of every keyword that its draft defines, and resolves
    /// every `$ref`.
    pub fn parse(source: Source<'_>) -> Result<Self, Invalid> {
        let mut value_count = 0;
        let document = Json::parse(source.text, &mut value_count)?;
        let mut references = Vec::new();
        for (name, text) in source.references {
            let json = Json::parse(text, &mut value_count)
                .map_err(|error| Invalid::new(format!("{name}: {error}")))?;
            references.push((name.as_str(), json));
        }
        let graph = compile::compile(&document, &references)?;
        Ok(Self { document, graph })
    }

    /// The schema's JSON text without whitespace. Keys keep their order, and numbers keep their
    /// spelling.
    pub fn canonical(&self) -> String {
        self.document.print(Style::Written)
    }

    /// The canonical text with sorted keys.
    pub fn normalized(&self) -> String {
        self.document.print(Style::Sorted)
    }

    /// The schema's `title`, which serves as its record name. Empty if it has none.
    pub fn record_names(&self) -> Vec<String> {
        self.document.text_of("title").map(str::to_owned).into_iter().collect()
    }

    /// The reasons why this schema may reject a value that `writer` accepts. Empty if the schemas
    /// are compatible.
    pub fn incompatibilities(&self, writer: &Self, policy: Policy) -> Vec<Incompatibility> {
        compare::compare(&self.graph, &writer.graph, policy)
    }
}
