//! Attaches tiered objects to a partition whose log lacks their records: those of a backup, or those uploaded after the
//! point to which the cluster metadata was rolled back.
//!
//! Invariant: the leader accepts no write between its check of the log end and the next leader epoch, in which the log
//! restarts at the end of the objects. So no acknowledged record is replaced.

use super::lead::Lead;
use super::{Error, Result, off_worker};
use crate::broker::Broker;
use crate::controller::Refusal;
use crate::controller::tier::TierChange;
use crate::metadata::tier::{Kind, Part, Tier};
use crate::protocol::ErrorCode;
use crate::storage::remote::{List, Progress};
use crate::types::tasks::{boxed, sleep};
use crate::types::{Offset, TopicIdPartition};

impl Lead {
    /// Makes `list` the partition's list of tiered objects, and restarts the log at the end of these objects in a new
    /// leader epoch, provided that the log still ends at `log_end`. `self` belongs to the old epoch, and is outdated
    /// afterwards.
    pub(super) async fn restart(
        &mut self,
        list: List,
        generation: u64,
        log_end: Offset,
    ) -> Result<()> {
        let row = self.write_root(list, generation).await?;
        let (partition, epoch) = (self.partition.clone(), self.epoch);
        if !off_worker(move || Ok(partition.seal(epoch, log_end))).await? {
            return Err(Error::Superseded);
        }
        let leads = || {
            self.partition.led_epoch() == Some(epoch)
                && !self.partition.is_closed()
                && !self.tiering.is_stopped()
        };
        while leads() {
            let change = TierChange::Restart { previous: self.generation, row };
            if self.replica.submit(epoch, change).await.is_err() {
                sleep(self.tiering.settings().interval).await;
            }
        }
        let is_committed = self.log().tier().is_some_and(|it| it.row.root == row.root);
        if is_committed { Ok(()) } else { Err(Error::Superseded) }
    }

    async fn borrow(&mut self, root: Part, start: Offset) -> Result<()> {
        let (row, end) = (self.row()?, self.log().end_offset());
        if !self.is_enabled {
            return Err(Error::failed("the topic is not tiered"));
        }
        // An earlier attempt was not answered.
        if end == root.end && row.end() == end && self.log().start_offset() == end {
            return Ok(());
        }
        if end > 0 {
            let name = self.partition.name();
            return Err(Error::Failed(format!(
                "a client wrote to {name} during the restore; stop it and delete the topic"
            )));
        }
        let progress = self.tiering.list(&root, self.folder.partition).await?.progress.clone();
        let mut list = self.draft(&Tier { start, root: Some(root), ..Tier::default() }).await?;
        list.progress = Progress { borrowed: start..root.end, ..progress };
        self.restart(list, self.generation + 1, 0).await
    }
}

impl Broker {
    /// Returns true if this broker's bucket has `root`, the top-level object list of `partition`.
    pub async fn has_root(&self, root: Part, partition: i32) -> std::result::Result<bool, Refusal> {
        let tiering = self.tiering.clone();
        self.on_tier(boxed(async move {
            match tiering.bucket()?.read_list(&root, partition).await {
                Err(Error::Missing(_)) => Ok(false),
                read => read.map(|_| true),
            }
        }))
        .await
    }

    /// Makes an empty partition serve a backup's tiered records from offset `start` on. `root` is the top-level list of
    /// the backup's objects, which the partition copies in the background.
    pub async fn restore_tier(
        &self,
        id: TopicIdPartition,
        root: Part,
        start: Offset,
    ) -> std::result::Result<(), Refusal> {
        if root.id.kind != Kind::Root
            || root.id.topic_id == id.topic_id
            || !(root.base.max(0)..root.end).contains(&start)
        {
            let message = "expected a root of another topic that has the start offset";
            return Err(Refusal::new(ErrorCode::InvalidRequest, message));
        }
        let (partition, replica) = self.led_tier(id)?;
        self.on_tier(boxed(async move {
            let slot = replica.lead.upgrade().ok_or(Error::Superseded)?;
            let mut slot = slot.lock().await;
            let lead = Lead::current(&mut slot, &partition, &replica).await?;
            lead.ok_or(Error::Superseded)?.borrow(root.restored(), start).await
        }))
        .await
    }
}
