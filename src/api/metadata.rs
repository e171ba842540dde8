//! Cluster metadata: the records of the metadata log, the immutable image built from them, and config definitions.

internals!(kontiki_control::metadata);
pub use kontiki_control::metadata::{
    Absence, BATCH_VERSION, BrokerChangeRecord, BrokerDelta, BrokerImage, Cause, Durability,
    Explanation, FORMAT_FEATURE, FORMAT_LEVEL_MAX, FORMAT_LEVEL_MIN, InternalTopic, LeaderRecovery,
    MetadataBatch, MetadataDelta, MetadataImage, MetadataRecord, OfflineImage,
    PartitionChangeRecord, PartitionDelta, PartitionImage, PartitionRecord, PartitionState,
    RegisterBrokerRecord, ReplayError, Replayed, ReplicaVerdict, TimestampType, TopicConfig,
    TopicImage, TopicRecord, partition_of, supported_features,
};

/// Dynamic configs: their definitions, the validation of values, and the effective configuration of a topic.
pub mod config {
    internals!(kontiki_control::metadata::config);
    pub use kontiki_control::metadata::config::{
        CleanupPolicy, ConfigDef, ConfigKind, ConfigSource, ConfigSynonym, DescribedConfig,
        Durability, InvalidConfig, MOVE_RATE, MinIsr, THROTTLED_RATES, THROTTLED_REPLICAS,
        ThrottledReplicas, TimestampType, TopicConfig, cluster_def, group_def, in_milliseconds,
        topic_def, topic_defs, validate_cluster, validate_group, validate_topic,
    };
}

/// Long-running operations that move replicas. Their metadata needs level 4 of the cluster's format (the version of its
/// stored and wire formats). See `docs/decisions/0024-operations.md`.
pub mod operations {
    internals!(kontiki_control::metadata::operations);
    pub use kontiki_control::metadata::operations::{
        Balancer, Operation, OperationGoal, OperationRecord, OperationState, PlannedMove,
    };
}

/// ACLs, SCRAM credentials, client quotas and delegation tokens. Their metadata needs level 3 of the cluster's format
/// (the version of its stored and wire formats).
pub mod security {
    internals!(kontiki_control::metadata::security);
    pub use kontiki_control::metadata::security::{
        AclBinding, AclFilter, AclOperation, AclPermission, DelegationToken, PatternFilter,
        PatternType, QuotaEntity, QuotaKey, QuotaName, QuotaValue, QuotaValues, ResourceType,
        ScramCredential, ScramMechanism, ScramUser, SecretBytes, SecurityRecord,
    };
}
