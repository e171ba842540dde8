//! Records losses, and an operator's confirmation of them.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::envelope::{Access, Request};
use super::{Decision, DecisionContext, Refusal};
use crate::metadata::losses::{Loss, LossCount, Losses};
use crate::metadata::security::AclOperation;
use crate::metadata::{LeaderRecovery, MetadataImage, MetadataRecord};
use crate::protocol::envelope::{Form, Message, Schema};
use crate::types::probes::regressed;
use crate::types::{Offset, TopicIdPartition};

/// The most losses that one decision stores. Further ones are only counted.
pub const LOSSES_MAX: usize = 2000;
/// With more rows or bytes of unconfirmed losses, the oldest row gives way to a new one.
const ROWS_MAX: usize = 1000;
const SIZE_MAX: usize = 4 << 20;

/// The records that store `losses`. There are none before format level 9.
fn records(image: &MetadataImage, mut losses: Vec<Loss>) -> Vec<MetadataRecord> {
    if losses.is_empty() || image.form() == Form::Level8 || regressed!(KeepNoLosses) {
        return Vec::new();
    }
    let (rows, before) = (image.rows::<Losses>(), image.loss_count());
    let count = LossCount(before + losses.len() as u64);
    losses.truncate(LOSSES_MAX);
    let oldest =
        (rows.len() >= ROWS_MAX || rows.size() > SIZE_MAX).then(|| rows.keys().min()).flatten();
    let mut records = Vec::from_iter(oldest.map(|it| MetadataRecord::remove_row::<Losses>(&it)));
    records.push(MetadataRecord::put_row(&before, &Losses(losses)));
    records.push(MetadataRecord::put_row(&(), &count));
    records
}

/// Adds the trace of each unclean election to the `decision` that makes it. `compared` has those of a comparison of
/// logs, each with the end of the elected log. Without it, all elections of the decision are unclean.
pub(super) fn with_elections(
    image: &MetadataImage,
    mut decision: Decision,
    compared: Option<&BTreeMap<TopicIdPartition, Offset>>,
) -> Decision {
    let elections = decision.records.iter().filter_map(|record| {
        let MetadataRecord::PartitionChange(change) = record else { return None };
        let (new, partition) = (&change.state, change.partition);
        let id = TopicIdPartition { topic_id: change.topic_id, partition };
        let end = match compared {
            Some(ends) => Some(*ends.get(&id)?),
            None => None,
        };
        let topic = image.live_topic(id.topic_id)?.name.to_string();
        let leader = new.leader.known().filter(|_| new.recovery == LeaderRecovery::Recovering)?;
        Some(Loss::Election { topic, partition, leader, epoch: new.leader_epoch, end })
    });
    let traces = records(image, elections.collect());
    decision.records.extend(traces);
    decision
}

/// A node's report of what it has given up. Repeating it changes nothing.
#[derive(Debug, Serialize, Deserialize)]
pub struct ReportLosses(pub Vec<Loss>);

impl Message for ReportLosses {
    const SCHEMA: Schema = Schema { name: "ReportLosses", number: 232, version: 1, level: 9 };
}

impl Request for ReportLosses {
    type Reply = ();

    fn access(&self) -> Access {
        Access::NodesOnly
    }

    fn is_change(&self) -> bool {
        true
    }

    fn summary(&self) -> String {
        "report a loss".to_owned()
    }

    fn decide(
        &self,
        image: &MetadataImage,
        _: &DecisionContext<'_>,
        _: &str,
    ) -> Result<(Vec<MetadataRecord>, ()), Refusal> {
        let known = BTreeSet::from_iter(image.unconfirmed_losses());
        let new = self.0.iter().filter(|it| !known.contains(it));
        Ok((records(image, new.cloned().collect()), ()))
    }
}

/// An operator's statement that all losses so far are dealt with.
#[derive(Debug, Serialize, Deserialize)]
pub struct ConfirmLosses {
    pub dry_run: bool,
}

/// The losses that were unconfirmed.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConfirmedLosses {
    pub count: usize,
    /// The first of them, oldest first.
    pub first: Vec<Loss>,
}

impl Message for ConfirmLosses {
    const SCHEMA: Schema = Schema { name: "ConfirmLosses", number: 233, version: 1, level: 9 };
}

impl Request for ConfirmLosses {
    type Reply = ConfirmedLosses;

    fn access(&self) -> Access {
        Access::Cluster(AclOperation::Alter)
    }

    fn is_change(&self) -> bool {
        !self.dry_run
    }

    fn summary(&self) -> String {
        "confirm the losses".to_owned()
    }

    fn decide(
        &self,
        image: &MetadataImage,
        _: &DecisionContext<'_>,
        _: &str,
    ) -> Result<(Vec<MetadataRecord>, ConfirmedLosses), Refusal> {
        const NAMED_MAX: usize = 100;
        let mut first = image.unconfirmed_losses();
        let count = first.len();
        first.truncate(NAMED_MAX);
        let removals = image
            .rows::<Losses>()
            .keys()
            .map(|it| MetadataRecord::remove_row::<Losses>(&it))
            .collect();
        Ok((removals, ConfirmedLosses { count, first }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::testing::Golden;

    #[test]
    fn losses_match_their_golden_bytes() {
        Golden::new("losses")
            .with::<ReportLosses>("ReportLosses")
            .with::<ConfirmLosses>("ConfirmLosses")
            .with::<ConfirmedLosses>("ConfirmedLosses")
            .with::<Losses>("Losses")
            .with::<LossCount>("LossCount")
            .check();
    }
}
