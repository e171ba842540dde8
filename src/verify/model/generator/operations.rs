//! Generates the random operator actions of a test run: changes to topics and configs, record deletions, replica moves,
//! and changes of brokers and quorum voters.

use super::Generator;
use crate::model::facts::Facts;
use crate::model::reference::Model;
use crate::model::step::{FaultKind, Op, OpKind, Partition, Policy, Retention, Step, TopicSpec};
use crate::types::NodeId;

const TOPICS_MAX: usize = 6;
const PARTITIONS_MAX: i32 = 4;
/// The minimum number of brokers that stay in the cluster. No topic has more replicas than this.
pub(super) const BROKERS_MIN: usize = 3;

impl Generator {
    /// Queues an operation of this kind. Queues nothing if the operation is not applicable now.
    pub(super) fn draw_op(
        &mut self,
        kind: OpKind,
        model: &Model,
        facts: &Facts,
        partition: Partition,
    ) {
        let topic = partition.topic.clone();
        let staying = self.staying(facts);
        let broker = self.pick(&staying);
        let op = match kind {
            OpKind::Write
            | OpKind::Tombstone
            | OpKind::OldWrite
            | OpKind::BulkWrite
            | OpKind::ShortLivedProducer
            | OpKind::Transact => return self.draw_write(kind, model, partition),
            OpKind::CommitOffset => return self.draw_commit(false, model, partition),
            OpKind::CommitOffsetInTransaction => return self.draw_commit(true, model, partition),
            OpKind::CreateTopic => return self.draw_topic(model),
            OpKind::Consume => Some(Op::Consume { group: "consumers".to_owned(), topic }),
            OpKind::ShareConsume => {
                Some(Op::ShareConsume { group: "sharers".to_owned(), partition })
            }
            OpKind::Trim => Some(Op::Trim { partition, keep: self.among(&[0, 0, 1, 2, 4, 9, 30]) }),
            OpKind::AlterTopic => {
                Some(Op::AlterTopic { topic, policy: self.policy(), retention: self.retention() })
            }
            OpKind::AlterDefaultRetention => {
                let choices = [Retention::Day, Retention::Day, Retention::Forever];
                Some(Op::AlterDefaultRetention(self.among(&choices)))
            }
            OpKind::AlterSyncReplicas => {
                Some(Op::AlterSyncReplicas(self.among(&["all", "majority", "majority"])))
            }
            OpKind::GrowTopic => {
                let count = model.partitions().iter().filter(|it| it.topic == topic).count();
                let partitions = i32::try_from(count + 1).unwrap_or(i32::MAX);
                (partitions <= PARTITIONS_MAX).then_some(Op::GrowTopic { topic, partitions })
            }
            OpKind::DeleteTopic => self.deletion(model, topic),
            OpKind::UndeleteTopic => self.undeletion(model),
            OpKind::PurgeTopic => self.purge(model),
            OpKind::Move => {
                let mut to = self.several(staying.clone(), model.factor(&topic));
                // Mostly a move that has something to copy.
                if facts
                    .find_partition(&partition)
                    .is_some_and(|it| to.iter().all(|node| it.replicas.contains(node)))
                {
                    to = self.several(staying, to.len());
                }
                let is_whole = to.len() == model.factor(&topic);
                is_whole.then(|| Op::Move { partition, to, throttle: self.throttle() })
            }
            OpKind::SetFactor => {
                let factor = 1 + self.random.below(staying.len().min(BROKERS_MIN));
                Some(Op::SetFactor { topic, factor, throttle: self.throttle() })
            }
            OpKind::Balance => Some(Op::Balance { throttle: self.throttle() }),
            OpKind::Decommission => self.decommission(facts),
            OpKind::Unthrottle => Some(Op::Unthrottle),
            OpKind::Cancel if facts.operation.is_some() => Some(Op::CancelOperation),
            OpKind::Cancel => {
                let moving = facts.partitions.iter().find(|it| it.is_moving);
                moving.map(|it| Op::CancelMove(it.partition.clone()))
            }
            OpKind::Drain => match self.drained.first().copied() {
                Some(drained) if model.is_drained(drained) => Some(Op::Undrain(drained)),
                _ => broker.inspect(|it| self.drained.extend([*it])).map(Op::Drain),
            },
            OpKind::ElectPreferred => Some(Op::ElectPreferred),
            OpKind::ChangeVoters => self.change_of_voters(facts),
            OpKind::Backup => {
                self.has_backup = true;
                Some(Op::Backup)
            }
            // It takes as long as dozens of other steps.
            OpKind::RestoreIntoFresh | OpKind::RestoreIntoUsed
                if !self.setup.stressed_ops.contains(&kind) && !self.one_in(3) =>
            {
                None
            }
            OpKind::RestoreIntoFresh | OpKind::RestoreIntoUsed => {
                if !std::mem::take(&mut self.has_backup) {
                    self.push(Op::Backup);
                }
                let retention = self.among(&[Retention::Forever, Retention::Inherited]);
                Some(Op::Restore { used: (kind == OpKind::RestoreIntoUsed).then_some(retention) })
            }
            OpKind::MoveLogs => {
                broker.map(|broker| Op::MoveLogs { broker, from: self.random.below(2) })
            }
            OpKind::RetireLogDir => broker.filter(|_| self.active.is_empty()).map(Op::RetireLogDir),
        };
        let Some(op) = op else { return };
        let is_quick =
            matches!(op, Op::Move { throttle: None, .. } | Op::SetFactor { throttle: None, .. });
        self.push(op);
        if is_quick && self.active.iter().all(|(it, _)| it.kind.is_harmless()) && self.one_in(2) {
            self.queue.push_back(Step::Settle);
        }
    }

    /// Queues the creation of a new topic. A deleted topic is instead recreated with its old spec, so that a late
    /// request for its first creation does no harm.
    pub(super) fn draw_topic(&mut self, model: &Model) {
        let count = model.topic_count();
        if count >= TOPICS_MAX {
            return;
        }
        let stressed = self.setup.stressed_ops.clone();
        let is_first = count == 0;
        let most = self.setup.shape.brokers.min(BROKERS_MIN);
        // Moves need a broker that has no replica yet.
        let wants_room = stressed.contains(&OpKind::SetFactor)
            || stressed.contains(&OpKind::MoveLogs)
            || self.stresses(FaultKind::OldMetadata);
        let factor = match self.random.below(6) {
            0..4 if wants_room => Some(1),
            _ if is_first && wants_room => Some(1),
            0 if !is_first => Some(1),
            1 if !is_first || self.one_in(2) => Some(most.min(2)),
            2 => Some(most),
            _ => None,
        };
        let (mut policy, mut retention) = (self.policy(), self.retention());
        if is_first && stressed.contains(&OpKind::Tombstone) {
            policy = Policy::Compact;
        } else if is_first && (wants_room || stressed.contains(&OpKind::Trim)) {
            (policy, retention) = (Policy::Delete, Retention::Inherited);
        }
        let loses_power = self.setup.faults.contains(&FaultKind::PowerLossAll);
        let spec = TopicSpec {
            name: format!("t{count}"),
            partitions: if self.stresses(FaultKind::Lose) { 3 } else { self.among(&[1, 1, 2]) },
            factor,
            policy,
            retention,
            segment_ms: if wants_room {
                self.among(&[100, 600_000, 600_000])
            } else {
                self.among(&[50, 50, 100, 300])
            },
            delete_retention_ms: self.among(&[0, 100, 100, 500]),
            is_page_cache: (is_first && self.stresses(FaultKind::PowerLossAll))
                || (loses_power && self.one_in(4)),
        };
        self.push(Op::CreateTopic(spec));
    }

    /// The registered brokers, except those that were killed permanently or whose decommission was requested.
    pub(super) fn staying(&self, facts: &Facts) -> Vec<NodeId> {
        facts.brokers.iter().copied().filter(|it| !self.leaving.contains(it)).collect()
    }

    /// The brokers that may still be removed: those that are not voters, provided that enough brokers stay.
    pub(super) fn dispensable(&self, facts: &Facts) -> Vec<NodeId> {
        let mut staying = self.staying(facts);
        let has_spare = staying.len() > BROKERS_MIN && !facts.voters.is_empty();
        staying.retain(|it| {
            has_spare && !facts.voters.contains(it) && !self.removed_voters.contains(it)
        });
        staying
    }

    fn decommission(&mut self, facts: &Facts) -> Option<Op> {
        let is_leaving = |it: &NodeId| self.leaving.contains(it);
        let mut choices: Vec<NodeId> = facts.brokers.iter().copied().filter(is_leaving).collect();
        // Where brokers get lost, the spare ones are mostly left to that.
        if !self.stresses(FaultKind::Lose) || self.one_in(8) {
            choices.extend(self.pick(&self.dispensable(facts)));
        }
        let count = self.among(&[1, 1, 2]);
        let brokers = self.several(choices, count);
        self.leaving.extend(&brokers);
        (!brokers.is_empty()).then(|| Op::Decommission { brokers, throttle: self.throttle() })
    }

    fn change_of_voters(&mut self, facts: &Facts) -> Option<Op> {
        let others = facts.voters.iter().copied().filter(|it| Some(*it) != facts.controller);
        let other = self.pick(&others.collect::<Vec<_>>());
        // A removal with an unknown outcome may come late, so the voter is added again when the round ends, too.
        match self.removed_voters.first().copied() {
            Some(removed) if !facts.voters.contains(&removed) => Some(Op::AddVoter(removed)),
            _ if self.one_in(2) || facts.voters.len() < 3 => other.map(Op::TransferController),
            Some(removed) => Some(Op::RemoveVoter(removed)),
            None => other.inspect(|it| self.removed_voters.extend([*it])).map(Op::RemoveVoter),
        }
    }

    fn throttle(&mut self) -> Option<u64> {
        let throttle = self.among(&[None, None, None, None, None, Some(100), Some(2000)]);
        let throttle = throttle.filter(|_| self.can(OpKind::Unthrottle));
        self.has_throttled |= throttle.is_some();
        throttle
    }

    fn policy(&mut self) -> Policy {
        self.among(&[Policy::Delete, Policy::Delete, Policy::Compact, Policy::CompactAndDelete])
    }

    fn retention(&mut self) -> Retention {
        if self.stresses_retention() {
            return self.among(&[Retention::Ms(6000), Retention::Forever]);
        }
        if self.stresses(FaultKind::ClockAhead) && self.one_in(2) {
            return Retention::Day;
        }
        let lasting =
            [Retention::Inherited, Retention::Inherited, Retention::Forever, Retention::Day];
        let short = [Retention::Ms(500), Retention::Ms(3000), Retention::Bytes(2000)];
        if self.one_in(3) { self.among(&short) } else { self.among(&lasting) }
    }
}
