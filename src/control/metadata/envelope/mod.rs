//! Metadata tables whose rows are stored in versioned envelopes. New kinds of metadata belong here.
//!
//! A record that writes a row is a `Config` record of the topic `/table/NUMBER`, a name that no topic can have. Its key
//! is the row's key and its value the row's envelope, both in Base64. The image keeps them like its other
//! [tables](super::tables), so snapshots and clones carry them.
//!
//! Invariant: every row of an image was decoded once, by replay or when its snapshot was read.

#[cfg(test)]
mod envelope_test;
#[cfg(any(test, feature = "testing"))]
pub mod testing;

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::change_notes::{OldValues, RetentionChanged};
use super::deleted::{EarlyPurges, FormerTopics, SoftDeletion, Undeletion};
use super::demotion::Demotion;
use super::format_history::check_row_level;
use super::incomplete::IncompleteReplicas;
use super::link::{
    Link, LinkAdditions, LinkedAcl, LinkedRole, LinkedSetting, Mirror, MirrorTopic, RoleSync,
    Truncation,
};
use super::logins::ConsoleLogin;
use super::protection::Protection;
use super::roles::{Role, RoleMember};
use super::security::CredentialOrigin;
use super::sync_quorum::SyncQuorum;
use super::tables::{self, Configs, Table};
use super::tier::{
    BucketFault, BucketMark, DamagedObjects, LastBackup, OnceCompacted, Purge, Tier,
};
use super::topic_limits::Limits;
use super::topic_use::TopicUse;
use super::wanted_factor::WantedFactor;
use super::{FORMAT_LEVEL_MAX, MetadataImage, MetadataRecord};
use crate::protocol::envelope::{Error, Message, Registry, Schema, Sealed, malformed};
use crate::types::ConfigResource;

/// The decoders of all metadata tables with versioned rows, one for each version of each row type.
const TABLES: Registry<Handler> = Registry::new(&[
    table::<SoftDeletion>(),
    table::<Undeletion>(),
    table::<FormerTopics>(),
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
    #[cfg(any(test, feature = "testing"))]
    table::<testing::NoteV1>(),
    #[cfg(any(test, feature = "testing"))]
    table::<testing::Note>(),
]);

const PREFIX: &str = "/table/";

/// The value type of a metadata table's rows. The number in its schema identifies the table.
pub trait Row: Message {
    /// The type of the metadata table's keys. It must be the same in all versions of the table's row type.
    type Key: Serialize + DeserializeOwned;

    /// Describes a change of this row for `kontiki metadata log`, without secrets. `row` is `None` for a removal.
    /// Returns `None` for internal bookkeeping that is not shown.
    fn describe(image: &MetadataImage, key: &Self::Key, row: Option<&Self>) -> Option<String>;
}

struct Handler {
    check: fn(&str, Option<&Sealed>) -> Result<(), Error>,
    describe: fn(&MetadataImage, &str, Option<&Sealed>) -> Option<String>,
}

const fn table<R: Row>() -> (Schema, Handler) {
    let handler = Handler {
        check: |key, row| decode::<R>(key, row).map(drop),
        describe: |image, key, row| match decode::<R>(key, row) {
            Ok((key, row)) => R::describe(image, &key, row.as_ref()),
            Err(error) => Some(error.to_string()),
        },
    };
    (R::SCHEMA, handler)
}

fn decode<R: Row>(key: &str, row: Option<&Sealed>) -> Result<(R::Key, Option<R>), Error> {
    let key = tables::try_decode(key).ok_or_else(|| malformed("invalid row key"))?;
    Ok((key, row.map(Sealed::open).transpose()?))
}

fn resource_of(number: u16) -> ConfigResource {
    ConfigResource::Topic(format!("{PREFIX}{number}").into())
}

fn number_of(resource: &ConfigResource) -> Option<u16> {
    let ConfigResource::Topic(name) = resource else { return None };
    name.strip_prefix(PREFIX)?.parse().ok()
}

/// The entries of the metadata image's `configs` that are not real configs, but store tables of versioned metadata
/// rows.
pub(super) fn tables_in(configs: &Configs) -> impl Iterator<Item = &ConfigResource> {
    let from = configs.range(ConfigResource::Topic(PREFIX.into())..);
    from.map(|(resource, _)| resource).take_while(|it| number_of(it).is_some())
}

/// A metadata record that writes or removes one row of a metadata table, with its key and value still encoded.
pub struct RowChange<'a> {
    number: u16,
    key: &'a str,
    value: Option<&'a str>,
}

impl MetadataRecord {
    pub fn put_row<R: Row>(key: &R::Key, row: &R) -> Self {
        let (resource, key) = (resource_of(R::SCHEMA.number), tables::encode(key));
        Self::Config { resource, key, value: Some(Sealed::new(row).to_text()) }
    }

    pub fn remove_row<R: Row>(key: &R::Key) -> Self {
        let (resource, key) = (resource_of(R::SCHEMA.number), tables::encode(key));
        Self::Config { resource, key, value: None }
    }

    /// The row that this record writes, if it belongs to the table of `R`.
    pub fn written_row<R: Row>(&self) -> Option<R> {
        let change = self.row_change().filter(|it| it.number == R::SCHEMA.number)?;
        Sealed::from_text(change.value?).and_then(|row| row.open()).ok()
    }

    pub fn row_change(&self) -> Option<RowChange<'_>> {
        let Self::Config { resource, key, value } = self else { return None };
        Some(RowChange { number: number_of(resource)?, key, value: value.as_deref() })
    }
}

impl RowChange<'_> {
    /// The format level that this change needs. An undecodable change counts as the newest level, so that replay
    /// refuses it with the decoding error.
    pub(super) fn format_level(&self) -> i16 {
        self.look_up().map_or(FORMAT_LEVEL_MAX, |((schema, _), _)| schema.level)
    }

    /// Describes this change of a metadata table's row for `kontiki metadata log`; see [`Row::describe`].
    pub fn describe(&self, image: &MetadataImage) -> Option<String> {
        match self.look_up() {
            Ok(((_, handler), row)) => (handler.describe)(image, self.key, row.as_ref()),
            Err(error) => Some(error.to_string()),
        }
    }

    /// The key and the row, if this change writes a row of type `R`.
    pub(super) fn written<R: Row>(&self) -> Option<(R::Key, R)> {
        let row =
            Sealed::from_text(self.value.filter(|_| self.number == R::SCHEMA.number)?).ok()?;
        Some((tables::try_decode(self.key)?, row.open().ok()?))
    }

    fn look_up(&self) -> Result<(&'static (Schema, Handler), Option<Sealed>), Error> {
        let first_version = TABLES.first_version(self.number)?;
        let Some(value) = self.value else { return Ok((first_version, None)) };
        let row = Sealed::from_text(value)?;
        if row.number() != self.number {
            return Err(malformed("the row belongs to another table"));
        }
        Ok((TABLES.handler_of(&row)?, Some(row)))
    }

    /// Checks that the row change can be decoded and is allowed at format level `level`. The error gives the reason.
    fn check(&self, level: i16) -> Result<(), String> {
        let unreadable = |error| format!("cannot read metadata table {}: {error}", self.number);
        let ((schema, handler), row) = self.look_up().map_err(unreadable)?;
        check_row_level(schema, level)?;
        (handler.check)(self.key, row.as_ref()).map_err(unreadable)
    }
}

impl MetadataImage {
    /// The metadata table with rows of type `R`. `R` must be the newest version of the row type, because rows of
    /// earlier versions are converted to it.
    pub fn rows<R: Row>(&self) -> Table<R::Key, R> {
        Table::new(self.configs.get(&resource_of(R::SCHEMA.number)), |text| {
            let row = Sealed::from_text(text).and_then(|row| row.open());
            row.expect("rows are checked when they enter the image")
        })
    }

    pub(super) fn replay_row(&mut self, change: &RowChange<'_>) -> Result<(), String> {
        change.check(self.format_level())?;
        if self.replay_rename(change)? {
            return Ok(());
        }
        let value = change.value.map(str::to_owned);
        self.set_encoded_row(&resource_of(change.number), change.key.to_owned(), value);
        Ok(())
    }

    /// Validates the versioned metadata rows of an image that was loaded from a snapshot, with the same checks as when
    /// the metadata log is replayed.
    pub(super) fn check_rows(&self) -> Result<(), String> {
        for (resource, rows) in &self.configs {
            let Some(number) = number_of(resource) else { continue };
            for (key, value) in rows {
                RowChange { number, key, value: Some(value) }.check(self.format_level())?;
            }
        }
        Ok(())
    }
}
