//! Removes the copies of group offsets that the source has deleted, and lets a link replace offsets
//! that a group committed locally.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use futures_util::future::join_all;
use serde::{Deserialize, Serialize};

use super::{COMMIT_TIMEOUT, Held, Note, Pass, RESEND_INTERVAL, Subject, mirror_of};
use crate::broker::Broker;
use crate::broker::envelope::calls::PeerCall;
use crate::broker::link::View;
use crate::controller::Refusal;
use crate::coordinator::group::linked::Linked;
use crate::link::source::AT_ONCE;
use crate::metadata::InternalTopic;
use crate::metadata::link::{MirrorState, level_7_schema};
use crate::protocol::ErrorCode;
use crate::protocol::envelope::{Message, Schema};
use crate::types::gather::Gather;
use crate::types::{TopicId, TopicIdPartition, time};

type Partitions = BTreeSet<TopicIdPartition>;

/// Asks a group coordinator for the groups that have offsets in the given topics. Sent to every coordinator.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(in crate::broker) struct ListOffsetsIn(BTreeSet<TopicId>);

impl Message for ListOffsetsIn {
    const SCHEMA: Schema = level_7_schema("ListOffsetsIn", 12);
}

impl PeerCall for ListOffsetsIn {
    /// One entry per committed offset: the group, the partition, and whether a link copied the offset.
    type Reply = Vec<(String, TopicIdPartition, bool)>;

    async fn serve(self, broker: &Broker) -> Result<Self::Reply, Refusal> {
        let (groups, mut found) = (&broker.coordinators.groups, Vec::new());
        for partition in groups.led() {
            let topics = self.0.clone();
            let listed =
                groups.read_on(Some(partition), move |shard, _| shard.offsets_in(&topics)).await;
            found.extend(listed.map_err(|code| Refusal::new(code, code.name()))?);
        }
        Ok(found)
    }
}

/// Asks a group's coordinator to remove the group's copied offsets, or to let the link replace
/// its locally committed ones.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(in crate::broker) struct EditOffsets {
    group: String,
    partitions: Partitions,
    edit: Edit,
}

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
enum Edit {
    RemoveCopies,
    Release,
}

impl Message for EditOffsets {
    const SCHEMA: Schema = level_7_schema("EditOffsets", 13);
}

impl PeerCall for EditOffsets {
    type Reply = Linked;

    async fn serve(self, broker: &Broker) -> Result<Linked, Refusal> {
        let (Self { group, mut partitions, edit }, view) =
            (self, broker.current_link_view().await?);
        // A late call must not change a group after the cut-over.
        partitions.retain(|id| {
            matches!(view.mirrors.state(*id), Some(MirrorState::Active | MirrorState::Paused))
        });
        let edited =
            broker.coordinators.groups.run(&group.clone(), move |shard, turn| match edit {
                Edit::RemoveCopies => shard.remove_copies(&group, &partitions),
                Edit::Release => shard.release_offsets(&group, &partitions, turn),
            });
        Ok(edited.await.unwrap_or_else(Linked::Refused))
    }
}

impl Broker {
    /// Lets `link` replace the offsets that `group` has committed locally in `topics`.
    pub async fn release_group(
        &self,
        link: &str,
        group: &str,
        topics: &[String],
    ) -> Result<(), Refusal> {
        let (view, topics) =
            (self.links.view(), topics.iter().map(String::as_str).gather::<BTreeSet<_>>());
        let chosen = view
            .partitions_of(link)
            .map(|it| it.0)
            .filter(|id| view.name(*id).is_some_and(|it| topics.contains(&*it.topic)))
            .gather();
        self.edit_offsets(group, chosen, Edit::Release).await
    }

    async fn edit_offsets(
        &self,
        group: &str,
        partitions: Partitions,
        edit: Edit,
    ) -> Result<(), Refusal> {
        let node = self.find_coordinator(InternalTopic::ConsumerOffsets, group).await?;
        match self
            .ask_broker(
                node,
                EditOffsets { group: group.to_owned(), partitions, edit },
                COMMIT_TIMEOUT,
            )
            .await?
        {
            Linked::Copied => Ok(()),
            Linked::InUse => Err(Refusal::new(
                ErrorCode::NonEmptyGroup,
                format!("group {group:?} has members here that read these topics; stop them"),
            )),
            Linked::Refused(code) => Err(Refusal::new(
                code,
                format!("cannot change the offsets of group {group:?} here: {}", code.name()),
            )),
        }
    }
}

#[derive(Default)]
pub(super) struct Removal {
    /// The partitions in which each source group had offsets in the last sync pass.
    seen: BTreeMap<String, Partitions>,
    compared_at: Option<Instant>,
    notes: Vec<Note>,
}

impl Removal {
    /// Removes the copied offsets that the source no longer has, if a comparison is due. Returns the groups
    /// that may have lost offsets.
    pub(super) async fn follow(
        &mut self,
        pass: &Pass<'_>,
        view: &View,
        read: &mut Held,
    ) -> Vec<String> {
        let now = read
            .groups
            .iter()
            .map(|group| (group.name.clone(), group.offsets.iter().map(|it| it.partition).gather()))
            .gather();
        let before = std::mem::replace(&mut self.seen, now);
        let has_shrunk = before
            .iter()
            .any(|(group, ids)| self.seen.get(group).is_none_or(|now| !ids.is_subset(now)));
        let is_due = has_shrunk
            || pass.wanted.is_some()
            || self.compared_at.is_none_or(|at| time::now() >= at + RESEND_INTERVAL);
        let mut changed = Vec::new();
        if is_due {
            self.notes.clear();
            let compared = self.compare(pass, view, &mut changed).await;
            self.compared_at = (compared.is_ok() && pass.wanted.is_none()).then(time::now);
            // The next pass tries again, so only a command needs to know.
            let failure = compared.err().filter(|_| pass.wanted.is_some());
            self.notes.extend(failure.map(|it| {
                Subject::Link.problem(format!(
                    "cannot compare the groups here with the source's: {}",
                    it.message
                ))
            }));
        }
        read.notes.extend(self.notes.iter().cloned());
        changed
    }

    async fn compare(
        &mut self,
        pass: &Pass<'_>,
        view: &View,
        changed: &mut Vec<String>,
    ) -> Result<(), Refusal> {
        let Some(offsets) = view.image.topic(InternalTopic::ConsumerOffsets.name()) else {
            return Ok(());
        };
        let call = ListOffsetsIn(view.mirrors.topics_of(pass.name).map(|it| it.0).gather());
        let (mut copies, mut own) = (BTreeMap::<String, Partitions>::new(), BTreeSet::new());
        for node in
            offsets.partitions.iter().filter_map(|it| it.leader.known()).gather::<BTreeSet<_>>()
        {
            for (group, id, is_copy) in
                pass.broker.ask_broker(node, call.clone(), COMMIT_TIMEOUT).await?
            {
                let is_selected = pass.link.options.has_group(&group)
                    && view.name(id).is_some_and(|it| mirror_of(pass, view, &it).is_some());
                match is_selected && self.seen.get(&group).is_none_or(|it| !it.contains(&id)) {
                    true if is_copy => _ = copies.entry(group).or_default().insert(id),
                    true => _ = own.insert(group),
                    false => {}
                }
            }
        }
        let text = "it has offsets here that the source does not have; before a cut-over, \
                    `kontiki link resync-group` removes them";
        self.notes.extend(own.into_iter().map(|group| Subject::Group(group).remark(text)));
        for chunk in Vec::from_iter(copies).chunks(AT_ONCE) {
            changed.extend(chunk.iter().map(|it| it.0.clone()));
            let removals = Vec::from_iter(
                chunk.iter().map(|(group, ids)| remove(pass, view, group, ids.clone())),
            );
            for ((group, _), removed) in chunk.iter().zip(join_all(removals).await) {
                match removed {
                    Err(it) if it.code == ErrorCode::GroupAuthorizationFailed => {
                        self.notes.push(Subject::Group(group.clone()).remark(
                            "its offsets here are old, because the link's user may no longer \
                             describe it",
                        ));
                    }
                    removed => removed?,
                }
            }
        }
        Ok(())
    }
}

/// Removes the copied offsets of `group` in `ids`. A listing can miss a group, so the group's coordinator at the source
/// must first confirm that the offsets are gone.
async fn remove(
    pass: &Pass<'_>,
    view: &View,
    group: &str,
    mut ids: Partitions,
) -> Result<(), Refusal> {
    let (_, known) = pass.source.find_group(pass.layout, group).await?;
    ids.retain(|id| view.name(*id).is_some_and(|it| !known.contains_key(&it)));
    if ids.is_empty() {
        return Ok(());
    }
    // Offsets also go with their topic. Its mirror keeps its records then, and so its groups.
    let names = Vec::from_iter(ids.iter().filter_map(|id| Some(view.name(*id)?.topic.to_string())));
    let layout = pass.source.layout(Some(&names)).await?;
    ids.retain(|id| {
        view.name(*id)
            .is_some_and(|it| mirror_of(&Pass { layout: &layout, ..*pass }, view, &it).is_some())
    });
    pass.broker.edit_offsets(group, ids, Edit::RemoveCopies).await
}
