//! Stores the uses of topics that brokers report.

use serde::{Deserialize, Serialize};

use super::envelope::{Access, Request};
use super::{DecisionContext, Refusal};
use crate::metadata::topic_use::{TopicUse, Uses};
use crate::metadata::{MetadataImage, MetadataRecord};
use crate::protocol::envelope::{Message, Schema};
use crate::types::TopicId;

/// While the stored rows are larger than this, a row that changes keeps only its times.
const SIZE_MAX: usize = if cfg!(test) { 4096 } else { 16 << 20 };

/// A broker's report of uses. It also begins the observation of each topic that has no row yet.
#[derive(Debug, Serialize, Deserialize)]
pub struct ReportUses(pub Vec<(TopicId, Uses)>);

impl Message for ReportUses {
    const SCHEMA: Schema = Schema { name: "ReportUses", number: 140, version: 1, level: 8 };
}

impl Request for ReportUses {
    type Reply = ();

    fn access(&self) -> Access {
        Access::NodesOnly
    }

    fn is_change(&self) -> bool {
        true
    }

    fn summary(&self) -> String {
        "report the use of topics".to_owned()
    }

    fn decide(
        &self,
        image: &MetadataImage,
        context: &DecisionContext<'_>,
        _: &str,
    ) -> Result<(Vec<MetadataRecord>, ()), Refusal> {
        Ok((self.records(image, context.now_ms), ()))
    }
}

impl ReportUses {
    fn records(&self, image: &MetadataImage, now_ms: i64) -> Vec<MetadataRecord> {
        let rows = image.rows::<TopicUse>();
        let is_full = rows.size() > SIZE_MAX;
        let existing = self.0.iter().filter(|(id, _)| image.topic_by_id(*id).is_some());
        let changes = existing.filter_map(|(id, reported)| {
            let old = rows.get(id);
            let mut row =
                old.clone().unwrap_or(TopicUse { since_ms: now_ms, uses: Uses::default() });
            let mut reported = reported.clone();
            reported.cap_at(now_ms);
            row.uses.merge(&reported);
            if is_full && !row.uses.users.is_empty() {
                (row.uses.users, row.uses.has_more_users) = (Vec::new(), true);
            }
            (old.as_ref() != Some(&row)).then(|| MetadataRecord::put_row(id, &row))
        });
        changes.collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::testing::Golden;
    use crate::metadata::test_support::{apply, uuid};
    use crate::metadata::topic_use::LastUse;
    use crate::metadata::{FORMAT_FEATURE, TopicRecord};

    fn image() -> MetadataImage {
        let mut image = MetadataImage::default();
        let level = MetadataRecord::FeatureLevel { name: FORMAT_FEATURE.into(), level: 8 };
        let topic = |id: u8| {
            MetadataRecord::Topic(TopicRecord { name: format!("t{id}").into(), topic_id: uuid(id) })
        };
        apply(&mut image, vec![level, topic(1), topic(2)]);
        image
    }

    fn report(image: &mut MetadataImage, topic: u8, user: &str, at_ms: i64, now_ms: i64) -> usize {
        let mut uses = Uses::default();
        uses.add(&user.into(), LastUse { read_ms: Some(at_ms), write_ms: None });
        let records = ReportUses(vec![(uuid(topic), uses)]).records(image, now_ms);
        let count = records.len();
        apply(image, records);
        count
    }

    #[test]
    fn the_latest_plausible_time_is_kept() {
        let mut image = image();
        assert_eq!(report(&mut image, 1, "a", 50, 100), 1);
        assert_eq!(report(&mut image, 1, "a", 40, 200), 0, "a late report");
        assert_eq!(report(&mut image, 3, "a", 50, 200), 0, "a purged topic");
        assert_eq!(report(&mut image, 1, "a", 9000, 300), 1);
        let row = image.rows::<TopicUse>().get(&uuid(1)).unwrap();
        assert_eq!((row.since_ms, row.uses.last.read_ms), (100, Some(300)));
    }

    #[test]
    fn a_full_table_keeps_only_times() {
        let mut image = image();
        report(&mut image, 1, &"a".repeat(SIZE_MAX), 50, 100);
        report(&mut image, 2, "b", 60, 100);
        let uses = image.rows::<TopicUse>().get(&uuid(2)).unwrap().uses;
        assert_eq!((uses.last.read_ms, uses.users.len(), uses.has_more_users), (Some(60), 0, true));
    }

    #[test]
    fn the_request_and_the_row_match_their_golden_bytes() {
        Golden::new("topic-use")
            .with::<ReportUses>("ReportUses")
            .with::<TopicUse>("TopicUse")
            .check();
    }
}
