//! Metadata tables whose rows are stored in versioned envelopes. New kinds of metadata belong here.
//!
//! A [`RowChange`] writes or removes one whole row, so replay, snapshots and clones need no code for each kind.

#[cfg(test)]
mod envelope_test;
#[cfg(any(test, feature = "testing"))]
pub mod testing;

use std::fmt;

use serde::{Deserialize, Serialize};

use super::change_notes::{OldValues, RetentionChanged};
use super::deleted::{
    EarlyPurges, FormerName, FormerTopics, SoftDeletion, UndeletedAfter, Undeletion,
};
use super::demotion::Demotion;
use super::format::history::check_row_level;
use super::incomplete::IncompleteReplicas;
use super::link::{
    Link, LinkAdditions, LinkedAcl, LinkedRole, LinkedSetting, Mirror, MirrorTopic, RoleSync,
    Truncation,
};
use super::logins::ConsoleLogin;
use super::losses::{LossCount, Losses};
use super::protection::Protection;
use super::roles::{Role, RoleMember};
use super::security::CredentialOrigin;
use super::sync_quorum::SyncQuorum;
use super::tables::{self, Column, Decoded, Table, TableId};
use super::tier::{
    BucketFault, BucketMark, DamagedObjects, LastBackup, OnceCompacted, Purge, Tier,
};
use super::topic_limits::Limits;
use super::topic_use::TopicUse;
use super::wanted_factor::WantedFactor;
use super::{FORMAT_LEVEL_MAX, MetadataImage, MetadataRecord};
use crate::codec;
use crate::protocol::envelope::{Error, Message, Registry, Schema, Sealed, malformed};

/// The decoders of all metadata tables with versioned rows, one for each version of each row type.
const TABLES: Registry<Handler> = Registry::new(&[
    table::<SoftDeletion>(),
    table::<Undeletion>(),
    table::<UndeletedAfter>(),
    table::<FormerTopics>(),
    table::<FormerName>(),
    table::<EarlyPurges>(),
    table::<Link>(),
    table::<MirrorTopic>(),
    table::<Mirror>(),
    table::<LinkedAcl>(),
    table::<Tier>(),
    table::<Purge>(),
    table::<BucketMark>(),
    table::<OnceCompacted>(),
    table::<Demotion>(),
    table::<DamagedObjects>(),
    table::<BucketFault>(),
    table::<LastBackup>(),
    table::<LinkAdditions>(),
    table::<Truncation>(),
    table::<LinkedSetting>(),
    table::<Protection>(),
    table::<OldValues>(),
    table::<RetentionChanged>(),
    table::<IncompleteReplicas>(),
    table::<WantedFactor>(),
    table::<TopicUse>(),
    table::<ConsoleLogin>(),
    table::<Role>(),
    table::<RoleMember>(),
    table::<RoleSync>(),
    table::<LinkedRole>(),
    table::<CredentialOrigin>(),
    table::<Limits>(),
    table::<SyncQuorum>(),
    table::<Losses>(),
    table::<LossCount>(),
    table::<super::former_offsets::FormerOffsets>(),
    table::<super::retention_wait::RetentionWaits>(),
    table::<super::kept_outcome::KeptOutcome>(),
    table::<super::former_order::FormerOrder>(),
    #[cfg(any(test, feature = "testing"))]
    table::<testing::NoteV1>(),
    #[cfg(any(test, feature = "testing"))]
    table::<testing::Note>(),
]);

/// The value type of a metadata table's rows. The number in its schema identifies the table.
pub trait Row: Message + Column {
    /// The type of the metadata table's keys. It must be the same in all versions of the table's row type.
    type Key: Column;

    /// Describes a change of this row for `kontiki metadata log`, without secrets. `row` is `None` for a removal.
    /// Returns `None` for internal bookkeeping that is not shown.
    fn describe(image: &MetadataImage, key: &Self::Key, row: Option<&Self>) -> Option<String>;
}

struct Handler {
    decode: fn(&[u8], &Sealed) -> Result<Decoded, Error>,
    describe: fn(&MetadataImage, &RowChange) -> Result<Option<String>, Error>,
}

const fn table<R: Row>() -> (Schema, Handler) {
    let handler = Handler {
        decode: |key, row| Ok(Box::new((key_of::<R>(key)?, row.open::<R>()?))),
        describe: |image, change| {
            let row = change.row.as_ref().map(Sealed::open::<R>).transpose()?;
            Ok(R::describe(image, &key_of::<R>(&change.key)?, row.as_ref()))
        },
    };
    (R::SCHEMA, handler)
}

fn key_of<R: Row>(key: &[u8]) -> Result<R::Key, Error> {
    Ok(tables::decode("row key", key)?)
}

/// The schema and the handler of the version that `row` has. A removal counts as the table's first version.
fn version_of(table: u16, row: Option<&Sealed>) -> Result<&'static (Schema, Handler), Error> {
    match row {
        None => TABLES.first_version(table),
        Some(row) if row.number() == table => TABLES.handler_of(row),
        Some(_) => Err(malformed("the row belongs to another table")),
    }
}

fn unreadable(table: u16) -> impl Fn(Error) -> String {
    move |error| format!("cannot read metadata table {table}: {error}")
}

/// Decodes a row as the newest version of its type, in an image at format level `level`. The error gives the reason.
pub(super) fn decode_stored(
    table: u16,
    key: &[u8],
    value: &[u8],
    level: i16,
) -> Result<Decoded, String> {
    let row = Sealed::from_bytes(value).map_err(unreadable(table))?;
    check_row_level(&version_of(table, Some(&row)).map_err(unreadable(table))?.0, level)?;
    TABLES.newest_version(table).and_then(|it| (it.1.decode)(key, &row)).map_err(unreadable(table))
}

/// A metadata record that writes or removes one row of a metadata table, with its key and value still encoded.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RowChange {
    pub(super) table: u16,
    #[serde(with = "codec::byte_string")]
    pub(super) key: Vec<u8>,
    /// `None` removes the row.
    pub(super) row: Option<Sealed>,
}

impl fmt::Debug for RowChange {
    /// Leaves out the row, which may hold secrets.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RowChange").field("table", &self.table).finish_non_exhaustive()
    }
}

impl MetadataRecord {
    pub fn put_row<R: Row>(key: &R::Key, row: &R) -> Self {
        Self::Row(RowChange::new(key, Some(row)))
    }

    pub fn remove_row<R: Row>(key: &R::Key) -> Self {
        Self::Row(RowChange::new::<R>(key, None))
    }

    /// Whether this record writes or removes a row of the table of `R`.
    pub fn changes_row<R: Row>(&self) -> bool {
        matches!(self, Self::Row(change) if change.table == R::SCHEMA.number)
    }

    /// The row that this record writes, if it belongs to the table of `R`.
    pub fn written_row<R: Row>(&self) -> Option<R> {
        let Self::Row(change) = self else { return None };
        change.written().map(|(_, row)| row)
    }
}

impl RowChange {
    pub(crate) fn new<R: Row>(key: &R::Key, row: Option<&R>) -> Self {
        Self { table: R::SCHEMA.number, key: codec::encode(key), row: row.map(Sealed::new) }
    }

    /// The bytes that the row takes in its table; see [`Table::size`].
    pub(crate) fn size(&self) -> usize {
        self.key.len() + self.row.as_ref().map_or(0, Sealed::size)
    }

    /// The format level that this change needs. An undecodable change counts as the newest level, so that replay
    /// refuses it with the decoding error.
    pub(super) fn format_level(&self) -> i16 {
        version_of(self.table, self.row.as_ref()).map_or(FORMAT_LEVEL_MAX, |it| it.0.level)
    }

    /// Describes this change of a metadata table's row for `kontiki metadata log`; see [`Row::describe`].
    pub fn describe(&self, image: &MetadataImage) -> Option<String> {
        let described =
            version_of(self.table, self.row.as_ref()).and_then(|it| (it.1.describe)(image, self));
        described.unwrap_or_else(|error| Some(error.to_string()))
    }

    /// The key and the row, if this change writes a row of type `R`.
    pub(super) fn written<R: Row>(&self) -> Option<(R::Key, R)> {
        let row = self.row.as_ref().filter(|_| self.table == R::SCHEMA.number)?;
        Some((key_of::<R>(&self.key).ok()?, row.open().ok()?))
    }
}

impl MetadataImage {
    /// The metadata table with rows of type `R`. `R` must be the newest version of the row type, because rows of
    /// earlier versions are converted to it.
    pub fn rows<R: Row>(&self) -> Table<R::Key, R> {
        self.table(TableId::Rows(R::SCHEMA.number))
    }

    /// The record that removes the row of `key`, if there is such a row.
    pub(crate) fn row_removal<R: Row>(&self, key: &R::Key) -> Option<MetadataRecord> {
        self.rows::<R>().get(key).map(|_| MetadataRecord::remove_row::<R>(key))
    }

    pub(super) fn replay_row(&mut self, change: &RowChange) -> Result<(), String> {
        let RowChange { table, key, row } = change;
        let (schema, _) = version_of(*table, row.as_ref()).map_err(unreadable(*table))?;
        check_row_level(schema, self.format_level())?;
        if self.replay_rename(change)? {
            return Ok(());
        }
        let id = TableId::Rows(*table);
        match row {
            Some(row) => self.put_encoded_row(id, key, &codec::encode(row))?,
            None => self.remove_encoded_row(id, key),
        }
        Ok(())
    }
}
