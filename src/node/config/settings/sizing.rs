//! Settings whose defaults follow the memory and CPUs of the node. `docs/limits.md` lists the formulas.

use std::collections::BTreeMap;

use crate::broker::Quotas;
use crate::config::Reader;
use crate::config::environment::Environment;
use crate::config::keys::*;
use crate::metadata::partition_limit;
use crate::storage::journal;
use crate::types::quota::Quota;

const KIB: u64 = 1 << 10;
const MIB: u64 = 1 << 20;
const MEMORY_MIN: u64 = 32 * MIB;

/// The settings whose defaults scale with memory: (name, bytes of node memory per unit of the setting,
/// lowest default, highest default).
const BY_MEMORY: [(&str, u64, u64, u64); 16] = [
    (MAX_PARTITIONS, 16 * KIB, 1, 1_000_000),
    (MAX_GROUPS, 32 * KIB, 1, u64::MAX),
    (MAX_OFFSETS, 4 * KIB, 1, u64::MAX),
    (MAX_PRODUCER_IDS, 2 * KIB, 1, u64::MAX),
    (MAX_TRANSACTIONAL_IDS, 8 * KIB, 1, u64::MAX),
    (MAX_MEMBER_BYTES, 3, 1, u64::MAX),
    (MAX_TRANSACTION_PARTITIONS, KIB, 1, u64::MAX),
    (REQUESTS_MEMORY, 2, MIB, u64::MAX),
    (CONNECTIONS, 64 * KIB, 1, 10_000),
    (REQUESTS_SIZE, 8, MIB, 256 * MIB),
    (REQUEST_SIZE, 5, MIB, 100 * MIB),
    (FETCH_BYTES, 8, MIB, 55 * MIB),
    (CLEANER_MEMORY, 16, 16 * MIB, 128 * MIB),
    (REGISTRY_BYTES, 16, MIB, u64::MAX),
    (TIER_CACHE, 8, MIB, 256 * MIB),
    // A replay reads it into memory.
    (JOURNAL_BYTES, 8, 4 * MIB, journal::SIZE_DEFAULT),
];

/// A node's memory size, thread count and resource limits.
#[derive(Debug)]
pub(crate) struct Sizing {
    pub(crate) memory_bytes: u64,
    pub(crate) data_threads: usize,
    pub(crate) requests_memory: usize,
    pub(crate) quotas: Quotas,
}

/// Fills in the defaults that depend on the node's memory and CPUs, for each such setting that the
/// operator has not set.
pub(in crate::config) fn fill_defaults(
    set: &mut BTreeMap<String, String>,
    environment: Environment,
) {
    let stated = set.get(MEMORY).and_then(|text| text.parse().ok());
    let memory = stated.unwrap_or(environment.memory_bytes).max(MEMORY_MIN);
    // Data threads do file I/O inline, so a second one helps even on a single CPU.
    let threads = environment.cpus.min(memory / (32 * MIB)).clamp(2, 1024);
    let derived = BY_MEMORY.map(|(key, ..)| (key, derived(key, memory)));
    // A stream takes up to six descriptors for each other broker, which no limit counts.
    let streams = (threads / 2).min(environment.open_files / 4096).clamp(1, 4);
    let by_cpus = [(DATA_THREADS, threads), (REPLICA_STREAMS, streams)];
    for (key, value) in derived.into_iter().chain([(MEMORY, memory)]).chain(by_cpus) {
        set.entry(key.to_owned()).or_insert_with(|| value.to_string());
    }
}

/// The default of a setting on a node with this much memory; 0 if it does not depend on memory.
pub(in crate::config) fn derived(name: &str, memory: u64) -> u64 {
    let row = BY_MEMORY.into_iter().find(|(key, ..)| *key == name);
    row.map_or(0, |(_, bytes, min, max)| (memory / bytes).clamp(min, max))
}

impl Sizing {
    /// Reads the sizing settings. [`fill_defaults`] must have run first.
    pub(in crate::config) fn read(reader: &mut Reader<'_>) -> Self {
        let partitions_max = reader.number(MAX_PARTITIONS, 1..=partition_limit::HIGHEST.into());
        let mut quota = |key| Quota::new(key, reader.number(key, 1..=i64::MAX));
        let quotas = Quotas {
            partitions_max,
            groups: quota(MAX_GROUPS),
            offsets: quota(MAX_OFFSETS),
            producer_ids: quota(MAX_PRODUCER_IDS),
            transactional_ids: quota(MAX_TRANSACTIONAL_IDS),
            members: quota(MAX_MEMBER_BYTES),
            transaction_partitions: quota(MAX_TRANSACTION_PARTITIONS),
        };
        Self {
            memory_bytes: reader.number(MEMORY, MEMORY_MIN.cast_signed()..=i64::MAX),
            data_threads: reader.number(DATA_THREADS, 1..=1024),
            requests_memory: reader.number(REQUESTS_MEMORY, MIB.cast_signed()..=i64::MAX),
            quotas,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{Config, Problems};

    fn load(set: &[(&str, &str)]) -> Result<Config, Problems> {
        let set = set.iter().chain(&[(NODE_ID, "1")]);
        Config::from_set(set.map(|(key, value)| ((*key).into(), (*value).into())).collect())
    }

    #[test]
    fn budgets_follow_memory_unless_they_are_set() {
        let config = load(&[(MEMORY, "536870912"), (MAX_GROUPS, "7")]).unwrap();
        assert_eq!(
            (config.requests.requests_size_max, config.broker.compaction.memory_max),
            (64 << 20, 32 << 20)
        );
        let quotas = config.sizing.quotas;
        assert_eq!((quotas.partitions_max, quotas.groups.max), (32_768, 7));
    }

    #[test]
    fn a_journal_is_off_or_has_a_usable_size() {
        for (size, is_valid) in [("0", true), ("1", false), ("32768", true), ("2147483648", false)]
        {
            assert_eq!(load(&[(JOURNAL_BYTES, size)]).is_ok(), is_valid, "{size}");
        }
    }

    #[test]
    fn from_two_gibibytes_budgets_have_their_listed_defaults() {
        let config = load(&[(MEMORY, "2147483648")]).unwrap();
        for key in KEYS.iter().filter(|key| !key.default.is_empty()) {
            assert_eq!(config.texts.all()[key.name], key.default, "{}", key.name);
        }
    }

    #[test]
    fn data_threads_follow_cpus_and_memory() {
        for (cpus, mebibytes, threads, streams) in
            [(1, 4096, "2", "1"), (6, 4096, "6", "3"), (64, 256, "8", "4")]
        {
            let mut set = BTreeMap::new();
            fill_defaults(
                &mut set,
                Environment { memory_bytes: mebibytes * MIB, cpus, open_files: 65_536 },
            );
            assert_eq!([&set[DATA_THREADS], &set[REPLICA_STREAMS]], [threads, streams]);
        }
    }

    #[test]
    fn a_comment_ends_at_any_line_ending() {
        let file = tempfile::NamedTempFile::new().unwrap();
        for ending in ["\n", "\r\n", "\r"] {
            let lines = ["\u{feff}# limits", "node.id=1", "# small", "max.partitions=12"];
            std::fs::write(file.path(), lines.join(ending)).unwrap();
            let config = Config::load(Some(file.path()), &[]).unwrap();
            assert_eq!(config.sizing.quotas.partitions_max, 12, "{ending:?}");
        }
    }

    #[test]
    fn invalid_sizes_are_refused_by_name() {
        for key in [MEMORY, DATA_THREADS, MAX_PARTITIONS, MAX_GROUPS, MAX_PRODUCER_IDS] {
            for value in ["", "0", "-1", "512M", "1,000", "1e6", "8 # eight"] {
                let Problems(problems) = load(&[(key, value)]).unwrap_err();
                assert!(matches!(&problems[..], [one] if one.starts_with(key)), "{problems:?}");
            }
        }
    }
}
