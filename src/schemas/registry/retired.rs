//! The ids of permanently deleted schemas. Records and clients may still hold them, so an import must not give one to
//! another schema.

use serde_json::json;

use super::record::Key;
use super::version::format_guid;
use super::{Code, Record, Result, Turn, Version};
use crate::language::Parsed;

/// An import raises the highest id by keeping a schema in this subject for a moment. That id stays free for the next import.
pub const RESERVATION: &str = "__kontiki_import_ids";

impl Turn<'_> {
    /// The records that go with the tombstones of `versions`, one for each id.
    pub(super) fn retire(&self, versions: &[&Version]) -> Vec<Record> {
        let is_served =
            |it: &Version| self.state.served(it.id).is_some_and(|last| last.offset == it.offset);
        let retired = versions.iter().filter(|it| &*it.subject != RESERVATION && is_served(it));
        retired
            .filter(|it| !self.state.retired.contains_key(&it.id))
            .map(|it| {
                Key::Retired(it.id).record(&json!({ "digest": format_guid(it.digest(&it.schema)) }))
            })
            .collect()
    }

    /// For an id that no version has.
    pub(super) fn check_not_retired(&self, sent: &Version, parsed: Option<&Parsed>) -> Result<()> {
        let Some(digest) = self.state.retired.get(&sent.id) else { return Ok(()) };
        let canonical =
            parsed.into_iter().flat_map(|it| [false, true].map(|normalize| it.text(normalize)));
        let mut texts = [sent.schema.to_string()].into_iter().chain(canonical);
        if &*sent.subject == RESERVATION || texts.any(|it| sent.digest(&it) == *digest) {
            return Ok(());
        }
        Err(Code::NotPermitted.because(format!(
            "The id {} belongs to another schema, which was permanently deleted; import into a new registry",
            sent.id
        )))
    }
}
