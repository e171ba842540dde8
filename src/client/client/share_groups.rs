//! Reads and sets the start offsets of share groups.

use std::collections::BTreeMap;

use super::exchange::first_error;
use super::group_types::SHARE;
use super::groups::Commit;
use super::{Admin, Error};
use crate::protocol::kafka::{
    AlterShareGroupOffsetsRequest, AlterShareOffset, AlterShareOffsetsTopic,
    DescribeShareGroupOffsetsRequest, ShareOffsetsQuery,
};
use crate::types::{Offset, TopicPartition};

pub fn is_share(group_type: &str) -> bool {
    group_type.eq_ignore_ascii_case(SHARE)
}

#[doc(hidden)]
impl Admin {
    /// Returns the start offset of a share group in each partition that has one.
    pub async fn share_progress(
        &self,
        group: &str,
    ) -> Result<BTreeMap<TopicPartition, Offset>, Error> {
        let mut all = self.share_partitions(group).await?;
        all.retain(|_, it| *it >= 0);
        Ok(all)
    }

    /// Returns the start offset of a share group in every partition for which it has state. It is
    /// negative until the group's first fetch.
    pub async fn share_partitions(
        &self,
        group: &str,
    ) -> Result<BTreeMap<TopicPartition, Offset>, Error> {
        let groups = vec![ShareOffsetsQuery { group_id: group.to_owned().into(), topics: None }];
        let request = DescribeShareGroupOffsetsRequest { groups };
        let described = self.ask_group(group, 1, &request, |it| {
            first_error(it.groups.iter().map(|it| it.error_code))
        });
        let mut all = BTreeMap::new();
        for topic in described.await?.groups.into_iter().flat_map(|group| group.topics) {
            for row in &topic.partitions {
                let id = TopicPartition {
                    topic: topic.topic_name.as_str().into(),
                    partition: row.partition_index,
                };
                all.insert(id, row.start_offset);
            }
        }
        Ok(all)
    }

    /// The start offsets of a share group, or the committed offsets of any other.
    pub async fn offsets_by_type(
        &self,
        group: &str,
        is_share: bool,
    ) -> Result<BTreeMap<TopicPartition, Offset>, Error> {
        if is_share { self.share_progress(group).await } else { self.group_offsets(group).await }
    }

    /// Like [`Admin::commit_group_offsets`], but sets the start offsets if `is_share`. Offset metadata is
    /// ignored for a share group.
    pub async fn set_offsets_by_type(
        &self,
        group: &str,
        is_share: bool,
        topics: &BTreeMap<&str, Vec<Commit<'_>>>,
    ) -> Result<(), Error> {
        if !is_share {
            return self.commit_group_offsets(group, topics).await;
        }
        let topics = topics.iter().map(|(&topic, offsets)| {
            let row = |&(partition_index, start_offset, _)| AlterShareOffset {
                partition_index,
                start_offset,
            };
            AlterShareOffsetsTopic {
                topic_name: topic.to_owned().into(),
                partitions: offsets.iter().map(row).collect(),
            }
        });
        let request = AlterShareGroupOffsetsRequest {
            group_id: group.to_owned().into(),
            topics: topics.collect(),
        };
        let altered = self.ask_group(group, 0, &request, |it| {
            let rows = it.responses.iter().flat_map(|it| &it.partitions);
            first_error([it.error_code].into_iter().chain(rows.map(|it| it.error_code)))
        });
        altered.await.map(drop)
    }
}
