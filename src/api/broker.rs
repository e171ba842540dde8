//! The broker: this node's partition replicas, their replication, and the operations that clients
//! perform on them.

internals!(kontiki_broker::broker);
pub use kontiki_broker::broker::{
    AlterReply, Broker, BrokerConfig, ControlPlane, Coordinators, Enlisting, Error, FetchLimits,
    FetchPartition, FetchQuery, FetchWaiter, FetchedSlice, FollowerError, FollowerRead,
    InternalTopicConfig, InternalTopicsConfig, LeadingStatus, Metrics, NextStep, Outbox, Partition,
    PartitionEvents, PartitionStatus, Pending, ProduceOutcome, ProduceResult, ProduceWaiter,
    Shards, TransactionProtocol, TrimResult, Unanswered,
};
