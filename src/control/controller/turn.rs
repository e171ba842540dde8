//! One turn of the controller loop: many requests, one batch (design D3).

use std::collections::BTreeSet;

use super::brokers::provisional_index;
use super::steps::Steps;
use super::{
    ControllerCall, ControllerReply, ControllerRequest, Decision, DecisionContext, DecisionRequest,
    OperationReply, Refusal, TopicSelector, decide, formats, throttles, topics,
};
use crate::metadata::change_notes::{may_have_notes, notes};
use crate::metadata::{Absence, Cause, MetadataBatch, MetadataImage, MetadataRecord, ReplayError, batch_version};
use crate::protocol::ErrorCode;
use crate::types::random::Seeded;
use crate::types::{BrokerEpoch, MetadataIndex, NodeId, TopicIdPartition};

/// Every so many batches one tells the digest of the image, for the others to compare.
const DIGEST_EVERY: u64 = 256;
/// A turn ends when it has this many records, so that one batch stays quick to replicate and replay.
const RECORDS_MAX: usize = 4000;
/// Or this many bytes of those that may be large: an entry of the metadata log has a limit, far above.
const LARGE_SIZE_MAX: usize = 8 << 20;
/// Longest text of a cause.
const CAUSE_SIZE_MAX: usize = 200;

/// Collects what is decided against one applied image. Dropping it forgets everything.
#[derive(Debug)]
pub struct Turn<'a> {
    applied: &'a MetadataImage,
    /// With the records of this turn.
    image: MetadataImage,
    context: DecisionContext<'a>,
    seeds: Seeded,
    records: Vec<MetadataRecord>,
    large_size: usize,
    causes: Vec<Cause>,
    /// The broker epoch of a new life is the index of its batch, so a batch has room for one.
    has_registration: bool,
    members: BTreeSet<NodeId>,
    starting_brokers: BTreeSet<NodeId>,
}

/// An answer that may be given once the turn's batch is applied; or, if the turn made no batch, once leadership was
/// confirmed (replication.md 1.1 R3). If the batch is dropped, it must not be given.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PendingReply {
    reply: Result<ControllerReply, Refusal>,
    provisional: MetadataIndex,
}

/// A decision whose records are added to one turn after another. It is void if one of their batches is not applied.
#[derive(Debug)]
pub struct Planned {
    steps: Steps,
    /// Taken by the last step.
    reply: Option<PendingReply>,
}

impl Planned {
    /// Adds to the warnings of the reply, if that is the plan of an operation.
    pub fn with_warnings(mut self, warnings: Vec<String>) -> Self {
        if let Some(Ok(ControllerReply::Operation { reply: OperationReply::Plan(plan), .. })) =
            self.reply.as_mut().map(|pending| &mut pending.reply)
        {
            plan.warnings.extend(warnings);
        }
        self
    }
}

impl PendingReply {
    /// The request was dropped for a bug of ours. Nobody waits for the reply to a fencing, so the shell says it aloud.
    pub fn fault(&self) -> Option<&Refusal> {
        self.reply.as_ref().err().filter(|refusal| refusal.code == ErrorCode::UnknownServerError)
    }

    /// `index` is that of the applied batch, or of the image if there was none.
    pub fn settled_at(mut self, settled: MetadataIndex) -> Result<ControllerReply, Refusal> {
        match &mut self.reply {
            Ok(ControllerReply::RegisterBroker { broker_epoch }) => {
                let is_new = u64::try_from(broker_epoch.0) == Ok(self.provisional);
                if let (true, Ok(epoch)) = (is_new, i64::try_from(settled)) {
                    *broker_epoch = BrokerEpoch(epoch);
                }
            }
            Ok(
                ControllerReply::CreateTopics { index, .. }
                | ControllerReply::DeleteTopics { index, .. }
                | ControllerReply::AlterConfigs { index, .. }
                | ControllerReply::CreatePartitions { index, .. }
                | ControllerReply::Drain { index }
                | ControllerReply::FinalizeFormat { index }
                | ControllerReply::Security { index, .. }
                | ControllerReply::Operation { index, .. }
                | ControllerReply::Numbered { index, .. }
                | ControllerReply::UnregisterBroker { index }
                | ControllerReply::ElectLeaders { index, .. }
                | ControllerReply::Reassign { index, .. },
            ) => *index = settled,
            Ok(
                ControllerReply::Done
                | ControllerReply::Quorum(_)
                | ControllerReply::Heartbeat(_)
                | ControllerReply::AlterPartition { .. }
                | ControllerReply::AllocateProducerIds { .. },
            )
            | Err(_) => {}
        }
        self.reply
    }
}

impl<'a> Turn<'a> {
    pub fn begin(applied: &'a MetadataImage, context: DecisionContext<'a>) -> Self {
        Self {
            applied,
            image: applied.clone(),
            context,
            seeds: Seeded(context.seed),
            records: Vec::new(),
            large_size: 0,
            causes: Vec::new(),
            has_registration: false,
            members: BTreeSet::new(),
            starting_brokers: BTreeSet::new(),
        }
    }

    /// Names the quorum members that must be registered, and support a format level, before it is finalised.
    pub fn with_members(self, members: BTreeSet<NodeId>) -> Self {
        Self { members, ..self }
    }

    /// Names the nodes that are about to register as brokers. Topics with the default replication factor wait for them.
    pub fn with_starting_brokers(self, starting_brokers: BTreeSet<NodeId>) -> Self {
        Self { starting_brokers, ..self }
    }

    /// Decides a request against the image and everything that this turn has decided before.
    /// For requests that nobody waits for (fencing), drop the reply.
    pub fn decide(&mut self, request: &DecisionRequest) -> PendingReply {
        let (records, reply) = self.decision(request);
        self.add(request, records).map_or_else(|fault| *fault, |()| reply)
    }

    /// As [`Turn::decide`], but adds nothing yet. Call [`Turn::step`] next, before any other decision.
    pub fn plan(
        &mut self,
        request: &DecisionRequest,
        recently_written: impl FnOnce() -> BTreeSet<TopicIdPartition>,
    ) -> Planned {
        let (records, reply) = self.decision(request);
        Planned { steps: Steps::plan(&self.image, records, recently_written), reply: Some(reply) }
    }

    /// Adds the next step. `None` if more remain: this turn must end, and the next one must begin with them.
    pub fn step(
        &mut self,
        request: &DecisionRequest,
        planned: &mut Planned,
    ) -> Option<PendingReply> {
        match self.add(request, planned.steps.take()) {
            Err(fault) => Some(*fault),
            Ok(()) => planned.reply.take_if(|_| planned.steps.is_done()),
        }
    }

    fn decision(&mut self, request: &DecisionRequest) -> (Vec<MetadataRecord>, PendingReply) {
        let provisional = provisional_index(self.applied);
        let context = DecisionContext { seed: self.seeds.number(), ..self.context };
        let ungated = || decide(&self.image, &context, request);
        // Outside `decide`, which would store the refusal as the answer to every retry.
        let is_ready = match request {
            DecisionRequest::Call(ControllerCall {
                request: ControllerRequest::CreateTopics { topics: asked, .. },
                ..
            }) => {
                topics::await_brokers(&self.image, context.defaults, &self.starting_brokers, asked)
            }
            _ => Ok(()),
        };
        let is_allowed = match request {
            DecisionRequest::Call(call) => call.require_access(&self.image),
            _ => Ok(()),
        };
        let mut decision = is_allowed
            .and(is_ready)
            .and_then(|()| formats::gate(&self.image, &self.members, request, ungated))
            .unwrap_or_else(Decision::refused);
        let asked = match request {
            DecisionRequest::Call(ControllerCall {
                request: ControllerRequest::Reassign { partitions },
                ..
            }) => &partitions[..],
            _ => &[],
        };
        let cleared = throttles::cleared(&self.image, asked, &decision.records);
        decision.records.extend(cleared);
        (decision.records, PendingReply { reply: decision.reply, provisional })
    }

    /// `Err` is the reply if the records contradict the image.
    fn add(
        &mut self,
        request: &DecisionRequest,
        mut records: Vec<MetadataRecord>,
    ) -> Result<(), Box<PendingReply>> {
        let provisional = provisional_index(self.applied);
        if let Err(error) = self.replay_with_notes(provisional, &mut records) {
            // A bug of ours. In the log these records would stop every node, one after the other, for ever.
            self.roll_back();
            let Cause { request, .. } = cause(self.applied, request, 0);
            let reason = format!(
                "the controller produced inconsistent records for the request to {request}: {error}"
            );
            let reply = Err(Refusal::new(ErrorCode::UnknownServerError, reason));
            return Err(Box::new(PendingReply { reply, provisional }));
        }
        if !records.is_empty() {
            self.causes.push(cause(self.applied, request, records.len()));
        }
        self.has_registration |=
            records.iter().any(|it| matches!(it, MetadataRecord::RegisterBroker(_)));
        self.large_size += records.iter().map(large_size).sum::<usize>();
        self.records.extend(records);
        Ok(())
    }

    /// Replays `records`, and then appends and replays their [`notes`].
    fn replay_with_notes(
        &mut self,
        index: MetadataIndex,
        records: &mut Vec<MetadataRecord>,
    ) -> Result<(), ReplayError> {
        let before = may_have_notes(records).then(|| self.image.clone());
        self.image.replay_records(index, records)?;
        let Some(before) = before else { return Ok(()) };
        let mut notes = notes([&before, &self.image], records, self.context.now_ms);
        self.image.replay_records(index, &notes)?;
        records.append(&mut notes);
        Ok(())
    }

    pub fn is_empty(&self) -> bool {
        self.records.is_empty()
    }

    /// Undoes a replay that failed half way.
    fn roll_back(&mut self) {
        self.image = self.applied.clone();
        self.image
            .replay_records(provisional_index(self.applied), &self.records)
            .expect("these records were replayed on this image before");
    }

    /// Whether the next request is better left to the next turn.
    pub fn is_full(&self) -> bool {
        self.has_registration
            || self.records.len() >= RECORDS_MAX
            || self.large_size >= LARGE_SIZE_MAX
    }

    /// The batch to propose; `None` when nothing changed.
    pub fn finish(mut self, controller_epoch: u64) -> Option<MetadataBatch> {
        if self.records.is_empty() {
            return None;
        }
        if self.applied.batch_count % DIGEST_EVERY == DIGEST_EVERY - 1 {
            self.records.push(MetadataRecord::Digest {
                index: self.applied.batch_index,
                digest: self.applied.digest,
            });
        }
        Some(MetadataBatch {
            version: batch_version(self.applied, &self.records),
            basis: self.applied.batch_index,
            controller_epoch,
            time_ms: self.context.now_ms.max(self.applied.time_ms),
            causes: self.causes,
            records: self.records,
        })
    }
}

/// Bytes of what a record keeps of a request or its reply, which may be long.
fn large_size(record: &MetadataRecord) -> usize {
    match record {
        MetadataRecord::Answer { reply, .. } => reply.len(),
        MetadataRecord::BrokerSequence { reply, .. } => reply.len(),
        MetadataRecord::Config { value, .. } => value.as_ref().map_or(0, String::len),
        MetadataRecord::Row(change) => change.size(),
        MetadataRecord::Security(record) => crate::codec::encode(record).len(),
        MetadataRecord::Operation(record) => crate::codec::encode(record).len(),
        _ => 0,
    }
}

/// For the audit trail.
fn cause(image: &MetadataImage, request: &DecisionRequest, record_count: usize) -> Cause {
    let controller = || "controller".to_owned();
    let (principal, mut request) = match request {
        DecisionRequest::Call(ControllerCall { principal, request, .. }) => {
            (principal.clone(), describe(image, request))
        }
        DecisionRequest::Fence { node_id, cause, .. } => {
            (controller(), Absence::fencing_summary(*node_id, cause))
        }
        DecisionRequest::Unfence { node_id, .. } => {
            (controller(), format!("unfence broker {node_id}"))
        }
        DecisionRequest::ElectPreferred { partitions } => {
            (controller(), format!("elect preferred leaders of {} partitions", partitions.len()))
        }
        DecisionRequest::BeginControlledShutdown { node_id, .. } => {
            (format!("broker-{node_id}"), "begin controlled shutdown".to_owned())
        }
        DecisionRequest::Relieve { node_id, .. } => {
            (controller(), format!("move leaders off broker {node_id}: its disk is stalled"))
        }
    };
    if request.len() > CAUSE_SIZE_MAX {
        let end = (0..=CAUSE_SIZE_MAX).rev().find(|end| request.is_char_boundary(*end));
        request.truncate(end.unwrap_or(0));
        request.push('…');
    }
    Cause { principal, request, record_count: u32::try_from(record_count).unwrap_or(u32::MAX) }
}

fn describe(image: &MetadataImage, request: &ControllerRequest) -> String {
    match request {
        ControllerRequest::Numbered(request) => {
            request.opened().map_or_else(|refusal| refusal.message, |it| it.summary.clone())
        }
        ControllerRequest::RegisterBroker(request) => {
            let node_id = request.registration.node_id;
            let is_clean = request.previous_broker_epoch != BrokerEpoch::NONE;
            let remark = if is_clean { "" } else { ", not after a clean stop" };
            format!("register broker {node_id}{remark}")
        }
        ControllerRequest::Heartbeat(request) => format!("heartbeat of broker {}", request.node_id),
        ControllerRequest::AlterPartition(request) => {
            format!("alter ISR of {} partitions", request.partitions.len())
        }
        ControllerRequest::AllocateProducerIds { node_id, .. } => {
            format!("allocate producer ids for broker {node_id}")
        }
        ControllerRequest::CreateTopics { topics, .. } => {
            let names: Vec<&str> = topics.iter().map(|topic| topic.name.as_str()).collect();
            format!("create topics {}", names.join(", "))
        }
        ControllerRequest::CreatePartitions { topics, .. } => {
            let names: Vec<&str> = topics.iter().map(|topic| topic.name.as_str()).collect();
            format!("create partitions of {}", names.join(", "))
        }
        ControllerRequest::DeleteTopics { topics } => {
            let name = |topic: &TopicSelector| match topic {
                TopicSelector::Name(name) => name.clone(),
                TopicSelector::Id(id) => {
                    image.topic_by_id(*id).map_or_else(|| id.to_string(), |it| it.name.to_string())
                }
            };
            format!("delete topics {}", topics.iter().map(name).collect::<Vec<_>>().join(", "))
        }
        ControllerRequest::AlterConfigs { changes, .. } => {
            let resources: Vec<String> =
                changes.iter().map(|change| format!("{:?}", change.resource)).collect();
            format!("alter configs of {}", resources.join(", "))
        }
        ControllerRequest::FinalizeFormat { level, .. } => format!("finalize format level {level}"),
        ControllerRequest::Drain { node_id } => format!("drain broker {node_id}"),
        ControllerRequest::UnregisterBroker { node_id } => format!("unregister broker {node_id}"),
        ControllerRequest::AddVoter { node_id } => format!("add voter {node_id}"),
        ControllerRequest::RemoveVoter { node_id } => format!("remove voter {node_id}"),
        ControllerRequest::TransferController { node_id } => {
            format!("transfer the controller to {node_id}")
        }
        ControllerRequest::DescribeQuorum => "describe the quorum".to_owned(),
        ControllerRequest::ElectLeaders { .. } => "elect preferred leaders".to_owned(),
        ControllerRequest::ElectUnclean { leader, .. } => match leader {
            Some(leader) => format!("elect {leader} although it lacks records"),
            None => "elect leaders uncleanly".to_owned(),
        },
        ControllerRequest::Reassign { partitions } => {
            format!("reassign {} partitions", partitions.len())
        }
        ControllerRequest::Security(request) => request.summary(),
        ControllerRequest::Operation(request) => request.summary(),
        ControllerRequest::ReportLogs(_) => "elect by comparing logs".to_owned(),
        ControllerRequest::ReportOffline(request) => format!(
            "broker {} cannot serve {} replicas; directories {:?}",
            request.node_id,
            request.offline.replicas.len(),
            request.offline.directories
        ),
    }
}

#[cfg(test)]
#[path = "turn_test.rs"]
mod tests;
