//! The order in which the declarations of a Protobuf file or message are printed.
//!
//! Fields come first, then nested messages, then extensions. However, serialized records identify
//! their message by its index, and a map or group field implicitly defines a message at its own
//! position. Preserving the order of messages therefore takes precedence.

use std::collections::HashMap;

use super::Result;
use super::entries::Names;
use super::model::{Field, Message, Type, split};
use super::pool::Pool;

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Style {
    Canonical,
    /// The style for deciding whether two schemas are the same. It omits what differs between a
    /// file's text and its descriptors: the order of imports and options, the position of a oneof
    /// among the fields, and options with source retention.
    Identity,
    Normalized,
}

/// A field, with the message that it implicitly defines if it is a map or a group.
pub(super) type Entry<'a> = (&'a Field, Option<&'a Message>);

pub(super) enum Declaration<'a> {
    /// A single field or extension, or all the fields of one oneof, which are printed together.
    Fields(Vec<Entry<'a>>),
    Message(&'a Message),
    ExtensionRanges,
    Enums,
}

/// The map entries in `written` are declared like other messages.
pub(super) fn arrange<'a>(
    pool: &Pool,
    written: &Names,
    style: Style,
    scope: &str,
    fields: &'a [Field],
    extensions: &'a [Field],
    messages: &'a [Message],
) -> Result<Vec<Declaration<'a>>> {
    let by_name = messages.iter().map(|it| (&*it.name, it)).collect();
    let mut lists = [
        units(pool, written, scope, fields, &by_name)?,
        units(pool, written, scope, extensions, &by_name)?,
    ];
    sort(&mut lists[0], style);
    let mut owners = HashMap::new();
    for (list, units) in lists.iter().enumerate() {
        for (index, unit) in units.iter().enumerate() {
            for Message { name, .. } in unit.iter().filter_map(|it| it.1) {
                ensure!(owners.insert(name, (list, index)).is_none(), "two fields define {name}");
            }
        }
    }
    let take = |unit: &mut Vec<Entry<'a>>| {
        (!unit.is_empty()).then(|| Declaration::Fields(std::mem::take(unit)))
    };
    let (mut order, mut waiting, mut passed) = (Vec::new(), Vec::new(), [0, 0]);
    for message in messages {
        let Some(&(list, index)) = owners.get(&message.name) else {
            waiting.push(Declaration::Message(message));
            continue;
        };
        let earlier = &mut lists[list][passed[list].min(index)..index];
        order.extend(earlier.iter_mut().filter(|it| !defines_message(it)).filter_map(take));
        order.append(&mut waiting);
        order.extend(take(&mut lists[list][index]));
        passed[list] = passed[list].max(index);
    }
    order.extend(lists[0].iter_mut().filter_map(take));
    order.push(Declaration::ExtensionRanges);
    order.extend(waiting);
    order.push(Declaration::Enums);
    order.extend(lists[1].iter_mut().filter_map(take));
    Ok(order)
}

fn units<'a>(
    pool: &Pool,
    written: &Names,
    scope: &str,
    fields: &'a [Field],
    messages: &HashMap<&str, &'a Message>,
) -> Result<Vec<Vec<Entry<'a>>>> {
    let entry = |field: &'a Field| {
        let Some(message) = messages.get(split(&field.type_name).1) else {
            return Ok((field, None));
        };
        let (name, _) = pool.find_type(scope, &field.type_name)?;
        let is_map =
            pool.messages.get(&name).is_some_and(|it| it.is_map_entry) && !written.contains(&name);
        Ok((field, (is_map || field.kind() == Type::Group).then_some(*message)))
    };
    let runs = fields.chunk_by(|a, b| a.oneof.is_some() && a.oneof == b.oneof);
    runs.map(|it| it.iter().map(entry).collect()).collect()
}

fn sort(units: &mut [Vec<Entry<'_>>], style: Style) {
    if style == Style::Normalized {
        for unit in units.iter_mut().filter(|it| !defines_message(it)) {
            unit.sort_by_key(|it| it.0.number);
        }
        units.sort_by_key(|it| it[0].0.number);
    }
    if style != Style::Canonical {
        units.sort_by_key(|it| it[0].0.oneof.is_some());
    }
}

fn defines_message(unit: &[Entry<'_>]) -> bool {
    unit.iter().any(|it| it.1.is_some())
}
