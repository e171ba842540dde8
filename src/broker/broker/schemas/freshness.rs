//! Confirms that this broker knows the current leader of `_schemas`. A deposed leader would answer from its old log.
//!
//! Either of two checks is enough, so the schema registry works while the controller or a replica is down:
//! - No replica knows a later partition epoch. A new leader that has acknowledged a change would know one.
//! - This broker has applied the metadata of the active controller.

use std::time::Duration;

use futures_util::future::{select_ok, try_join_all};
use kontiki_schemas::registry::Failure;
use serde::{Deserialize, Serialize};

use super::peer_calls::Leader;
use super::{SHORT_PATIENCE, unavailable};
use crate::broker::Broker;
use crate::broker::envelope::calls::PeerCall;
use crate::broker::membership::lifecycle::Phase;
use crate::controller::Refusal;
use crate::metadata::config::schemas::SCHEMAS_TOPIC;
use crate::net::BoxFuture;
use crate::protocol::ErrorCode;
use crate::protocol::envelope::{Message, Schema};
use crate::types::tasks::{boxed, sleep, spawn_on, timeout};
use crate::types::{PartitionEpoch, TopicIdPartition, time};

/// How long the replicas of `_schemas` get to confirm its leader before the controller is asked too, so that a healthy
/// cluster's requests do not reach the controller.
const HEAD_START: Duration = Duration::from_millis(50);

impl Broker {
    /// Confirms that this broker's metadata names a leader of `_schemas` that has every change
    /// acknowledged before the call.
    pub(super) async fn confirm_schemas_leader(&self) -> Result<(), Failure> {
        let image = self.image();
        let partition = Leader::of(&image)
            .and_then(|it| Some((it.partition, image.partition(it.partition)?)))
            .filter(|(_, state)| state.replicas.iter().all(|it| image.is_active(*it)));
        let by_replicas = async {
            let (id, state) = partition.ok_or(())?;
            let call = ConfirmSchemasLeader(id, state.partition_epoch);
            let answers = state.replicas.iter().map(|it| self.ask_any(*it, call, SHORT_PATIENCE));
            let answers = Vec::from_iter(answers);
            try_join_all(answers).await.map(drop).map_err(drop)
        };
        let by_controller = async {
            if partition.is_some() {
                sleep(HEAD_START).await;
            }
            self.share_catch_up().await.then_some(()).ok_or(())
        };
        let proofs: [BoxFuture<'_, Result<(), ()>>; 2] =
            [Box::pin(by_replicas), Box::pin(by_controller)];
        if timeout(SHORT_PATIENCE, select_ok(proofs)).await.is_ok_and(|it| it.is_ok()) {
            return Ok(());
        }
        Err(unavailable(format!(
            "neither the controller nor all replicas of {SCHEMAS_TOPIC} confirm that broker {} has current metadata",
            self.node_id()
        )))
    }

    /// Catches up with the controller's metadata, and returns true on success. Concurrent requests share one call, so
    /// that they cannot fill the controller's queue.
    async fn share_catch_up(&self) -> bool {
        let arrived = time::now();
        let mut caught_up = self.schemas.caught_up.clone().lock_owned().await;
        if caught_up.is_some_and(|began| began > arrived) {
            return true;
        }
        let Some(broker) = self.this.upgrade() else { return false };
        // It outlives this request, which may have used up its time in the queue.
        let call = async move {
            let began = time::now();
            *caught_up = broker.catch_up_with_controller(SHORT_PATIENCE).await.then_some(began);
            caught_up.is_some()
        };
        spawn_on(&self.data, boxed(call)).await.unwrap_or(false)
    }
}

/// Asks a replica of `_schemas` to confirm a partition epoch. The replica refuses if it may have known a later one.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(in crate::broker) struct ConfirmSchemasLeader(TopicIdPartition, PartitionEpoch);

impl Message for ConfirmSchemasLeader {
    const SCHEMA: Schema =
        Schema { name: "ConfirmSchemasLeader", number: 95, version: 1, level: 7 };
}

impl PeerCall for ConfirmSchemasLeader {
    type Reply = ();

    async fn serve(self, broker: &Broker) -> Result<(), Refusal> {
        let Self(id, epoch) = self;
        // A starting broker can have older metadata than before its restart.
        let has_started = matches!(broker.signals.phase(), Phase::Running | Phase::Unheard);
        let known = broker.publication.with_image(|it| Some(it.partition(id)?.partition_epoch));
        if has_started && known.is_some_and(|it| it <= epoch) {
            return Ok(());
        }
        Err(Refusal::new(ErrorCode::NotLeaderOrFollower, "the leader may have changed"))
    }
}
