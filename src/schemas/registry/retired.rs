//! Retired ids: the ids of permanently deleted schemas. Records and clients may still use such an id, so an import must not
//! assign it to a different schema.

use serde_json::json;

use super::guid::format_guid;
use super::record::Key;
use super::{Code, Evaluation, Record, Result, Version};
use crate::language::Parsed;

/// The subject under which an import briefly registers a placeholder schema to raise the highest schema id. Deleting the
/// placeholder does not retire its id, so a later import can still use that id.
pub const RESERVATION: &str = "__kontiki_import_ids";

impl Evaluation<'_> {
    /// Returns the records that retire the ids of `versions`, one per id. They are appended together with the versions'
    /// tombstones.
    pub(super) fn retire(&self, versions: &[&Version]) -> Vec<Record> {
        let is_served =
            |it: &Version| self.state.served(it.id).is_some_and(|last| last.offset == it.offset);
        let retired = versions.iter().filter(|it| &*it.subject != RESERVATION && is_served(it));
        retired
            .filter(|it| !self.state.retired.contains_key(&it.id))
            .map(|it| {
                Key::Retired(it.id)
                    .record(&json!({ "digest": format_guid(it.fingerprint(&it.schema)) }))
            })
            .collect()
    }

    /// Fails if the id of the imported version `sent` belonged to a different schema that was permanently deleted. Call it
    /// only for an id that no stored version has.
    pub(super) fn check_not_retired(&self, sent: &Version, parsed: Option<&Parsed>) -> Result<()> {
        let Some(digest) = self.state.retired.get(&sent.id) else { return Ok(()) };
        let canonical =
            parsed.into_iter().flat_map(|it| [false, true].map(|normalize| it.text(normalize)));
        let mut texts = [sent.schema.to_string()].into_iter().chain(canonical);
        if &*sent.subject == RESERVATION || texts.any(|it| sent.fingerprint(&it) == *digest) {
            return Ok(());
        }
        Err(Code::NotPermitted.because(format!(
            "The id {} belongs to another schema, which was permanently deleted; import into a new registry",
            sent.id
        )))
    }
}
