//! Coordinators: state machines whose durable state is one partition of an internal topic.

internals!(kontiki_control::coordinator);
pub use kontiki_control::coordinator::{
    BATCH_SIZE_MAX, Changes, Context, CoordinatorRecord, InternalTopic, Malformed, Producer,
    RecordView, StateMachine, Ticket, partition_of,
};

/// The group coordinator: consumer groups and their committed offsets, sharded by partition of `__consumer_offsets`.
pub mod group {
    internals!(kontiki_control::coordinator::group);
    pub use kontiki_control::coordinator::group::{
        Caller, Effect, GroupConfig, GroupShard, Late, MigrationPolicy,
    };

    /// Consumer groups whose partition assignment is computed by the coordinator (KIP-848).
    pub mod consumer {
        internals!(kontiki_control::coordinator::group::consumer);
        pub use kontiki_control::coordinator::group::consumer::{
            Assignment, Assignor, ClassicMember, Client, Committer, ConsumerGroup, ConsumerGroups,
            ConsumerRecord, ConsumerSettings, Current, Decision, GroupEpoch, MemberState,
            Partitions, ResolvedRegex, Subscriber, Subscribers, Subscription, Timer, TimerChange,
            check_heartbeat,
        };
    }
}

/// The transaction coordinator's decisions, without I/O. A shard holds the state of one `__transaction_state`
/// partition. Each request yields a record to write and a reply to send once that record is committed.
pub mod transaction {
    internals!(kontiki_control::coordinator::transaction);
    pub use kontiki_control::coordinator::transaction::{
        Decision, EPOCH_BUMP_FROM, Ending, Given, State, Transaction, TransactionConfig,
        TransactionShard, Transactions,
    };
}
