//! A broker: the partitions of this node, what moves them, and what clients may do with them.

internals!(kontiki_broker::broker);
pub use kontiki_broker::broker::{
    AlterReply, Broker, BrokerConfig, ControlPlane, Coordinators, Enlisting, Error, FetchLimits,
    FetchPartition, FetchQuery, FetchWaiter, FetchedSlice, FollowerError, FollowerRead,
    InternalTopicConfig, InternalTopicsConfig, LeadingStatus, Metrics, NextStep, Outbox, Partition,
    PartitionEvents, PartitionStatus, Pending, ProduceOutcome, ProduceResult, ProduceWaiter,
    Shards, TransactionProtocol, TrimResult, Unanswered,
};
