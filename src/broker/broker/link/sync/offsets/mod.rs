//! Copies the committed offsets of the source's groups (INV-31).
//!
//! The offsets are read first, then the source's high watermarks. The offsets are committed here once every active mirror
//! has reached those watermarks, so whatever a group wrote before its commit is here too. After a failover, a group may
//! repeat work but skips none.

#[cfg(test)]
mod offsets_test;
mod removal;

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use serde::{Deserialize, Serialize};

use self::removal::Removal;
pub(in crate::broker) use self::removal::{EditOffsets, ListOffsetsIn};
use super::{Note, Pass, Subject, SyncStatus};
use crate::broker::Broker;
use crate::broker::envelope::calls::PeerCall;
use crate::broker::link::View;
use crate::broker::link::status::LeaderReport;
use crate::controller::Refusal;
use crate::coordinator::group::linked::{Linked, LinkedOffset};
use crate::link::source::{GroupOffsets, SourceGroup};
use crate::metadata::InternalTopic;
use crate::metadata::link::{MirrorState, schema};
use crate::metadata::reasons::NoteReason;
use crate::protocol::ErrorCode;
use crate::protocol::envelope::{Message, Schema};
use crate::types::tasks::sleep;
use crate::types::{NodeId, Offset, TimestampMs, TopicIdPartition, TopicPartition, time};

/// How long one pass of a cluster link's offset sync waits for the mirror partitions to catch up with the source,
/// before it postpones committing the copied group offsets. It checks every `POLL`.
const WAIT_MAX: Duration = Duration::from_millis(500);
const POLL: Duration = Duration::from_millis(50);
/// Unchanged group offsets are copied again at this interval, because the local copies can expire or be deleted.
const RESEND_INTERVAL: Duration = Duration::from_secs(60);
const COMMIT_TIMEOUT: Duration = Duration::from_secs(6);
/// The most consumer groups whose copied offsets are sent to a group coordinator in one [`CopyOffsets`] call.
const GROUPS_MAX: usize = 200;

type Ends = BTreeMap<TopicIdPartition, Result<Offset, Refusal>>;
type Reports = BTreeMap<TopicIdPartition, LeaderReport>;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct LinkedGroup {
    name: String,
    is_share: bool,
    offsets: Vec<LinkedOffset>,
}

/// Asks a group coordinator to commit the group offsets that a link has read from its source.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(in crate::broker) struct CopyOffsets(Vec<LinkedGroup>);

impl Message for CopyOffsets {
    const SCHEMA: Schema = schema("CopyOffsets", 11);
}

impl PeerCall for CopyOffsets {
    type Reply = Vec<Linked>;

    async fn serve(self, broker: &Broker) -> Result<Vec<Linked>, Refusal> {
        let view = broker.links.view();
        let follows =
            |it: &LinkedOffset| view.mirrors.state(it.partition).is_some_and(MirrorState::follows);
        let copies = self.0.into_iter().map(|LinkedGroup { name, is_share, offsets }| {
            // A late call must not move a group after the cut-over.
            let queued = offsets.iter().all(follows).then(|| {
                broker.coordinators.groups.run(&name.clone(), move |shard, turn| match is_share {
                    true => shard.copy_share_offsets(&name, &offsets, turn),
                    false => shard.copy_offsets(&name, &offsets, turn),
                })
            });
            async move {
                let Some(queued) = queued else {
                    return Linked::Refused(ErrorCode::UnknownTopicOrPartition);
                };
                queued.await.unwrap_or_else(Linked::Refused)
            }
        });
        Ok(join_all(copies.collect::<Vec<_>>()).await)
    }
}

/// Group offsets read from the source, held back until the mirrors reach the source's high watermarks (`ends`).
struct Held {
    groups: Vec<LinkedGroup>,
    ends: Ends,
    read_ms: TimestampMs,
    notes: Vec<Note>,
}

#[derive(Default)]
pub(super) struct OffsetSync {
    held: Option<Held>,
    read_at: Option<Instant>,
    /// The copied offsets that this cluster's group coordinators are known to have, by group, so that they are not sent
    /// again. Cleared periodically, last at `copied_since`.
    copied: BTreeMap<String, LinkedGroup>,
    copied_since: Option<Instant>,
    removal: Removal,
    pub(super) notes: Vec<Note>,
}

impl OffsetSync {
    /// Runs the group offset step of a sync pass. Returns the source's high watermark of each mirror partition.
    pub(super) async fn sync(&mut self, pass: &Pass<'_>, status: &mut SyncStatus) -> Ends {
        let view = pass.broker.links.view();
        self.held.take_if(|_| pass.wanted.is_some());
        let is_due = self.held.is_none()
            && pass.is_due(&mut self.read_at, pass.link.options.offset_interval_ms);
        let mut read = if is_due { Some(read(pass, &view).await) } else { None };
        if let Some(held) = &mut read {
            for group in Box::pin(self.removal.follow(pass, &view, held)).await {
                self.copied.remove(&group);
            }
        }
        let ends = pass.sample_ends(&view).await;
        let read = read.map(|held| Held { ends: ends.clone(), ..held });
        let Some(mut held) = read.or_else(|| self.held.take()) else { return ends };
        held.ends.retain(|id, _| view.name(*id).is_some_and(|it| pass.is_wanted(&it.topic)));
        let deadline = time::now() + WAIT_MAX;
        let reports = loop {
            let view = pass.broker.links.view();
            let reports = match held.groups.is_empty() {
                true => break Reports::new(),
                false => pass.broker.gather_link(&view, pass.name).await.led,
            };
            let Some(holder) = find_lagging_mirror(&view, &held.ends, &reports) else {
                break reports;
            };
            let is_hopeless =
                held.ends.iter().any(|(id, end)| end.is_err() && is_active(&view, *id));
            if is_hopeless || time::now() >= deadline {
                self.notes.clone_from(&held.notes);
                status.offsets_held_by = Some(holder);
                self.held = (!is_hopeless && pass.wanted.is_none()).then_some(held);
                return ends;
            }
            sleep(POLL).await;
        };
        if pass.is_due(
            &mut self.copied_since,
            RESEND_INTERVAL.as_millis().try_into().unwrap_or(u32::MAX),
        ) {
            self.copied.clear();
        }
        (status.group_count, status.offsets_held_by) = (held.groups.len(), None);
        self.notes = held.notes;
        self.commit(pass.broker, held.groups, &reports).await;
        if !self.notes.iter().any(|it| it.is_problem) {
            status.offsets_read_ms = Some(held.read_ms);
        }
        ends
    }

    /// Reduces the source's group offsets to those to commit here: the offsets in active or paused mirror partitions,
    /// capped at the high watermarks that their leaders reported. Drops groups that are already up to date.
    fn select(&self, groups: &mut Vec<LinkedGroup>, view: &View, reports: &Reports) {
        for group in groups.iter_mut() {
            group.offsets.retain_mut(|it| {
                let report =
                    reports.get(&it.partition).filter(|_| takes_offsets(view, it.partition));
                report.inspect(|report| it.offset = it.offset.min(report.high_watermark)).is_some()
            });
        }
        groups.retain(|it| !it.offsets.is_empty() && self.copied.get(&it.name) != Some(it));
    }

    async fn commit(&mut self, broker: &Broker, mut groups: Vec<LinkedGroup>, reports: &Reports) {
        self.select(&mut groups, &broker.links.view(), reports);
        if groups.is_empty() {
            return;
        }
        // A leader may know of a cut-over before this broker, and then its report counts local writes.
        match broker.current_link_view().await {
            Ok(view) => self.select(&mut groups, &view, reports),
            Err(refusal) => {
                let text = format!("cannot commit group offsets: {}", refusal.message);
                return self.notes.push(Subject::Link.problem(text));
            }
        }
        let names: Vec<_> = groups.iter().map(|it| it.name.as_str()).collect();
        let found = broker.find_coordinators(InternalTopic::ConsumerOffsets, &names).await;
        let found = found.unwrap_or_else(|refusal| vec![Err(refusal); groups.len()]);
        let mut by_coordinator = BTreeMap::<NodeId, Vec<LinkedGroup>>::new();
        for (group, coordinator) in groups.into_iter().zip(found) {
            match coordinator {
                Ok(node) => by_coordinator.entry(node).or_default().push(group),
                Err(refusal) => self.on_copied(group, Linked::Refused(refusal.code)),
            }
        }
        for (node, groups) in by_coordinator {
            for chunk in groups.chunks(GROUPS_MAX) {
                let outcomes =
                    broker.ask_broker(node, CopyOffsets(chunk.to_vec()), COMMIT_TIMEOUT).await;
                let outcomes =
                    outcomes.unwrap_or_else(|it| vec![Linked::Refused(it.code); chunk.len()]);
                chunk
                    .iter()
                    .zip(outcomes)
                    .for_each(|(group, outcome)| self.on_copied(group.clone(), outcome));
            }
        }
    }

    fn on_copied(&mut self, group: LinkedGroup, outcome: Linked) {
        let subject = Subject::Group(group.name.clone());
        self.copied.remove(&group.name);
        match outcome {
            Linked::Copied => _ = self.copied.insert(group.name.clone(), group),
            Linked::InUse => {
                self.notes.push(subject.remark(match group.is_share {
                    true => {
                        "it has members here or is ahead of the source, so it keeps its own \
                         offsets; before a cut-over, `kontiki link resync-group` takes the source's"
                    }
                    false => {
                        "it has members or commits here, so it keeps its own offsets; before a \
                         cut-over, `kontiki link resync-group` takes the source's"
                    }
                }));
            }
            Linked::Refused(code) => {
                self.notes.push(
                    subject.problem(format!("cannot commit its offsets here: {}", code.name())),
                );
            }
        }
    }
}

fn is_active(view: &View, id: TopicIdPartition) -> bool {
    view.mirrors.state(id) == Some(MirrorState::Active)
}

/// Returns true if group offsets are copied for mirror `id`: it is active or paused. In a failed mirror, the source's
/// offsets may refer to other records.
fn takes_offsets(view: &View, id: TopicIdPartition) -> bool {
    matches!(view.mirrors.state(id), Some(MirrorState::Active | MirrorState::Paused))
}

/// Finds an active mirror that has not reached its source offset in `ends`, and returns its topic and the reason.
fn find_lagging_mirror(view: &View, ends: &Ends, reports: &Reports) -> Option<(String, String)> {
    ends.iter().filter(|(id, _)| is_active(view, **id)).find_map(|(id, end)| {
        let name = view.name(*id)?;
        let reason = match (end, reports.get(id)) {
            (Err(refusal), _) => refusal.message.clone(),
            (_, None) => format!("{name} has no leader here"),
            (Ok(end), Some(it)) if it.high_watermark < *end => {
                format!("{name} has not reached offset {end}")
            }
            (Ok(end), Some(it)) if it.last_stable < *end => {
                format!("{name} has an open transaction at offset {}", it.last_stable)
            }
            _ => return None,
        };
        Some((name.topic.to_string(), reason))
    })
}

/// Reads the offsets of the source's groups. The `ends` of the result are left empty for the caller to fill in.
async fn read(pass: &Pass<'_>, view: &View) -> Held {
    let mut held =
        Held { groups: Vec::new(), ends: Ends::new(), read_ms: time::wall_ms(), notes: Vec::new() };
    let (mut groups, failures) = pass.source.groups(pass.layout).await;
    held.notes.extend(
        failures
            .into_iter()
            .map(|it| Subject::Link.problem(format!("cannot list groups: {}", it.message))),
    );
    // A command also learns which groups are left out.
    groups.retain(|it| pass.wanted.is_some() || pass.link.options.has_group(&it.name));
    // While a coordinator moves, two brokers can list its groups.
    groups.sort_by(|a, b| a.name.cmp(&b.name));
    groups.dedup_by(|a, b| a.name == b.name);
    let mut offsets = pass.source.group_offsets(pass.layout, &groups).await;
    let unlisted =
        Refusal::new(ErrorCode::CoordinatorNotAvailable, "the source does not list its offsets");
    for group in &groups {
        offsets.entry(group.name.clone()).or_insert_with(|| Err(unlisted.clone()));
    }
    let is_chosen = |topic: &str| {
        mirror_of(pass, view, &TopicPartition { topic: topic.into(), partition: 0 }).is_some()
    };
    let mut offsets = pass.plan(&view.image).groups(offsets, is_chosen, &mut held.notes);
    let copied = groups
        .iter()
        .filter(|it| offsets.remove(&it.name).is_some_and(|read| held.add(pass, view, it, read)));
    let copied: Vec<_> = copied.collect();
    if pass.wanted.is_some() {
        let in_use = pass.source.with_members(pass.layout, &copied).await;
        let note = |name| Note {
            subject: Subject::Group(name),
            reason: NoteReason::HasMembers,
            is_problem: false,
        };
        held.notes.extend(in_use.into_iter().map(note));
    }
    held
}

/// Returns the mirror of source partition `name` and, if its topic existed here before it became a mirror, the offset
/// at which mirroring began. `None` if this sync pass copies no group offsets for it.
fn mirror_of(
    pass: &Pass<'_>,
    view: &View,
    name: &TopicPartition,
) -> Option<(TopicIdPartition, Option<Offset>)> {
    let topic_id = view.image.topic(&name.topic)?.topic_id;
    let id = TopicIdPartition { topic_id, partition: name.partition };
    let row =
        view.mirrors.topics.get(&topic_id).filter(|it| it.link.as_deref() == Some(pass.name))?;
    let is_same = row.has_source(pass.layout.topic(&name.topic).ok()?.topic_id);
    let adopted_at = row.is_adopted.then_some(view.mirrors.partitions.get(&id)?.began_at);
    (is_same && takes_offsets(view, id) && pass.is_wanted(&name.topic)).then_some((id, adopted_at))
}

impl Held {
    /// Adds to the offsets that await copying those that the source's `group` has committed in mirrored partitions.
    /// Returns false if it has none.
    fn add(
        &mut self,
        pass: &Pass<'_>,
        view: &View,
        group: &SourceGroup,
        read: GroupOffsets,
    ) -> bool {
        let (subject, mut offsets, mut failure) =
            (Subject::Group(group.name.clone()), Vec::new(), None);
        for (name, read) in read {
            let Some((partition, adopted_at)) = mirror_of(pass, view, &name) else {
                continue;
            };
            match read {
                Ok(it) => offsets.push(LinkedOffset {
                    partition,
                    offset: it.offset,
                    metadata: it.metadata,
                    adopted_at,
                }),
                // A transaction is changing it, so a later pass gets it.
                Err(it) if it.code == ErrorCode::UnstableOffsetCommit && pass.wanted.is_none() => {}
                Err(refusal) => failure = Some(refusal.message),
            }
        }
        self.notes.extend(failure.map(|text| subject.clone().problem(text)));
        if offsets.is_empty() {
            return false;
        }
        self.groups.push(LinkedGroup {
            name: group.name.clone(),
            is_share: group.is_share,
            offsets,
        });
        true
    }
}
