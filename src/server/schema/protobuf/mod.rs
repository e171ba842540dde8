//! Protobuf, through `protox-parse` and `prost-reflect`.

mod imports;
mod parse;
mod reduce;
mod scan;
mod to_json;

use std::collections::HashSet;

use kontiki_schemas::language::protobuf::guards::{descriptor_bytes, tokens};
use prost::Message;
use prost_reflect::{
    Cardinality, DynamicMessage, FileDescriptor, MessageDescriptor, ReflectMessage, Value,
};

pub(super) use self::to_json::decode;
use super::compiled::Sources;
use super::json::json_error;
use super::limits::Budget;
use super::{Error, Result};

/// The limit on how deeply Protobuf messages may be nested.
const DEPTH_MAX: usize = 50;
const ONEOF_FIELDS_MAX: usize = 1000;

#[derive(Debug)]
pub(super) struct Protobuf {
    file: FileDescriptor,
    /// The simple names of the map entries that message indexes count: all of a descriptor, and
    /// those that a `.proto` text declares as messages.
    counted_entries: HashSet<String>,
}

impl Protobuf {
    pub(super) fn compile(sources: &Sources, budget: &mut Budget) -> Result<Self> {
        let file = imports::link(sources, budget)?;
        if file.messages().next().is_none() {
            return Err(Error::invalid("it defines no message"));
        }
        file.parent_pool().all_messages().try_for_each(|it| check_oneofs(&it))?;
        let entries = file.parent_pool().all_messages().filter(MessageDescriptor::is_map_entry);
        let mut counted_entries: HashSet<_> = entries.map(|it| it.name().to_owned()).collect();
        if !counted_entries.is_empty() && descriptor_bytes(&sources.root).is_none() {
            let words = || tokens(&sources.root).map(|it| it.as_str());
            let declared: HashSet<_> = words()
                .zip(words().skip(1))
                .filter(|it| it.0 == "message")
                .map(|it| it.1)
                .collect();
            counted_entries.retain(|it| declared.contains(it.as_str()));
        }
        Ok(Self { file, counted_entries })
    }

    pub(super) fn message_at(&self, indexes: &[usize]) -> Result<MessageDescriptor> {
        let found = indexes.split_first().and_then(|(first, rest)| {
            rest.iter().try_fold(self.file.messages().nth(*first)?, |parent, index| {
                let at = |is_counted: &dyn Fn(&MessageDescriptor) -> bool| {
                    let mut siblings = parent.child_messages().filter(is_counted);
                    siblings.nth(*index).filter(|it| !it.is_map_entry())
                };
                // The sender may have counted in another way than the schema's form suggests.
                at(&|it| self.is_counted(it))
                    .or_else(|| at(&|_| true))
                    .or_else(|| at(&|it| !it.is_map_entry()))
            })
        });
        found.ok_or_else(|| Error::invalid(format!("the schema has no message at {indexes:?}")))
    }

    /// The wire format's message indexes for `message`: the inverse of [`Protobuf::message_at`].
    pub(super) fn indexes(&self, message: &MessageDescriptor) -> Vec<usize> {
        let Some(parent) = message.parent_message() else {
            return Vec::from_iter(self.file.messages().position(|it| it == *message));
        };
        let mut indexes = self.indexes(&parent);
        let mut siblings = parent.child_messages().filter(|it| self.is_counted(it));
        indexes.extend(siblings.position(|it| it == *message));
        indexes
    }

    fn is_counted(&self, message: &MessageDescriptor) -> bool {
        !message.is_map_entry() || self.counted_entries.contains(message.name())
    }

    /// Finds a message that the file defines by its full name, with or without the package.
    pub(super) fn message_named(&self, name: &str) -> Result<MessageDescriptor> {
        let own = self.file.parent_pool().all_messages();
        let own =
            Vec::from_iter(own.filter(|it| it.parent_file() == self.file && !it.is_map_entry()));
        let qualified = format!("{}.{name}", self.file.package_name());
        let found = own.iter().find(|it| it.full_name() == name || it.full_name() == qualified);
        found.cloned().ok_or_else(|| {
            let names = Vec::from_iter(own.iter().map(MessageDescriptor::full_name)).join(", ");
            Error::invalid(format!("no message {name}; the schema has {names}"))
        })
    }
}

/// Rejects a message with an oversized oneof. When `prost-reflect` reads JSON, it visits the whole
/// oneof for each field.
fn check_oneofs(message: &MessageDescriptor) -> Result<()> {
    let name = message.full_name();
    if message.oneofs().any(|it| it.fields().len() > ONEOF_FIELDS_MAX) {
        return Err(Error::invalid(format!(
            "a oneof of {name} has over {ONEOF_FIELDS_MAX} fields"
        )));
    }
    Ok(())
}

pub(super) fn encode(descriptor: MessageDescriptor, json: &[u8]) -> Result<Vec<u8>> {
    let mut json = serde_json::Deserializer::from_slice(json);
    let message = DynamicMessage::deserialize(descriptor, &mut json).map_err(json_error)?;
    let bytes = message.encode_to_vec();
    check_required(&Value::Message(message), &mut Budget::default())?;
    Ok(bytes)
}

/// Fails if a required proto2 field is missing. `prost-reflect` would encode such a message, but
/// other readers reject it.
fn check_required(value: &Value, budget: &mut Budget) -> Result<()> {
    match value {
        Value::List(items) => items.iter().try_for_each(|it| check_required(it, budget)),
        Value::Map(entries) => entries.values().try_for_each(|it| check_required(it, budget)),
        Value::Message(message) => message.descriptor().fields().try_for_each(|field| {
            budget.spend(scan::VISIT_COST)?;
            match (message.has_field(&field), field.cardinality()) {
                (true, _) => check_required(&message.get_field(&field), budget),
                (false, Cardinality::Required) => Err(Error::invalid("missing, but required")),
                (false, _) => Ok(()),
            }
            .map_err(|error| error.within(field.name()))
        }),
        _ => Ok(()),
    }
}
