//! Views of the brokers, topics and quorum from this node's metadata, and operations that change a single broker
//! or topic.
//!
//! Reads contact no other node, so they work without a quorum and may then be stale. The views are the bodies of
//! `/v1/cluster`, `/v1/quorum`, `/v1/brokers` and `/v1/topics`.

mod brokers;
mod contents;
mod permissions;
mod topic_changes;
mod topics;

use std::time::Duration;

pub use self::brokers::{BrokerView, ClusterView, QuorumView};
pub use self::contents::{
    DiskGrowth, DiskUse, GrowingTopic, PartitionContents, TopicConsumers, TopicContents,
    TopicGroup, TopicLag, TopicLastUse, TopicUser,
};
pub use self::permissions::Permissions;
pub use self::topic_changes::CreatedView;
pub use self::topics::{PartitionView, TopicDetail, TopicSummary, TopicView};

/// How long a change may wait for a controller and for the other brokers.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(15);

/// The reason given in a topic's description when its configs are omitted.
pub const CONFIGS_HIDDEN: &str = "this user lacks DescribeConfigs on the topic";
