//! Lets `protox-parse` read package names that only Confluent's parser accepts: with a hyphen, or with a part that starts
//! with a digit. Kafka Connect derives such names from topic names.
//!
//! Each name that contains such a package is replaced by a placeholder, and put back after parsing.

use std::collections::HashMap;
use std::ops::Range;

use prost_reflect::prost_types::{DescriptorProto, FieldDescriptorProto, FileDescriptorProto};

use super::guards::tokens;
use super::model::is_identifier;

/// The names that were replaced, by placeholder.
pub(super) struct Replaced<'a>(HashMap<String, &'a str>);

/// Returns `text` with placeholders, or `None` if it needs none.
pub(super) fn replace(text: &str) -> Option<(String, Replaced<'_>)> {
    let (mut replaced, mut names, mut from, mut before) =
        (String::new(), HashMap::new(), 0, ["", ""]);
    for range in words(text) {
        let word = &text[range.clone()];
        if needs_placeholder(before, word) {
            // With its dot, it is invalid wherever the grammar expects a simple name.
            let placeholder = format!("_replaced._{}", names.len());
            replaced.extend([&text[from..range.start], &placeholder]);
            names.insert(placeholder, word);
            from = range.end;
        }
        before = [before[1], word];
    }
    (!names.is_empty()).then(|| (replaced + &text[from..], Replaced(names)))
}

fn is_name(text: &str) -> bool {
    text.bytes().all(|it| it.is_ascii_alphanumeric() || b"_-.".contains(&it))
}

/// The positions of the tokens of `text`, with the adjacent parts of a name joined.
fn words(text: &str) -> Vec<Range<usize>> {
    let (mut words, mut name_end) = (Vec::<Range<usize>>::new(), None);
    for token in tokens(text) {
        let is_name = is_name(token.as_str());
        match words.last_mut() {
            Some(last) if is_name && name_end == Some(token.start()) => last.end = token.end(),
            _ => words.push(token.range()),
        }
        name_end = is_name.then_some(token.end());
    }
    words
}

fn needs_placeholder(before: [&str; 2], word: &str) -> bool {
    let package = match before {
        ["" | ";" | "}", "package"] => word,
        // The value or the name of an option.
        [_, "=" | ":" | "[" | "option"] | ["option" | "[" | "," | ".", "("] => return false,
        _ if word.parse::<f64>().is_ok() => return false,
        _ => word.rsplit_once('.').unwrap_or_default().0,
    };
    is_name(word) && package.split('.').any(|it| !it.is_empty() && !is_identifier(it))
}

impl Replaced<'_> {
    pub(super) fn restore(&self, file: &mut FileDescriptorProto) {
        self.name(&mut file.package);
        for method in file.service.iter_mut().flat_map(|it| &mut it.method) {
            self.name(&mut method.input_type);
            self.name(&mut method.output_type);
        }
        self.fields(&mut file.extension);
        self.messages(&mut file.message_type);
    }

    fn messages(&self, messages: &mut [DescriptorProto]) {
        for message in messages {
            self.fields(&mut message.field);
            self.fields(&mut message.extension);
            self.messages(&mut message.nested_type);
        }
    }

    fn fields(&self, fields: &mut [FieldDescriptorProto]) {
        for field in fields {
            self.name(&mut field.type_name);
            self.name(&mut field.extendee);
        }
    }

    fn name(&self, name: &mut Option<String>) {
        if let Some(original) = name.as_ref().and_then(|it| self.0.get(it)) {
            *name = Some((*original).to_owned());
        }
    }
}
