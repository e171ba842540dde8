//! Decisions of the active controller: `(image, soft state, request, now, seed) -> Decision { records, reply }`.

internals!(kontiki_control::controller);
pub use kontiki_control::controller::{
    AlterPartition, AlterPartitionRefusal, AlterPartitionRequest, BrokerLoad, BrokerOutlook,
    ClusterDefaults, ConfigChange, ConfigOperation, ControllerCall, ControllerReply,
    ControllerRequest, CreatableTopic, CreatedTopic, DEFAULT_REPLICATION_FACTOR, Decision,
    DecisionContext, DecisionRequest, DeletedTopic, DiskUsage, HeartbeatReply, HeartbeatRequest,
    Liveness, LivenessConfig, LivenessEffect, LogPosition, MorePartitions, NewOperation, NewToken,
    OperationPlan, OperationReply, OperationRequest, PendingReply, ProbeVerdict, QuotaChange,
    Reassignment, Refusal, RegisterBrokerRequest, ReportLogsRequest, ReportOfflineRequest,
    SecurityReply, SecurityRequest, StopCheck, TopicSelector, Turn, UserChange, UserSeed,
    check_topic_name, decide, heartbeat_reply, misplaced,
};
