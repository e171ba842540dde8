//! A table that exists only in unit tests, in two versions.

use serde::{Deserialize, Serialize};

use super::Row;
use crate::metadata::{FORMAT_FEATURE, MetadataImage, MetadataRecord};
use crate::protocol::envelope::testing::schema;
use crate::protocol::envelope::{Error, Message, Schema, Sealed};

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct NoteV1(pub(crate) String);

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Note {
    pub text: String,
    pub author: Option<String>,
}

impl Note {
    pub fn new(text: &str, author: Option<&str>) -> Self {
        Self { text: text.to_owned(), author: author.map(str::to_owned) }
    }
}

impl Message for NoteV1 {
    const SCHEMA: Schema = schema("Note", 60_000);
}

impl Message for Note {
    const SCHEMA: Schema = Schema { version: 2, ..NoteV1::SCHEMA };

    fn from_older(older: &Sealed) -> Result<Self, Error> {
        older.open().map(|NoteV1(text)| Self { text, author: None })
    }
}

impl Row for NoteV1 {
    type Key = u32;

    fn describe(_: &MetadataImage, id: &u32, row: Option<&Self>) -> Option<String> {
        Some(format!("note {id}: {}", row.map_or("removed", |it| &it.0)))
    }
}

impl Row for Note {
    type Key = u32;

    fn describe(_: &MetadataImage, id: &u32, row: Option<&Self>) -> Option<String> {
        Some(format!("note {id}: {}", row.map_or("removed", |it| &it.text)))
    }
}

pub fn level_record(level: i16) -> MetadataRecord {
    MetadataRecord::FeatureLevel { name: FORMAT_FEATURE.to_owned(), level }
}
