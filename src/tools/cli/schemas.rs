//! The schema options of `consume` and `produce`.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use clap::{ArgGroup, Args};

use super::cluster_registry::ClusterRegistry;
use super::error::Failure;
use super::output::{escape, warn};
use crate::client::{Client, Record};
use crate::schema::{
    self, Decoder, Encoder, Part, Registry, RegistrySettings, SchemaFile, Selector,
};

/// The prefix of the keys in `--command-config` that configure the schema registry client.
const REGISTRY_PREFIX: &str = "schema.registry.";
pub(super) const NAME_A_REGISTRY: &str =
    "pass --schema-registry URL, or set schema.registry.url in --command-config";

/// The contents of `--command-config`.
pub(super) type Properties = BTreeMap<String, String>;

#[derive(Debug, Args)]
#[command(next_help_heading = "Schemas")]
#[command(group(ArgGroup::new("schemas").multiple(true).args(["decode", "schema", "key_schema"])))]
#[command(group(ArgGroup::new("files").multiple(true).args(["schema", "key_schema"])))]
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
    /// Whether the records of --schema and --key-schema start with a schema id [default: try both]
    #[arg(long, value_name = "BOOL", requires = "files")]
    schema_ids: Option<bool>,
    /// Keys have no schema, even if they look as if they had
    #[arg(long, requires = "schemas", conflicts_with = "key_schema")]
    raw_keys: bool,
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
    #[arg(long, value_name = "SCHEMA")]
    key_schema: Option<String>,
    /// Read Avro's own JSON encoding, in which bytes and decimals are Latin-1 text
    #[arg(long, requires = "schemas")]
    avro_json: bool,
    #[command(flatten)]
    lookup: Lookup,
}

#[derive(Debug, Args)]
struct Lookup {
    /// Schema registry; its login and TLS settings go in --command-config [default: schema.registry.url in that file,
    /// or else the cluster's own]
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

/// The settings of the external schema registry at `url`, or else at the URL in `--command-config`. `None` if neither
/// names one.
pub fn registry_settings(
    url: Option<&str>,
    properties: &Properties,
) -> Result<Option<RegistrySettings>, Failure> {
    let (mut properties, key) = (properties.clone(), format!("{REGISTRY_PREFIX}url"));
    properties.extend(url.map(|it| (key.clone(), it.to_owned())));
    if properties.contains_key(&key) {
        properties = with_own_names(&properties);
    }
    RegistrySettings::read(&properties).map_err(Failure::usage)
}

impl Lookup {
    async fn registry(
        &self,
        client: &Client,
        properties: &Properties,
    ) -> Result<Option<Arc<Registry>>, Failure> {
        let outside =
            registry_settings(self.schema_registry.as_deref(), properties)?.map(Registry::new);
        // An empty URL, as from an unset variable, must not select a registry with other ids.
        if outside.is_some() || self.schema_registry.is_some() {
            return Ok(outside);
        }
        Ok(ClusterRegistry(client.admin()).into_source().await?)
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
        client: &Client,
        properties: &Properties,
    ) -> Result<Option<Encoder>, Failure> {
        let Some(schema) = schema else { return Ok(None) };
        if SchemaFile::is_path(schema) {
            return Ok(Some(Encoder::from_file(self.file(Path::new(schema), part)?)));
        }
        let selector: Selector = schema.parse().map_err(Failure::usage)?;
        let registry = self.registry(client, properties).await?.ok_or_else(|| {
            Failure::usage(format!("schema {schema:?} needs a registry: {NAME_A_REGISTRY}"))
        })?;
        let found =
            Box::pin(Encoder::from_registry(&registry, &selector, self.message(part))).await;
        found.map(Some).map_err(|error| Failure::refused(sentence(&error)))
    }
}

impl DecodeArgs {
    /// Builds the record decoder for `consume`. `None` unless `--decode`, `--schema` or `--key-schema` was given.
    pub(super) async fn decoder(
        &self,
        client: &Client,
        properties: &Properties,
        uses_keys: bool,
    ) -> Result<Option<Decoder>, Failure> {
        if !self.decode && self.schema.is_none() && self.key_schema.is_none() {
            return Ok(None);
        }
        let mut decoder = Decoder::new(self.lookup.registry(client, properties).await?);
        (decoder.has_ids, decoder.skips_keys) = (self.schema_ids, self.raw_keys || !uses_keys);
        for (part, path) in [(Part::Key, &self.key_schema), (Part::Value, &self.schema)] {
            if let Some(path) = path {
                decoder = decoder.with_file(part, self.lookup.file(path, part)?);
            }
        }
        Ok(Some(decoder))
    }
}

impl EncodeArgs {
    /// Returns whether keys and whether values, in that order, are encoded with a schema.
    pub(super) fn encodes(&self) -> [bool; 2] {
        [self.key_schema.is_some(), self.schema.is_some()]
    }

    pub(super) async fn encoders(
        &self,
        client: &Client,
        properties: &Properties,
    ) -> Result<Encoders, Failure> {
        let (key, value) = (self.key_schema.as_deref(), self.schema.as_deref());
        if self.lookup.schema_registry.is_some()
            && key.into_iter().chain(value).all(SchemaFile::is_path)
        {
            return Err(Failure::usage(
                "--schema-registry does not register a schema file; name a subject or an id instead",
            ));
        }
        let mut key = self.lookup.encoder(key, Part::Key, client, properties).await?;
        let mut value = self.lookup.encoder(value, Part::Value, client, properties).await?;
        if self.avro_json
            && [&mut key, &mut value].map(|it| it.as_mut().is_some_and(Encoder::read_avro_json))
                == [false; 2]
        {
            return Err(Failure::usage("--avro-json needs an Avro schema"));
        }
        Ok(Encoders { key, value })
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

/// Confluent's registry login settings. Each entry has the key that selects the credentials source, the only
/// supported value for it, and the key that holds the credentials.
const LOGINS: [(&str, &str, &str); 2] = [
    ("basic.auth.credentials.source", "USER_INFO", "basic.auth.user.info"),
    ("bearer.auth.credentials.source", "STATIC_TOKEN", "bearer.auth.token"),
];

pub(super) fn is_registry_key(key: &str) -> bool {
    key.starts_with(REGISTRY_PREFIX) || LOGINS.iter().any(|it| key == it.0 || key == it.2)
}

fn with_own_names(properties: &Properties) -> Properties {
    let mut own = properties.clone();
    for (source, supported, login) in LOGINS {
        for key in [source.to_owned(), format!("{REGISTRY_PREFIX}{source}")] {
            if own.remove(&key).is_some_and(|it| it.trim() != supported) {
                warn([format!("{key} has no effect: only {supported} is supported")]);
                own.remove(login);
            }
        }
        if let Some(value) = own.remove(login) {
            own.entry(format!("{REGISTRY_PREFIX}{login}")).or_insert(value);
        }
    }
    own
}
