//! Stores the internal tables of a metadata image: security metadata, cluster operations and the tables of
//! [`envelope`].
//!
//! Each table is an entry of the `configs` of a [`MetadataImage`], under a name that no topic can have; config requests
//! and records reach only topics that exist. Keys and values are Base64 of their binary encoding. Snapshots carry the
//! tables; `Debug` and `Serialize` of an image leave them out.

use std::fmt;
use std::marker::PhantomData;
use std::sync::LazyLock;

use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD as BASE64;
use imbl::OrdMap;
use imbl::ordmap::DiffItem;
use serde::de::DeserializeOwned;
use serde::{Serialize, Serializer};

use super::{MetadataImage, envelope};
use crate::codec;
use crate::types::ConfigResource;

pub(super) type Rows = OrdMap<String, String>;
pub(super) type Configs = OrdMap<ConfigResource, Rows>;

/// Identifies an internal metadata table. It is an index into [`RESOURCES`], the keys under which they are stored.
#[derive(Clone, Copy)]
pub(super) enum Name {
    Acls,
    Users,
    Quotas,
    Tokens,
    Seeds,
    /// The number of delegation tokens of each requester, derived from `Tokens`.
    TokenCounts,
    RunningOperation,
    OperationPlan,
    EndedOperations,
    RemovedBrokers,
    Balancer,
    ChosenFactors,
}

static RESOURCES: LazyLock<[ConfigResource; 12]> = LazyLock::new(|| {
    [
        "/acls",
        "/users",
        "/quotas",
        "/tokens",
        "/seeds",
        "/token-counts",
        "/operation",
        "/operation-plan",
        "/ended-operations",
        "/removed-brokers",
        "/balancer",
        "/chosen-factors",
    ]
    .map(|it| ConfigResource::Topic(it.into()))
});

/// One metadata table of an image. Clones share the rows, and a row is decoded each time it is read. Rows are in no
/// meaningful order.
pub struct Table<K, V> {
    rows: Option<Rows>,
    decode_value: fn(&str) -> V,
    key_type: PhantomData<fn() -> K>,
}

impl<K, V> Table<K, V> {
    pub(super) fn new(rows: Option<&Rows>, decode_value: fn(&str) -> V) -> Self {
        Self { rows: rows.cloned(), decode_value, key_type: PhantomData }
    }
}

impl<K: Serialize + DeserializeOwned, V> Table<K, V> {
    /// Returns true if no record has touched the table between the images of `self` and `other`. Compares pointers, not
    /// contents.
    pub fn is_same(&self, other: &Self) -> bool {
        match (&self.rows, &other.rows) {
            (Some(ours), Some(theirs)) => ours.ptr_eq(theirs),
            (ours, theirs) => ours.is_none() && theirs.is_none(),
        }
    }

    pub fn len(&self) -> usize {
        self.rows.as_ref().map_or(0, Rows::len)
    }

    /// The bytes of the encoded keys and values. Visits every row.
    pub(crate) fn size(&self) -> usize {
        self.rows.iter().flatten().map(|(key, value)| key.len() + value.len()).sum()
    }

    pub fn is_empty(&self) -> bool {
        self.rows.is_none()
    }

    pub fn get(&self, key: &K) -> Option<V> {
        self.rows.as_ref()?.get(&encode(key)).map(|value| (self.decode_value)(value))
    }

    pub fn keys(&self) -> impl Iterator<Item = K> {
        self.rows.iter().flatten().map(|(key, _)| decode(key))
    }

    pub fn iter(&self) -> impl Iterator<Item = (K, V)> {
        self.rows.iter().flatten().map(|(key, value)| (decode(key), (self.decode_value)(value)))
    }

    /// The rows that differ from `old`, with `None` for a removed row. Parts that both tables share in memory are not
    /// compared.
    pub fn changes_since(&self, old: &Self) -> std::vec::IntoIter<(K, Option<V>)> {
        let [old, new] = [old, self].map(|it| it.rows.clone().unwrap_or_default());
        let changes = old.diff(&new).map(|change| match change {
            DiffItem::Add(key, value) | DiffItem::Update { new: (key, value), .. } => {
                (decode(key), Some((self.decode_value)(value)))
            }
            DiffItem::Remove(key, _) => (decode(key), None),
        });
        changes.collect::<Vec<_>>().into_iter()
    }
}

impl<K, V> Clone for Table<K, V> {
    fn clone(&self) -> Self {
        Self::new(self.rows.as_ref(), self.decode_value)
    }
}

impl<K, V: DeserializeOwned> Default for Table<K, V> {
    fn default() -> Self {
        Self::new(None, decode)
    }
}

impl<K, V> fmt::Debug for Table<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Table").finish_non_exhaustive()
    }
}

pub(super) fn encode(value: &impl Serialize) -> String {
    BASE64.encode(codec::encode(value))
}

pub(super) fn try_decode<T: DeserializeOwned>(text: &str) -> Option<T> {
    let bytes = BASE64.decode(text).ok()?;
    codec::decode("metadata table", &bytes, bytes.len() as u64).ok()
}

fn decode<T: DeserializeOwned>(text: &str) -> T {
    try_decode(text).expect("only replay writes rows, and snapshots have a checksum")
}

impl MetadataImage {
    /// Returns true if an internal metadata table is larger in the image `after` than in this one, and exceeds
    /// `size_max` bytes there.
    pub(super) fn is_outgrown_in(&self, after: &Self, size_max: usize) -> bool {
        let size = |rows: &Rows| rows.iter().map(|(k, v)| k.len() + v.len()).sum::<usize>();
        RESOURCES.iter().any(|table| match (self.configs.get(table), after.configs.get(table)) {
            (Some(old), Some(new)) if old.ptr_eq(new) => false,
            (old, Some(new)) => size(new) > size_max && size(new) > old.map_or(0, size),
            (_, None) => false,
        })
    }

    pub(super) fn table<K, V: DeserializeOwned>(&self, name: Name) -> Table<K, V> {
        Table::new(self.configs.get(&RESOURCES[name as usize]), decode)
    }

    pub(super) fn set_row(
        &mut self,
        name: Name,
        key: &impl Serialize,
        value: Option<impl Serialize>,
    ) {
        self.set_encoded_row(&RESOURCES[name as usize], encode(key), value.map(|it| encode(&it)));
    }

    pub(super) fn set_encoded_row(
        &mut self,
        resource: &ConfigResource,
        key: String,
        value: Option<String>,
    ) {
        let rows = self.configs.entry(resource.clone()).or_default();
        match value {
            Some(value) => rows.insert(key, value),
            None => rows.remove(&key),
        };
        if rows.is_empty() {
            self.configs.remove(resource);
        }
    }
}

pub(super) fn without_tables(configs: &Configs) -> Configs {
    let mut rest = configs.clone();
    for table in RESOURCES.iter().chain(envelope::tables_in(configs)) {
        rest.remove(table);
    }
    rest
}

pub(super) fn serialize_configs<S: Serializer>(
    configs: &Configs,
    to: S,
) -> Result<S::Ok, S::Error> {
    without_tables(configs).serialize(to)
}
