//! Parses one Protobuf file, given as text or as a descriptor in Base64.

use kontiki_schemas::language::protobuf::guards::{
    check_tokens, descriptor_bytes, parse_checked, tokens,
};
use prost::Message;
use prost_reflect::ReflectMessage;
use prost_reflect::prost_types::FileDescriptorProto;
use regex::Match;

use super::scan::scan;
use crate::schema::limits::Budget;
use crate::schema::{Error, Result};

pub(super) fn parse(text: &str) -> Result<FileDescriptorProto> {
    if let Some(bytes) = descriptor_bytes(text) {
        scan(&FileDescriptorProto::default().descriptor(), &bytes, 0, &mut Budget::default())?;
        return FileDescriptorProto::decode(bytes.as_slice()).map_err(Error::invalid);
    }
    check_tokens(text).map_err(Error::invalid)?;
    parse_checked(&without_reserved(text)).map_err(Error::invalid)
}

/// Removes the `reserved` statements from `.proto` text. Karapace joins reserved numbers and names in one
/// statement, which is invalid, and decoding does not depend on them.
fn without_reserved(text: &str) -> String {
    let mut tokens = tokens(text).peekable();
    let (mut kept, mut from) = (String::new(), 0);
    let is_item = |it: &Match<'_>| {
        it.as_str().starts_with(|it: char| it.is_ascii_digit() || "\"',-".contains(it))
            || ["to", "max"].contains(&it.as_str())
    };
    while let Some(first) = tokens.find(|it| it.as_str() == "reserved") {
        let count = std::iter::from_fn(|| tokens.next_if(is_item)).count();
        if let Some(last) = tokens.next_if(|it| count > 0 && it.as_str() == ";") {
            kept += &text[from..first.start()];
            kept.extend(text[first.start()..last.end()].matches('\n'));
            from = last.end();
        }
    }
    kept + &text[from..]
}
