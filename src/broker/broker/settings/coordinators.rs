//! Parses the settings of the group and transaction coordinators, and of their topics.

use crate::broker::{InternalTopicConfig, InternalTopicsConfig};
use crate::coordinator::group::consumer::{Assignor, ConsumerSettings};
use crate::coordinator::group::{GroupConfig, MigrationPolicy};
use crate::coordinator::transaction::TransactionConfig;
use crate::types::settings::keys::*;
use crate::types::settings::{INT_MAX, Reader, list_items};

const ID_CLEANUP_INTERVAL: &str = "transaction.remove.expired.transaction.cleanup.interval.ms";

pub(super) fn groups(reader: &mut Reader<'_>) -> GroupConfig {
    let (session_timeout_min_ms, session_timeout_max_ms) =
        (reader.number(SESSION_MIN, 0..=INT_MAX), reader.number(SESSION_MAX, 1..=INT_MAX));
    if session_timeout_min_ms > session_timeout_max_ms {
        reader.problems.push(format!("{SESSION_MIN} must not be more than {SESSION_MAX}"));
    }
    let consumer = ConsumerSettings {
        session_timeout_ms: reader.number(CONSUMER_SESSION, 1..=INT_MAX),
        heartbeat_interval_ms: reader.number(CONSUMER_HEARTBEAT, 1..=INT_MAX),
        size_max: reader.number(CONSUMER_SIZE, 1..=INT_MAX),
        assignors: assignors(reader),
    };
    if consumer.heartbeat_interval_ms >= consumer.session_timeout_ms {
        reader.problems.push(format!("{CONSUMER_HEARTBEAT} must be less than {CONSUMER_SESSION}"));
    }
    GroupConfig {
        session_timeout_min_ms,
        session_timeout_max_ms,
        initial_rebalance_delay_ms: reader.number(REBALANCE_DELAY, 0..=INT_MAX),
        size_max: reader.number(GROUP_SIZE, 1..=INT_MAX),
        metadata_size_max: reader.number(OFFSET_METADATA, 0..=INT_MAX),
        retention_ms: 60_000 * reader.number::<i64>(OFFSETS_RETENTION, 1..=INT_MAX),
        retention_check_ms: reader.number(OFFSETS_RETENTION_CHECK, 1..=i64::MAX),
        consumer,
        migration: reader.parsed(CONSUMER_MIGRATION, MigrationPolicy::default()),
    }
}

fn assignors(reader: &mut Reader<'_>) -> Vec<Assignor> {
    let names = reader.text(CONSUMER_ASSIGNORS);
    let known: Result<Vec<_>, ()> = list_items(names).map(str::parse).collect();
    known.ok().filter(|known| !known.is_empty()).unwrap_or_else(|| {
        let message = format!("{CONSUMER_ASSIGNORS}={names}: expected uniform, range or both");
        reader.problems.push(message);
        Vec::new()
    })
}

pub(super) fn transactions(reader: &mut Reader<'_>) -> TransactionConfig {
    if !reader.parsed(TRANSACTION_VERIFICATION, true) {
        let problem = format!("{TRANSACTION_VERIFICATION}=false: transactions are always verified");
        reader.problems.push(problem);
    }
    TransactionConfig {
        timeout_ms_max: reader.clamped(TRANSACTION_TIMEOUT, 1, 1..=INT_MAX),
        id_expiration_ms: reader.number(TRANSACTIONAL_ID_EXPIRATION, 1..=i64::MAX),
        cleanup_interval_ms: reader.clamped(ID_CLEANUP_INTERVAL, i64::MIN, 1..=INT_MAX),
    }
}

pub(super) fn internal_topics(reader: &mut Reader<'_>) -> InternalTopicsConfig {
    let mut topic = |partitions: &str, factor: &str, segment: &str| InternalTopicConfig {
        partition_count: reader.number(partitions, 1..=9_000),
        replication_factor: reader.number(factor, 1..=i64::from(i16::MAX)),
        segment_bytes: reader.number(segment, 1 << 20..=INT_MAX),
    };
    InternalTopicsConfig {
        offsets: topic(OFFSETS_PARTITIONS, OFFSETS_FACTOR, OFFSETS_SEGMENT),
        transactions: topic(TRANSACTIONS_PARTITIONS, TRANSACTIONS_FACTOR, TRANSACTIONS_SEGMENT),
    }
}
