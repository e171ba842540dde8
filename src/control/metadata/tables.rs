//! The tables of a metadata image: security metadata, cluster operations, and the rows of [`super::envelope`].
//!
//! A table keeps each row decoded, for reads, and encoded, for snapshots. `Debug` and `Serialize` of an image leave the
//! tables out, because they hold secrets.
//!
//! Invariant: every row enters a table through [`TableId::decode`], which alone decides its Rust type.

use std::any::Any;
use std::collections::BTreeMap;
use std::fmt;
use std::marker::PhantomData;
use std::sync::Arc;

use imbl::OrdMap;
use imbl::ordmap::DiffItem;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::operations::{Balancer, Operation, PlannedMove};
use super::security::{
    AclBinding, DelegationToken, QuotaEntity, QuotaValues, ScramCredential, ScramMechanism,
};
use super::{MetadataImage, envelope};
use crate::codec;
use crate::types::{NodeId, RaftNodeId, TopicId};

/// What the keys and the values of a table have in common.
pub trait Column: Serialize + DeserializeOwned + Clone + Send + Sync + 'static {}

impl<T: Serialize + DeserializeOwned + Clone + Send + Sync + 'static> Column for T {}

/// Identifies a metadata table.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) enum TableId {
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
    /// The table of the [`Row`](envelope::Row) type with this number. Its encoded values are envelopes.
    Rows(u16),
}

/// The key and the value of a row, as a pair of its table's types.
pub(super) type Decoded = Box<dyn Any + Send + Sync>;

impl TableId {
    /// Decodes a row of this table in an image at format level `level`. The error gives the reason.
    fn decode(self, key: &[u8], value: &[u8], level: i16) -> Result<Decoded, String> {
        let decode = match self {
            Self::Acls => pair::<AclBinding, ()>,
            Self::Users => pair::<String, BTreeMap<ScramMechanism, ScramCredential>>,
            Self::Quotas => pair::<QuotaEntity, QuotaValues>,
            Self::Tokens => pair::<String, DelegationToken>,
            Self::Seeds | Self::TokenCounts => pair::<String, u32>,
            Self::RunningOperation => pair::<(), Operation>,
            Self::OperationPlan => pair::<(), Vec<PlannedMove>>,
            Self::EndedOperations => pair::<u64, Operation>,
            Self::RemovedBrokers => pair::<NodeId, Option<RaftNodeId>>,
            Self::Balancer => pair::<(), Balancer>,
            Self::ChosenFactors => pair::<TopicId, ()>,
            Self::Rows(number) => return envelope::decode_stored(number, key, value, level),
        };
        decode(key, value).map_err(|error| format!("cannot read metadata table {self:?}: {error}"))
    }
}

fn pair<K: Column, V: Column>(key: &[u8], value: &[u8]) -> Result<Decoded, codec::Error> {
    Ok(Box::new((decode::<K>("row key", key)?, decode::<V>("row", value)?)))
}

pub(super) fn decode<T: Column>(what: &'static str, bytes: &[u8]) -> Result<T, codec::Error> {
    codec::decode(what, bytes, bytes.len() as u64)
}

struct StoredRow {
    value: Box<[u8]>,
    decoded: Decoded,
}

impl PartialEq for StoredRow {
    fn eq(&self, other: &Self) -> bool {
        self.value == other.value
    }
}

impl StoredRow {
    fn pair<K: 'static, V: 'static>(&self) -> &(K, V) {
        self.decoded.downcast_ref().expect("a table is read with its own types")
    }
}

/// The rows of one table, by encoded key.
type Rows = OrdMap<Arc<[u8]>, Arc<StoredRow>>;

fn size_of(rows: &Rows) -> usize {
    rows.iter().map(|(key, row)| key.len() + row.value.len()).sum()
}

/// All tables of an image that have a row.
#[derive(Clone, Default, PartialEq)]
pub struct Tables(OrdMap<TableId, Rows>);

impl Tables {
    /// Returns true if no record has touched any table between the two images. Compares pointers, not contents.
    pub fn is_same(&self, other: &Self) -> bool {
        self.0.ptr_eq(&other.0)
    }

    /// Each table, with its encoded keys and values.
    pub(super) fn encoded(
        &self,
    ) -> impl Iterator<Item = (TableId, impl Iterator<Item = (&[u8], &[u8])>)> {
        self.0.iter().map(|(id, rows)| (*id, rows.iter().map(|(key, row)| (&**key, &*row.value))))
    }

    /// Returns true if a table is larger in `after` than here, and exceeds `size_max` bytes there.
    pub(super) fn is_outgrown_in(&self, after: &Self, size_max: usize) -> bool {
        after.0.iter().any(|(id, new)| match self.0.get(id) {
            Some(old) if old.ptr_eq(new) => false,
            old => size_of(new) > size_max.max(old.map_or(0, size_of)),
        })
    }
}

/// One metadata table of an image. Clones share the rows. Rows are in no meaningful order.
pub struct Table<K, V> {
    rows: Option<Rows>,
    types: PhantomData<fn() -> (K, V)>,
}

impl<K: Column, V: Column> Table<K, V> {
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
        self.rows.as_ref().map_or(0, size_of)
    }

    pub fn is_empty(&self) -> bool {
        self.rows.is_none()
    }

    pub fn get(&self, key: &K) -> Option<V> {
        let row = self.rows.as_ref()?.get(&codec::encode(key)[..])?;
        Some(row.pair::<K, V>().1.clone())
    }

    /// The rows whose key is a tuple or struct that begins with `first`.
    pub fn starting_with(&self, first: &impl Column) -> Vec<(K, V)> {
        let Some(rows) = &self.rows else { return Vec::new() };
        let prefix: Arc<[u8]> = codec::encode(first).into();
        let found = rows.range(prefix.clone()..).take_while(|(key, _)| key.starts_with(&prefix));
        found.map(|(_, row)| row.pair().clone()).collect()
    }

    pub fn keys(&self) -> impl Iterator<Item = K> {
        self.rows.iter().flatten().map(|(_, row)| row.pair::<K, V>().0.clone())
    }

    pub fn iter(&self) -> impl Iterator<Item = (K, V)> {
        self.rows.iter().flatten().map(|(_, row)| row.pair().clone())
    }

    /// The rows that differ from `old`, with `None` for a removed row. Parts that both tables share in memory are not
    /// compared.
    pub fn changes_since(&self, old: &Self) -> std::vec::IntoIter<(K, Option<V>)> {
        let [old, new] = [old, self].map(|it| it.rows.clone().unwrap_or_default());
        let changes = old.diff(&new).map(|change| match change {
            DiffItem::Add(_, row) | DiffItem::Update { new: (_, row), .. } => {
                let (key, value) = row.pair::<K, V>().clone();
                (key, Some(value))
            }
            DiffItem::Remove(_, row) => (row.pair::<K, V>().0.clone(), None),
        });
        changes.collect::<Vec<_>>().into_iter()
    }
}

impl<K, V> Clone for Table<K, V> {
    fn clone(&self) -> Self {
        Self { rows: self.rows.clone(), types: PhantomData }
    }
}

impl<K, V> Default for Table<K, V> {
    fn default() -> Self {
        Self { rows: None, types: PhantomData }
    }
}

impl<K, V> fmt::Debug for Table<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Table").finish_non_exhaustive()
    }
}

impl MetadataImage {
    pub(super) fn table<K, V>(&self, id: TableId) -> Table<K, V> {
        Table { rows: self.tables.0.get(&id).cloned(), types: PhantomData }
    }

    /// Writes a row with the types of table `id`, or removes it.
    pub(super) fn set_row(
        &mut self,
        id: TableId,
        key: &impl Serialize,
        value: Option<impl Serialize>,
    ) {
        let key = codec::encode(key);
        match value {
            Some(value) => self
                .put_encoded_row(id, &key, &codec::encode(&value))
                .expect("a table is written with its own types"),
            None => self.remove_encoded_row(id, &key),
        }
    }

    /// Fails, with the reason, for a row that is unreadable or above the image's format level.
    pub(super) fn put_encoded_row(
        &mut self,
        id: TableId,
        key: &[u8],
        value: &[u8],
    ) -> Result<(), String> {
        let decoded = id.decode(key, value, self.format_level())?;
        let row = Arc::new(StoredRow { value: value.into(), decoded });
        self.tables.0.entry(id).or_default().insert(key.into(), row);
        Ok(())
    }

    pub(super) fn remove_encoded_row(&mut self, id: TableId, key: &[u8]) {
        let Some(rows) = self.tables.0.get_mut(&id) else { return };
        rows.remove(key);
        if rows.is_empty() {
            self.tables.0.remove(&id);
        }
    }
}
