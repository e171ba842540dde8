//! Checks of config values that need no knowledge of a topic's records.

use super::{Concern, Review, slip};
use crate::controller::ConfigOperation;
use crate::metadata::InternalTopic;
use crate::metadata::config::{MIN_ISR, MinIsr, cluster_def, topic_def};
use crate::metadata::sync_quorum::{SYNC_REPLICAS, SyncQuorum};
use crate::metadata::tier::ENABLE;
use crate::types::ConfigResource;
use crate::types::text::count;
use crate::types::units::{with_unit, without_unit};

pub const POLICY: &str = "cleanup.policy";
pub const RETENTION_MS: &str = "retention.ms";
pub const RETENTION_BYTES: &str = "retention.bytes";
pub const COMPACTION_LAG: &str = "min.compaction.lag.ms";
pub const TOMBSTONES: &str = "delete.retention.ms";
const LOCAL_BYTES: &str = "local.retention.bytes";
const SEGMENT_BYTES: &str = "segment.bytes";
const DURABILITY: &str = "log.durability";
const UNCLEAN: &str = "unclean.leader.election.enable";

/// The topic configs that decide which records stay, and that have a default on brokers.
pub const RETENTION_CONFIGS: [&str; 5] =
    [POLICY, RETENTION_MS, RETENTION_BYTES, COMPACTION_LAG, TOMBSTONES];
/// The topic configs whose change can bring a warning about `log.sync.replicas=majority`.
pub const SYNC_CONFIGS: [&str; 2] = [SYNC_REPLICAS, UNCLEAN];
/// The other topic configs that such a warning depends on.
pub(super) const SYNC_CONTEXT: [&str; 2] = [DURABILITY, MIN_ISR];
/// The topic configs that decide how large a partition can grow on a disk.
pub const SIZE_CONFIGS: [&str; 3] = [RETENTION_BYTES, LOCAL_BYTES, SEGMENT_BYTES];

/// The topic config that `key` sets on `resource`, or sets the default of. `None` if it does neither.
pub fn topic_key(resource: &ConfigResource, key: &str) -> Option<&'static str> {
    let def = match resource {
        ConfigResource::Topic(_) => topic_def(key),
        ConfigResource::Broker(_) | ConfigResource::Cluster => topic_def(cluster_def(key)?.name),
        _ => None,
    };
    def.map(|it| it.name)
}

/// A value as it is shown: with a unit, if one expresses it exactly.
pub fn shown(key: &str, value: &str) -> String {
    with_unit(key, value).unwrap_or_else(|| value.to_owned())
}

/// A limit of retention or compaction. `None` if it is unlimited or unknown.
pub fn limit(value: Option<&str>) -> Option<i64> {
    value?.trim().parse().ok().filter(|it| *it >= 0)
}

/// Whether changing the topic config `key` can delete records that the old value keeps. `None` is an unknown value.
pub fn may_delete(key: &str, old: Option<&str>, new: Option<&str>) -> bool {
    let gains =
        |item| new.is_none_or(|it| it.contains(item)) && old.is_none_or(|it| !it.contains(item));
    match key {
        POLICY => gains("delete") || gains("compact"),
        ENABLE => old != Some("false") && new != Some("true"),
        _ if RETENTION_CONFIGS.contains(&key) => {
            new.is_none() || limit(new).is_some_and(|new| limit(old).is_none_or(|old| new < old))
        }
        _ => false,
    }
}

/// Reviews the values that `operations` set on `resource`, as they were typed. `replicas` is a topic's replication
/// factor. `inherited` gives the value that a topic config has if the operations do not set it.
pub fn values(
    resource: &ConfigResource,
    operations: &[(String, ConfigOperation)],
    replicas: Option<usize>,
    inherited: impl Fn(&str) -> Option<String>,
) -> Review {
    let mut review = Review::default();
    review.add(
        Concern::Warning,
        assignments(operations).filter_map(|(key, value)| slip(key, value, replicas)),
    );
    if let ConfigResource::Topic(topic) = resource {
        review.add(Concern::InternalTopic, internal_loss(topic, operations));
    }
    review.add(Concern::Warning, idle_majority(operations, replicas, &inherited));
    review.add(Concern::Warning, unclean_majority(operations, &inherited));
    [review, sizes(resource, operations, inherited)].into_iter().collect()
}

fn assignments(
    operations: &[(String, ConfigOperation)],
) -> impl Iterator<Item = (&String, &String)> {
    operations.iter().filter_map(|(key, operation)| match operation {
        ConfigOperation::Set(value) => Some((key, value)),
        _ => None,
    })
}

/// Warns if `log.sync.replicas=majority` is set where it changes nothing.
fn idle_majority(
    operations: &[(String, ConfigOperation)],
    replicas: Option<usize>,
    inherited: impl Fn(&str) -> Option<String>,
) -> Option<String> {
    let own = |name: &str| assignments(operations).find(|it| it.0 == name).map(|it| it.1.trim());
    own(SYNC_REPLICAS).filter(|it| *it == "majority")?;
    let after = |name| own(name).map(str::to_owned).or_else(|| inherited(name));
    let reason = if after(DURABILITY).is_some_and(|it| it == "page-cache") {
        "with log.durability=page-cache, a write waits for no sync".to_owned()
    } else {
        let replicas = replicas?;
        let min_isr = MinIsr(after(MIN_ISR).and_then(|it| it.parse().ok())).of(replicas);
        if SyncQuorum::syncs_needed(replicas, min_isr) < replicas {
            return None;
        }
        format!("with {} and {MIN_ISR}={min_isr}, all must sync", count(replicas, "replica"))
    };
    Some(format!("{SYNC_REPLICAS}=majority has no effect: {reason}"))
}

/// Warns if a change combines `log.sync.replicas=majority` with unclean elections.
fn unclean_majority(
    operations: &[(String, ConfigOperation)],
    inherited: impl Fn(&str) -> Option<String>,
) -> Option<String> {
    let own = |name: &str| assignments(operations).find(|it| it.0 == name).map(|it| it.1.trim());
    let is = |name, value: &str| {
        let after = own(name).map(str::to_owned).or_else(|| inherited(name));
        after.is_some_and(|it| it.eq_ignore_ascii_case(value))
    };
    own(SYNC_REPLICAS).or(own(UNCLEAN))?;
    (is(SYNC_REPLICAS, "majority") && is(UNCLEAN, "true")).then(|| {
        format!(
            "with {SYNC_REPLICAS}=majority and {UNCLEAN}=true, a power loss can lose acknowledged records if some \
             nodes return late"
        )
    })
}

/// The part of [`values`] that warns of a size limit below the segment size.
pub fn sizes(
    resource: &ConfigResource,
    operations: &[(String, ConfigOperation)],
    inherited: impl Fn(&str) -> Option<String>,
) -> Review {
    let mut review = Review::default();
    let changes = |name| operations.iter().any(|(key, _)| topic_key(resource, key) == Some(name));
    let after = |name: &str| {
        let own = assignments(operations).find(|(key, _)| topic_key(resource, key) == Some(name));
        let own = own.and_then(|(key, value)| without_unit(key, value).ok());
        own.or_else(|| inherited(name)).or_else(|| Some(topic_def(name)?.default.to_owned()))
    };
    // The keys in the message are those that the user can set on this resource.
    let key_of = |name: &'static str| match resource {
        ConfigResource::Topic(_) => name,
        _ => topic_def(name).and_then(|it| it.cluster_name).unwrap_or(name),
    };
    for name in [RETENTION_BYTES, LOCAL_BYTES] {
        if (changes(name) || changes(SEGMENT_BYTES))
            && (name == LOCAL_BYTES || after(POLICY).is_some_and(|it| it.contains("delete")))
            && let [Some(size), Some(segment)] =
                [name, SEGMENT_BYTES].map(|it| limit(after(it).as_deref()))
            && size < segment
        {
            let (key, segment_key) = (key_of(name), key_of(SEGMENT_BYTES));
            let [size, segment] = [size, segment].map(|it| shown(name, &it.to_string()));
            review.add(Concern::Warning, [format!(
                "{key}={size} is below {segment_key}={segment}: the active segment is never deleted for its size, \
                 so a partition can grow to {segment}; lower {segment_key}, whose minimum is 1MiB"
            )]);
        }
    }
    review
}

/// Warns of a change that lets retention delete the records of an internal topic.
fn internal_loss(topic: &str, operations: &[(String, ConfigOperation)]) -> Option<String> {
    let loss = match InternalTopic::of_name(topic)? {
        InternalTopic::ConsumerOffsets => "groups and their committed offsets",
        InternalTopic::TransactionState => "transactional ids and their open transactions",
    };
    let mut policies = operations.iter().filter(|(key, _)| key == POLICY);
    let deletes = policies.any(|(_, operation)| match operation {
        ConfigOperation::Set(policy) | ConfigOperation::Append(policy) => {
            policy.to_lowercase().contains("delete")
        }
        // The default is `delete`.
        ConfigOperation::Delete => true,
        ConfigOperation::Subtract(_) => false,
    });
    deletes.then(|| format!("the internal topic {topic} needs cleanup.policy=compact; with this change, retention deletes {loss}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn review(topic: &str, key: &str, value: Option<&str>, segment: &str) -> Review {
        let operation =
            value.map_or(ConfigOperation::Delete, |it| ConfigOperation::Set(it.to_owned()));
        let inherited = |key: &str| (key == SEGMENT_BYTES).then(|| segment.to_owned());
        values(
            &ConfigResource::Topic(topic.into()),
            &[(key.to_owned(), operation)],
            None,
            inherited,
        )
    }

    #[test]
    fn only_a_policy_that_deletes_from_an_internal_topic_has_a_warning() {
        let warns = |topic, key, value| review(topic, key, value, "1048576").needs_confirmation();
        for policy in [Some("delete"), Some("compact,delete"), None] {
            assert!(warns("__transaction_state", POLICY, policy));
            assert!(!warns("orders", POLICY, policy));
        }
        assert!(!warns("__consumer_offsets", POLICY, Some("compact")));
        assert!(!warns("__consumer_offsets", SEGMENT_BYTES, None));
    }

    #[test]
    fn a_majority_that_changes_nothing_has_a_warning() {
        let warnings = |replicas, key: &str, value: &str| {
            let operations = [(SYNC_REPLICAS.to_owned(), ConfigOperation::Set("majority".into()))];
            let inherited = |it: &str| (it == key).then(|| value.to_owned());
            values(&ConfigResource::Topic("t".into()), &operations, replicas, inherited).texts()
        };
        assert_eq!(warnings(Some(3), MIN_ISR, "2"), [""; 0]);
        assert_eq!(warnings(None, MIN_ISR, "3"), [""; 0]);
        for (replicas, key, value, reason) in [
            (Some(2), "", "", "with 2 replicas and min.insync.replicas=1, all must sync"),
            (Some(3), MIN_ISR, "3", "with 3 replicas and min.insync.replicas=3, all must sync"),
            (None, "log.durability", "page-cache", "a write waits for no sync"),
        ] {
            let found = warnings(replicas, key, value);
            assert!(found.len() == 1 && found[0].ends_with(reason), "{found:?}");
        }
    }

    #[test]
    fn a_size_below_the_segment_size_has_a_warning() {
        for key in [RETENTION_BYTES, LOCAL_BYTES] {
            let texts = review("t", key, Some("2MB"), "4194304").texts();
            assert!(
                texts[0].starts_with(&format!("{key}=2MB is below segment.bytes=4MiB")),
                "{texts:?}"
            );
            assert_eq!(review("t", key, Some("2MB"), "1048576"), Review::default());
            assert_eq!(review("t", key, Some("-1"), "4194304"), Review::default());
        }
    }
}
