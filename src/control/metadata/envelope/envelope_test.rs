//! Tests of enveloped metadata tables, which take a test-only table through replay, the image and snapshots.

use super::testing::{Note, NoteV1, level_record};
use super::*;
use crate::codec::testing::Golden;
use crate::codec::{decode, encode};
use crate::metadata::test_support::{apply, batch, image_with_topic};
use crate::metadata::{MetadataBatch, MetadataDelta, batch_version};
use crate::protocol::envelope::testing::unreadable;
use crate::types::ConfigResource;

fn image_at(level: i16) -> MetadataImage {
    let mut image = image_with_topic("t", 1);
    apply(&mut image, vec![level_record(level)]);
    image
}

fn batch_on(image: &MetadataImage, records: Vec<MetadataRecord>) -> MetadataBatch {
    MetadataBatch { version: batch_version(image, &records), ..batch(image, records) }
}

fn config(resource: ConfigResource) -> MetadataRecord {
    MetadataRecord::Config { resource, key: "k".to_owned(), value: Some("v".to_owned()) }
}

/// Checks that the row is refused, with an error that contains `words`, both in the metadata log and as a snapshot's.
fn assert_refused(image: &MetadataImage, change: RowChange, words: &str) {
    let id = TableId::Rows(change.table);
    let loaded =
        image.clone().put_encoded_row(id, &change.key, &encode(&change.row.clone().unwrap()));
    let records = vec![MetadataRecord::Row(change)];
    let replayed = image.clone().replay(image.index + 1, &batch(image, records));
    for error in [replayed.unwrap_err().to_string(), loaded.unwrap_err()] {
        assert!(error.contains(words), "{error}");
    }
}

#[test]
fn rows_and_config_resources_survive_the_log_and_a_snapshot_in_both_layouts() {
    for level in [8, 9] {
        let empty = image_at(level);
        let records = vec![
            MetadataRecord::put_row(&1, &NoteV1("old".to_owned())),
            MetadataRecord::put_row(&2, &Note::new("new", Some("alice"))),
            config(ConfigResource::ClientMetrics("all".into())),
            config(ConfigResource::KeptThrottles),
        ];
        let decided = batch_on(&empty, records);
        let bytes = encode(&decided);
        let logged: MetadataBatch = decode("batch", &bytes, 1000).unwrap();
        assert_eq!(logged, decided);
        let mut written = empty.clone();
        written.replay(empty.index + 1, &logged).unwrap();

        let snapshot = written.to_snapshot();
        for carrier in ["/table/60000", "/client-metrics/all", "/kept-throttles"] {
            let is_in = |bytes: &[u8]| String::from_utf8_lossy(bytes).contains(carrier);
            assert_eq!([is_in(&bytes), is_in(&snapshot)], [level == 8; 2], "{carrier} at {level}");
        }
        let reloaded = MetadataImage::from_snapshot(&snapshot).unwrap();
        assert_eq!(reloaded, written);
        assert_eq!(reloaded.rows::<Note>().get(&1), Some(Note::new("old", None)));
        assert_eq!(reloaded.rows::<Note>().get(&2), Some(Note::new("new", Some("alice"))));

        let mut image = reloaded.clone();
        apply(&mut image, vec![MetadataRecord::remove_row::<Note>(&1)]);
        let changes = image.rows::<Note>().changes_since(&reloaded.rows::<Note>());
        assert_eq!(Vec::from_iter(changes), [(1, None)]);
        apply(&mut image, vec![MetadataRecord::remove_row::<Note>(&2)]);
        assert!(image.tables == empty.tables);
    }
}

#[test]
fn rows_stay_out_of_the_public_views_of_an_image() {
    let mut image = image_at(9);
    let empty = image.clone();
    let record = MetadataRecord::put_row(&1, &Note::new("secret", None));
    assert_eq!(format!("{record:?}"), "Row(RowChange { table: 60000, .. })");
    apply(&mut image, vec![record]);
    let public = image.without_security();
    assert!(image.tables != empty.tables && public.tables == empty.tables);
    assert_eq!((format!("{image:?}"), encode(&image)), (format!("{public:?}"), encode(&public)));
    assert!(MetadataDelta::between(&empty, &image).is_empty());
}

#[test]
fn an_unreadable_row_stops_replay_and_the_load_of_a_snapshot() {
    let image = image_at(9);
    let change = |table, key, row| RowChange { table, key, row: Some(row) };
    let key = || encode(&1_u32);
    for (row, words) in unreadable(Note::SCHEMA) {
        assert_refused(&image, change(row.number(), key(), row), &words);
    }
    let (number, note) = (Note::SCHEMA.number, Sealed::new(&Note::new("a", None)));
    assert_refused(&image, change(number, vec![1], note), "row key: malformed");
    let foreign = Sealed::under(Schema { number: 1, ..Note::SCHEMA }, &());
    assert_refused(&image, change(number, key(), foreign), "another table");
}

#[test]
fn a_row_needs_its_format_level() {
    let change = RowChange::new(&1, Some(&Note::new("early", None)));
    assert_eq!(change.format_level(), 5);
    let words = "Note needs format level 5 and the cluster is at level 4";
    assert_refused(&image_at(4), change.clone(), words);

    let mut forged = image_at(5);
    apply(&mut forged, vec![MetadataRecord::Row(change), level_record(4)]);
    let error = MetadataImage::from_snapshot(&forged.to_snapshot()).unwrap_err().to_string();
    assert!(error.contains(words), "{error}");
}

#[test]
fn row_records_match_their_golden_bytes() {
    let in_batch = |level, record| {
        let image = image_at(level);
        let header = encode(&batch_on(&image, Vec::new())).len();
        encode(&batch_on(&image, vec![record])).split_off(header)
    };
    let old = MetadataRecord::put_row(&1, &NoteV1("a".to_owned()));
    let new = MetadataRecord::put_row(&1, &Note::new("a", None));
    let removal = MetadataRecord::remove_row::<Note>(&1);
    let subscription = config(ConfigResource::ClientMetrics("a".into()));
    Golden::new("envelope-rows")
        .with_bytes("Put", "test table 60000, key 1, NoteV1 a", &in_batch(8, old))
        .with_bytes("Put/2", "test table 60000, key 1, Note a", &in_batch(8, new.clone()))
        .with_bytes("Remove", "test table 60000, key 1", &in_batch(8, removal.clone()))
        .with_bytes("Row", "test table 60000, key 1, Note a", &in_batch(9, new))
        .with_bytes("Row/None", "test table 60000, key 1", &in_batch(9, removal))
        .with_bytes("ClientMetrics", "subscription a, k=v", &in_batch(9, subscription))
        .with_bytes("KeptThrottles", "k=v", &in_batch(9, config(ConfigResource::KeptThrottles)))
        .check();
}
