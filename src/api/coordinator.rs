//! Coordinators: state machines whose durable state is one partition of an internal topic.

internals!(kontiki_control::coordinator);
pub use kontiki_control::coordinator::{
    BATCH_SIZE_MAX, Changes, Context, CoordinatorRecord, InternalTopic, Malformed, Producer,
    RecordView, StateMachine, Ticket, partition_of,
};

/// Groups of consumers and how far they have read: a shard of `__consumer_offsets`.
pub mod group {
    internals!(kontiki_control::coordinator::group);
    pub use kontiki_control::coordinator::group::{
        Caller, Effect, GroupConfig, GroupShard, Late, MigrationPolicy,
    };

    /// Consumer groups whose assignment the coordinator makes.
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

/// What the coordinator of transactions decides. Pure: a shard is the content of one partition of
/// `__transaction_state`, and a request against it comes out as a record to write and a reply to give once that record
/// is committed.
pub mod transaction {
    internals!(kontiki_control::coordinator::transaction);
    pub use kontiki_control::coordinator::transaction::{
        Decision, EPOCH_BUMP_FROM, Ending, Given, State, Transaction, TransactionConfig,
        TransactionShard, Transactions,
    };
}
