//! Removes deleted topics for good: by command, at their deadline, or early to make room.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use serde::{Deserialize, Serialize};

use super::{find, removal};
use crate::controller::envelope::{Access, Request};
use crate::controller::{DecisionContext, Refusal, protection};
use crate::metadata::deleted::{EarlyPurges, FormerName, FormerTopics, SoftDeletion, schema};
use crate::metadata::security::AclOperation;
use crate::metadata::{MetadataImage, MetadataRecord};
use crate::protocol::envelope::{Message, Schema};
use crate::types::{NodeId, TimestampMs, TopicId};

/// A deadline that was missed by a tenth of the window, within these bounds, starts a new window. The cluster was down,
/// its clock jumped, it went back to older metadata that lacks an undelete, or the topic was protected.
const LATE_MS: RangeInclusive<TimestampMs> = 5_000..=300_000;

/// The most topics in one request for the deadline.
const DUE_MAX: usize = 2000;

/// The deleted topics that one decision purges. Protected ones among them stay.
#[derive(Debug, Default)]
pub(in crate::controller) struct Purges(pub(in crate::controller) BTreeSet<TopicId>);

impl Purges {
    /// The records of these purges. `early_cause` says what lacked room, if the topics go before their time.
    pub(in crate::controller) fn records(
        &self,
        image: &MetadataImage,
        early_cause: Option<&str>,
    ) -> Vec<MetadataRecord> {
        let rows = image.rows::<SoftDeletion>();
        let (mut records, mut names) = (Vec::new(), BTreeSet::new());
        let (mut purged, mut until_ms) = (BTreeSet::new(), 0);
        for id in &self.0 {
            let Some((topic, row)) = image.topic_by_id(*id).zip(rows.get(id)) else { continue };
            if image.is_protected(&row) {
                continue;
            }
            purged.insert(*id);
            records.push(MetadataRecord::remove_row::<SoftDeletion>(id));
            records.extend(removal(image, topic));
            until_ms = row.purge_ms.max(until_ms);
            names.insert(row.name);
        }
        let is_gone = |id: &TopicId| purged.contains(id) || image.topic_by_id(*id).is_none();
        for name in names {
            let former = image.rows::<FormerName>().starting_with(&name);
            let gone = former.iter().filter(|((_, id), _)| is_gone(id));
            records.extend(gone.map(|(key, _)| MetadataRecord::remove_row::<FormerName>(key)));
            if let Some(FormerTopics(mut former)) = image.rows().get(&name) {
                former.retain(|(id, _)| !is_gone(id));
                records.push(match former.is_empty() {
                    true => MetadataRecord::remove_row::<FormerTopics>(&name),
                    false => MetadataRecord::put_row(&name, &FormerTopics(former)),
                });
            }
        }
        let mut count = purged.len() as u64;
        if let Some(cause) = early_cause.filter(|_| count > 0) {
            if let Some(earlier) = image.rows::<EarlyPurges>().get(&()) {
                (count, until_ms) = (count + earlier.count, until_ms.max(earlier.until_ms));
            }
            let row = EarlyPurges { count, cause: cause.to_owned(), until_ms };
            records.push(MetadataRecord::put_row(&(), &row));
        }
        records
    }
}

/// A client's request to purge one deleted topic now.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct PurgeTopic {
    pub topic_id: TopicId,
    pub former_name: String,
    pub is_dry_run: bool,
}

impl Message for PurgeTopic {
    const SCHEMA: Schema = schema("PurgeTopic", 101);
}

impl Request for PurgeTopic {
    type Reply = ();

    fn is_unbounded(&self) -> bool {
        true
    }

    fn access(&self) -> Access {
        Access::Topic(AclOperation::Delete, self.former_name.clone())
    }

    fn is_change(&self) -> bool {
        !self.is_dry_run
    }

    fn summary(&self) -> String {
        format!("purge deleted topic {} with id {}", self.former_name, self.topic_id)
    }

    fn decide(
        &self,
        image: &MetadataImage,
        _: &DecisionContext<'_>,
        _: &str,
    ) -> Result<(Vec<MetadataRecord>, ()), Refusal> {
        find(image, self.topic_id, &self.former_name)?;
        protection::check(image, "purge deleted", &self.former_name)?;
        Ok((Purges([self.topic_id].into()).records(image, None), ()))
    }
}

/// Why a node asks for a purge.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub enum PurgeCause {
    /// The deadline has passed by the clocks of most nodes.
    Deadline,
    /// A log directory of this broker is short of space.
    Space(NodeId),
}

/// A node's request to purge deleted topics. Topics that are no longer deleted are skipped.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct PurgeTopics {
    pub topics: BTreeSet<TopicId>,
    pub cause: PurgeCause,
}

impl PurgeTopics {
    /// The request for what has reached its deadline by `now_ms`, if anything has.
    pub fn due(image: &MetadataImage, now_ms: TimestampMs) -> Option<Self> {
        let rows = image.rows::<SoftDeletion>();
        let due = rows.iter().filter(|(_, row)| row.purge_ms <= now_ms && !image.is_protected(row));
        let topics: BTreeSet<TopicId> = due.map(|(id, _)| id).take(DUE_MAX).collect();
        let is_noted = image.rows::<EarlyPurges>().get(&()).is_some_and(|it| it.until_ms <= now_ms);
        (is_noted || !topics.is_empty()).then_some(Self { topics, cause: PurgeCause::Deadline })
    }
}

impl Message for PurgeTopics {
    const SCHEMA: Schema = schema("PurgeTopics", 102);
}

impl Request for PurgeTopics {
    type Reply = ();

    fn is_unbounded(&self) -> bool {
        true
    }

    fn access(&self) -> Access {
        Access::NodesOnly
    }

    fn is_change(&self) -> bool {
        true
    }

    fn summary(&self) -> String {
        match self.cause {
            PurgeCause::Deadline => "purge deleted topics at the end of their window".to_owned(),
            PurgeCause::Space(node) => format!("purge deleted topics for space on broker {node}"),
        }
    }

    fn decide(
        &self,
        image: &MetadataImage,
        context: &DecisionContext<'_>,
        _: &str,
    ) -> Result<(Vec<MetadataRecord>, ()), Refusal> {
        let mut purges = Purges(self.topics.clone());
        if let PurgeCause::Space(node) = self.cause {
            let cause = format!("broker {node} was short of disk space");
            return Ok((purges.records(image, Some(&cause)), ()));
        }
        let rows = image.rows::<SoftDeletion>();
        let (now_ms, window_ms) = (context.now_ms, image.undelete_window_ms());
        let late_ms = (window_ms / 10).clamp(*LATE_MS.start(), *LATE_MS.end());
        let mut records = Vec::new();
        purges.0.retain(|id| match rows.get(id) {
            Some(row) if window_ms > 0 && row.purge_ms.saturating_add(late_ms) < now_ms => {
                let purge_ms = now_ms.saturating_add(window_ms);
                records.push(MetadataRecord::put_row(id, &SoftDeletion { purge_ms, ..row }));
                false
            }
            row => row.is_some_and(|row| row.purge_ms <= now_ms),
        });
        records.extend(purges.records(image, None));
        if image.rows::<EarlyPurges>().get(&()).is_some_and(|it| it.until_ms <= context.now_ms) {
            records.push(MetadataRecord::remove_row::<EarlyPurges>(&()));
        }
        Ok((records, ()))
    }
}
