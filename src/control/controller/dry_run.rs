//! A dry run of several changes of topics. Each is decided by the rules of its real request, after the others, so
//! figures that add up or come from defaults meet their limits.
//!
//! Invariant: a dry run holds up the controller no longer than one real request of each kind.

use serde::{Deserialize, Serialize};

use super::envelope::{Access, Request};
use super::protection::with_records;
use super::{
    ConfigChange, ConfigOperation, ControllerReply, CreatableTopic, Decision, DecisionContext,
    MorePartitions, RECORDS_MAX, Refusal, configs, create_partitions, topics,
};
use crate::metadata::protection::Scope;
use crate::metadata::security::AclOperation;
use crate::metadata::topic_limits::Limits;
use crate::metadata::{MetadataImage, MetadataRecord};
use crate::protocol::envelope::{Message, Schema};
use crate::protocol::{ErrorCode, RefusalReason};
use crate::types::ConfigResource;
use crate::types::random::Seeded;

/// Decides the creations, then the new partitions, and then the configs. Changes nothing.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct DryRun {
    /// These replace the present limits of their scopes.
    pub limits: Vec<(Scope, Limits)>,
    pub changes: Vec<TopicChange>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum TopicChange {
    Create(CreatableTopic),
    AddPartitions(MorePartitions),
    Configure { topic: String, operations: Vec<(String, ConfigOperation)> },
}

/// The refusal of one change, with the reason that a refusal's own bytes lack.
#[derive(Debug, Serialize, Deserialize)]
pub struct Objection(Refusal, Option<Box<RefusalReason>>);

impl Objection {
    fn new(mut refusal: Refusal) -> Self {
        // The controller does not know whether the caller may describe the other topic.
        if let Some(RefusalReason::NameCollision { name, .. }) = refusal.reason.as_deref() {
            refusal = RefusalReason::NameCollision { name: name.clone(), existing: None }.into();
        }
        let reason = refusal.reason.take();
        Self(refusal, reason)
    }
}

impl From<Objection> for Refusal {
    fn from(Objection(refusal, reason): Objection) -> Self {
        Self { reason, ..refusal }
    }
}

type Verdict = Result<(), Refusal>;

impl TopicChange {
    fn access(&self) -> Access {
        let (operation, topic) = match self {
            Self::Create(it) => (AclOperation::Create, &it.name),
            Self::AddPartitions(it) => (AclOperation::Alter, &it.name),
            Self::Configure { topic, .. } => (AclOperation::AlterConfigs, topic),
        };
        Access::Topic(operation, topic.clone())
    }

    /// An upper bound of its metadata records.
    fn size(&self, context: &DecisionContext<'_>) -> usize {
        let whole = |count: i32| usize::try_from(count).unwrap_or(0);
        match self {
            Self::Create(it) => {
                let partitions = match it.partition_count {
                    -1 => whole(context.defaults.partition_count).max(it.assignments.len()),
                    count => whole(count),
                };
                2 + it.configs.len() + partitions
            }
            Self::AddPartitions(it) => 1 + whole(it.count),
            Self::Configure { operations, .. } => 1 + operations.len(),
        }
    }
}

impl Message for DryRun {
    const SCHEMA: Schema = Schema { name: "DryRun", number: 230, version: 1, level: 9 };
}

impl Request for DryRun {
    /// The verdicts on the first changes: as many as fit into one request, and at least one.
    type Reply = Vec<Option<Objection>>;

    fn access(&self) -> Access {
        let limits = (!self.limits.is_empty()).then_some(Access::Cluster(AclOperation::Alter));
        let all = limits.into_iter().chain(self.changes.iter().map(TopicChange::access));
        Access::All { topic: String::new(), all: all.collect() }
    }

    fn is_change(&self) -> bool {
        false
    }

    fn summary(&self) -> String {
        format!("try {} changes of topics", self.changes.len())
    }

    fn decide(
        &self,
        image: &MetadataImage,
        context: &DecisionContext<'_>,
        _: &str,
    ) -> Result<(Vec<MetadataRecord>, Self::Reply), Refusal> {
        if self.limits.len() > RECORDS_MAX {
            let message = format!("a dry run takes at most {RECORDS_MAX} limits");
            return Err(Refusal::new(ErrorCode::PolicyViolation, message));
        }
        let mut size = 0;
        let fitting = self.changes.iter().enumerate().take_while(|(index, it)| {
            size += it.size(context);
            *index == 0 || size <= RECORDS_MAX
        });
        let mut ids = Seeded(context.seed);
        let (mut created, mut grown, mut configured) = <(Part<_>, Part<_>, Part<_>)>::default();
        for (index, change) in fitting {
            match change.clone() {
                TopicChange::Create(it) => {
                    created.extend([(index, CreatableTopic { topic_id: ids.uuid(), ..it })]);
                }
                TopicChange::AddPartitions(it) => grown.extend([(index, it)]),
                TopicChange::Configure { topic, operations } => {
                    let resource = ConfigResource::Topic(topic.into());
                    configured.extend([(index, ConfigChange { resource, operations })]);
                }
            }
        }

        let rows = self.limits.iter().map(|(scope, it)| MetadataRecord::put_row(scope, it));
        let mut trial = Trial { image: with_records(image, &Vec::from_iter(rows))?, found: vec![] };
        trial.add(&created.0, topics::create(&trial.image, context, &created.1, false)?)?;
        trial.add(&grown.0, create_partitions::create(&trial.image, context, &grown.1, false))?;
        trial.add(&configured.0, configs::alter(&trial.image, &configured.1, false)?)?;
        trial.found.sort_by_key(|(index, _)| *index);
        Ok((
            Vec::new(),
            trial.found.into_iter().map(|(_, it)| it.err().map(Objection::new)).collect(),
        ))
    }
}

/// The changes of one kind: their indexes in the dry run, and the items of their real request.
type Part<T> = (Vec<usize>, Vec<T>);

/// The metadata after the changes that were decided so far, and their verdicts by index.
struct Trial {
    image: MetadataImage,
    found: Vec<(usize, Verdict)>,
}

impl Trial {
    fn add(&mut self, indexes: &[usize], decision: Decision) -> Verdict {
        let verdicts = match decision.reply? {
            ControllerReply::CreateTopics { results, .. } => {
                results.into_iter().map(|it| it.map(drop)).collect()
            }
            ControllerReply::CreatePartitions { results, .. }
            | ControllerReply::AlterConfigs { results, .. } => results,
            _ => return Err(Refusal::new(ErrorCode::UnknownServerError, "no results by topic")),
        };
        self.found.extend(indexes.iter().copied().zip(verdicts));
        self.image = with_records(&self.image, &decision.records)?;
        Ok(())
    }
}
