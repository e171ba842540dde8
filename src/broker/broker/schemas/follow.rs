//! The task that keeps this broker's copy of `_schemas` current. During a reload, the previous copy is served.

use std::sync::{Arc, Weak};
use std::time::Duration;

use kontiki_schemas::registry::State;

use super::peer_calls::{Batches, Leader, ReadSchemas};
use super::{PATIENCE, RETRY, Snapshot};
use crate::broker::Broker;
use crate::record::{self, DECOMPRESSED_SIZE_MAX};
use crate::types::settings::keys::REGISTRY_BYTES;
use crate::types::tasks::{sleep, spawn_blocking, timeout};
use crate::types::{LeaderEpoch, Offset, time};

const POLL_MS: u32 = 10_000;
/// The registry loads up to this multiple of `schema.registry.max.bytes`, because a mirror or a
/// restore can exceed that limit.
const SIZE_LIMIT_FACTOR: usize = 4;

#[derive(Debug, Clone, Default)]
struct Progress {
    state: State,
    start: Offset,
    next: Offset,
    last_epoch: Option<LeaderEpoch>,
    /// The last leader of `_schemas` whose high watermark this broker's copy reached. `None` while the copy is being
    /// loaded from the start of the topic.
    leader: Option<Leader>,
    /// The leader of `_schemas` and its log's revision (which compaction changes) when this broker began to load the
    /// topic. If they have changed, a gap in the offsets may hide a tombstone, and the load restarts.
    origin: Option<(Leader, u64)>,
}

pub(in crate::broker) async fn follow(broker: Weak<Broker>) {
    let Some(mut applied) = broker.upgrade().map(|it| it.publication.applied()) else { return };
    let (mut progress, mut followed) = (Progress::default(), None);
    while let Some(broker) = broker.upgrade() {
        applied.mark_unchanged();
        let leader = broker.publication.with_image(Leader::of);
        if followed != leader.map(|it| it.partition) {
            (progress, followed) = (Progress::default(), leader.map(|it| it.partition));
            broker.publish_schemas(Snapshot::default());
        }
        let Some(leader) = leader else {
            drop(broker);
            if applied.changed().await.is_err() {
                return;
            }
            continue;
        };
        match progress.clone().advance(&broker, leader).await {
            Ok(advanced) => {
                if advanced.origin.is_none() && progress.leader.is_none() {
                    let cause = "compaction or a new leader has restarted the load".to_owned();
                    broker.schemas.fault.lock().get_or_insert((time::now(), cause));
                }
                progress = advanced;
            }
            Err(cause) => {
                let since = broker.schemas.fault.lock().as_ref().map_or_else(time::now, |it| it.0);
                *broker.schemas.fault.lock() = Some((since, cause));
                drop(broker);
                let pause = ((time::now() - since) / 8).clamp(RETRY, Duration::from_secs(1));
                let _ = timeout(pause, applied.changed()).await;
            }
        }
    }
}

impl Progress {
    async fn advance(self, broker: &Broker, leader: Leader) -> Result<Self, String> {
        let is_current = self.leader == Some(leader) && broker.schemas.fault.lock().is_none();
        let wait_ms = if is_current { POLL_MS } else { 0 };
        let (from, last_epoch) = (self.next, self.last_epoch.unwrap_or(LeaderEpoch::NONE));
        let within = PATIENCE + Duration::from_millis(wait_ms.into());
        let Some(batches) = broker
            .ask_writer(leader, ReadSchemas { leader, from, last_epoch, wait_ms }, within)
            .await?
        else {
            sleep(RETRY).await;
            return Ok(Self::default());
        };
        let (end, size_max) = (batches.high_watermark, broker.config.schemas_size_max);
        if batches.next <= from && from < end {
            return Err(format!("the records at offset {from} cannot be read yet"));
        }
        let mut this = spawn_blocking(move || self.replay(leader, &batches, size_max))
            .await
            .map_err(|it| it.to_string())??;
        if this.next >= end {
            this.leader = Some(leader);
            broker.publish_schemas(Snapshot {
                state: this.state.clone(),
                end: Some(leader.at(this.next)),
            });
        }
        Ok(this)
    }

    fn replay(
        mut self,
        leader: Leader,
        batches: &Batches,
        size_max: usize,
    ) -> Result<Self, String> {
        let (from, mut count) = (self.next.max(batches.start), 0);
        let damaged =
            |error: record::Refusal| format!("damaged records after offset {from}: {error}");
        for batch in record::batches(&batches.bytes) {
            let batch = batch.map_err(damaged)?;
            batch.check_crc().map_err(damaged)?;
            self.last_epoch = Some(batch.header.leader_epoch);
            for record in record::records(&batch, DECOMPRESSED_SIZE_MAX).map_err(damaged)?.iter() {
                let record = record.map_err(damaged)?;
                count += i64::from(record.offset >= from);
                if record.offset >= from && !batch.header.is_control() {
                    self.state.replay(
                        record.offset,
                        record.timestamp_ms,
                        record.key.unwrap_or_default(),
                        record.value,
                    );
                }
                if self.state.size() / SIZE_LIMIT_FACTOR > size_max {
                    return Err(format!(
                        "the schemas need more than {SIZE_LIMIT_FACTOR} times {REGISTRY_BYTES}={size_max}; raise that"
                    ));
                }
            }
        }
        // A gap may have held the tombstone of a record in this copy, unless the log is still the one of the first read.
        let has_gap = from + count != batches.next;
        if let Some(origin) = self.origin
            && (self.start != batches.start
                || has_gap && origin != (leader, batches.revision_after))
        {
            return Ok(Self::default());
        }
        let origin = self.origin.or(Some((leader, batches.revision_before)));
        Ok(Self { start: batches.start, next: batches.next, origin, ..self })
    }
}

impl Broker {
    fn publish_schemas(&self, snapshot: Snapshot) {
        self.metrics.schemas.measure(&snapshot.state);
        self.schemas.snapshot.send_replace(Arc::new(snapshot));
        *self.schemas.fault.lock() = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::{BatchBuilder, Compression};
    use crate::types::{NodeId, TopicIdPartition, Uuid};

    fn read(progress: Progress, epoch: i32, revisions: [u64; 2], bytes: Vec<u8>) -> Progress {
        let partition = TopicIdPartition { topic_id: Uuid::ZERO, partition: 0 };
        let leader = Leader { partition, node: NodeId(1), epoch: LeaderEpoch(epoch) };
        let ([revision_before, revision_after], next) = (revisions, progress.next + 1);
        let batches =
            Batches { bytes, start: 0, next, high_watermark: 9, revision_before, revision_after };
        progress.replay(leader, &batches, usize::MAX).expect("sound records")
    }

    #[test]
    fn a_load_crosses_a_gap_only_in_the_log_that_it_began_with() {
        let versions_after_gap = |first, epoch, second| {
            let mut batch = BatchBuilder::new(Compression::None);
            let key = br#"{"keytype":"SCHEMA","subject":"s","version":1}"#;
            batch.push(0, Some(key), Some(br#"{"id":1,"schema":"{}"}"#), &[]);
            let begun = read(Progress::default(), 1, first, batch.build());
            read(begun, epoch, second, Vec::new()).state.version_count()
        };
        assert_eq!(versions_after_gap([7, 7], 1, [7, 7]), 1);
        assert_eq!(versions_after_gap([7, 7], 2, [7, 7]), 0, "another leader");
        assert_eq!(versions_after_gap([7, 7], 1, [8, 8]), 0, "compacted between the reads");
        assert_eq!(versions_after_gap([7, 8], 1, [8, 8]), 0, "compacted during the first read");
        assert_eq!(versions_after_gap([7, 7], 1, [7, 8]), 0, "compacted during the second read");
    }
}
