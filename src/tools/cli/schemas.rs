//! The schema options of `consume` and `produce`.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use clap::{ArgGroup, Args};

use super::error::Failure;
use super::output::escape;
use crate::client::Record;
use crate::schema::{
    self, Decoder, Encoder, Part, Registry, RegistrySettings, SchemaFile, Selector,
};

/// Of the keys in `--command-config` that describe the registry.
pub(super) const REGISTRY_PREFIX: &str = "schema.registry.";
pub(super) const NAME_A_REGISTRY: &str =
    "pass --schema-registry URL, or set schema.registry.url in --command-config";

/// The contents of `--command-config`.
pub(super) type Properties = BTreeMap<String, String>;

#[derive(Debug, Args)]
#[command(next_help_heading = "Schemas")]
#[command(group(ArgGroup::new("schemas").multiple(true).args(["decode", "schema", "key_schema"])))]
pub(super) struct DecodeArgs {
    /// Print Avro, Protobuf, JSON Schema and internal records as JSON
    #[arg(long)]
    decode: bool,
    /// Decode values with this .avsc, .proto or .json file instead of the registry
    #[arg(long, value_name = "FILE")]
    schema: Option<PathBuf>,
    /// As --schema, for keys
    #[arg(long, value_name = "FILE")]
    key_schema: Option<PathBuf>,
    #[command(flatten)]
    lookup: Lookup,
}

#[derive(Debug, Args)]
#[command(next_help_heading = "Schemas")]
#[command(group(ArgGroup::new("schemas").multiple(true).args(["schema", "key_schema"])))]
pub(super) struct EncodeArgs {
    /// Read values as JSON and encode them with this schema: a SUBJECT, SUBJECT:VERSION or ID of the registry, or an
    /// .avsc, .proto or .json file, whose records carry no schema id
    #[arg(long)]
    schema: Option<String>,
    /// As --schema, for keys
    #[arg(long, value_name = "SCHEMA", requires = "keys")]
    key_schema: Option<String>,
    #[command(flatten)]
    lookup: Lookup,
}

#[derive(Debug, Args)]
struct Lookup {
    /// Schema registry; its login and TLS settings go in --command-config [default: schema.registry.url in that file]
    #[arg(long, value_name = "URL", requires = "schemas")]
    schema_registry: Option<String>,
    /// The Protobuf message in --schema, if it has several
    #[arg(long, value_name = "NAME", requires = "schema")]
    message: Option<String>,
    /// As --message, for --key-schema
    #[arg(long, value_name = "NAME", requires = "key_schema")]
    key_message: Option<String>,
}

/// Turns the JSON keys and values of records into their schemas' formats.
#[derive(Debug)]
pub(super) struct Encoders {
    key: Option<Encoder>,
    value: Option<Encoder>,
}

impl Lookup {
    fn registry(&self, properties: &Properties) -> Result<Option<Arc<Registry>>, Failure> {
        let mut properties = properties.clone();
        properties
            .extend(self.schema_registry.clone().map(|url| (format!("{REGISTRY_PREFIX}url"), url)));
        Ok(RegistrySettings::read(&properties).map_err(Failure::usage)?.map(Registry::new))
    }

    fn message(&self, part: Part) -> Option<&str> {
        match part {
            Part::Key => self.key_message.as_deref(),
            Part::Value => self.message.as_deref(),
        }
    }

    fn file(&self, path: &Path, part: Part) -> Result<SchemaFile, Failure> {
        SchemaFile::load(path, self.message(part)).map_err(|error| Failure::usage(sentence(&error)))
    }

    async fn encoder(
        &self,
        schema: Option<&str>,
        part: Part,
        properties: &Properties,
    ) -> Result<Option<Encoder>, Failure> {
        let Some(schema) = schema else { return Ok(None) };
        if SchemaFile::is_path(schema) {
            return Ok(Some(Encoder::from_file(self.file(Path::new(schema), part)?)));
        }
        let selector: Selector = schema.parse().map_err(Failure::usage)?;
        let registry = self.registry(properties)?.ok_or_else(|| {
            Failure::usage(format!("schema {schema:?} needs a registry: {NAME_A_REGISTRY}"))
        })?;
        let found =
            Box::pin(Encoder::from_registry(&registry, &selector, self.message(part))).await;
        found.map(Some).map_err(|error| Failure::refused(sentence(&error)))
    }
}

impl DecodeArgs {
    /// `None` unless decoding was asked for.
    pub(super) fn decoder(&self, properties: &Properties) -> Result<Option<Decoder>, Failure> {
        if !self.decode && self.schema.is_none() && self.key_schema.is_none() {
            return Ok(None);
        }
        let mut decoder = Decoder::new(self.lookup.registry(properties)?);
        for (part, path) in [(Part::Key, &self.key_schema), (Part::Value, &self.schema)] {
            if let Some(path) = path {
                decoder = decoder.with_file(part, self.lookup.file(path, part)?);
            }
        }
        Ok(Some(decoder))
    }
}

impl EncodeArgs {
    pub(super) async fn encoders(&self, properties: &Properties) -> Result<Encoders, Failure> {
        let (key, value) = (self.key_schema.as_deref(), self.schema.as_deref());
        if self.lookup.schema_registry.is_some()
            && key.into_iter().chain(value).all(SchemaFile::is_path)
        {
            return Err(Failure::usage(
                "--schema-registry does not register a schema file; name a subject or an id instead",
            ));
        }
        Ok(Encoders {
            key: self.lookup.encoder(key, Part::Key, properties).await?,
            value: self.lookup.encoder(value, Part::Value, properties).await?,
        })
    }
}

impl Encoders {
    pub(super) fn encode(&self, mut record: Record, line: u64) -> Result<Record, Failure> {
        let parts =
            [("key", &self.key, &mut record.key), ("value", &self.value, &mut record.value)];
        for (name, encoder, bytes) in parts {
            if let (Some(encoder), Some(bytes)) = (encoder, bytes) {
                let encoded = encoder.encode(bytes).map_err(|error| {
                    Failure::refused(format!(
                        "cannot encode the {name} of line {line}: {}",
                        sentence(&error)
                    ))
                })?;
                *bytes = encoded.into();
            }
        }
        Ok(record)
    }
}

fn sentence(error: &schema::Error) -> String {
    escape(&error.to_string())
}
