//! Parses one Protobuf file, from `.proto` text or a Base64 descriptor, and normalizes the
//! differences between the two forms.

use std::collections::{BTreeMap, HashSet};

use prost::Message as _;
use prost_reflect::prost_types::FileDescriptorProto;
use prost_reflect::{Kind, MessageDescriptor, ReflectMessage};

use super::guards::{check_tokens, descriptor_bytes, parse_checked, tokens};
use super::limits::{Budget, deeper};
use super::model::{Enum, File, Message};
use super::wire::items;
use super::{Invalid, Result, within};

const NO_EDITIONS: &str = "Protobuf editions are not supported; use proto2 or proto3";
/// A prefix that is added to every reserved name before parsing and removed afterwards, because
/// `protox-parse` rejects reserved names such as `_id`.
const RESERVED_PREFIX: &str = "x";

pub(super) fn read(text: &str, budget: &Budget) -> Result<File> {
    ensure!(!text.trim().is_empty(), "the schema is empty");
    let (mut file, prefix) = match descriptor_bytes(text.trim()) {
        Some(bytes) => {
            (from_descriptor(&bytes, budget).map_err(within("as a descriptor in Base64"))?, "")
        }
        None => (from_text(text.trim_start_matches('\u{feff}'), budget)?, RESERVED_PREFIX),
    };
    ensure!(file.syntax != "editions", "{NO_EDITIONS}");
    ensure!(["", "proto2", "proto3"].contains(&&*file.syntax), "unknown syntax {:?}", file.syntax);
    tidy(&mut file.messages, &mut file.enums, prefix)?;
    Ok(file)
}

fn from_descriptor(bytes: &[u8], budget: &Budget) -> Result<File> {
    measure(&FileDescriptorProto::default().descriptor(), bytes, 0, budget)?;
    let file = File::decode(bytes).map_err(Invalid::new)?;
    ensure!(file != File::default(), "it is empty");
    Ok(file)
}

/// Charges `budget` for the memory needed to decode the descriptor in `bytes`. Two bytes can decode
/// to a whole definition, which is then copied.
fn measure(message: &MessageDescriptor, bytes: &[u8], depth: usize, budget: &Budget) -> Result<()> {
    for item in items(bytes) {
        let item = item?;
        budget.spend(3 * size_of::<String>())?;
        if let Some(Kind::Message(inner)) = message.get_field(item.number).map(|it| it.kind())
            && inner.name() != "SourceCodeInfo"
        {
            budget.spend(4 * size_of::<Message>())?;
            measure(&inner, item.bytes, deeper(depth)?, budget)?;
        }
    }
    Ok(())
}

fn from_text(text: &str, budget: &Budget) -> Result<File> {
    ensure!(tokens(text).next().is_none_or(|it| it.as_str() != "edition"), "{NO_EDITIONS}");
    // Most of the parser's memory is free again when it returns.
    budget.spend(check_tokens(text)? * 2 / 3)?;
    let mut parsed = parse_checked(&adapt(text))?;
    parsed.source_code_info = None;
    File::decode(&*parsed.encode_to_vec()).map_err(Invalid::new)
}

/// Rewrites the constructs that `protoc` accepts and `protox-parse` rejects into forms that
/// `protox-parse` accepts.
fn adapt(text: &str) -> String {
    let (mut adapted, mut from, mut before, mut is_reserved) = (String::new(), 0, ["", ""], false);
    for token in tokens(text) {
        let word = token.as_str();
        let is_string = word.starts_with(['"', '\'']);
        is_reserved = word == "reserved" || is_reserved && (is_string || word == ",");
        adapted += &text[from..token.start()];
        match (before, word) {
            ([_, "reserved" | ","], _) if is_reserved && is_string => {
                adapted.extend([&word[..1], RESERVED_PREFIX, &word[1..]])
            }
            (["=", "-"], "inf") => adapted += "1e999",
            (["extensions", number], "[") if number.parse::<u32>().is_ok() => {
                adapted.extend([" to ", number, word])
            }
            _ => adapted += word,
        }
        (from, before) = (token.end(), [before[1], word]);
    }
    adapted + &text[from..]
}

fn tidy(messages: &mut [Message], enums: &mut [Enum], prefix: &str) -> Result<()> {
    let of_enums = enums.iter_mut().flat_map(|it| &mut it.reserved_names);
    for name in messages.iter_mut().flat_map(|it| &mut it.reserved_names).chain(of_enums) {
        *name = name.strip_prefix(prefix).unwrap_or(name).to_owned();
    }
    messages.iter_mut().try_for_each(|message| {
        remove_synthetic_oneofs(message).map_err(within(&message.name))?;
        tidy(&mut message.messages, &mut message.enums, prefix)
    })
}

/// Removes the synthetic oneof that a descriptor has for each proto3 `optional` field, and
/// renumbers the other oneofs.
fn remove_synthetic_oneofs(message: &mut Message) -> Result<()> {
    let optional = message.fields.iter_mut().filter(|it| it.proto3_optional);
    let synthetic: HashSet<_> = optional.filter_map(|it| it.oneof.take()).collect();
    let all = (0..).zip(std::mem::take(&mut message.oneofs));
    let (kept, oneofs): (Vec<_>, _) = all.filter(|(index, _)| !synthetic.contains(index)).unzip();
    let moved = BTreeMap::from_iter(kept.into_iter().zip(0..));
    for index in message.fields.iter_mut().filter_map(|it| it.oneof.as_mut()) {
        *index = *moved.get(index).ok_or_else(|| Invalid::new(format!("no oneof {index}")))?;
    }
    message.oneofs = oneofs;
    Ok(())
}
