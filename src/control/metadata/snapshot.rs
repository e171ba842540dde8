//! A snapshot is an image in an envelope. `quorum` stores it and ships it; nobody else sees the bytes.

use super::format::history::snapshot_version;
use super::{FORMAT_LEVEL_MAX, MetadataImage};
use crate::codec::{self, Envelope};

/// 1 GiB is far above the image of a million partitions.
const SNAPSHOT: Envelope = Envelope {
    what: "metadata snapshot",
    magic: *b"KTsn",
    version: snapshot_version(FORMAT_LEVEL_MAX),
    size_max: 1 << 30,
};

impl MetadataImage {
    /// The bytes of a snapshot.
    pub fn to_snapshot(&self) -> Vec<u8> {
        let (version, body) = self.snapshot_body();
        Envelope { version, ..SNAPSHOT }.seal_bytes(&body)
    }

    /// Reads what [`MetadataImage::to_snapshot`] wrote.
    pub fn from_snapshot(bytes: &[u8]) -> Result<Self, codec::Error> {
        let (version, body) = SNAPSHOT.open_versioned(bytes)?;
        Self::from_snapshot_body(version, body)
            .map_err(|reason| codec::Error::Malformed { what: SNAPSHOT.what, reason })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::test_support::image_with_topic;

    #[test]
    fn snapshots_of_earlier_versions_are_read() {
        let image = MetadataImage { absences: Default::default(), ..image_with_topic("t", 2) };
        let i = &image;
        let first = (i.index, i.batch_index, i.batch_count, i.time_ms, &i.brokers, &i.topics);
        let second = (&i.topic_ids, &i.configs, &i.features, i.next_producer_id, &i.sequences);
        let version_1 = Envelope { version: 1, ..SNAPSHOT }.seal(&(first, second, i.digest));
        let version_2 =
            Envelope { version: 2, ..SNAPSHOT }.seal(&(first, second, i.digest, &i.offline));
        let version_3 = Envelope { version: 3, ..SNAPSHOT }
            .seal(&((first, second, i.digest, &i.offline), (&i.unclean, &i.absences)));
        for old in [version_1, version_2, version_3] {
            assert_eq!(MetadataImage::from_snapshot(&old), Ok(image.clone()));
        }
    }
}
