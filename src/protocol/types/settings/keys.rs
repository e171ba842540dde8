//! Every key that a process can be given, with its default and its meaning.

/// One settable key of a process.
#[derive(Debug, Clone, Copy)]
pub struct Key {
    pub name: &'static str,
    pub default: &'static str,
    pub documentation: &'static str,
}

/// A key that is read by its prefix needs no constant.
macro_rules! keys {
    ($($($constant:ident)? $name:literal = $default:literal, $documentation:literal;)*) => {
        $($(pub const $constant: &str = $name;)?)*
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
        "Holds the metadata log and the partition logs, unless metadata.log.dir or log.dirs place them elsewhere.";
    LOG_DIRS "log.dirs" = "", "Directories of partition logs, separated by commas; default: logs in data.dir.";
    METADATA_DIR "metadata.log.dir" = "",
        "Directory that holds the metadata log, in its subdirectory meta. Default: data.dir if that is set, else the first of log.dirs.";
    ACCEPT_LOST_DIRS "log.dirs.accept.lost" = "false",
        "Start although a directory of this node was lost and replaced by an empty one. Its contents are fetched from other nodes.";
    LOG_DIRS_MIN_FREE "log.dirs.min.free" = "",
        "Free bytes in a log directory below which clients cannot write there; default: 268435456, at most 5 % of the disk.";
    JOURNAL_BYTES "log.journal.bytes" = "67108864",
        "Size limit of each log directory's journal, which makes small writes to many partitions durable with one sync. From 32 KiB to 1 GiB, and at most 1/32 of the disk is used; 0 turns it off.";
    VOTERS "controller.quorum.voters" = "",
        "Initial voters of the metadata quorum as ID@HOST:PORT of their peer listeners, separated by commas; a node that is not listed joins as a learner. With process.roles, a controller lists itself, and still joins a running cluster as a learner. Default: this node alone.";
    BOOTSTRAP_SERVERS "controller.quorum.bootstrap.servers" = "",
        "Controllers as HOST:PORT, separated by commas; used if controller.quorum.voters is unset. In a new cluster they are the initial voters.";
    AUTO_JOIN "controller.quorum.auto.join.enable" = "false",
        "A controller that joins an existing cluster makes itself a voter.";
    CLUSTER_ID "cluster.id" = "",
        "Id of a new cluster; the node refuses to start in any other. Default: a random id.";
    ROLES "process.roles" = "broker,controller",
        "broker: holds partitions and serves clients. controller: may vote in the metadata quorum.";
    LISTENERS "listeners" = "127.0.0.1:9092",
        "Addresses to listen on, as NAME://HOST:PORT separated by commas, or one HOST:PORT. An empty host is every interface.";
    ADVERTISED_LISTENERS "advertised.listeners" = "",
        "Address of each listener that clients are told to connect to. Default: listeners.";
    PROTOCOL_MAP "listener.security.protocol.map" = "",
        "Security protocol of each listener that is not named after one, as NAME:PROTOCOL separated by commas.";
    CONTROLLER_LISTENERS "controller.listener.names" = "",
        "Listeners on which a controller accepts other nodes; the first is advertised.";
    INTER_BROKER_LISTENER "inter.broker.listener.name" = "",
        "Client listener on which a broker-only node accepts other nodes. Default: the one named by security.inter.broker.protocol, or the only one.";
    INTER_BROKER_PROTOCOL "security.inter.broker.protocol" = "PLAINTEXT",
        "Selects the listener with this name as the inter-broker listener.";
    PEER_LISTENER "peer.listener" = "127.0.0.1:9192",
        "Where other nodes connect, HOST:PORT. If unset, the controller listener, the inter-broker listener of a broker-only node, or the node's address in controller.quorum.voters replaces the default.";
    ADVERTISED_PEER_LISTENER "advertised.peer.listener" = "",
        "Peer address published to other nodes; default: peer.listener.";
    PEER_SOURCE "peer.source.address" = "",
        "Source address of connections to other nodes; default: chosen by the system.";
    PEER_PRINCIPALS "peer.principals" = "",
        "Principals of the other nodes, separated by semicolons, with * as a wildcard. Default: super.users, or the certificates that known nodes serve. The node's own principal always counts.";
    CONTROLLER_PLAINTEXT "controller.listener.plaintext" = "refuse",
        "For securing a running cluster. use: the controller listener accepts plaintext too, and this node dials in plaintext. accept: it only accepts it. refuse: neither.";
    ADMIN_LISTENER "admin.listener" = "127.0.0.1:9292", "Where the admin HTTP port listens: HOST:PORT, or `https://HOST:PORT` for TLS.";
    ADVERTISED_ADMIN_LISTENER "advertised.admin.listener" = "",
        "Published address of the admin HTTP port; default: admin.listener.";
    ADMIN_ANONYMOUS "admin.anonymous" = "",
        "Whether the admin port serves more than the probes without a login: true, loopback or false. Default: false with an authorizer or if all clients must log in, loopback if only some use SASL, else true.";
    ADMIN_HOST_NAMES "admin.host.names" = "",
        "Further host names under which the admin port answers, such as DNS aliases and service names. Comma-separated.";
    ADMIN_OPEN_METRICS "admin.metrics.anonymous" = "false", "Serve /metrics to every caller, also where the admin port requires a login.";
    ADMIN_PLAINTEXT_LOGIN "admin.plaintext.login" = "false", "Accept passwords and tokens over plain HTTP from beyond loopback.";
    OIDC_ISSUER "admin.oidc.issuer" = "",
        "Issuer URL of the OpenID Connect provider at which people log in to the console. Default: no such login.";
    OIDC_CLIENT_ID "admin.oidc.client.id" = "", "Id of the console's client at that provider.";
    OIDC_CLIENT_SECRET "admin.oidc.client.secret" = "", "Secret of that client. Default: none, for a public client.";
    OIDC_REDIRECT_URLS "admin.oidc.redirect.urls" = "",
        "URLs of the console as browsers reach it, each registered at the provider. Comma-separated.";
    OIDC_SCOPES "admin.oidc.scopes" = "openid,profile,email", "Scopes that a console login asks for. Comma-separated.";
    OIDC_LIFETIME "admin.oidc.login.lifetime.ms" = "3600000", "How long a console login lasts. From 1 second to 24 hours.";
    OIDC_TRUSTSTORE "admin.oidc.ssl.truststore.location" = "",
        "As ssl.truststore.location, for the provider. Default: the system's certificates.";
    "admin.oidc.ssl.truststore.password" = "", "As ssl.truststore.password, for the provider.";
    "admin.oidc.ssl.truststore.type" = "", "As ssl.truststore.type, for the provider.";
    "admin.oidc.proxy.url" = "", "HTTP proxy through which the node reaches the provider, as `http://HOST:PORT`.";
    "admin.oidc.proxy.username" = "", "User name at that proxy.";
    "admin.oidc.proxy.password" = "", "Password at that proxy.";
    GROUPS_CLAIM "sasl.oauthbearer.groups.claim.name" = "",
        "Claim of a token that lists the user's groups: a name, a path such as realm_access.roles, or a JSON Pointer. For all listeners and the console. Default: no groups.";
    PRINCIPAL_PREFIX "sasl.oauthbearer.principal.prefix" = "",
        "Put before the user name of every token, to keep it apart from other users. For all listeners and the console. Default: oidc: for the console, and none for listeners.";
    EXPECTED_TYPE "sasl.oauthbearer.expected.type" = "",
        "The typ header that an access token must have, such as at+jwt. Default: any.";
    ALLOW_UNAUTHENTICATED "allow.unauthenticated.listeners" = "false",
        "Allow listeners beyond loopback that do not authenticate their clients.";
    ALLOW_UNENFORCED_ACLS "allow.unenforced.acls" = "false",
        "Let a node without authorizer.class.name serve a cluster that has ACLs. Every client of that node can then do everything.";
    LOGIN_CONFIG "java.security.auth.login.config" = "",
        "JAAS file with a KafkaServer section. Default: the -D option of this name in KAFKA_OPTS.";
    LOGIN_TIMEOUT "sasl.server.login.timeout.ms" = "30000",
        "A connection to a SASL listener is closed if its login takes longer.";
    AUDIT "audit.enable" = "",
        "Record logins, denials and admin changes. Default: true with an authorizer, SASL, client certificates or audit.log.file.";
    AUDIT_FILE "audit.log.file" = "", "File for audit events; default: the log.";
    AUDIT_FILE_SIZE "audit.log.max.bytes" = "104857600", "Size at which audit.log.file is rotated; 0 disables rotation.";
    AUDIT_FILES "audit.log.max.files" = "10", "Number of rotated audit files to keep.";
    LOG_FORMAT "logging.format" = "text", "Format of the node's own log on standard error: text or json.";
    METRICS_SERIES "metrics.max.series" = "1000",
        "Maximum number of topics, of principals, and of pairs of group and topic, that get their own series in this broker's metrics.";
    USAGE_INTERVAL "usage.sample.interval.ms" = "60000",
        "How often a broker samples the lag of its groups and the growth of its disks, and stores new uses of topics.";
    LAG_IGNORE "group.lag.ignore" = "console-consumer-.*",
        "Regular expression for the groups that raise no condition when they are about to lose records, or have lost some.";
    CLIENT_SERIES "metrics.max.client.series" = "10000",
        "Maximum number of series that this broker keeps of the metrics that clients push.";
    RACK "broker.rack" = "", "Rack of this node: replicas of a partition are spread over racks.";
    REPLICA_SELECTOR "replica.selector.class" = "",
        "org.apache.kafka.common.replica.RackAwareReplicaSelector: consumers that name a rack (client.rack) read from a replica there. Default: from the leader.";
    AUTO_CREATE "auto.create.topics.enable" = "false",
        "Create a topic when a client asks for the metadata of one that does not exist.";
    DELETE_TOPICS "delete.topic.enable" = "true", "Allow clients to delete topics.";
    INITIAL_USERS "sasl.scram.initial.users" = "",
        "SCRAM users to create once, separated by commas: `SCRAM-SHA-512=[name=admin,password=secret]`.";
    REGISTRY_LISTENERS "schema.registry.listeners" = "",
        "Address of the built-in schema registry: `http://HOST:PORT`, or `https://` if admin.listener has it. Empty turns it off.";
    REGISTRY_LEVEL "schema.compatibility.level" = "BACKWARD",
        "Compatibility level of the built-in schema registry, until one is set through its API.";
    REGISTRY_BYTES "schema.registry.max.bytes" = "",
        "Memory for the schemas of the built-in registry, above which it refuses new ones. Default: node.memory.bytes / 16.";
    REGISTRY_TAKEOVER "schema.registry.takeover.enable" = "true",
        "If false, another registry may use the topic `_schemas` first, and the built-in one is then read-only.";
    REGISTRY_URL "schema.registry.url" = "",
        "Schema registry that the HTTP API and the console decode records with: `http[s]://HOST[:PORT][/PATH]`, or several separated by commas.";
    REGISTRY_USER "schema.registry.basic.auth.user.info" = "",
        "Login at the schema registry, as USER:PASSWORD.";
    REGISTRY_TOKEN "schema.registry.bearer.auth.token" = "",
        "Bearer token for the schema registry.";
    "schema.registry.timeout.ms" = "5000",
        "Time limit for downloading one schema with its references, at most 60000.";
    "schema.registry.proxy.url" = "",
        "HTTP proxy for the schema registry, as `http://HOST[:PORT]`.";
    "schema.registry.proxy.username" = "",
        "User name at that proxy.";
    "schema.registry.proxy.password" = "",
        "Password at that proxy.";
    "schema.registry.ssl.truststore.location" = "",
        "As ssl.truststore.location, for the schema registry.";
    "schema.registry.ssl.truststore.password" = "",
        "As ssl.truststore.password, for the schema registry.";
    "schema.registry.ssl.truststore.type" = "",
        "As ssl.truststore.type, for the schema registry.";
    "schema.registry.ssl.truststore.certificates" = "",
        "As ssl.truststore.certificates, for the schema registry.";
    "schema.registry.ssl.keystore.location" = "",
        "As ssl.keystore.location, for the schema registry.";
    "schema.registry.ssl.keystore.password" = "",
        "As ssl.keystore.password, for the schema registry.";
    "schema.registry.ssl.keystore.type" = "",
        "As ssl.keystore.type, for the schema registry.";
    "schema.registry.ssl.keystore.key" = "",
        "As ssl.keystore.key, for the schema registry.";
    "schema.registry.ssl.keystore.certificate.chain" = "",
        "As ssl.keystore.certificate.chain, for the schema registry.";
    "schema.registry.ssl.key.password" = "",
        "As ssl.key.password, for the schema registry.";
    "schema.registry.ssl.enabled.protocols" = "",
        "As ssl.enabled.protocols, for the schema registry.";
    "schema.registry.ssl.cipher.suites" = "",
        "As ssl.cipher.suites, for the schema registry.";
    "schema.registry.ssl.endpoint.identification.algorithm" = "https",
        "As ssl.endpoint.identification.algorithm, for the schema registry.";
    TIER_URL "remote.storage.url" = "",
        "Bucket of tiered storage: `s3://BUCKET[/PREFIX]`, `gs://`, `az://`, or `file:///PATH` of a directory that all brokers share.";
    TIER_SWITCH "remote.log.storage.system.enable" = "",
        "true takes the bucket from the rsm.config settings if remote.storage.url is unset. Default: true with remote.storage.url.";
    TIER_CACHE "remote.log.cache.bytes" = "",
        "Memory for records that are read from the bucket. Default: node.memory.bytes / 8, at most 268435456.";
    TIER_DELETE_DELAY "remote.log.delete.delay.ms" = "300000",
        "How long an object stays in the bucket, at least, after it is no longer needed.";
    TIER_INTERVAL "remote.log.manager.task.interval.ms" = "1000",
        "Interval between checks of a tiered replica for uploads, eviction and retention.";
    BACKUP_INTERVAL "remote.backup.interval.ms" = "0",
        "Interval between backups of the cluster to the bucket of tiered storage. 0 takes none.";
    BACKUP_KEEP "remote.backup.keep" = "3",
        "How many of those backups are kept, with the objects that they refer to.";
    SKIP_TIERED "follower.fetch.last.tiered.offset.enable" = "true",
        "A new replica of a partition that this broker leads copies only the records that are not in the bucket.";
    "remote.storage.credentials" = "",
        "Where the bucket's keys come from: static, environment or instance. Default: static if keys are set.";
    "remote.storage.endpoint" = "",
        "Address of the store, as `http[s]://HOST[:PORT][/PATH]`. Default: that of the cloud.";
    "remote.storage.region" = "",
        "Region of an S3 bucket.";
    "remote.storage.retries" = "",
        "Retries of one request to the bucket; default: 2. A step that fails is repeated later.";
    "remote.storage.credentials.file" = "",
        "Properties file with the bucket's keys or token. It is read again when it changes.";
    "remote.storage.timeout.ms" = "",
        "A request to the bucket fails after this long without progress; default: 30000.";
    "remote.storage.addressing.style" = "",
        "Where the name of an S3 bucket goes in URLs: path (default), or virtual for the host name.";
    "remote.storage.checksum" = "",
        "Checksum header of uploads to S3: sha256 (default), which Object Lock needs, or none.";
    "remote.storage.delete.mode" = "",
        "How objects in S3 are deleted: batch (default), or single for a store without DeleteObjects.";
    "remote.storage.encryption.type" = "",
        "Server-side encryption that uploads to S3 ask for: AES256, aws:kms or aws:kms:dsse. Default: the bucket's.";
    "remote.storage.encryption.kms.key.id" = "",
        "Id or ARN of the KMS key for remote.storage.encryption.type.";
    "remote.storage.proxy.url" = "",
        "HTTP proxy for the bucket, as `http://HOST[:PORT]`.";
    "remote.storage.proxy.username" = "",
        "User name at that proxy.";
    "remote.storage.proxy.password" = "",
        "Password at that proxy.";
    "remote.storage.ssl.truststore.location" = "",
        "As ssl.truststore.location, for the bucket.";
    "remote.storage.ssl.truststore.password" = "",
        "As ssl.truststore.password, for the bucket.";
    "remote.storage.ssl.truststore.type" = "",
        "As ssl.truststore.type, for the bucket.";
    "remote.storage.ssl.truststore.certificates" = "",
        "As ssl.truststore.certificates, for the bucket.";
    "remote.storage.ssl.keystore.location" = "",
        "As ssl.keystore.location, for the bucket.";
    "remote.storage.ssl.keystore.password" = "",
        "As ssl.keystore.password, for the bucket.";
    "remote.storage.ssl.keystore.type" = "",
        "As ssl.keystore.type, for the bucket.";
    "remote.storage.ssl.keystore.key" = "",
        "As ssl.keystore.key, for the bucket.";
    "remote.storage.ssl.keystore.certificate.chain" = "",
        "As ssl.keystore.certificate.chain, for the bucket.";
    "remote.storage.ssl.key.password" = "",
        "As ssl.key.password, for the bucket.";
    "remote.storage.ssl.enabled.protocols" = "",
        "As ssl.enabled.protocols, for the bucket.";
    "remote.storage.ssl.cipher.suites" = "",
        "As ssl.cipher.suites, for the bucket.";
    "remote.storage.ssl.endpoint.identification.algorithm" = "",
        "As ssl.endpoint.identification.algorithm, for the bucket.";
    "rsm.config.storage.aws.access.key.id" = "",
        "Id of the static key for S3.";
    "rsm.config.storage.aws.secret.access.key" = "",
        "Secret of the static key for S3.";
    "rsm.config.storage.aws.session.token" = "",
        "Session token of a temporary key for S3.";
    "rsm.config.storage.gcs.credentials.path" = "",
        "File with the key of a GCS service account.";
    "rsm.config.storage.gcs.credentials.json" = "",
        "Key of a GCS service account.";
    "rsm.config.storage.azure.account.name" = "",
        "Azure storage account.";
    "rsm.config.storage.azure.account.key" = "",
        "Key of the Azure storage account.";
    "rsm.config.storage.azure.sas.token" = "",
        "SAS token for the Azure container.";
    "rsm.config.storage.s3.bucket.name" = "",
        "Bucket in the default of remote.storage.url.";
    "rsm.config.storage.gcs.bucket.name" = "",
        "Bucket in the default of remote.storage.url.";
    "rsm.config.storage.azure.container.name" = "",
        "Container in the default of remote.storage.url.";
    "rsm.config.key.prefix" = "",
        "Prefix in the default of remote.storage.url.";
    "rsm.config.storage.s3.region" = "",
        "As remote.storage.region.";
    "rsm.config.storage.s3.endpoint.url" = "",
        "As remote.storage.endpoint.";
    "rsm.config.storage.gcs.endpoint.url" = "",
        "As remote.storage.endpoint.";
    "rsm.config.storage.azure.endpoint.url" = "",
        "As remote.storage.endpoint.";
    NUM_PARTITIONS "num.partitions" = "1", "Default number of partitions of a new topic.";
    REPLICATION_FACTOR "default.replication.factor" = "0",
        "Default replication factor of a new topic; 0 means 3, or the number of brokers if that is lower.";
    DURABILITY "log.durability" = "fsync",
        "When a record counts as written: fsync (on disk, in grouped flushes) or page-cache (in the kernel, as in Kafka).";
    PROFILE "network.profile" = "lan",
        "lan: timeouts for nodes in one data centre; wan: heartbeats, sessions, elections and lag have defaults that are three to six times as long. The same on all nodes.";
    HEARTBEAT_INTERVAL "broker.heartbeat.interval.ms" = "100",
        "Interval between a broker's heartbeats to the active controller. A broker-only node uses at most 250 (wan: 1000), because it does not know the controllers' session timeout.";
    SESSION_TIMEOUT "broker.session.timeout.ms" = "700",
        "The controller fences a broker after this long without a heartbeat. A default shorter than two heartbeat intervals becomes 4.5 intervals.";
    RETENTION_CHECK "log.retention.check.interval.ms" = "300000",
        "Interval between checks for segments that retention can delete.";
    CLEANER "log.cleaner.enable" = "true", "Compact topics whose cleanup.policy includes compact.";
    CLEANER_MEMORY "log.cleaner.dedupe.buffer.size" = "134217728",
        "Total memory for compaction, in bytes; kept between 16 MiB and 4 GiB.";
    CLEANER_RATE "log.cleaner.io.max.bytes.per.second" = "9223372036854775807",
        "Maximum I/O rate of compaction, in bytes per second.";
    OFFSETS_PARTITIONS "offsets.topic.num.partitions" = "50",
        "Number of partitions of __consumer_offsets, which is created on first use.";
    OFFSETS_FACTOR "offsets.topic.replication.factor" = "3",
        "Replication factor of __consumer_offsets, reached once there are enough brokers.";
    OFFSETS_SEGMENT "offsets.topic.segment.bytes" = "104857600",
        "Segment size with which __consumer_offsets is created.";
    TRANSACTIONS_PARTITIONS "transaction.state.log.num.partitions" = "50",
        "Number of partitions of __transaction_state, which is created on first use.";
    TRANSACTIONS_FACTOR "transaction.state.log.replication.factor" = "3",
        "Replication factor of __transaction_state, reached once there are enough brokers.";
    TRANSACTIONS_SEGMENT "transaction.state.log.segment.bytes" = "104857600",
        "Segment size with which __transaction_state is created.";
    TRANSACTION_TIMEOUT "transaction.max.timeout.ms" = "900000",
        "Maximum transaction timeout that a producer may request.";
    PRODUCER_EXPIRATION "producer.id.expiration.ms" = "86400000",
        "An idle producer id expires after this long; a later retry is not deduplicated.";
    TRANSACTION_VERIFICATION "transaction.partition.verification.enable" = "true",
        "Verify the first write of a transaction with its coordinator. Only true is supported.";
    TRANSACTIONAL_ID_EXPIRATION "transactional.id.expiration.ms" = "604800000",
        "An unused transactional id expires after this long.";
    OFFSETS_RETENTION "offsets.retention.minutes" = "10080",
        "How long the committed offsets of an empty group are kept.";
    OFFSETS_RETENTION_CHECK "offsets.retention.check.interval.ms" = "600000",
        "Interval between checks for expired offsets.";
    COMMIT_TIMEOUT "offsets.commit.timeout.ms" = "5000",
        "How long an offset commit, or any other write of the group coordinator, waits for replication.";
    OFFSET_METADATA "offset.metadata.max.bytes" = "4096", "Maximum size of the metadata of a committed offset.";
    SESSION_MIN "group.min.session.timeout.ms" = "6000",
        "Minimum session timeout that a member of a classic group may request.";
    SESSION_MAX "group.max.session.timeout.ms" = "1800000",
        "Maximum session timeout that a member of a classic group may request.";
    CONSUMER_SESSION "group.consumer.session.timeout.ms" = "45000",
        "Session timeout of members that use the consumer protocol.";
    CONSUMER_HEARTBEAT "group.consumer.heartbeat.interval.ms" = "5000",
        "Heartbeat interval of members that use the consumer protocol.";
    CONSUMER_SIZE "group.consumer.max.size" = "2147483647",
        "Maximum number of members of a group that uses the consumer protocol.";
    CONSUMER_ASSIGNORS "group.consumer.assignors" = "uniform,range",
        "Server-side assignors; the first is the default.";
    CONSUMER_MIGRATION "group.consumer.migration.policy" = "bidirectional",
        "Whether groups with members change from the classic to the consumer protocol (upgrade), back (downgrade), both, or not (disabled).";
    REBALANCE_DELAY "group.initial.rebalance.delay.ms" = "3000",
        "How long the first rebalance of an empty group waits for more members.";
    GROUP_SIZE "group.max.size" = "2147483647", "Maximum number of members of a classic group.";
    RAFT_HEARTBEAT "controller.quorum.heartbeat.ms" = "50", "Interval between Raft heartbeats.";
    ELECTION_TIMEOUT "controller.quorum.election.timeout.ms" = "150",
        "Lowest election timeout of the metadata quorum; the highest is twice as long.";
    REBALANCE "auto.leader.rebalance.enable" = "true", "Move leadership back to preferred replicas automatically.";
    IMBALANCE_INTERVAL "leader.imbalance.check.interval.seconds" = "30",
        "Interval between preferred leader checks. A broker must have been up for two intervals.";
    REPLICA_LAG_TIME "replica.lag.time.max.ms" = "10000",
        "A replica that has not caught up for this long leaves the ISR. One that is behind and does not respond leaves it sooner.";
    REQUEST_SIZE "socket.request.max.bytes" = "104857600", "Maximum size of a client request.";
    REQUESTS_SIZE "queued.max.request.bytes" = "268435456",
        "Total memory for client requests larger than 16 KiB; kept between 1 MiB and 4 GiB. -1 selects the default.";
    REQUESTS_MEMORY "requests.memory.bytes" = "",
        "Total memory for waiting fetches, fetch sessions, decoded requests and unsent replies. Default: node.memory.bytes / 2.";
    MEMORY "node.memory.bytes" = "",
        "Memory from which default limits are derived. Below 2 GiB it also lowers the defaults of request, fetch, connection and cleaner budgets. Default: the lowest of RAM, cgroup limit and rlimits.";
    DATA_THREADS "num.io.threads" = "",
        "Threads that serve clients and replication, file I/O included. Default: the CPU limit rounded up, at least 2.";
    REPLICA_STREAMS "num.replica.fetchers" = "",
        "Connections over which this broker replicates from each other broker; values above 8 count as 8. Default: half of the CPU limit, from 1 to 4.";
    MAX_PARTITIONS "max.partitions" = "",
        "Maximum number of partitions in the cluster, without internal topics; the lowest value of any broker applies. Default: node.memory.bytes / 16384, at most 1000000.";
    MAX_GROUPS "max.broker.groups" = "",
        "Maximum number of groups that this broker coordinates. Default: node.memory.bytes / 32768.";
    MAX_OFFSETS "max.broker.group.offsets" = "",
        "Maximum number of committed offsets of the groups that this broker coordinates. Default: node.memory.bytes / 4096.";
    MAX_PRODUCER_IDS "max.broker.producer.ids" = "",
        "Maximum number of producer ids on this broker, counted once per replica that they wrote to. Default: node.memory.bytes / 2048.";
    MAX_TRANSACTIONAL_IDS "max.broker.transactional.ids" = "",
        "Maximum number of transactional ids that this broker coordinates. Default: node.memory.bytes / 8192.";
    MAX_MEMBER_BYTES "max.broker.member.bytes" = "",
        "Maximum memory for group members on this broker: subscriptions, assignments, topologies and share sessions. Default: node.memory.bytes / 3.";
    MAX_TRANSACTION_PARTITIONS "max.broker.transaction.partitions" = "",
        "Maximum number of partitions in the open transactions that this broker coordinates. Default: node.memory.bytes / 1024.";
    CONNECTIONS "max.connections" = "10000",
        "Maximum number of client connections. The open file limit may lower it.";
    CONNECTIONS_IDLE "connections.max.idle.ms" = "600000",
        "Idle connections of Kafka clients are closed after this long. -1 selects the maximum, 24 days.";
    QUOTA_WINDOW_SIZE "quota.window.size.seconds" = "1",
        "A client may use this many seconds of its byte, request or connection quota in one burst.";
    QUOTA_WINDOWS "quota.window.num" = "11",
        "Longest throttle time of a byte quota, in units of quota.window.size.seconds.";
    MUTATION_WINDOW_SIZE "controller.quota.window.size.seconds" = "1",
        "Length of one window of controller_mutation_rate.";
    MUTATION_WINDOWS "controller.quota.window.num" = "11",
        "A client may use this many windows of its controller_mutation_rate in one burst.";
    FETCH_BYTES "fetch.max.bytes" = "57671680", "Maximum size of the records in one fetch response.";
    PARTITIONS_PER_RESPONSE "max.request.partition.size.limit" = "2000",
        "Maximum number of partitions in one DescribeTopicPartitions response.";
    FETCH_SESSIONS "max.incremental.fetch.session.cache.slots" = "1000",
        "Maximum number of incremental fetch sessions.";
    CONTROLLED_SHUTDOWN "controlled.shutdown.enable" = "true",
        "A stopping broker waits until its partitions have other leaders.";
    CONTROLLED_SHUTDOWN_TIMEOUT "controlled.shutdown.timeout.ms" = "10000",
        "How long a stopping broker waits for its leaderships to move.";
}
