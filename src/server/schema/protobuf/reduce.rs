//! Reduces a Protobuf file to its messages and enums.
//!
//! `prost-reflect` trusts its descriptors. It can panic on an unknown syntax, a malformed map entry or an escape in a
//! default, and it reports every pair of a field and a reserved range. It is therefore given only the parts that this
//! module has checked.

use prost_reflect::prost_types::field_descriptor_proto::{Label, Type};
use prost_reflect::prost_types::{
    DescriptorProto, EnumDescriptorProto, EnumOptions, FieldDescriptorProto, FieldOptions,
    FileDescriptorProto, MessageOptions, UninterpretedOption,
};

use crate::schema::limits::{Budget, check_name_size};
use crate::schema::{Error, Result};

/// The estimated memory, in bytes, for one Protobuf definition such as a message or field, excluding its name.
const DEFINITION_SIZE: usize = 1500;
const NAME_COPIES: usize = 6;

pub(super) fn reduce(
    file: FileDescriptorProto,
    budget: &mut Budget,
) -> Result<FileDescriptorProto> {
    let syntax = match file.syntax() {
        "" | "proto2" => None,
        "proto3" => file.syntax.clone(),
        other => return Err(Error::invalid(format!("syntax \"{other}\" is not supported"))),
    };
    let mut scope = 0;
    if !file.package().is_empty() {
        for part in file.package().split('.') {
            // Kafka Connect derives packages with hyphens from topic names.
            scope = define(&part.replace('-', "_"), scope, budget)?;
        }
    }
    Ok(FileDescriptorProto {
        syntax,
        package: file.package,
        message_type: messages(file.message_type, scope, budget)?,
        enum_type: enums(file.enum_type, scope, budget)?,
        ..Default::default()
    })
}

/// Validates the name of a definition and charges its memory to `budget`. `scope` is the length of the enclosing full
/// name; returns the length of the new full name.
fn define(name: &str, scope: usize, budget: &mut Budget) -> Result<usize> {
    if name.is_empty() || !name.bytes().all(|it| it.is_ascii_alphanumeric() || it == b'_') {
        return Err(Error::invalid(format!("invalid name {name:?}")));
    }
    let size = scope + 1 + name.len();
    check_name_size(size)?;
    budget.spend(DEFINITION_SIZE + NAME_COPIES * size)?;
    Ok(size)
}

fn messages(
    all: Vec<DescriptorProto>,
    scope: usize,
    budget: &mut Budget,
) -> Result<Vec<DescriptorProto>> {
    let mut reduced = Vec::new();
    for mut message in all {
        let scope = define(message.name(), scope, budget)?;
        for field in &mut message.field {
            define(field.name(), scope, budget)?;
            let other_names = field.type_name().len().max(field.json_name().len());
            check_name_size(other_names)?;
            budget.spend(NAME_COPIES * other_names)?;
            reduce_field(field);
        }
        for oneof in &mut message.oneof_decl {
            define(oneof.name(), scope, budget)?;
            oneof.options = None;
        }
        let options = message.options.take().unwrap_or_default();
        let map_entry = options.map_entry.or(flag(&options.uninterpreted_option, "map_entry"));
        if map_entry == Some(true) && !is_map_entry(&message.field) {
            return Err(Error::invalid(format!("invalid map entry {}", message.name())));
        }
        reduced.push(DescriptorProto {
            name: message.name,
            field: message.field,
            oneof_decl: message.oneof_decl,
            nested_type: messages(message.nested_type, scope, budget)?,
            enum_type: enums(message.enum_type, scope, budget)?,
            options: map_entry.map(|_| MessageOptions { map_entry, ..Default::default() }),
            ..Default::default()
        });
    }
    Ok(reduced)
}

fn reduce_field(field: &mut FieldDescriptorProto) {
    let options = field.options.take().unwrap_or_default();
    let packed = options.packed.or(flag(&options.uninterpreted_option, "packed"));
    field.options = packed.map(|_| FieldOptions { packed, ..Default::default() });
    (field.default_value, field.extendee) = (None, None);
    if field.label() == Label::Repeated {
        (field.oneof_index, field.proto3_optional) = (None, None);
    }
}

fn enums(
    mut all: Vec<EnumDescriptorProto>,
    scope: usize,
    budget: &mut Budget,
) -> Result<Vec<EnumDescriptorProto>> {
    for one in &mut all {
        define(one.name(), scope, budget)?;
        for value in &mut one.value {
            define(value.name(), scope, budget)?;
            value.options = None;
        }
        (one.reserved_range, one.reserved_name) = (Vec::new(), Vec::new());
        one.options = Some(EnumOptions { allow_alias: Some(true), ..Default::default() });
    }
    Ok(all)
}

fn is_map_entry(fields: &[FieldDescriptorProto]) -> bool {
    use Type::{Bytes, Double, Enum, Float, Group, Message};
    let [key, value] = fields else { return false };
    (key.number(), value.number()) == (1, 2)
        && fields.iter().all(|it| it.label() != Label::Repeated)
        && key.type_name().is_empty()
        && !matches!(key.r#type(), Bytes | Double | Enum | Float | Group | Message)
}

/// Finds the boolean option `name` among the uninterpreted options, which is where the `.proto` parser leaves it.
fn flag(options: &[UninterpretedOption], name: &str) -> Option<bool> {
    let is_named = |option: &&UninterpretedOption| matches!(&option.name[..], [part] if !part.is_extension && part.name_part == name);
    options.iter().find(is_named).map(|option| option.identifier_value() == "true")
}
