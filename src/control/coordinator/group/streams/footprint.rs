//! The size of a streams group, as `max.broker.member.bytes` counts it.

use super::record::Fact;
use super::{Member, StreamsGroup};
use crate::coordinator::group::footprint::{MEMBER_SIZE, texts_size};
use crate::protocol::kafka::{StreamsKeyValue, StreamsSubtopology, StreamsTopology};

const SUBTOPOLOGY_SIZE: usize = 1 << 10;
/// The bytes counted for each topic, config or copartition group, in addition to its strings.
const ITEM_SIZE: usize = 256;
/// The bytes counted for each task: in the target assignment, the current assignment, the set of holders and the
/// reported offsets. All are counted with the target assignment.
const TASK_SIZE: usize = 400;

fn item_size(name: &str) -> usize {
    ITEM_SIZE + texts_size([Some(name)])
}

fn pairs_size(pairs: &[StreamsKeyValue]) -> usize {
    pairs.iter().map(|it| item_size(&it.key) + texts_size([Some(&*it.value)])).sum()
}

fn member_size(id: &str, member: &Member) -> usize {
    let host = member.user_endpoint.0.as_ref().map(|endpoint| &*endpoint.host);
    let optional = [member.instance_id.as_deref(), member.rack_id.as_deref(), host];
    let always = [id, &*member.client_id, &*member.client_host, &*member.process_id];
    MEMBER_SIZE
        + texts_size(optional.into_iter().chain(always.map(Some)))
        + pairs_size(&member.client_tags)
}

fn subtopology_size(it: &StreamsSubtopology) -> usize {
    let named = [&it.source_topics, &it.source_topic_regex, &it.repartition_sink_topics];
    let internal = it.state_changelog_topics.iter().chain(&it.repartition_source_topics);
    let copartitioned = it.copartition_groups.iter().map(|group| {
        let lists =
            [&group.source_topics, &group.source_topic_regex, &group.repartition_source_topics];
        ITEM_SIZE + 8 * lists.into_iter().map(Vec::len).sum::<usize>()
    });
    SUBTOPOLOGY_SIZE
        + item_size(&it.subtopology_id)
        + named.into_iter().flatten().map(|name| item_size(name)).sum::<usize>()
        + internal.map(|it| item_size(&it.name) + pairs_size(&it.topic_configs)).sum::<usize>()
        + copartitioned.sum::<usize>()
}

fn topology_size(topology: &StreamsTopology) -> usize {
    topology.subtopologies.iter().map(subtopology_size).sum()
}

impl StreamsGroup {
    pub(super) fn footprint(&self) -> usize {
        self.counted + TASK_SIZE * self.targeted.max(self.holders.len())
    }

    /// Updates the group's size estimate for the record `fact`. Call it before the record is applied.
    pub(super) fn count_size(&mut self, fact: &Fact) {
        match fact {
            Fact::Member(id, new) => {
                self.counted += new.as_ref().map_or(0, |it| member_size(id, it));
                self.counted -= self.members.get(id).map_or(0, |it| member_size(id, it));
            }
            Fact::Topology(new) => {
                self.counted += new.as_deref().map_or(0, topology_size);
                self.counted -= self.topology.as_deref().map_or(0, topology_size);
            }
            Fact::Target(id, new) => {
                self.targeted += new.as_ref().map_or(0, |it| it.len());
                self.targeted -= self.targets.get(id).map_or(0, |it| it.len());
            }
            Fact::Metadata(_) | Fact::Assigned(_) | Fact::Current(..) => {}
        }
    }
}
