//! Transaction markers that wait in the metadata for a deleted topic; see `metadata::kept_outcome`.

use std::sync::{Arc, Weak};
use std::time::Duration;

use super::Demand;
use crate::broker::Broker;
use crate::controller::ControllerCall;
use crate::controller::deleted::{ForgetOutcomes, KeepOutcomes};
use crate::controller::envelope::Request;
use crate::metadata::MetadataImage;
use crate::metadata::kept_outcome::{KeptOutcome, OutcomeKey};
use crate::protocol::ErrorCode;
use crate::protocol::native::Marker;
use crate::types::log::debug;
use crate::types::probes::mark;
use crate::types::tasks::{sleep, timeout};
use crate::types::{ProducerId, TopicIdPartition};

const CONTROLLER_TIMEOUT: Duration = Duration::from_secs(2);
const CHECK_INTERVAL: Duration = Duration::from_millis(200);
/// The most markers that a leader writes in one round.
const MARKERS_MAX: usize = 2000;

pub(super) fn marker_of((partition, producer_id): OutcomeKey, outcome: &KeptOutcome) -> Marker {
    let KeptOutcome { producer_epoch, commit, coordinator_epoch, is_epoch_bumped, .. } = *outcome;
    Marker {
        partition,
        producer_id,
        producer_epoch,
        commit,
        coordinator_epoch: coordinator_epoch.0,
        is_epoch_bumped,
    }
}

impl Broker {
    pub(super) fn has_kept_outcome(
        &self,
        partition: TopicIdPartition,
        producer_id: ProducerId,
    ) -> bool {
        self.publication.with_image(|it| it.kept_outcome(&(partition, producer_id))).is_some()
    }

    /// Has the controller store outcomes. Returns for each whether the coordinator is rid of it. This node then knows
    /// the rows, and so sends no later marker past them.
    pub(super) async fn keep_outcomes(&self, request: KeepOutcomes) -> Vec<bool> {
        let call = ControllerCall::new(format!("broker-{}", self.node_id()), request.to_request());
        let kept = timeout(CONTROLLER_TIMEOUT, async {
            let reply = self.control.submit(call, CONTROLLER_TIMEOUT).await.ok()?.ok()?;
            let (index, mut images) = (reply.index()?, self.control.images());
            images.wait_for(|it| it.index >= index).await.ok()?;
            KeepOutcomes::read_reply(&reply).ok()
        });
        kept.await.ok().flatten().unwrap_or_else(|| vec![false; request.0.len()])
    }

    /// Writes the marker of a stored outcome. Returns true once the transaction has ended in the partition.
    async fn write_outcome(&self, key: OutcomeKey, outcome: KeptOutcome) -> bool {
        let demand = Demand::while_kept(self.publication.clone(), key, outcome);
        matches!(
            self.write_demanded(vec![marker_of(key, &outcome)], &demand).await[0],
            ErrorCode::None
                | ErrorCode::InvalidProducerEpoch
                | ErrorCode::TransactionCoordinatorFenced
        )
    }
}

/// Writes the stored outcomes of the partitions that this broker leads, until it is gone. It has no timer while the
/// metadata has none.
pub(in crate::broker) async fn write_kept_outcomes(broker: Weak<Broker>) {
    let Some(mut images) = broker.upgrade().map(|it| it.control.images()) else { return };
    let has_outcomes = |image: &Arc<MetadataImage>| !image.rows::<KeptOutcome>().is_empty();
    while images.wait_for(has_outcomes).await.is_ok() {
        sleep(CHECK_INTERVAL).await;
        let Some(broker) = broker.upgrade() else { return };
        let (image, me) = (broker.image(), broker.node_id());
        for (node, sender, given_up) in image.rows::<KeptOutcome>().iter().map(|it| it.1.given_up) {
            if image.broker(node).is_some_and(|it| it.registration.incarnation == sender) {
                broker.marker_demands.add((node, sender), 0, given_up);
            }
        }
        let is_due = |(id, _): &OutcomeKey| {
            super::markers::takes_writes(&image, *id)
                && image.partition(*id).is_some_and(|it| it.leader == me)
        };
        let mut due = Vec::from_iter(
            image.rows::<KeptOutcome>().iter().filter(|it| is_due(&it.0)).take(MARKERS_MAX),
        );
        let writes = due.iter().map(|(key, outcome)| broker.write_outcome(*key, *outcome));
        let mut written = futures_util::future::join_all(writes).await.into_iter();
        due.retain(|_| written.next() == Some(true));
        if due.is_empty() {
            continue;
        }
        mark!("a kept outcome is written");
        let call = ControllerCall::new(format!("broker-{me}"), ForgetOutcomes(due).to_request());
        let answer = broker.control.submit(call, CONTROLLER_TIMEOUT);
        drop((broker, image));
        if let failed @ (Err(_) | Ok(Err(_))) = answer.await {
            debug!(?failed, "cannot report written transaction markers; retrying");
        }
    }
}
