//! The messages of `descriptor.proto`. Options stay encoded, because `prost-types` drops custom ones.

pub(super) use prost_reflect::prost_types::field_descriptor_proto::{Label, Type};

pub(super) const NUMBER_MAX: i32 = (1 << 29) - 1;

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct File {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(string, tag = "2")]
    pub package: String,
    #[prost(string, repeated, tag = "3")]
    pub imports: Vec<String>,
    #[prost(message, repeated, tag = "4")]
    pub messages: Vec<Message>,
    #[prost(message, repeated, tag = "5")]
    pub enums: Vec<Enum>,
    #[prost(message, repeated, tag = "6")]
    pub services: Vec<Service>,
    #[prost(message, repeated, tag = "7")]
    pub extensions: Vec<Field>,
    #[prost(bytes = "vec", tag = "8")]
    pub options: Vec<u8>,
    #[prost(int32, repeated, packed = "false", tag = "10")]
    pub public_imports: Vec<i32>,
    #[prost(int32, repeated, packed = "false", tag = "11")]
    pub weak_imports: Vec<i32>,
    #[prost(string, tag = "12")]
    pub syntax: String,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Message {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(message, repeated, tag = "2")]
    pub fields: Vec<Field>,
    #[prost(message, repeated, tag = "3")]
    pub messages: Vec<Message>,
    #[prost(message, repeated, tag = "4")]
    pub enums: Vec<Enum>,
    #[prost(message, repeated, tag = "5")]
    pub extension_ranges: Vec<Range>,
    #[prost(message, repeated, tag = "6")]
    pub extensions: Vec<Field>,
    #[prost(bytes = "vec", tag = "7")]
    pub options: Vec<u8>,
    #[prost(message, repeated, tag = "8")]
    pub oneofs: Vec<Oneof>,
    #[prost(message, repeated, tag = "9")]
    pub reserved_ranges: Vec<Range>,
    #[prost(string, repeated, tag = "10")]
    pub reserved_names: Vec<String>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Field {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(string, tag = "2")]
    pub extendee: String,
    #[prost(int32, tag = "3")]
    pub number: i32,
    #[prost(enumeration = "Label", optional, tag = "4")]
    pub label: Option<i32>,
    #[prost(enumeration = "Type", optional, tag = "5")]
    pub kind: Option<i32>,
    #[prost(string, tag = "6")]
    pub type_name: String,
    #[prost(string, optional, tag = "7")]
    pub default_value: Option<String>,
    #[prost(bytes = "vec", tag = "8")]
    pub options: Vec<u8>,
    #[prost(int32, optional, tag = "9")]
    pub oneof: Option<i32>,
    #[prost(string, optional, tag = "10")]
    pub json_name: Option<String>,
    #[prost(bool, tag = "17")]
    pub proto3_optional: bool,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Oneof {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(bytes = "vec", tag = "2")]
    pub options: Vec<u8>,
}

/// A range of reserved or extension numbers. `end` is inclusive in an enum and exclusive in a
/// message.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Range {
    #[prost(int32, required, tag = "1")]
    pub start: i32,
    #[prost(int32, required, tag = "2")]
    pub end: i32,
    #[prost(bytes = "vec", tag = "3")]
    pub options: Vec<u8>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Enum {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(message, repeated, tag = "2")]
    pub values: Vec<EnumValue>,
    #[prost(bytes = "vec", tag = "3")]
    pub options: Vec<u8>,
    #[prost(message, repeated, tag = "4")]
    pub reserved_ranges: Vec<Range>,
    #[prost(string, repeated, tag = "5")]
    pub reserved_names: Vec<String>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct EnumValue {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(int32, required, tag = "2")]
    pub number: i32,
    #[prost(bytes = "vec", tag = "3")]
    pub options: Vec<u8>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Service {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(message, repeated, tag = "2")]
    pub methods: Vec<Method>,
    #[prost(bytes = "vec", tag = "3")]
    pub options: Vec<u8>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Method {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(string, tag = "2")]
    pub input: String,
    #[prost(string, tag = "3")]
    pub output: String,
    #[prost(bytes = "vec", tag = "4")]
    pub options: Vec<u8>,
    #[prost(bool, tag = "5")]
    pub streams_input: bool,
    #[prost(bool, tag = "6")]
    pub streams_output: bool,
}

impl File {
    pub(super) fn is_proto3(&self) -> bool {
        self.syntax == "proto3"
    }
}

impl Message {
    pub(super) fn oneof_of(&self, field: &Field) -> Option<&Oneof> {
        self.oneofs.get(usize::try_from(field.oneof?).ok()?)
    }
}

impl Field {
    /// The field's JSON name, if it differs from the default. Some clients fill in the default name
    /// and others do not.
    pub(super) fn custom_json_name(&self) -> Option<&str> {
        self.json_name.as_deref().filter(|it| *it != camel_case(&self.name))
    }
}

pub(super) fn keyword(kind: Type) -> String {
    kind.as_str_name().trim_start_matches("TYPE_").to_ascii_lowercase()
}

pub(super) fn is_numeric(kind: Type) -> bool {
    !matches!(kind, Type::String | Type::Bytes | Type::Message | Type::Group)
}

pub(super) fn is_identifier(name: &str) -> bool {
    name.starts_with(|it: char| !it.is_ascii_digit())
        && name.bytes().all(|it| it.is_ascii_alphanumeric() || it == b'_')
}

/// Appends `name` to the full name `scope`. The outermost scope is the empty string, so full names
/// start with a dot.
pub(super) fn join(scope: &str, name: &str) -> String {
    if name.is_empty() { scope.to_owned() } else { [scope, name].join(".") }
}

/// Strips the leading dot from a full name, which gives the form that users write.
pub(super) fn plain(name: &str) -> &str {
    name.strip_prefix('.').unwrap_or(name)
}

/// Splits a full name into its scope and its last component.
pub(super) fn split(name: &str) -> (&str, &str) {
    name.rsplit_once('.').unwrap_or(("", name))
}

pub(super) fn camel_case(name: &str) -> String {
    let mut words = name.split('_');
    let mut joined = words.next().unwrap_or_default().to_owned();
    for mut letters in words.map(str::chars) {
        joined.extend(letters.next().map(|it| it.to_ascii_uppercase()));
        joined += letters.as_str();
    }
    joined
}
