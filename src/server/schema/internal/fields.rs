//! Writes the coordinators' stored structs as JSON, under the names of their fields.

use bytes::Bytes;

use crate::coordinator::transaction::State;
use crate::protocol::kafka::{self, Nullable, Text};
use crate::schema::Result;
use crate::schema::output::Output;
use crate::types::Uuid;

pub(super) trait Fields {
    /// Writes the struct's fields as members of the JSON object that is open in `output`.
    fn write_fields(&self, output: &mut Output) -> Result<()>;
}

trait Show {
    fn show(&self, output: &mut Output) -> Result<()>;
}

/// Implements `Fields` for each listed struct. `field(function)` converts the field before writing
/// it. Omitting a field of a struct is a compile error.
macro_rules! structs {
    ($($name:ident: $($field:ident $(($convert:ident))?)+;)+) => {$(
        impl Fields for kafka::$name {
            fn write_fields(&self, output: &mut Output) -> Result<()> {
                let Self { $($field),+ } = self;
                $(
                    $(let $field = $convert(*$field);)?
                    $field.show(output.key(stringify!($field))?)?;
                )+
                Ok(())
            }
        }
    )+};
}

structs! {
    AssignedPartitions: topic_id partitions assignment_epochs;
    ClassicMemberMetadata: session_timeout_ms supported_protocols;
    ConsumerGroupCurrentMemberAssignmentValue: member_epoch previous_member_epoch state
        assigned_partitions partitions_pending_revocation;
    ConsumerGroupMemberMetadataValue: instance_id rack_id client_id client_host
        subscribed_topic_names subscribed_topic_regex rebalance_timeout_ms server_assignor
        classic_member_metadata;
    ConsumerGroupMetadataValue: epoch metadata_hash;
    ConsumerGroupRegularExpressionValue: topics version timestamp;
    ConsumerGroupTargetAssignmentMemberValue: topic_partitions;
    ConsumerGroupTargetAssignmentMetadataValue: assignment_epoch assignment_timestamp;
    GroupKey: group;
    GroupMetadataMember: member_id group_instance_id client_id client_host rebalance_timeout
        session_timeout subscription assignment;
    GroupMetadataValue: protocol_type generation protocol leader current_state_timestamp members;
    JoinGroupProtocol: name metadata;
    OffsetCommitKey: group topic partition;
    OffsetCommitValue: offset leader_epoch metadata commit_timestamp expire_timestamp topic_id
        expire_timestamp_tagged;
    ShareGroupMemberMetadataKey: group_id member_id;
    ShareGroupMemberMetadataValue: rack_id client_id client_host subscribed_topic_names;
    ShareGroupMetadataKey: group_id;
    ShareGroupMetadataValue: epoch metadata_hash;
    SharePartitionKey: group_id topic_id partition;
    SharePartitionValue: state_epoch leader_epoch start_offset writer sequence state_batches;
    ShareStateBatch: first_offset last_offset delivery_state delivery_count;
    StreamsAssignment: active_tasks standby_tasks warmup_tasks;
    StreamsCopartitionGroup: source_topics source_topic_regex repartition_source_topics;
    StreamsEndpoint: host port;
    StreamsGroupCurrentMemberAssignmentValue: member_epoch previous_member_epoch state active_tasks
        standby_tasks warmup_tasks active_tasks_pending_revocation standby_tasks_pending_revocation
        warmup_tasks_pending_revocation;
    StreamsGroupMemberMetadataValue: instance_id rack_id client_id client_host rebalance_timeout_ms
        topology_epoch process_id user_endpoint client_tags;
    StreamsGroupMetadataValue: epoch metadata_hash validated_topology_epoch last_assignment_configs;
    StreamsKeyValue: key value;
    StreamsSubtopology: subtopology_id source_topics source_topic_regex state_changelog_topics
        repartition_sink_topics repartition_source_topics copartition_groups;
    StreamsTaskIds: subtopology_id partitions assignment_epochs;
    StreamsTopicInfo: name partitions replication_factor topic_configs;
    StreamsTopology: epoch subtopologies;
    TopicPartitions: topic partitions;
    TransactionLogKey: transactional_id;
    TransactionLogValue: producer_id previous_producer_id next_producer_id producer_epoch
        transaction_timeout_ms transaction_status(transaction_state) transaction_partitions
        transaction_last_update_timestamp_ms transaction_start_timestamp_ms
        client_transaction_version last_producer_epoch topic_ids;
    TransactionTopicId: topic topic_id;
}

fn transaction_state(number: i8) -> Text {
    State::from_number(number).map_or_else(|| number.to_string().into(), |it| it.name().into())
}

macro_rules! numbers {
    ($($type:ty)+) => {$(
        impl Show for $type {
            fn show(&self, output: &mut Output) -> Result<()> {
                output.value(self)
            }
        }
    )+};
}

numbers!(i8 i16 u16 i32 i64);

impl<T: Fields> Show for T {
    fn show(&self, output: &mut Output) -> Result<()> {
        output.raw("{")?;
        self.write_fields(output)?;
        output.raw("}")
    }
}

impl Show for Text {
    fn show(&self, output: &mut Output) -> Result<()> {
        output.value(self.as_str())
    }
}

impl Show for Uuid {
    fn show(&self, output: &mut Output) -> Result<()> {
        output.value(&self.to_string())
    }
}

impl Show for Bytes {
    fn show(&self, output: &mut Output) -> Result<()> {
        output.bytes(self)
    }
}

impl<T: Show> Show for Option<T> {
    fn show(&self, output: &mut Output) -> Result<()> {
        match self {
            Some(value) => value.show(output),
            None => output.raw("null"),
        }
    }
}

impl<T: Show> Show for Nullable<T> {
    fn show(&self, output: &mut Output) -> Result<()> {
        self.0.show(output)
    }
}

impl<T: Show> Show for Vec<T> {
    fn show(&self, output: &mut Output) -> Result<()> {
        output.raw("[")?;
        self.iter().try_for_each(|item| item.show(output.item()?))?;
        output.raw("]")
    }
}
