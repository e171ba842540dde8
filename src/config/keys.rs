//! Every key that a process can be given, with its default and its meaning.

/// One settable key of a process.
#[derive(Debug, Clone, Copy)]
pub struct Key {
    pub name: &'static str,
    pub default: &'static str,
    pub documentation: &'static str,
}

macro_rules! keys {
    ($($constant:ident $name:literal = $default:literal, $documentation:literal;)*) => {
        $(pub(super) const $constant: &str = $name;)*
        /// Every key, in the order of the documentation.
        pub const KEYS: &[Key] = &[$(Key {
            name: $name,
            default: $default,
            documentation: $documentation,
        },)*];
    };
}

keys! {
    NODE_ID "node.id" = "", "Id of this node, 0 or more; unique in the cluster, never changed.";
    DATA_DIR "data.dir" = "kontiki-data",
        "Directory of this node. Holds the metadata log, and the partition logs unless log.dirs says otherwise.";
    LOG_DIRS "log.dirs" = "", "Directories of partition logs, separated by commas; default: logs in data.dir.";
    ACCEPT_LOST_DIRS "log.dirs.accept.lost" = "false",
        "Start although a log directory is new and one that this node had is missing: its disk is lost, and replicas are fetched anew.";
    LOG_DIRS_MIN_FREE "log.dirs.min.free" = "",
        "Free bytes in a log directory below which clients cannot write there; default: 268435456, at most 5 % of the disk.";
    VOTERS "controller.quorum.voters" = "",
        "Initial voters of the metadata quorum as ID@HOST:PORT of their peer listeners, separated by commas; a node that is not listed joins as a learner. Default: this node alone.";
    LISTENERS "listeners" = "127.0.0.1:9092", "Where clients connect, HOST:PORT.";
    ADVERTISED_LISTENERS "advertised.listeners" = "",
        "What clients are told to connect to; default: listeners.";
    PEER_LISTENER "peer.listener" = "127.0.0.1:9192",
        "Where other nodes connect, HOST:PORT. Of a node that stands in controller.quorum.voters, the default is its address there.";
    ADVERTISED_PEER_LISTENER "advertised.peer.listener" = "",
        "What other nodes are told to connect to; default: peer.listener.";
    PEER_SOURCE "peer.source.address" = "",
        "Address of this machine from which other nodes are connected to; default: the system chooses.";
    ADMIN_LISTENER "admin.listener" = "127.0.0.1:9292", "Where the admin HTTP port listens, HOST:PORT.";
    ADVERTISED_ADMIN_LISTENER "advertised.admin.listener" = "",
        "What people are told to open; default: admin.listener.";
    ALLOW_UNAUTHENTICATED "allow.unauthenticated.listeners" = "false",
        "Allows listeners on other addresses than loopback, although nothing authenticates who connects.";
    RACK "broker.rack" = "", "Rack of this node: replicas of a partition are spread over racks.";
    REPLICA_SELECTOR "replica.selector.class" = "",
        "org.apache.kafka.common.replica.RackAwareReplicaSelector: consumers that name a rack (client.rack) read from a replica there. Default: from the leader.";
    AUTO_CREATE "auto.create.topics.enable" = "false",
        "Create a topic when a client asks for the metadata of one that does not exist.";
    NUM_PARTITIONS "num.partitions" = "1", "Partitions of a topic whose creator did not say.";
    REPLICATION_FACTOR "default.replication.factor" = "0",
        "Replicas of a topic whose creator did not say; 0: three, or as many as there are brokers.";
    DURABILITY "log.durability" = "fsync",
        "When a record counts as written: fsync (on disk, in grouped flushes) or page-cache (in the kernel, as in Kafka).";
    PROFILE "network.profile" = "lan",
        "lan: timeouts for nodes in one data centre; wan: heartbeats, sessions, elections and lag have defaults that are three to six times as long. The same on all nodes.";
    HEARTBEAT_INTERVAL "broker.heartbeat.interval.ms" = "100", "Between two heartbeats to the active controller.";
    SESSION_TIMEOUT "broker.session.timeout.ms" = "700",
        "A broker without heartbeat for this long is fenced.";
    RETENTION_CHECK "log.retention.check.interval.ms" = "300000",
        "How often retention looks for what it may delete: what expires in one interval goes at its end.";
    CLEANER "log.cleaner.enable" = "true",
        "Compact the partitions of topics whose cleanup.policy says so.";
    CLEANER_MEMORY "log.cleaner.dedupe.buffer.size" = "134217728",
        "Most bytes of memory that compaction takes, all together, while it runs.";
    CLEANER_RATE "log.cleaner.io.max.bytes.per.second" = "9223372036854775807",
        "Most bytes that compaction reads and writes in a second.";
    OFFSETS_PARTITIONS "offsets.topic.num.partitions" = "50",
        "Partitions of __consumer_offsets when it is made, on its first use.";
    OFFSETS_FACTOR "offsets.topic.replication.factor" = "3",
        "Replicas of __consumer_offsets, as soon as there are so many brokers.";
    OFFSETS_SEGMENT "offsets.topic.segment.bytes" = "104857600", "Segment size of __consumer_offsets when it is made.";
    TRANSACTIONS_PARTITIONS "transaction.state.log.num.partitions" = "50",
        "Partitions of __transaction_state when it is made, on its first use.";
    TRANSACTIONS_FACTOR "transaction.state.log.replication.factor" = "3",
        "Replicas of __transaction_state, as soon as there are so many brokers.";
    TRANSACTIONS_SEGMENT "transaction.state.log.segment.bytes" = "104857600",
        "Segment size of __transaction_state when it is made.";
    TRANSACTION_TIMEOUT "transaction.max.timeout.ms" = "900000",
        "Longest time that a producer may leave a transaction open.";
    PRODUCER_EXPIRATION "producer.id.expiration.ms" = "86400000",
        "How long a partition knows an idempotent producer that does not write; later, a retry of it is written again.";
    TRANSACTION_VERIFICATION "transaction.partition.verification.enable" = "true",
        "Whether the first write of a transaction is confirmed by its coordinator. Nothing but true is served.";
    TRANSACTIONAL_ID_EXPIRATION "transactional.id.expiration.ms" = "604800000",
        "How long a transactional id is known that nobody uses.";
    OFFSETS_RETENTION "offsets.retention.minutes" = "10080",
        "How long the offsets of a group are kept that has no members.";
    OFFSETS_RETENTION_CHECK "offsets.retention.check.interval.ms" = "600000",
        "How often groups look for offsets whose time is over.";
    OFFSET_METADATA "offset.metadata.max.bytes" = "4096", "Most bytes of text beside a committed offset.";
    SESSION_MIN "group.min.session.timeout.ms" = "6000", "Shortest session that a member may ask for.";
    SESSION_MAX "group.max.session.timeout.ms" = "1800000", "Longest session that a member may ask for.";
    CONSUMER_SESSION "group.consumer.session.timeout.ms" = "45000",
        "How long a member of the consumer protocol may be silent.";
    CONSUMER_HEARTBEAT "group.consumer.heartbeat.interval.ms" = "5000",
        "How often members of the consumer protocol are told to send heartbeats.";
    CONSUMER_SIZE "group.consumer.max.size" = "2147483647", "Most members of a group of the consumer protocol.";
    CONSUMER_ASSIGNORS "group.consumer.assignors" = "uniform,range",
        "How brokers may share out partitions; the first is for members that ask for none.";
    CONSUMER_MIGRATION "group.consumer.migration.policy" = "bidirectional",
        "Whether groups with members change from the classic to the consumer protocol (upgrade), back (downgrade), both, or not (disabled).";
    REBALANCE_DELAY "group.initial.rebalance.delay.ms" = "3000",
        "How long the first members of an empty group wait for others; 0: not at all.";
    GROUP_SIZE "group.max.size" = "2147483647", "Most members of a group.";
    RAFT_HEARTBEAT "controller.quorum.heartbeat.ms" = "50", "Between two Raft heartbeats.";
    ELECTION_TIMEOUT "controller.quorum.election.timeout.ms" = "150",
        "Lowest election timeout of the metadata quorum; the highest is twice as long.";
    REBALANCE "auto.leader.rebalance.enable" = "true",
        "Whether leadership goes back to the first replica of a partition by itself, once its broker has been there for a while.";
    IMBALANCE_INTERVAL "leader.imbalance.check.interval.seconds" = "30",
        "How often leaders are looked at; a broker must have been there for twice as long.";
    REPLICA_LAG_TIME "replica.lag.time.max.ms" = "10000",
        "A replica that has not caught up for this long leaves the ISR.";
    REQUEST_SIZE "socket.request.max.bytes" = "104857600", "Largest request of a client.";
    REQUESTS_SIZE "queued.max.request.bytes" = "268435456",
        "Most memory for requests of clients, all together; requests up to 16 KiB do not count. Larger than socket.request.max.bytes.";
    MEMORY "node.memory.bytes" = "",
        "Memory from which default limits are derived. Below 2 GiB it also lowers the defaults of request, fetch, connection and cleaner budgets. Default: the lowest of RAM, cgroup limit and rlimits.";
    DATA_THREADS "num.io.threads" = "",
        "Threads that serve clients and replication, file I/O included. Default: the CPU limit rounded up, at least 2.";
    MAX_PARTITIONS "max.partitions" = "",
        "Most partitions in the cluster, without internal topics; the lowest value of any broker applies. Default: node.memory.bytes / 16384, at most 1000000.";
    MAX_GROUPS "max.broker.groups" = "",
        "Most groups that this broker coordinates. Default: node.memory.bytes / 32768.";
    MAX_OFFSETS "max.broker.group.offsets" = "",
        "Most committed offsets of the groups that this broker coordinates. Default: node.memory.bytes / 4096.";
    MAX_PRODUCER_IDS "max.broker.producer.ids" = "",
        "Most producer ids on this broker, counted once per replica that they wrote to. Default: node.memory.bytes / 2048.";
    MAX_TRANSACTIONAL_IDS "max.broker.transactional.ids" = "",
        "Most transactional ids that this broker coordinates. Default: node.memory.bytes / 8192.";
    CONNECTIONS "max.connections" = "10000", "Connections of clients at a time.";
    CONNECTIONS_IDLE "connections.max.idle.ms" = "600000", "An idle connection is closed after this, unless it is one of Kontiki's own client.";
    FETCH_BYTES "fetch.max.bytes" = "57671680", "Most bytes of records in one fetch response.";
    FETCH_SESSIONS "max.incremental.fetch.session.cache.slots" = "1000", "Fetch sessions at a time.";
    CONTROLLED_SHUTDOWN_TIMEOUT "controlled.shutdown.timeout.ms" = "10000",
        "Longest that a stopping broker waits for its leaderships to move.";
}
