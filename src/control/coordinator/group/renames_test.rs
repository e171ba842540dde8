//! Tests that offsets stay with their topic when it is deleted or undeleted.

use super::offsets::key;
use super::record::offset_record;
use super::test_support::*;
use crate::coordinator::{Changes, Producer, StateMachine};
use crate::metadata::MetadataRecord;
use crate::metadata::deleted::{FormerTopics, SoftDeletion, Undeletion, hidden_name};
use crate::metadata::test_support::{apply, partition, topic_records, uuid};
use crate::protocol::kafka::OffsetCommitValue;
use crate::types::{LeaderEpoch, TopicId};

const PRODUCER: Producer = Producer { id: 1, epoch: 4 };

/// A shard at format level 8, and the id of its topic `t`.
fn bench() -> (Bench, TopicId) {
    let mut bench = Bench::quick();
    let name = crate::metadata::FORMAT_FEATURE.to_owned();
    apply(&mut bench.image, vec![MetadataRecord::FeatureLevel { name, level: 8 }]);
    let id = bench.image.topic_ids["t"];
    (bench, id)
}

impl Bench {
    fn delete_t(&mut self) {
        let (id, name) = (self.image.topic_ids["t"], "t".to_owned());
        let former = FormerTopics([self.image.former_topics("t"), vec![(id, 0)]].concat());
        let row = SoftDeletion { name, principal: String::new(), deleted_ms: 0, purge_ms: 0 };
        let records =
            vec![MetadataRecord::put_row(&row.name, &former), MetadataRecord::put_row(&id, &row)];
        apply(&mut self.image, records);
    }

    fn undelete(&mut self, id: TopicId, name: &str) {
        let row = Undeletion { name: name.to_owned(), epoch_floor: LeaderEpoch::NONE };
        let records = vec![
            MetadataRecord::remove_row::<SoftDeletion>(&id),
            MetadataRecord::put_row(&id, &row),
        ];
        apply(&mut self.image, records);
    }

    fn create_t(&mut self) {
        apply(&mut self.image, topic_records("t", 8, vec![partition(&[1, 2, 3]); 4]));
    }

    /// As the runtime does before an operation, but it dies after `records_max` records. Returns whether it finished.
    fn follow_names(&mut self, mut records_max: usize) -> bool {
        while let Some(steps) =
            Some(self.run(|shard, context| shard.on_names(context))).filter(|it| !it.is_empty())
        {
            for mut changes in steps {
                let is_cut = changes.records.len() > records_max;
                changes.records.truncate(records_max);
                records_max -= changes.records.len();
                self.take(changes);
                if is_cut {
                    return false;
                }
            }
        }
        true
    }

    fn offset_of(&self, topic: &str, partition: i32) -> Option<i64> {
        self.shard.offsets.find(GROUP, topic, partition).map(|it| it.offset)
    }
}

#[test]
fn offsets_are_hidden_with_their_topic_do_not_expire_and_go_at_the_purge() {
    let (mut bench, id) = bench();
    bench.commit_at(0, 5, None);
    bench.delete_t();
    bench.follow_names(usize::MAX);
    assert_eq!(bench.committed(), []);
    bench.pass(30 * 24 * HOUR_MS);
    assert_eq!(bench.offset_of(&hidden_name(id), 0), Some(5));
    apply(&mut bench.image, vec![MetadataRecord::RemoveTopic { topic_id: id }]);
    bench.look_at_topics();
    assert!(bench.shard.offsets.of(GROUP).is_none());
}

#[test]
fn two_topics_swap_their_offsets_wherever_a_coordinator_dies() {
    for (records_max, commits) in (0..20).flat_map(|it| [(it, true), (it, false)]) {
        let (mut bench, id) = bench();
        bench.commit_at(0, 5, None);
        bench.commit_at(1, 6, None);
        bench.commit_at(1, 7, Some(PRODUCER));
        bench.delete_t();
        if !bench.follow_names(records_max) {
            bench.fail_over();
        }
        bench.create_t();
        bench.follow_names(usize::MAX);
        assert_eq!(bench.committed(), []);
        bench.commit_at(1, 50, None);
        bench.commit_at(2, 60, None);
        bench.delete_t();
        bench.undelete(id, "t");
        bench.follow_names(records_max);
        bench.fail_over();
        bench.follow_names(usize::MAX);
        bench.shard.replay_end(PRODUCER, commits);
        assert_eq!(bench.committed(), [(0, 5), (1, if commits { 7 } else { 6 })], "{records_max}");
        bench.undelete(uuid(8), "v");
        bench.follow_names(usize::MAX);
        let of_newcomer = [0, 1, 2].map(|partition| bench.offset_of("v", partition));
        assert_eq!(of_newcomer, [None, Some(50), Some(60)], "{records_max}");
        assert!(bench.log.iter().filter_map(|it| it.1).all(|it| it == PRODUCER));
    }
}

#[test]
fn an_offset_without_a_topic_id_stays_with_the_first_topic_of_its_name() {
    let (mut bench, id) = bench();
    let value = OffsetCommitValue { offset: 5, ..Default::default() };
    bench.take(Changes::of(vec![offset_record(&key(GROUP, "t", 0), Some(&value))]));
    bench.delete_t();
    bench.create_t();
    bench.follow_names(usize::MAX);
    assert_eq!(bench.committed(), []);
    bench.undelete(id, "v");
    bench.follow_names(usize::MAX);
    assert_eq!((bench.offset_of("t", 0), bench.offset_of("v", 0)), (None, Some(5)));
}

#[test]
fn offsets_follow_metadata_from_before_the_deletion() {
    let (mut bench, _) = bench();
    let older = bench.image.clone();
    bench.commit_at(0, 5, None);
    bench.delete_t();
    bench.follow_names(usize::MAX);
    bench.image = older;
    bench.follow_names(usize::MAX);
    assert_eq!(bench.committed(), [(0, 5)]);
}
