//! Tests that only the leader moves the log start offset, and that a follower whose log starts later
//! copies the records again.

use std::sync::Arc;

use super::conditions::{Observations, kinds};
use super::testing::{Nodes, until};
use crate::metadata::config::{Durability, TopicConfig};
use crate::storage::PartitionLog;
use crate::types::{NodeId, Offset, TopicIdPartition};

struct Site {
    nodes: Nodes,
    id: TopicIdPartition,
    /// The brokers that hold the partition's replicas, the leader first.
    replicas: Vec<NodeId>,
}

impl Site {
    /// Starts a partition with three replicas and ten committed records.
    async fn start() -> Self {
        let nodes = Nodes::start(3, Durability::PageCache).await;
        let topic_id = nodes.create_topic(NodeId(1), "t", 1, 3).await;
        let id = TopicIdPartition { topic_id, partition: 0 };
        for number in 0..10 {
            nodes.produce(id, &number.to_string(), -1).await.unwrap();
        }
        let site = Self { replicas: nodes.partition(id).replicas.clone(), nodes, id };
        until("all replicas know the records as committed", || {
            (0..3).all(|it| site.log(it).high_watermark_checkpoint() == 10)
        })
        .await;
        site
    }

    fn log(&self, replica: usize) -> Arc<PartitionLog> {
        self.nodes.broker(self.replicas[replica]).partition(self.id).unwrap().log().clone()
    }

    fn configure(&self, replica: usize, retention_ms: i64, retention_bytes: i64) {
        let log = self.log(replica);
        let config =
            TopicConfig { retention_ms, retention_bytes, ..TopicConfig::clone(&log.config()) };
        log.update_config(Arc::new(config));
    }

    async fn until_all_have(&self, start: Offset) {
        until("all replicas are in sync, with the same records", || {
            self.nodes.partition(self.id).isr.len() == 3
                && (0..3)
                    .map(|it| self.log(it))
                    .all(|it| (it.start_offset(), it.end_offset()) == (start, 10))
        })
        .await;
    }
}

#[tokio::test]
async fn followers_that_deleted_too_much_copy_it_again_one_at_a_time() {
    let mut site = Site::start().await;
    let mut images = site.nodes.images();
    let id = site.id;
    let shortage = tokio::spawn(async move {
        images.wait_for(|it| it.partition(id).unwrap().isr.len() < 2).await.is_ok()
    });
    site.log(1).raise_start_offset(10).unwrap();
    site.log(2).raise_start_offset(4).unwrap();
    site.until_all_have(0).await;
    assert!(!shortage.is_finished(), "the ISR fell below its minimum");
    site.nodes.kill(site.replicas[0]);
    site.nodes.produce_surely(id, "after").await;
    assert_eq!(site.nodes.values(id).await[..10], Vec::from_iter((0..10).map(|it| it.to_string())));
}

#[tokio::test]
async fn the_leader_adopts_a_later_start_that_its_own_retention_allows() {
    let site = Site::start().await;
    let partition_epoch = site.nodes.partition(site.id).partition_epoch;
    // Its only segment stays, so retention alone deletes nothing.
    site.configure(0, -1, (site.log(0).size() / 2).cast_signed());
    site.log(1).raise_start_offset(4).unwrap();
    site.until_all_have(4).await;
    assert_eq!(site.nodes.partition(site.id).partition_epoch, partition_epoch);
    site.log(1).raise_start_offset(8).unwrap();
    site.until_all_have(4).await;
}

#[tokio::test]
async fn a_follower_that_the_isr_needs_keeps_its_log_and_is_named() {
    let mut site = Site::start().await;
    site.nodes.kill(site.replicas[2]);
    site.log(1).raise_start_offset(4).unwrap();
    let leader = site.nodes.broker(site.replicas[0]).clone();
    until("it is found", || !leader.work.outcomes.incomplete.by_partition().is_empty()).await;
    let mut found = Observations::default();
    leader.observe(&mut found).await;
    let found =
        found.into_vec().into_iter().find(|it| it.kind.is(&kinds::REPLICA_INCOMPLETE)).unwrap();
    assert!(
        found.nodes == [site.replicas[1]] && found.cause.contains("offsets 0 to 3"),
        "{found:?}"
    );
    site.nodes.produce(site.id, "still writable", -1).await.unwrap();
    assert_eq!(site.log(1).start_offset(), 4);
}
