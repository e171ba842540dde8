//! Serializes a linked Protobuf file as the descriptor that `protoc` would write, in Base64.

use std::collections::HashSet;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use prost::Message as _;

use super::Result;
use super::limits::check_output_size;
use super::literal::Literal;
use super::model::{Enum, Field, File, Message, Oneof, camel_case, join};
use super::options_decode::default_value;
use super::options_encode::{Target, encode};
use super::pool::Pool;

pub(super) fn serialize(pool: &Pool, mut file: File) -> Result<String> {
    // A text has no name, and this is what other registries call it.
    file.name = "default".to_owned();
    let scope = Scope { pool, name: join("", &file.package) };
    scope.options(Target::File, &mut file.options)?;
    scope.complete(&mut file.messages, &mut file.enums, &mut file.extensions)?;
    for service in &mut file.services {
        scope.options(Target::Service, &mut service.options)?;
        let inner = scope.inner(&service.name);
        for method in &mut service.methods {
            inner.options(Target::Method, &mut method.options)?;
        }
    }
    let text = STANDARD.encode(file.encode_to_vec());
    check_output_size(text.len())?;
    Ok(text)
}

struct Scope<'a> {
    pool: &'a Pool,
    name: String,
}

impl Scope<'_> {
    fn inner(&self, name: &str) -> Self {
        Self { pool: self.pool, name: join(&self.name, name) }
    }

    fn options(&self, target: Target, options: &mut Vec<u8>) -> Result<()> {
        *options = encode(self.pool, &self.name, target, options)?;
        Ok(())
    }

    fn complete(
        &self,
        messages: &mut [Message],
        enums: &mut [Enum],
        extensions: &mut [Field],
    ) -> Result<()> {
        for it in enums {
            self.options(Target::Enum, &mut it.options)?;
            for value in &mut it.values {
                self.options(Target::EnumValue, &mut value.options)?;
            }
        }
        extensions.iter_mut().try_for_each(|it| self.field(it))?;
        messages.iter_mut().try_for_each(|it| self.message(it))
    }

    fn message(&self, message: &mut Message) -> Result<()> {
        self.options(Target::Message, &mut message.options)?;
        for range in &mut message.extension_ranges {
            self.options(Target::ExtensionRange, &mut range.options)?;
        }
        let inner = self.inner(&message.name);
        for oneof in &mut message.oneofs {
            inner.options(Target::Oneof, &mut oneof.options)?;
        }
        message.fields.iter_mut().try_for_each(|it| inner.field(it))?;
        add_synthetic_oneofs(message);
        inner.complete(&mut message.messages, &mut message.enums, &mut message.extensions)
    }

    fn field(&self, field: &mut Field) -> Result<()> {
        field.json_name.get_or_insert_with(|| camel_case(&field.name));
        // The parser spells 1e300 with 301 digits, which Python refuses.
        if let Some(text) = &field.default_value
            && let Literal::Word(word) = default_value(field, text)?
        {
            field.default_value = Some(word);
        }
        self.options(Target::Field, &mut field.options)
    }
}

fn add_synthetic_oneofs(message: &mut Message) {
    let fields = message.fields.iter().map(|it| it.name.clone());
    let mut taken: HashSet<_> =
        fields.chain(message.oneofs.iter().map(|it| it.name.clone())).collect();
    for field in message.fields.iter_mut().filter(|it| it.proto3_optional) {
        let mut name = format!("_{}", field.name.strip_prefix('_').unwrap_or(&field.name));
        while !taken.insert(name.clone()) {
            name.insert(0, 'X');
        }
        field.oneof = i32::try_from(message.oneofs.len()).ok();
        message.oneofs.push(Oneof { name, options: Vec::new() });
    }
}
