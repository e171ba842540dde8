//! Metrics for the state of the whole cluster. Only the active controller reports values, so none comes
//! from stale metadata.

use std::fmt;

use prometheus_client::encoding::DescriptorEncoder;

use crate::metadata::MetadataImage;
use crate::types::metrics::{CONTROLLER_COMMITS, NO_LABELS, gauge, gauges, histograms};

#[derive(Debug, Default, PartialEq, Eq)]
struct Counts {
    topics: usize,
    deleted_topics: usize,
    partitions: usize,
    offline: usize,
    under_replicated: usize,
    under_min_isr: usize,
    reassigning: usize,
    not_preferred: usize,
}

impl Counts {
    fn of(image: &MetadataImage) -> Self {
        let mut counts = Self { topics: image.topic_ids.len(), ..Self::default() };
        counts.deleted_topics = image.topics.len() - counts.topics;
        for topic in image.live_topics() {
            let min_isr = image.min_isr(&topic.name);
            counts.partitions += topic.partitions.len();
            for partition in &topic.partitions {
                counts.reassigning += usize::from(partition.is_moving());
                let Some(leader) = partition.leader.known() else {
                    counts.offline += 1;
                    continue;
                };
                // Replicas that a reassignment is still adding are not missing.
                let wanted = partition.replicas.len().saturating_sub(partition.adding.len());
                let isr = partition.isr.len();
                counts.under_replicated += usize::from(isr < wanted);
                counts.under_min_isr += usize::from(isr < min_isr.of(partition.settled_count()));
                counts.not_preferred += usize::from(partition.replicas.first() != Some(&leader));
            }
        }
        counts
    }
}

/// Encodes the `kontiki_controller_*` metrics. `image` is `None` on every node but the active controller.
pub(super) fn encode(
    encoder: &mut DescriptorEncoder<'_>,
    image: Option<&MetadataImage>,
) -> fmt::Result {
    let brokers = image.into_iter().flat_map(|image| {
        let all = image.brokers.values();
        let fenced = image.brokers.values().filter(|broker| broker.fenced).count();
        let active = all.filter(|broker| broker.is_active()).count();
        let draining = image.brokers.len() - fenced - active;
        [("active", active), ("draining", draining), ("fenced", fenced)]
    });
    let brokers = brokers.map(|(state, count)| ([("state", state)], count));
    gauges(encoder, "kontiki_controller_brokers", "Registered brokers", brokers)?;
    let counts = image.map(Counts::of);
    let mut count = |name: &str, help, of: fn(&Counts) -> usize| {
        gauge(encoder, &format!("kontiki_controller_{name}"), help, counts.as_ref().map(of))
    };
    count("topics", "Topics, internal ones included", |it| it.topics)?;
    count("deleted_topics", "Deleted topics that can still be undeleted", |it| it.deleted_topics)?;
    count("partitions", "Partitions of all topics", |it| it.partitions)?;
    count("offline_partitions", "Partitions without a leader", |it| it.offline)?;
    count("under_replicated_partitions", "Partitions with a replica out of sync", |it| {
        it.under_replicated
    })?;
    count("under_min_isr_partitions", "Partitions below min.insync.replicas", |it| {
        it.under_min_isr
    })?;
    count("reassigning_partitions", "Partitions being reassigned", |it| it.reassigning)?;
    count("non_preferred_leaders", "Partitions not led by their first replica", |it| {
        it.not_preferred
    })?;
    let name = "kontiki_controller_commit_duration_seconds";
    let help = "Time to commit and apply a metadata change";
    histograms(encoder, name, help, [(NO_LABELS, &CONTROLLER_COMMITS)])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::test_support::{apply, image_with_topic, partition, topic_records};
    use crate::types::NodeId;

    #[test]
    fn each_partition_state_is_counted() {
        let state = |leader, isr: &[i32], adding: &[i32]| {
            let mut state = partition(&[1, 2, 3]);
            let ids = |ids: &[i32]| ids.iter().copied().map(NodeId).collect();
            (state.leader, state.isr, state.adding) = (NodeId(leader), ids(isr), ids(adding));
            state
        };
        let mut image = image_with_topic("healthy", 2);
        let states = vec![
            state(-1, &[], &[]),
            state(2, &[2, 3], &[]),
            state(1, &[1], &[]),
            state(1, &[1, 2], &[3]),
        ];
        apply(&mut image, topic_records("ill", 9, states));
        let expected = Counts {
            deleted_topics: 0,
            topics: 2,
            partitions: 6,
            offline: 1,
            under_replicated: 2,
            under_min_isr: 1,
            reassigning: 1,
            not_preferred: 1,
        };
        assert_eq!(Counts::of(&image), expected);
    }
}
