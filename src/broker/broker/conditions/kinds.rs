//! The kinds of health conditions: problems that the cluster's status reports, besides the partial failures that the
//! controller detects. Each kind has a row in `docs/troubleshooting.md`.
//!
//! Rolling restarts wait until the cluster is `healthy`, so the failure of an external system, such as a
//! bucket, is only a warning.

use std::borrow::Cow;

use serde::{Deserialize, Serialize};

use crate::metadata::demotion::Symptom;

/// The code, severity and remedy of a health condition. All are sent, so that the CLI can show kinds
/// that only a newer node knows.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConditionKind {
    /// The identifier of the kind, such as `no-controller`. Stable across releases.
    pub code: Cow<'static, str>,
    /// True if a condition of this kind makes the cluster unhealthy.
    pub is_error: bool,
    /// True if, during such a condition, stopping an unaffected node may stop writes or the quorum.
    pub blocks_stop: bool,
    pub remedy: Cow<'static, str>,
}

impl ConditionKind {
    pub const fn warning(code: &'static str, remedy: &'static str) -> Self {
        Self {
            code: Cow::Borrowed(code),
            is_error: false,
            blocks_stop: false,
            remedy: Cow::Borrowed(remedy),
        }
    }

    pub const fn error(code: &'static str, remedy: &'static str) -> Self {
        let mut kind = Self::warning(code, remedy);
        kind.is_error = true;
        kind
    }

    pub const fn blocking_error(code: &'static str, remedy: &'static str) -> Self {
        let mut kind = Self::error(code, remedy);
        kind.blocks_stop = true;
        kind
    }

    /// Returns true if both kinds have the same code. The remedy is ignored, because another
    /// release may word it differently.
    pub fn is(&self, other: &Self) -> bool {
        self.code == other.code
    }
}

macro_rules! kinds {
    ($($name:ident = $severity:ident $code:literal, $remedy:expr;)*) => {
        $(pub static $name: ConditionKind = ConditionKind::$severity($code, $remedy);)*
        /// All kinds of cluster health condition, the most severe first.
        pub static ALL: &[&ConditionKind] = &[$(&$name),*];
    };
}

kinds! {
    NO_CONTROLLER = blocking_error "no-controller",
        "start a majority of the voters; `kontiki quorum status` lists them; if they run, check the network between the nodes";
    NO_BROKER = error "no-broker",
        "start a node with the broker role";
    LISTENER_MISMATCH = error "listener-mismatch",
        "give every broker the same listener names, and addresses of its own";
    PARTITION_OFFLINE = blocking_error "partition-offline",
        "`kontiki explain partition TOPIC NUMBER` names the broker to start or wait for";
    BELOW_MIN_ISR = blocking_error "below-min-isr",
        "`kontiki explain partition TOPIC NUMBER` names the replicas to bring back";
    UNDER_REPLICATED = blocking_error "under-replicated",
        "`kontiki explain partition TOPIC NUMBER` names the broker to start or wait for";
    BROKER_FENCED = blocking_error "broker-fenced",
        "start the broker, check its network, or remove it from the cluster";
    VOTER_UNRESPONSIVE = blocking_error "voter-unresponsive",
        "check its process and its route to the active controller";
    VOTER_NOT_READY = blocking_error "voter-not-ready",
        "wait, and stop no other voter; if it lasts, read that node's log and `kontiki quorum status`";
    DISK_FAILED = blocking_error "disk-failed",
        "repair or replace the disk, and restart the broker";
    METADATA_DISK_STALLED = blocking_error "metadata-disk-stalled",
        "check the disk and its mount, or stop the node";
    TRUNCATION_PENDING = blocking_error "truncation-pending",
        "make room for the cut records on that broker; it retries by itself, and lists the replica as damaged until then";
    REPLICA_DAMAGED = blocking_error "replica-damaged",
        "wait for its repair from the leader; `kontiki explain partition TOPIC NUMBER` names the file";
    DISK_FULL = blocking_error "disk-full",
        Symptom::FullDisk.remedy();
    WRITES_FAILING = blocking_error "writes-failing",
        "remove the named cause; another in-sync replica takes over if it can";
    READS_FAILING = blocking_error "reads-failing",
        "remove the named cause; another in-sync replica takes over if it can";
    REPLICA_INCOMPLETE = blocking_error "replica-incomplete",
        "it copies the records again once the ISR can spare it: bring the other replicas back, or lower min.insync.replicas meanwhile; after a trim that failed, repeat the trim";
    PROBE_FAILED = blocking_error "probe-failed",
        "check the firewall, advertised.listeners and the inter-broker credentials";
    COORDINATOR_FAILING = error "coordinator-failing",
        "drain that broker, so that another replica loads the partition, and check its disk";
    LIMIT_REACHED = error "limit-reached",
        "make room under the limit, or raise it";
    CERTIFICATE_EXPIRED = blocking_error "certificate-expired",
        "replace the key store; the node loads it without a restart";
    SCHEMA_VALIDATION_BLOCKED = error "schema-validation-blocked",
        "set schema.registry.listeners, or turn off the topic's confluent.*.schema.validation";
    PROBE_UNANSWERED = warning "probe-unanswered",
        "check the load of both ends, and the network between them";
    NOT_CHECKED = warning "not-checked",
        "remove the named cause and ask again; other conditions may be missing until then";
    BROKER_DRAINED = warning "broker-drained",
        "restart or undrain the broker when its maintenance is over";
    REPLICATION_FACTOR_LOW = warning "replication-factor-low",
        "it gains replicas once their brokers are up and no operation runs; `kontiki topic alter TOPIC --replication-factor N` chooses a factor";
    AUTHORIZER_MISMATCH = warning "authorizer-mismatch",
        "correct the settings files, and restart those nodes";
    METADATA_DISK_FULL = warning "metadata-disk-full",
        "free 16 MiB or more on that disk; the node stops following metadata changes when its preallocated space is used up";
    STORAGE_EXHAUSTED = warning "storage-exhausted",
        "check `df`, `df -i` and the open-file limit; writes that need a new file fail meanwhile";
    DISK_FILLING = warning "disk-filling",
        "`kontiki broker list` shows the time and the topics; shorten their retention, add space, or move replicas";
    DATA_LOST = warning "data-lost",
        "restore what you need from -stray directories or a backup, and repeat lost changes; then run `kontiki cluster confirm-losses`";
    GROUP_LOST_RECORDS = warning "group-lost-records",
        "`kontiki group describe GROUP` shows the partitions until its consumers skip ahead; delete the group if it is abandoned";
    GROUP_BEYOND_END = warning "group-beyond-end",
        "`kontiki group describe GROUP` shows the partition; stop the group, and run `kontiki group reset-offsets`";
    TOO_FEW_VOTERS = warning "too-few-voters",
        "make three nodes voters with `kontiki quorum add`";
    VOTERS_SPLIT = warning "voters-split",
        "repair the network between them before you stop the active controller";
    GROUP_NEAR_LOSS = warning "group-near-loss",
        "`kontiki group describe GROUP` shows the time left; start its consumers, raise the retention, or delete the group";
    EXPIRY_SUSPENDED = warning "expiry-suspended",
        "correct the clocks, and start the stopped nodes; disks fill meanwhile";
    COMPACTION_FAILING = warning "compaction-failing",
        "search the broker's log for \"cannot compact log\", which has the partition and the error";
    LIMIT_NEAR = warning "limit-near",
        "delete what is unused, or raise the limit";
    TOPIC_LIMIT_EXCEEDED = warning "topic-limit-exceeded",
        "`kontiki topic limits` names the topics; change or delete them, or ease the limit with `kontiki topic limit`";
    CLIENTS_REFUSED = warning "clients-refused",
        "find the clients that use the limit up with `kontiki client list`, or raise it";
    CERTIFICATE_EXPIRING = warning "certificate-expiring",
        "replace the key store; the node loads it without a restart";
    TLS_RELOAD_FAILING = warning "tls-reload-failing",
        "repair the files before the node restarts; its log has the error";
    DORMANT_ACLS = warning "acls-dormant",
        "create the role or set sasl.oauthbearer.groups.claim.name to give them an effect, or remove them with `kontiki acl remove --principal`";
    OAUTH_KEYS_FAILING = warning "oauth-keys-failing",
        "check the identity provider and sasl.oauthbearer.jwks.endpoint.url; the node's log has the error";
    OIDC_FAILING = warning "oidc-failing",
        "check the identity provider and admin.oidc.*; existing logins and passwords go on";
    TRANSACTION_HANGING = warning "transaction-hanging",
        "find its id with `kontiki txn list`, and end it with `kontiki txn abort ID`";
    BUCKET_UNUSABLE = warning "bucket-unusable",
        "restore access to the bucket; `kontiki tier describe` shows every broker and partition";
    TIER_FAILING = warning "tier-failing",
        "`kontiki tier describe` shows every error, and `kontiki tier check` finds missing objects";
    EVICTION_BLOCKED = warning "tier-eviction-blocked",
        "`kontiki tier check` names the remedy for a damaged object; the disk fills meanwhile";
    TIER_UNLISTED = warning "tier-records-unlisted",
        "`kontiki tier repair TOPIC` finds the records in the bucket; consumers wait for them meanwhile";
    TIER_UNKNOWN_OBJECTS = warning "tier-objects-unknown",
        "if the topic exists, tier it again and run `kontiki tier repair TOPIC`; otherwise restore it from a scheduled backup, or delete the objects with `kontiki tier purge --topic-id ID`";
    TIER_UPLOAD_HELD = warning "tier-upload-held",
        "let the transaction end, or find it with `kontiki txn list` and abort it";
    BACKUP_FAILING = warning "backup-failing",
        "`kontiki tier describe` gives the error; the backup is repeated by itself";
    BACKUP_INCOMPLETE = warning "backup-incomplete",
        "`kontiki tier describe` gives the cause; the last complete generations are kept meanwhile";
    BACKUP_AHEAD = warning "backup-ahead",
        "`kontiki tier describe` names the topics; restore them, and release the generation with `kontiki backup remove`";
    MIRROR_FAILED = warning "mirror-failed",
        "`kontiki mirror resync TOPIC` copies the topic again; `kontiki link failover NAME --topic TOPIC` keeps its records";
    MIRROR_STALLED = warning "mirror-stalled",
        "`kontiki link describe NAME` shows every error; the link keeps retrying";
    MIRROR_PAUSED = warning "mirror-paused",
        "run `kontiki link resume NAME` before the source's retention deletes what is not copied";
    LINK_SOURCE_DOWN = warning "link-source-down",
        "check the source and the link's credentials; if the source is lost, run `kontiki link failover NAME`";
    LINK_INCOMPLETE = warning "link-incomplete",
        "`kontiki link describe NAME` lists all that is not copied";
    RENAME_PENDING = warning "rename-pending",
        "the broker's log names the error; remove the cause, and the broker retries by itself";
    DELETED_TOPIC_DEGRADED = warning "deleted-topic-degraded",
        "an undelete may not work until the cause is removed; `kontiki topic purge --id ID` gives the topic up";
    DELETED_TOPICS_PURGED = warning "deleted-topics-purged",
        "these topics cannot be undeleted; `kontiki metadata log` names them; add room to keep others for their whole window";
    SPACE_NOT_FREED = warning "space-not-freed",
        "snapshots of the file system may hold the removed files, or another program fills the disk; remove snapshots or add room; no more deleted topics are purged early while the disk takes writes";
    SCHEMAS_NOT_LOADED = error "schemas-not-loaded",
        "remove the cause; `kontiki explain partition _schemas 0` shows the state of the registry's topic";
    SCHEMAS_UNAVAILABLE = warning "schemas-unavailable",
        "remove the cause; `kontiki explain partition _schemas 0` shows the state of the registry's topic";
    SCHEMAS_TOPIC_UNSAFE = warning "schemas-topic-unsafe",
        "_schemas needs one partition and cleanup.policy=compact";
    SCHEMAS_FULL = warning "schemas-full",
        "delete unused subjects permanently, or raise schema.registry.max.bytes";
    SCHEMAS_IMPORT_OPEN = warning "schemas-import-open",
        "if no import is running, run the same `kontiki schema import` again";
    SCHEMAS_SKIPPED = warning "schemas-skipped",
        "`kontiki consume _schemas` shows the records; register again the schemas that you need";
    SCHEMA_ID_CONFLICT = warning "schema-id-conflict",
        "permanently delete the version that no records use";
    SCHEMA_REGISTRY_DOWN = warning "schema-registry-down",
        "check the registry, and the node's schema.registry.* settings";
}
