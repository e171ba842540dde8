//! The registry's in-memory state, built by replaying the records of `_schemas`. Replay parses no schema,
//! and a clone is cheap.

use std::ops::Bound;
use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use serde_json::{Map, Value};

use super::call::LATEST;
use super::guid::parse_guid;
use super::record::{Key, size_in_memory};
use super::{Record, Version};

/// The most tombstones that one batch adds for keys which another registry deleted incompletely, so that the batch
/// stays within the default `max.message.bytes`.
const MISSING_TOMBSTONES_MAX: usize = 5000;

/// An index of schema versions by the key `K`. Versions with the same key are ordered by their record's
/// offset.
type Index<K> = OrdMap<(K, i64), Arc<Version>>;

/// The byte encodings under which one [`Key`] occurs in the log. Registries differ in field order and in
/// `magic`, and compaction treats each encoding as a separate key.
#[derive(Debug, Clone, Default)]
struct Spellings {
    keys: Vec<Arc<[u8]>>,
    size: usize,
}

#[derive(Debug, Clone, Default)]
pub struct State {
    versions: OrdMap<(Arc<str>, i32), Arc<Version>>,
    by_id: Index<i32>,
    by_guid: Index<u128>,
    /// The versions by the second of their [`Version::guids`], if it differs from the first.
    by_other_guid: Index<u128>,
    by_family: Index<u64>,
    by_referenced_subject: Index<Arc<str>>,
    /// The values of the records that are not schema versions or retired ids, such as configs and modes.
    pub(super) settings: OrdMap<Key, Map<String, Value>>,
    spellings: OrdMap<Key, Spellings>,
    /// The schema ids that have been stored with two different schema texts.
    conflicting_ids: OrdSet<i32>,
    pub(super) highest_id: i32,
    /// For each permanently deleted schema id, the digest of the schema that it named when it was first
    /// deleted.
    pub(super) retired: OrdMap<i32, u128>,
    pub(super) size: usize,
    /// True if the last record of `_schemas` was written by another registry implementation. Every batch that Kontiki
    /// writes ends with a [`Key::Ids`] record.
    pub(super) has_foreign_end: bool,
    /// The offset of the first record that replay had to skip, and the reason.
    pub skipped: Option<(i64, &'static str)>,
}

fn find<K: Ord + Clone>(index: &Index<K>, key: K) -> impl DoubleEndedIterator<Item = &Version> {
    index.range((key.clone(), i64::MIN)..=(key, i64::MAX)).map(|(_, it)| &**it)
}

impl State {
    pub fn replay(&mut self, offset: i64, time_ms: i64, key: &[u8], value: Option<&[u8]>) {
        self.has_foreign_end = true;
        // Karapace deletes with an empty value.
        let value = value.filter(|it| !it.is_empty());
        if let Err(reason) = self.apply(offset, time_ms, key, value) {
            self.skipped.get_or_insert((offset, reason));
        }
    }

    fn apply(
        &mut self,
        offset: i64,
        time_ms: i64,
        spelling: &[u8],
        value: Option<&[u8]>,
    ) -> Result<(), &'static str> {
        let Some(key) = Key::parse(spelling)? else { return Ok(()) };
        // These are never deleted, so they must not count against the limit.
        if !matches!(key, Key::Retired(_)) {
            self.note_spelling(&key, spelling, value);
        }
        // Also if the value is malformed: compaction will keep only that.
        match &key {
            Key::Schema(subject, number) => self.remove(subject, *number),
            Key::Retired(id) => _ = self.retired.remove(id),
            _ => _ = self.settings.remove(&key),
        }
        let Some(value) = value else { return Ok(()) };
        if let Key::Schema(subject, version) = &key
            && let Ok(read) = serde_json::from_slice(value)
        {
            self.insert(Version {
                subject: subject.clone(),
                version: *version,
                offset,
                time_ms,
                ..read
            });
            return Ok(());
        }
        let malformed = "its value is malformed";
        let fields: Map<String, Value> = serde_json::from_slice(value).map_err(|_| malformed)?;
        let number = |name: &str| {
            fields.get(name).and_then(|it| i32::try_from(it.as_i64()?).ok()).ok_or(malformed)
        };
        match &key {
            Key::Schema(..) => {
                self.highest_id = self.highest_id.max(number("id")?);
                return Err(malformed);
            }
            Key::Ids => {
                self.highest_id = self.highest_id.max(number("highestId")?);
                self.has_foreign_end = false;
            }
            Key::Retired(id) => {
                let digest = fields.get("digest").and_then(|it| parse_guid(it.as_str()?));
                self.retired.insert(*id, digest.ok_or(malformed)?);
                return Ok(());
            }
            Key::DeleteSubject(subject) => {
                let (last, before) = (number("version")?, self.clone());
                for it in before.of_subject(subject, false).filter(|it| it.version <= last) {
                    self.insert(Version { deleted: true, ..it.clone() });
                }
            }
            Key::ClearSubject(subject) => {
                let before = self.clone();
                let cleared = before
                    .with_prefix(subject.as_deref().unwrap_or_default())
                    .filter(|it| subject.as_ref().is_none_or(|name| *name == it.subject));
                for it in cleared.filter(|it| it.deleted) {
                    self.remove(&it.subject, it.version);
                    self.note_spelling(&it.key(), spelling, None);
                }
            }
            Key::Config(_) | Key::Mode(_) => {}
        }
        self.settings.insert(key, fields);
        Ok(())
    }

    fn note_spelling(&mut self, key: &Key, spelling: &[u8], value: Option<&[u8]>) {
        let spellings = self.spellings.entry(key.clone()).or_default();
        spellings.keys.retain(|it| **it != *spelling);
        spellings.keys.extend(value.map(|_| spelling.into()));
        self.size -= spellings.size;
        spellings.size = value.map_or(0, |value| size_in_memory(spelling, value));
        self.size += spellings.size;
        if spellings.keys.is_empty() {
            self.spellings.remove(key);
        }
    }

    fn insert(&mut self, version: Version) {
        let (offset, it) = (version.offset, Arc::new(version));
        if self.served(it.id).is_some_and(|other| other.schema != it.schema) {
            self.conflicting_ids.insert(it.id);
        }
        self.highest_id = self.highest_id.max(it.id);
        self.by_id.insert((it.id, offset), it.clone());
        let [guid, other] = it.guids();
        self.by_guid.insert((guid, offset), it.clone());
        if other != guid {
            self.by_other_guid.insert((other, offset), it.clone());
        }
        self.by_family.insert((it.family(), offset), it.clone());
        for reference in it.references() {
            self.by_referenced_subject.insert((reference.subject.clone(), offset), it.clone());
        }
        self.versions.insert((it.subject.clone(), it.version), it);
    }

    fn remove(&mut self, subject: &Arc<str>, number: i32) {
        let Some(it) = self.versions.remove(&(subject.clone(), number)) else { return };
        self.by_id.remove(&(it.id, it.offset));
        let [guid, other] = it.guids();
        self.by_guid.remove(&(guid, it.offset));
        self.by_other_guid.remove(&(other, it.offset));
        self.by_family.remove(&(it.family(), it.offset));
        for reference in it.references() {
            self.by_referenced_subject.remove(&(reference.subject.clone(), it.offset));
        }
    }

    /// The version that a lookup of the schema id returns. If several versions have the id, it is the one
    /// written last.
    pub(super) fn served(&self, id: i32) -> Option<&Version> {
        self.with_id(id).next_back()
    }

    /// The versions that have the schema id `id`, in offset order. A lookup by id returns the last one.
    pub fn with_id(&self, id: i32) -> impl DoubleEndedIterator<Item = &Version> {
        find(&self.by_id, id)
    }

    /// The versions that `guid` names. A lookup by GUID returns the last one.
    pub fn with_guid(&self, guid: u128) -> impl DoubleEndedIterator<Item = &Version> {
        let holder = find(&self.by_guid, guid).next_back().map(|it| it.id);
        let others = find(&self.by_other_guid, guid);
        others
            .filter(move |it| holder.is_none_or(|id| id == it.id))
            .chain(find(&self.by_guid, guid))
    }

    pub(super) fn of_family(&self, family: u64) -> impl Iterator<Item = &Version> {
        find(&self.by_family, family)
    }

    pub(super) fn referrers<'a>(&'a self, to: &'a Version) -> impl Iterator<Item = &'a Version> {
        // Other registries have stored references to the latest version.
        let is_latest =
            self.version(&to.subject, LATEST, true).is_some_and(|it| it.version == to.version);
        find(&self.by_referenced_subject, to.subject.clone()).filter(move |it| {
            it.references().iter().any(|it| {
                it.subject == to.subject
                    && (it.version == to.version || it.version == LATEST && is_latest)
            })
        })
    }

    /// The different metadata of the live versions of `subject`, newest first.
    pub fn metadata_of(&self, subject: &str) -> Vec<Value> {
        let all = self.of_subject(subject, false).rev().map(|it| serde_json::json!(it.metadata()));
        let mut seen = std::collections::HashSet::new();
        all.filter(|it| seen.insert(it.to_string())).collect()
    }

    /// The versions of `subject`, oldest first. Soft-deleted versions are included only if `with_deleted`
    /// is set.
    pub(super) fn of_subject<'a>(
        &'a self,
        subject: &str,
        with_deleted: bool,
    ) -> impl DoubleEndedIterator<Item = &'a Version> + use<'a> {
        let subject = Arc::<str>::from(subject);
        let all = self.versions.range((subject.clone(), 0)..=(subject, i32::MAX));
        all.map(|(_, it)| &**it).filter(move |it| with_deleted || !it.deleted)
    }

    /// The versions of all subjects that start with `prefix`, including soft-deleted ones, ordered by
    /// subject and version number.
    pub(super) fn with_prefix<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = &'a Version> {
        self.with_prefix_after(prefix, ("", 0))
    }

    pub(super) fn with_prefix_after<'a>(
        &'a self,
        prefix: &'a str,
        after: (&'a str, i32),
    ) -> impl Iterator<Item = &'a Version> {
        let (subject, number) = after.max((prefix, 0));
        let start = Bound::Excluded((Arc::from(subject), number));
        let rest = self.versions.range((start, Bound::Unbounded)).map(|(_, it)| &**it);
        rest.take_while(move |it| it.subject.starts_with(prefix))
    }

    pub(super) fn version(
        &self,
        subject: &str,
        number: i32,
        with_deleted: bool,
    ) -> Option<&Version> {
        if number == LATEST {
            return self.of_subject(subject, with_deleted).next_back();
        }
        self.versions
            .get(&(subject.into(), number))
            .map(|it| &**it)
            .filter(|it| with_deleted || !it.deleted)
    }

    /// Returns the tombstones that delete `key`: one for each byte encoding of the key in the log.
    /// Otherwise, compaction could bring back a value stored under another encoding.
    pub(super) fn tombstones(&self, key: &Key) -> Vec<Record> {
        let keys = self.spellings.get(key).into_iter().flat_map(|it| &it.keys);
        keys.map(|key| Record { key: key.to_vec(), value: None }).collect()
    }

    /// Returns tombstones for the keys that another registry has cleared without a tombstone, or has
    /// deleted under only one of their byte encodings.
    pub(super) fn missing_tombstones(&self) -> impl Iterator<Item = Record> {
        let deleted = self.spellings.iter().filter(|(_, it)| it.size == 0);
        deleted.flat_map(|(key, _)| self.tombstones(key)).take(MISSING_TOMBSTONES_MAX)
    }

    /// The writer id in the last batch that Kontiki wrote to `_schemas`. The id changes after a restore, a cluster link
    /// cut-over or an unclean leader election. `None` if only other registry implementations have written.
    pub fn writer(&self) -> Option<&str> {
        self.settings.get(&Key::Ids)?.get("writer")?.as_str()
    }

    /// For each schema id that names several different schemas, yields a version that is shadowed and the
    /// version that is served.
    pub fn id_conflicts(&self) -> impl Iterator<Item = [&Version; 2]> {
        self.conflicting_ids.iter().filter_map(|id| {
            let served = self.served(*id)?;
            Some([self.with_id(*id).find(|it| it.schema != served.schema)?, served])
        })
    }

    pub fn version_count(&self) -> usize {
        self.versions.len()
    }

    /// The estimated memory of the state, in bytes.
    pub fn size(&self) -> usize {
        self.size
    }
}
