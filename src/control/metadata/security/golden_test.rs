//! Golden bytes of the security enums, and of a snapshot that has a row in every table.

use super::*;
use crate::codec::testing::{Golden, samples};
use crate::metadata::{FORMAT_FEATURE, MetadataImage};

#[test]
fn security_metadata_matches_its_golden_bytes() {
    let mut image = MetadataImage::default();
    image.features.insert(FORMAT_FEATURE.to_owned(), SECURITY_LEVEL);
    let stored = ["r", "r/0.Scram", "r/0.Quota", "r/0.Token", "r/0.Seeded"];
    for sample in samples::<SecurityRecord>("r") {
        if stored.contains(&sample.label.as_str()) {
            image.replay_security(&sample.value);
        }
    }
    assert_eq!(
        image.tables.encoded().count(),
        stored.len() + 1,
        "tokens also have a table of counts"
    );
    Golden::new("security")
        .with_bytes("Snapshot", "one row in each table, at level 3", &image.to_snapshot())
        .with::<ResourceType>("ResourceType")
        .with::<PatternType>("PatternType")
        .with::<PatternFilter>("PatternFilter")
        .with::<AclOperation>("AclOperation")
        .with::<AclPermission>("AclPermission")
        .with::<QuotaName>("QuotaName")
        .with::<QuotaKey>("QuotaKey")
        .with::<ScramMechanism>("ScramMechanism")
        .check();
}
