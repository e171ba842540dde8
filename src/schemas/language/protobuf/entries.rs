//! Decides which map entries are printed as nested messages instead of `map<>` fields.
//!
//! A record names its message by its index among its siblings. A sender whose schema has an entry as a message counts
//! that entry, and Java's deserializer counts the messages in the served text. Such an entry must therefore stay a
//! message if another message follows it.

use std::collections::{BTreeSet, HashMap, HashSet};

use super::Result;
use super::model::{File, Message, camel_case, join};
use super::pool::Pool;
use super::wire::Flag;

/// The full names of map entries.
pub(super) type Names = BTreeSet<String>;

#[derive(Default)]
pub(super) struct Entries {
    /// The entries that `map<>` cannot express: several fields share them, or the name that `map<>` implies is taken.
    pub irregular: Names,
    /// The other entries that the sender wrote as messages, and that precede a message.
    pub counted: Names,
}

impl Entries {
    /// `file` must be linked. In a descriptor, every entry is written as a message.
    pub(super) fn of(pool: &Pool, file: &File, is_descriptor: bool) -> Result<Self> {
        let (mut entries, scope) = (Self::default(), join("", &file.package));
        let mut pending =
            Vec::from_iter(file.messages.iter().map(|it| (join(&scope, &it.name), it)));
        while let Some((scope, parent)) = pending.pop() {
            entries.add(pool, &scope, parent, is_descriptor)?;
            pending.extend(parent.messages.iter().map(|it| (join(&scope, &it.name), it)));
        }
        Ok(entries)
    }

    pub(super) fn all(&self) -> Names {
        &self.irregular | &self.counted
    }

    fn add(
        &mut self,
        pool: &Pool,
        scope: &str,
        parent: &Message,
        is_descriptor: bool,
    ) -> Result<()> {
        if parent.messages.is_empty() {
            return Ok(());
        }
        let mut users = HashMap::<&str, Vec<&str>>::new();
        for field in &parent.fields {
            users.entry(&field.type_name).or_default().push(&field.name);
        }
        let (mut is_followed, mut implied_names) = (false, HashSet::new());
        for message in parent.messages.iter().rev() {
            if !Flag::MAP_ENTRY.is_in(&message.options) {
                is_followed = true;
            } else if is_descriptor || Flag::MAP_ENTRY.is_spelled_in(&message.options) {
                let name = join(scope, &message.name);
                let is_regular = match users.get(&*name).map(Vec::as_slice) {
                    Some([field]) => {
                        let implied = camel_case(&format!("_{field}_Entry"));
                        implied == message.name
                            || pool.find(scope, &implied, false)?.is_none()
                                && implied_names.insert(implied)
                    }
                    _ => false,
                };
                if !is_regular {
                    self.irregular.insert(name);
                } else if is_followed {
                    self.counted.insert(name);
                }
            }
        }
        Ok(())
    }
}
