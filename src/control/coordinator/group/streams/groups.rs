//! All streams groups of one coordinator shard: their persisted state, and the in-memory state that is lost when the
//! coordinator moves.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::StreamsGroup;
use super::assignor::Offsets;
use super::layout::Layout;
use super::reconcile::MemberState;
use super::record::Fact;
use crate::coordinator::group::footprint::Sizes;
use crate::coordinator::group::rebalance::Cause;
use crate::coordinator::group::typed::TypedGroups;
use crate::coordinator::{CoordinatorRecord, Malformed, RecordView};
use crate::metadata::MetadataImage;
use crate::types::{Agenda, MetadataIndex, TimestampMs};

#[derive(Debug, Default)]
pub(in crate::coordinator::group) struct StreamsGroups {
    pub(super) stored: BTreeMap<Arc<str>, StreamsGroup>,
    pub(in crate::coordinator::group) sizes: Sizes,
    /// The in-memory state of each group that has members.
    pub(super) live: BTreeMap<Arc<str>, Live>,
    /// When to check each group with members for timeouts. The time is never later than the group's first timeout.
    wakes: Agenda<Arc<str>, TimestampMs>,
}

/// The in-memory state of a streams group, which is not persisted.
#[derive(Debug, Default)]
pub(super) struct Live {
    pub(super) sessions: BTreeMap<Arc<str>, Session>,
    /// The group's Streams topology resolved against the cluster's topics, cached with the metadata log index of the
    /// image that it was computed from.
    pub(super) layout: Option<(MetadataIndex, Arc<Layout>)>,
    /// The end of the initial rebalance delay.
    pub(super) delayed_until_ms: TimestampMs,
    /// The first member that asked the whole application to shut down. The request holds until the group is empty.
    pub(super) shutdown_by: Option<Arc<str>>,
}

#[derive(Debug, Default)]
pub(super) struct Session {
    until_ms: TimestampMs,
    /// The deadline for the member to revoke tasks. `None` if it has no tasks to revoke.
    revoke_until_ms: Option<TimestampMs>,
    pub(super) reported: Reported,
}

/// The changelog offsets that a member last reported.
#[derive(Debug, Clone, Default)]
pub(super) struct Reported {
    pub(super) offsets: Arc<Offsets>,
    pub(super) end_offsets: Arc<Offsets>,
}

impl Live {
    pub(super) fn layout_with(&self, image: &MetadataImage) -> Option<Arc<Layout>> {
        let (index, layout) = self.layout.as_ref()?;
        (*index == image.batch_index).then(|| layout.clone())
    }

    pub(super) fn reported(&self, member: &str) -> Option<&Reported> {
        self.sessions.get(member).map(|session| &session.reported)
    }
}

impl Session {
    /// The time and kind of the member's next timeout: the session timeout or the rebalance timeout, whichever comes
    /// first.
    fn end(&self) -> (TimestampMs, Cause) {
        match self.revoke_until_ms {
            Some(until_ms) if until_ms < self.until_ms => (until_ms, Cause::RebalanceTimeout),
            _ => (self.until_ms, Cause::SessionTimeout),
        }
    }
}

impl StreamsGroups {
    pub(in crate::coordinator::group) fn find(&self, name: &str) -> Option<&StreamsGroup> {
        self.stored.get(name)
    }

    pub(in crate::coordinator::group) fn replay(
        &mut self,
        record: &RecordView<'_>,
    ) -> Result<(), Malformed> {
        let (name, fact) = Fact::decode(record)?;
        let group = self.stored.entry(name.clone()).or_default();
        group.replay(fact);
        self.sizes.set(&name, group.footprint());
        if group.is_deleted() {
            self.stored.remove(&name);
        }
        Ok(())
    }

    pub(in crate::coordinator::group) fn next_deadline_ms(&self) -> Option<TimestampMs> {
        self.wakes.next()
    }

    /// Starts or extends the session of a member of `group`, and starts or stops its rebalance timeout.
    pub(super) fn renew(
        &mut self,
        (name, group): (&Arc<str>, &StreamsGroup),
        id: &Arc<str>,
        now_ms: TimestampMs,
        session_timeout_ms: i64,
    ) -> &mut Live {
        let live = self.live.entry(name.clone()).or_default();
        let session = live.sessions.entry(id.clone()).or_default();
        session.until_ms = now_ms + session_timeout_ms;
        let is_revoking = group.current(id).state == MemberState::UnrevokedTasks;
        session.revoke_until_ms = group.members.get(id).filter(|_| is_revoking).map(|member| {
            session.revoke_until_ms.unwrap_or(now_ms + i64::from(member.rebalance_timeout_ms))
        });
        let (end_ms, _) = session.end();
        self.wakes.bring_forward(name, end_ms);
        live
    }

    /// Updates the group's sessions for the records of a decision: drops removed members, and clears the revocation
    /// deadline of members whose current assignment changed.
    pub(super) fn follow(&mut self, name: &Arc<str>, facts: &[Fact]) {
        let Some(live) = self.live.get_mut(name) else { return };
        for fact in facts {
            match fact {
                Fact::Member(id, None) => drop(live.sessions.remove(id)),
                // A new set of tasks to revoke gets a new timeout.
                Fact::Current(id, Some(_)) => {
                    if let Some(session) = live.sessions.get_mut(id) {
                        session.revoke_until_ms = None;
                    }
                }
                _ => {}
            }
        }
    }

    /// Forgets the state of a group that has lost its last member.
    pub(super) fn retire(&mut self, name: &Arc<str>) {
        self.live.remove(name);
        self.wakes.remove(name);
    }

    /// Takes the next group that is due for a timeout check, and returns it with its timed-out members. The caller must
    /// remove these members.
    pub(super) fn take_due(&mut self, now_ms: TimestampMs) -> Option<(Arc<str>, Expired)> {
        let name = self.wakes.take_due(now_ms)?;
        let live = self.live.get(&name)?;
        let ends = live.sessions.iter().map(|(id, session)| (id, session.end()));
        let (over, running): (Vec<_>, Vec<_>) =
            ends.partition(|(_, (end_ms, _))| *end_ms <= now_ms);
        if let Some(wake_ms) = running.iter().map(|(_, (end_ms, _))| *end_ms).min() {
            self.wakes.set(&name, wake_ms);
        }
        Some((name, over.into_iter().map(|(id, (_, cause))| (id.clone(), cause)).collect()))
    }
}

/// Members, each with the timeout that it exceeded.
pub(super) type Expired = Vec<(Arc<str>, Cause)>;

/// Encodes changes to a streams group (`facts`) as `__consumer_offsets` records. Panics if a string is too long for a
/// record, so pass only strings that have been stored before.
pub(super) fn records_of_stored(name: &Arc<str>, facts: &[Fact]) -> Vec<CoordinatorRecord> {
    facts.iter().map(|fact| fact.encode(name).expect("stored strings fit into records")).collect()
}

impl TypedGroups for StreamsGroups {
    fn type_name(&self) -> &'static str {
        "Streams"
    }

    fn ids(&self) -> Box<dyn Iterator<Item = &Arc<str>> + '_> {
        Box::new(self.stored.keys())
    }

    fn state(&self, id: &str) -> Option<&'static str> {
        self.find(id).map(StreamsGroup::state)
    }

    fn has_members(&self, id: &str) -> bool {
        self.find(id).is_some_and(|group| !group.is_empty())
    }

    fn tombstones(&self, id: &str) -> Vec<CoordinatorRecord> {
        let empty = self.stored.get_key_value(id).filter(|(_, group)| group.is_empty());
        let facts = [Fact::Assigned(None), Fact::Metadata(None), Fact::Topology(None)];
        empty.map(|(name, _)| records_of_stored(name, &facts)).unwrap_or_default()
    }
}
