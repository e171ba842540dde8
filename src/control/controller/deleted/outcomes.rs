//! Stores and removes the outcomes of transactions in deleted topics; see `metadata::kept_outcome`.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::controller::envelope::{Access, Request};
use crate::controller::{DecisionContext, Refusal};
use crate::metadata::deleted::SoftDeletion;
use crate::metadata::kept_outcome::{KeptOutcome, OutcomeKey};
use crate::metadata::{InternalTopic, MetadataImage, MetadataRecord};
use crate::protocol::envelope::{Message, Schema};
use crate::types::TopicIdPartition;
use crate::types::text::count;

/// A coordinator's request to store outcomes, each with the number of its partition of `__transaction_state`.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct KeepOutcomes(pub Vec<(i32, OutcomeKey, KeptOutcome)>);

impl Message for KeepOutcomes {
    const SCHEMA: Schema = Schema { name: "KeepOutcomes", number: 237, version: 1, level: 9 };
}

impl Request for KeepOutcomes {
    /// For each outcome, whether the coordinator is rid of it. It is not if the topic was undeleted since, or if another
    /// coordinator has taken over.
    type Reply = Vec<bool>;

    fn access(&self) -> Access {
        Access::NodesOnly
    }

    fn is_change(&self) -> bool {
        true
    }

    fn summary(&self) -> String {
        format!("keep {} for deleted topics", count(self.0.len(), "transaction marker"))
    }

    fn decide(
        &self,
        image: &MetadataImage,
        _: &DecisionContext<'_>,
        _: &str,
    ) -> Result<(Vec<MetadataRecord>, Vec<bool>), Refusal> {
        let (mut records, mut stored) = (Vec::new(), BTreeSet::new());
        let epoch_of = |partition| {
            let (topic_id, _) = InternalTopic::TransactionState.find(image)?;
            Some(image.partition(TopicIdPartition { topic_id, partition })?.leader_epoch)
        };
        let each = self.0.iter().map(|(shard, key, outcome)| {
            let deletion = image.rows::<SoftDeletion>().get(&key.0.topic_id);
            let is_current = deletion.is_some_and(|it| it.deleted_ms == outcome.deleted_ms)
                && epoch_of(*shard) == Some(outcome.coordinator_epoch);
            // No later transaction has records in the partition: it takes none while it has the row.
            if is_current && image.kept_outcome(key).is_none() && stored.insert(key) {
                records.push(MetadataRecord::put_row(key, outcome));
            }
            is_current
        });
        let reply = each.collect();
        Ok((records, reply))
    }
}

/// A leader's request to remove the outcomes whose markers it has committed.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct ForgetOutcomes(pub Vec<(OutcomeKey, KeptOutcome)>);

impl Message for ForgetOutcomes {
    const SCHEMA: Schema = Schema { name: "ForgetOutcomes", number: 238, version: 1, level: 9 };
}

impl Request for ForgetOutcomes {
    type Reply = ();

    fn access(&self) -> Access {
        Access::NodesOnly
    }

    fn is_change(&self) -> bool {
        true
    }

    fn summary(&self) -> String {
        format!("forget {}", count(self.0.len(), "written transaction marker"))
    }

    fn decide(
        &self,
        image: &MetadataImage,
        _: &DecisionContext<'_>,
        _: &str,
    ) -> Result<(Vec<MetadataRecord>, ()), Refusal> {
        let written = self.0.iter().filter(|(key, it)| image.kept_outcome(key) == Some(*it));
        Ok((written.map(|(key, _)| MetadataRecord::remove_row::<KeptOutcome>(key)).collect(), ()))
    }
}
