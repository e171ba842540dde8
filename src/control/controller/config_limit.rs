//! The limit on the total size of all dynamic configs. Every node holds all configs, so the limit derives from the
//! lowest `max.partitions` of any node.
//!
//! Security metadata has bounds of its own. Internal topics, and changes that make nothing larger, are never refused.

use super::Refusal;
use crate::metadata::{InternalTopic, MetadataImage, MetadataRecord, partition_limit};
use crate::protocol::ErrorCode;
use crate::types::ConfigResource;

const BYTES_PER_PARTITION: usize = 1 << 10;
const SIZE_MIN: usize = 16 << 20;
/// The highest possible limit on the total bytes of configs. It keeps a metadata snapshot well below its own size
/// limit.
const SIZE_MAX: usize = 256 << 20;
/// The bytes counted for each resource that has configs, in addition to its name and its entries.
const RESOURCE_SIZE: usize = 512;
const ENTRY_SIZE: usize = 64;

/// The bytes that a resource counts towards the config size limit, without its entries. `None` if the resource is
/// exempt.
fn resource_size(resource: &ConfigResource) -> Option<usize> {
    match resource {
        ConfigResource::KeptThrottles => None,
        ConfigResource::Topic(name) if InternalTopic::of_name(name).is_some() => None,
        ConfigResource::Topic(name)
        | ConfigResource::Group(name)
        | ConfigResource::ClientMetrics(name) => Some(RESOURCE_SIZE + name.len()),
        ConfigResource::Broker(_) | ConfigResource::Cluster => Some(RESOURCE_SIZE),
    }
}

fn entry_size(key: &str, value: Option<&String>) -> usize {
    value.map_or(0, |value| ENTRY_SIZE + key.len() + value.len())
}

pub fn size(image: &MetadataImage) -> usize {
    let sizes = image.configs.iter().filter_map(|(resource, configs)| {
        let entries = configs.iter().map(|(key, value)| entry_size(key, Some(value)));
        Some(resource_size(resource)? + entries.sum::<usize>())
    });
    sizes.sum()
}

pub fn size_max(image: &MetadataImage) -> usize {
    let partitions = image.partition_limit().map_or(usize::MAX, |(max, _)| max);
    partitions.saturating_mul(BYTES_PER_PARTITION).clamp(SIZE_MIN, SIZE_MAX)
}

/// The net bytes of configs that `records` add, or 0 if they add none. The records of one resource must be adjacent.
fn growth(image: &MetadataImage, records: &[MetadataRecord]) -> usize {
    let (mut added, mut removed, mut last) = (0, 0, None);
    for record in records {
        let MetadataRecord::Config { resource, key, value } = record else { continue };
        let Some(resource_size) = resource_size(resource) else { continue };
        let stored = image.configs.get(resource);
        if last.replace(resource) != Some(resource) && stored.is_none() {
            added += resource_size;
        }
        added += entry_size(key, value.as_ref());
        removed += entry_size(key, stored.and_then(|configs| configs.get(key)));
    }
    added.saturating_sub(removed)
}

pub(super) fn check(image: &MetadataImage, records: &[MetadataRecord]) -> Result<(), Refusal> {
    let growth = growth(image, records);
    if growth == 0 {
        return Ok(());
    }
    let max = size_max(image);
    if size(image) + growth <= max {
        return Ok(());
    }
    let name = partition_limit::NAME;
    let message = format!(
        "the cluster stores at most {max} bytes of configs, {BYTES_PER_PARTITION} for each of {name}; delete unused configs"
    );
    Err(Refusal::new(ErrorCode::PolicyViolation, message))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controller::test_support::{World, creatable};
    use crate::controller::{ControllerRequest, CreatableTopic};
    use crate::metadata::test_support::{apply, image_with_topic};

    fn set(resource: ConfigResource, size: Option<usize>) -> [MetadataRecord; 1] {
        let value = size.map(|size| "x".repeat(size));
        [MetadataRecord::Config { resource, key: "key".to_owned(), value }]
    }

    fn group(name: &str) -> ConfigResource {
        ConfigResource::Group(name.into())
    }

    fn lower_the_bound(image: &mut MetadataImage) {
        let mut broker = image.brokers.values().next().unwrap().as_ref().clone();
        broker.registration.features.partitions_max = Some(10);
        image.brokers.insert(broker.registration.node_id, broker.into());
    }

    #[test]
    fn a_dry_run_of_a_creation_is_refused_like_the_creation() {
        let mut world = World::new(1);
        lower_the_bound(&mut world.image);
        apply(&mut world.image, set(group("a"), Some(SIZE_MIN)).into());
        for validate_only in [true, false] {
            let configs = vec![("retention.ms".to_owned(), Some("1".to_owned()))];
            let topics = vec![CreatableTopic { configs, ..creatable("t", 1) }];
            let request = ControllerRequest::CreateTopics { topics, validate_only };
            assert_eq!(world.refused(request), ErrorCode::PolicyViolation);
        }
    }

    #[test]
    fn configs_above_the_bound_can_only_shrink() {
        let mut image = image_with_topic("t", 1);
        lower_the_bound(&mut image);
        assert_eq!(check(&image, &set(group("a"), Some(SIZE_MIN / 2))), Ok(()));
        apply(&mut image, set(group("a"), Some(SIZE_MIN)).into());

        let refusal = check(&image, &set(group("b"), Some(1))).unwrap_err();
        assert!(refusal.message.contains("max.partitions"), "{refusal}");
        for (resource, size) in [
            (group("a"), Some(SIZE_MIN)),
            (group("a"), None),
            (ConfigResource::Topic("__consumer_offsets".into()), Some(1)),
        ] {
            assert_eq!(check(&image, &set(resource, size)), Ok(()));
        }
    }
}
