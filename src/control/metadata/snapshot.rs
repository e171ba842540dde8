//! A snapshot is an image in an envelope. `quorum` stores it and ships it; nobody else sees the bytes.

use std::borrow::Cow;

use super::MetadataImage;
use super::frozen::ImageV1;
use crate::codec::{self, Envelope};

/// 1 GiB is far above the image of a million partitions. Version 1 ends before `offline`, version 2 before `unclean`
/// and `absences`, version 3 before `answers`. The later versions share one layout.
const SNAPSHOT: Envelope =
    Envelope { what: "metadata snapshot", magic: *b"KTsn", version: 12, size_max: 1 << 30 };

impl MetadataImage {
    /// The bytes of a snapshot.
    pub fn to_snapshot(&self) -> Vec<u8> {
        let version = self.snapshot_version();
        Envelope { version, ..SNAPSHOT }.seal(&ImageV1::freeze(self))
    }

    /// Reads what [`MetadataImage::to_snapshot`] wrote.
    pub fn from_snapshot(bytes: &[u8]) -> Result<Self, codec::Error> {
        let (version, body) = SNAPSHOT.open_versioned(bytes)?;
        let missing_lists = match version {
            1 => 4,
            2 => 3,
            3 => 1,
            _ => 0,
        };
        let mut body = Cow::Borrowed(body);
        for _ in 0..missing_lists {
            body.to_mut().extend(codec::encode::<[u8]>(&[]));
        }
        let what = SNAPSHOT.what;
        let image = codec::decode(what, &body, SNAPSHOT.size_max).map(ImageV1::thaw)?;
        image.check_rows().map_err(|reason| codec::Error::Malformed { what, reason })?;
        Ok(image)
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
