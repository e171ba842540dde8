//! Tests of enveloped metadata tables, which take a test-only table through replay, the image and snapshots.

use super::testing::{Note, NoteV1, level_record};
use super::*;
use crate::codec::testing::Golden;
use crate::codec::{decode, encode};
use crate::metadata::test_support::{apply, batch, image_with_topic};
use crate::metadata::{MetadataBatch, MetadataDelta};
use crate::protocol::envelope::testing::unreadable;

fn image_at(level: i16) -> MetadataImage {
    let mut image = image_with_topic("t", 1);
    apply(&mut image, vec![level_record(level)]);
    image
}

/// Checks that `record` is refused, with an error that contains `words`, both in the metadata log and in a snapshot.
fn assert_refused(image: &MetadataImage, record: MetadataRecord, words: &str) {
    let error = image.clone().replay(image.index + 1, &batch(image, vec![record.clone()]));
    let error = error.unwrap_err().to_string();
    assert!(error.contains(words), "{error}");

    let MetadataRecord::Config { resource, key, value } = record else { panic!("not a row") };
    let mut forged = image.clone();
    forged.set_encoded_row(&resource, key, value);
    let error = MetadataImage::from_snapshot(&forged.to_snapshot()).unwrap_err().to_string();
    assert!(error.contains(words), "{error}");
}

#[test]
fn rows_of_both_versions_survive_the_log_and_a_snapshot() {
    let empty = image_at(5);
    let records = vec![
        MetadataRecord::put_row(&1, &NoteV1("old".to_owned())),
        MetadataRecord::put_row(&2, &Note::new("new", Some("alice"))),
    ];
    let logged: MetadataBatch = decode("batch", &encode(&batch(&empty, records)), 1000).unwrap();
    let mut written = empty.clone();
    written.replay(empty.index + 1, &logged).unwrap();

    let reloaded = MetadataImage::from_snapshot(&written.to_snapshot()).unwrap();
    assert_eq!(reloaded, written);
    assert_eq!(reloaded.rows::<Note>().get(&1), Some(Note::new("old", None)));
    assert_eq!(reloaded.rows::<Note>().get(&2), Some(Note::new("new", Some("alice"))));

    let mut image = reloaded.clone();
    apply(&mut image, vec![MetadataRecord::remove_row::<Note>(&1)]);
    let changes = image.rows::<Note>().changes_since(&reloaded.rows::<Note>());
    assert_eq!(Vec::from_iter(changes), [(1, None)]);
    apply(&mut image, vec![MetadataRecord::remove_row::<Note>(&2)]);
    assert_eq!(image.configs, empty.configs);
}

#[test]
fn rows_stay_out_of_the_public_views_of_an_image() {
    let empty = image_at(5);
    let mut image = empty.clone();
    apply(&mut image, vec![MetadataRecord::put_row(&1, &Note::new("secret", None))]);
    assert_ne!(image.configs, empty.configs);
    assert_eq!(image.without_security().configs, empty.configs);
    assert!(!format!("{image:?}").contains(PREFIX));
    assert!(MetadataDelta::between(&empty, &image).is_empty());
}

#[test]
fn an_unreadable_row_stops_replay_and_the_load_of_a_snapshot() {
    let image = image_at(5);
    let record = |number, key, row: &Sealed| MetadataRecord::Config {
        resource: resource_of(number),
        key,
        value: Some(row.to_text()),
    };
    let key = || tables::encode(&1_u32);
    for (row, words) in unreadable(Note::SCHEMA) {
        assert_refused(&image, record(row.number(), key(), &row), &words);
    }
    let (number, note) = (Note::SCHEMA.number, Sealed::new(&Note::new("a", None)));
    assert_refused(&image, record(number, "?".to_owned(), &note), "invalid row key");
    let foreign = Sealed::under(Schema { number: 1, ..Note::SCHEMA }, &());
    assert_refused(&image, record(number, key(), &foreign), "another table");
}

#[test]
fn a_row_needs_its_format_level() {
    let record = MetadataRecord::put_row(&1, &Note::new("early", None));
    assert_eq!(record.format_level(), 5);
    assert_refused(&image_at(4), record, "Note needs format level 5 and the cluster is at level 4");
}

#[test]
fn row_records_match_their_golden_bytes() {
    let old = MetadataRecord::put_row(&1, &NoteV1("a".to_owned()));
    let new = MetadataRecord::put_row(&1, &Note::new("a", None));
    let removal = MetadataRecord::remove_row::<Note>(&1);
    Golden::new("envelope-rows")
        .with_bytes("Put", "test table 60000, key 1, NoteV1 a", &encode(&old))
        .with_bytes("Put/2", "test table 60000, key 1, Note a", &encode(&new))
        .with_bytes("Remove", "test table 60000, key 1", &encode(&removal))
        .check();
}
