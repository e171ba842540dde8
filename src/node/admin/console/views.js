// The fields of the HTTP API's responses that the console reads. /v1/openapi.json has them all.

/**
 * @typedef {{principal: string, node_id: number, version: string, may_describe_cluster: boolean, may_alter_cluster: boolean, groups?: string[], roles?: {name: string, through: string[]}[]}} Identity
 * @typedef {{cluster_id: string, node_id: number, controller_id: number | null, stale: boolean, brokers: {registered: number, active: number}, topics: number, internal_topics: number, partitions: number, leaderless_partitions: number, under_replicated_partitions: number, under_min_isr_partitions: number}} Cluster
 * @typedef {{code: string, severity: "error" | "warning", nodes: number[], topics: string[], message: string, remedy: string}} Condition
 * @typedef {{healthy: boolean, conditions: Condition[], remark: string | null}} Health
 * @typedef {{log_bytes: number | null, free_bytes: number | null, total_bytes: number | null, unknown: string | null, growth: DiskGrowth | null}} DiskUse
 * @typedef {{path: string, bytes_per_second: number, full_in_ms: number | null, topics: {name: string, bytes_per_second: number}[]}} DiskGrowth
 * @typedef {{node_id: number, status: string, disk?: DiskUse, rack: string | null, client: string, peer: string, admin: string, broker_epoch: number, leaders: number, replicas: number, offline_replicas: number, offline_directories: Record<string, string>}} Broker
 * @typedef {{node_id: number, peer: string, lag: number | null}} QuorumMember
 * @typedef {{node_id: number, leader_id: number | null, term: number, last_log_index: number, applied_index: number, voters: QuorumMember[], learners: QuorumMember[]}} Quorum
 * @typedef {{name: string, value: string | null, display?: string, secret: boolean, source: string, read_only: boolean, documentation: string}} Config
 * @typedef {{path: string, offline: boolean, replicas: number, bytes: number, free_bytes: number | null}} LogDirectory
 * @typedef {{id: number, state: string}} DevNode
 * @typedef {{node_id: number, incarnation: string, clock_ms: number, produced_bytes: number, fetched_bytes: number, produce_latency: {max_us: number | null, requests: number}[]}} BrokerTraffic
 * @typedef {{brokers: BrokerTraffic[], missing: {node_id: number, reason: string}[]}} ClusterTraffic
 */

/**
 * @typedef {{size_bytes: number | null, remote_bytes: number | null, record_count: number | null, overcounts: string[], produced_bytes_per_second: number | null, fetched_bytes_per_second: number | null, unknown: string | null}} TopicContents
 * @typedef {{start_offset: number | null, end_offset: number | null, record_count: number | null, size_bytes: number | null}} PartitionContents
 * @typedef {{name: string, topic_id: string, mirrored_by?: string, protected_by?: {topic?: string, prefix?: string}[], contents?: TopicContents, lag?: TopicLag, partition_count: number, replication_factor: number, max_replication_factor?: number, leaderless_partitions: number, under_replicated_partitions: number}} Topic
 * @typedef {{partition: number, leader: number | null, leader_epoch: number, replicas: number[], isr: number[], elr: number[], contents?: PartitionContents}} Partition
 * @typedef {{node_id: number, is_leader: boolean, in_sync: boolean, may_lead: boolean, away_since_ms: number | null, reasons: string[]}} ReplicaVerdict
 * @typedef {{state: string, summary: string, replicas: ReplicaVerdict[], waits_for: string[], advice: string[], conditions: Condition[]}} Explanation
 * @typedef {{name: string, value?: string, value_base64?: string}} Header
 * @typedef {{format: string, schema_id: number | null, json: string}} Decoded
 * @typedef {{partition: number, offset: number, timestamp_ms: number, key: string | null, key_base64?: string, value: string | null, value_base64?: string, key_decoded?: Decoded, key_error?: string, value_decoded?: Decoded, value_error?: string, headers: Header[]}} StoredRecord
 * @typedef {{scanned_records: number, scanned_bytes: number, scanned_offsets: number, undecoded_records: number, remaining_offsets: number}} ScanProgress
 * @typedef {{records: StoredRecord[], cursor: string, at_end: boolean, progress: ScanProgress, warnings?: string[], unreadable_partition?: number}} RecordPage
 * @typedef {{records: {partition: number | null, offset: number | null, error: string | null}[]}} Produced
 */

/**
 * @typedef {{lost: number, age_ms: number | null, is_age_approximate: boolean, loss_in_ms: number | null, loss_cause: string | null, is_near_loss: boolean}} Backlog
 * @typedef {{lag?: number | null, backlog?: Backlog | null}} Behind
 * @typedef {{groups: number | null, unread: number | null, backlog: Backlog | null}} TopicLag
 * @typedef {Behind & {name: string, state: string, type: string}} GroupSummary
 * @typedef {{id: string, instance: string | null, client: string, host: string, assigned: string[]}} Member
 * @typedef {{topic: string, partition: number, offset: number | null, end: number | null, lag: number | null, backlog: Backlog | null}} PartitionLag
 * @typedef {GroupSummary & {protocol: string, members: Member[], offsets: PartitionLag[], omitted_offsets: number, not_ready: {detail: string, remedy: string} | null}} Group
 */

/**
 * @typedef {{last_write_ms: number | null, last_read_ms: number | null}} LastUse
 * @typedef {LastUse & {principal: string}} TopicUser
 * @typedef {{observed_since_ms: number | null, users: TopicUser[], has_more_users: boolean, unknown: string | null}} TopicUsers
 * @typedef {{total: number, per_second: number}} Counter
 * @typedef {"bytes_in" | "bytes_out" | "requests" | "errors" | "new_producers" | "new_connections" | "throttled_ms"} ClientCount
 * @typedef {LastUse & {name: string, bytes_in: Counter, bytes_out: Counter}} ClientTopic
 * @typedef {{time_ms: number, request: string, version: number | null, error: string}} ClientError
 * @typedef {Record<ClientCount, Counter> & {principal: string, client_id: string, latest_client_id: string, address: string, listener: string, software: string, software_version: string, brokers: number[], connections: number, last_seen_ms: number, last_error: ClientError | null, acks: number[], oldest_produce_version: number | null, oldest_fetch_version: number | null, groups: string[], transactional_ids: string[], topics: ClientTopic[], has_more_topics: boolean}} Client
 */

/**
 * @typedef {{id: number, kind: string, description: string, state: string, principal: string, started_ms: number, ended_ms: number | null, throttle: number | null, moves_total: number, moves_done: number, moves_skipped: number, moves_active: number, bytes_total: number, bytes_left: number, detail: string | null}} Operation
 * @typedef {{replicas: number, leaders: number, bytes: number}} Load
 * @typedef {{topic: string, partition: number, from: number[], to: number[], bytes: number}} PlannedMove
 * @typedef {{bytes: number, moves: PlannedMove[], brokers: {id: number, rack: string | null, before: Load, after: Load}[], warnings: string[]}} Plan
 * @typedef {{topic: string, partition: number, adding: number[], removing: number[], waits_for: number[], bytes_left: number | null}} Reassignment
 */

/**
 * @typedef {"FAILED" | "PENDING_STOPPED" | "PAUSED" | "ACTIVE" | "ROLLED_BACK" | "STOPPED"} MirrorState
 * @typedef {{topic: string, partition: number, state: MirrorState, start_offset: number | null, end_offset: number | null, cut_over_offset: number | null, lag: number | null, problem: string | null}} Mirror
 * @typedef {{name: string, source: string, source_cluster_id: string, security_protocol: string, state: MirrorState, topics: string[], exclude_topics: string[], exclude_groups: string[], fenced_topics: string[], groups: string[], configs: Record<string, string>, topic_count: number, lag: number | null, lag_ms: number, copied: number, group_count: number, group_offsets_age_ms: number | null, group_offsets_held_by: string | null, problems: string[], warnings: string[], mirrors: Mirror[]}} Link
 * @typedef {{topics: string[], problems: string[], warnings: string[]}} CutOver
 */

/**
 * @typedef {{name: string, principal: string, credentials: {mechanism: string, iterations: number}[]}} User
 * @typedef {{resource_type: string, resource_name: string, pattern_type: string, principal: string, host: string, operation: string, permission: string}} Acl
 * @typedef {{name: string, members: string[], acl_count: number}} Role
 * @typedef {{name: string, added_members: string[], removed_members: string[], added_acls: Acl[], removed_acls: Acl[], warnings?: string[]}} RoleUpdate
 * @typedef {{max_partitions: number | null, min_replication_factor: number | null, max_retention_ms: number | null}} Limits
 * @typedef {{scope: {topic?: string, prefix?: string}, limits: Limits, topic_count: number, partition_count: number}} LimitsInUse
 * @typedef {LimitsInUse & {exceeded: string[]}} ListedLimits
 * @typedef {LimitsInUse & {previous: Limits, warnings?: string[]}} LimitsUpdate
 * @typedef {{entity: Record<string, string | null>, key: string, value: number, display?: string}} Quota
 * @typedef {{index: number, time_ms: number, principal: string, request: string, changes: string[], more_changes: number}} LogEntry
 * @typedef {{entries: LogEntry[], next: number | null}} LogPage
 */

/**
 * @typedef {{node_id: number, url: string | null, problem: string | null}} BrokerBucket
 * @typedef {{topic: string, partition: number, leader: number | null, remote_bytes: number | null, local_bytes: number | null, lag_bytes: number | null, objects: number | null, problem: string | null}} TieredPartition
 * @typedef {{node_id: number, interval_ms: number, generation: number | null, taken_ms: number | null, problem: string | null}} ScheduledBackups
 * @typedef {{brokers: BrokerBucket[], partitions: TieredPartition[], backups: ScheduledBackups | null}} TieredStorage
 */

/**
 * @typedef {{name: string, compatibility: string, mode: string, versions: number[]}} Subject
 * @typedef {{name: string, subject: string, version: number}} SchemaReference
 * @typedef {{version: number, id: number, schema_type: "AVRO" | "PROTOBUF" | "JSON", schema: string, references: SchemaReference[]}} SubjectVersion
 */

export {};
