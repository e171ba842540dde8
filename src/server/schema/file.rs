//! A schema that the user of a command supplies, such as a local file.

use std::path::Path;
use std::sync::Arc;

use prost_reflect::MessageDescriptor;
use serde_json::Value;

use super::compiled::{Compiled, Sources};
use super::json::Validator;
use super::limits::Budget;
use super::{Error, Format, Result};
use crate::types::text_file::read_text;

#[derive(Debug, Clone)]
pub struct SchemaFile {
    pub(super) schema: Arc<Compiled>,
    /// The Protobuf message type, if the user named one.
    pub(super) message: Option<MessageDescriptor>,
    /// The validator for records. `None` unless the schema is a JSON Schema.
    pub(super) validator: Option<Arc<Validator>>,
}

impl SchemaFile {
    /// Returns true if `name` ends in `.avsc`, `.proto` or `.json`.
    pub fn is_path(name: &str) -> bool {
        format_by_extension(name).is_some()
    }

    /// Returns true if the schema is a Protobuf file with several top-level messages and the user
    /// named none of them.
    pub(super) fn has_several_messages(&self) -> bool {
        self.message.is_none()
            && matches!(&*self.schema, Compiled::Protobuf(it) if it.message_at(&[1]).is_ok())
    }

    /// Reads and compiles the schema at `path`, together with the files that it imports. Blocks on
    /// file I/O.
    pub fn load(path: &Path, message: Option<&str>) -> Result<Self> {
        let root = read_schema(path)?;
        let loaded = format_of(path, &root).and_then(|format| {
            let path = Some(path.canonicalize().map_err(Error::invalid)?);
            Self::new(format, &Sources { root, references: Vec::new(), path }, message)
        });
        loaded.map_err(|error| error.within(path.display()))
    }

    pub(super) fn new(format: Format, sources: &Sources, message: Option<&str>) -> Result<Self> {
        let schema = Arc::new(Compiled::new(format, sources, &mut Budget::default())?);
        let message = message.map(|name| schema.message(name)).transpose()?;
        let validator = (format == Format::JsonSchema).then(|| Validator::new(sources));
        Ok(Self { schema, message, validator: validator.transpose()?.map(Arc::new) })
    }
}

/// Reads a schema file and converts its line endings to line feeds, because only a line feed ends a
/// Protobuf comment.
pub fn read_schema(path: &Path) -> Result<String> {
    Ok(read_text(path).map_err(Error::invalid)?.replace("\r\n", "\n").replace('\r', "\n"))
}

fn format_by_extension(name: &str) -> Option<Format> {
    match name.rsplit_once('.')?.1.to_ascii_lowercase().as_str() {
        "avsc" => Some(Format::Avro),
        "proto" => Some(Format::Protobuf),
        "json" => Some(Format::JsonSchema),
        _ => None,
    }
}

/// Determines a schema file's format from its extension. For a `.json` file, `text` decides between
/// Avro and JSON Schema.
pub fn format_of(path: &Path, text: &str) -> Result<Format> {
    match format_by_extension(&path.to_string_lossy()) {
        Some(Format::JsonSchema) => {
            let json: Value = serde_json::from_str(text).map_err(Error::invalid)?;
            // It would pass as a JSON Schema that allows everything.
            if json["schema"].is_string() {
                return Err(Error::invalid(
                    "this is a registry's response; save the text of its \"schema\" field instead",
                ));
            }
            let is_avro = json.is_array()
                || json.is_string()
                || matches!(json["type"].as_str(), Some("record" | "enum" | "fixed"));
            Ok(if is_avro { Format::Avro } else { Format::JsonSchema })
        }
        Some(format) => Ok(format),
        None => Err(Error::invalid("a schema file's name must end in .avsc, .proto or .json")),
    }
}
