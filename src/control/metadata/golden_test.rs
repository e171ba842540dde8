//! Tests that the encodings of metadata batches and snapshots, and the digest with which nodes compare their replayed
//! metadata, match the recorded (golden) bytes.

use super::format::image::{ImageV1, SnapshotV9};
use super::{Explanation, FORMAT_FEATURE, MetadataBatch, MetadataImage, MetadataRecord};
use crate::codec::testing::{Golden, samples};

#[test]
fn metadata_records_match_their_golden_bytes() {
    Golden::new("metadata")
        .with::<MetadataBatch>("MetadataBatch")
        .with::<Option<Explanation>>("Explanation")
        .check();
}

#[test]
fn snapshots_match_their_golden_bytes() {
    let mut golden = Golden::new("snapshot");
    for sample in samples::<MetadataImage>("Snapshot") {
        let bytes = sample.value.to_snapshot();
        golden = golden.with_bytes(&sample.label, &sample.text, &bytes);
        assert_eq!(MetadataImage::from_snapshot(&bytes), Ok(sample.value));
    }
    let mut image = MetadataImage::default();
    image.features.insert(FORMAT_FEATURE.to_owned(), 2);
    let bytes = image.to_snapshot();
    assert_eq!(MetadataImage::from_snapshot(&bytes), Ok(image));
    let newest = samples::<SnapshotV9>("SnapshotV9").remove(0);
    golden
        .with_bytes("Finalized", "an empty image at level 2", &bytes)
        .with::<ImageV1>("ImageV1")
        .with::<super::AbsenceReason>("AbsenceReason")
        .with::<Vec<super::tables::TableId>>("TableId")
        .with_bytes("SnapshotV9", &newest.text, &crate::codec::encode(&newest.value))
        .check();
}

#[test]
fn the_replay_digest_matches_its_golden_bytes() {
    let batch = MetadataBatch { basis: 0, ..samples::<MetadataBatch>("batch").remove(0).value };
    assert!(matches!(batch.records[..], [MetadataRecord::RegisterBroker(_)]));
    let mut image = MetadataImage::default();
    image.replay(7, &batch).expect("a valid batch");
    let description = "after the first MetadataBatch sample, with basis 0, at index 7";
    Golden::new("digest").with_bytes("Digest", description, &image.digest.to_be_bytes()).check();
}
