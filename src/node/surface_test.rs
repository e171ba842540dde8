//! Tests that the randomized workload's generator covers every HTTP route and Kafka API that changes something, or that
//! a reason is given why it does not.
//!
//! A new route or API fails this test until it has a row in `TABLE`. "Drawn" means that the generator draws the
//! operation behind it; a test driver reaches that operation by one of its routes or APIs. Calls of Kontiki's native
//! protocol have no rows: those of cluster links (`ChangeLink`, `AwaitSync`, `AskSource`) are sent by the link's
//! routes. No run blocks writes at a link's source, because that needs an authorizer. The schema registry's API, which
//! `kontiki schema` and `kontiki apply` send as `CallRegistry`, has a test of its own.

use std::collections::BTreeSet;

use kontiki_schemas::registry::{Call, Permission, Request};

use crate::protocol::kafka::Api;
use kontiki_verify::model::{Capabilities, Model, OpKind as O, Registrar, Setup, Shape};

#[derive(Debug, Clone, Copy)]
enum Standing {
    Drawn(&'static [O]),
    /// `kontiki chaos --workload mixed --link` exercises the route between the generator's steps.
    OfLink,
    Excused(&'static str),
}

use Standing::{Drawn, Excused, OfLink};

const WRITES: &[O] =
    &[O::Write, O::Tombstone, O::OldWrite, O::BulkWrite, O::ShortLivedProducer, O::Transact];
const SECURITY: Standing = Excused("it decides who may ask, not what logs and groups hold");
const OF_ACCESS: Standing =
    Excused("it needs an authorizer; the simulator draws it between the generator's steps");
const GIVES_UP_DATA: Standing =
    Excused("it gives up acknowledged records on purpose, so the model could promise nothing");
const SHARE_STATE: Standing = Excused("Kafka's brokers send it to each other; Kontiki's do not");
const GROUP_TOOL: Standing =
    Excused("not modelled: it removes or replaces a group's offsets; tests/compat covers it");

/// For each HTTP route and Kafka API that changes something: whether the randomized workload exercises it, or why not.
/// A row may list several, separated by commas.
const TABLE: &[(&str, Standing)] = &[
    ("Produce, InitProducerId, POST /v1/topics/{name}/records", Drawn(WRITES)),
    (
        "EndTxn, WriteTxnMarkers, AddPartitionsToTxn, POST /v1/transactions/{transactional_id}/abort",
        Drawn(&[O::Transact]),
    ),
    ("OffsetCommit, POST /v1/groups/{group}/reset-offsets", Drawn(&[O::CommitOffset])),
    ("TxnOffsetCommit, AddOffsetsToTxn", Drawn(&[O::CommitOffsetInTransaction])),
    ("ConsumerGroupHeartbeat", Drawn(&[O::Consume])),
    (
        "ShareGroupHeartbeat, ShareFetch, ShareAcknowledge, PATCH /v1/groups/{group}",
        Drawn(&[O::ShareConsume]),
    ),
    ("DeleteRecords, POST /v1/topics/{name}/trim", Drawn(&[O::Trim])),
    ("AlterConfigs, IncrementalAlterConfigs, PATCH /v1/topics/{name}", Drawn(&[O::AlterTopic])),
    ("PATCH /v1/brokers", Drawn(&[O::AlterDefaultRetention, O::AlterSyncReplicas])),
    ("PATCH /v1/brokers/{id}, PATCH /v1/operations/{id}", Drawn(&[O::Unthrottle])),
    ("CreateTopics, POST /v1/topics", Drawn(&[O::CreateTopic])),
    ("CreatePartitions, POST /v1/topics/{name}/partitions", Drawn(&[O::GrowTopic])),
    ("DeleteTopics, DELETE /v1/topics/{name}", Drawn(&[O::DeleteTopic])),
    ("POST /v1/deleted-topics/{id}/undelete", Drawn(&[O::UndeleteTopic])),
    ("DELETE /v1/deleted-topics/{id}", Drawn(&[O::PurgeTopic])),
    ("AlterPartitionReassignments, PUT /v1/reassignments/{name}/{partition}", Drawn(&[O::Move])),
    ("POST /v1/reassignments, POST /v1/reassignments/plan", Drawn(&[O::Move])),
    ("PUT /v1/topics/{name}/replication-factor", Drawn(&[O::SetFactor])),
    ("POST /v1/cluster/balance", Drawn(&[O::Balance])),
    ("UnregisterBroker, POST /v1/brokers/{id}/decommission", Drawn(&[O::Decommission])),
    (
        "DELETE /v1/operations/{id}, DELETE /v1/reassignments/{name}/{partition}",
        Drawn(&[O::Cancel]),
    ),
    ("POST /v1/brokers/{id}/drain, DELETE /v1/brokers/{id}/drain", Drawn(&[O::Drain])),
    ("ElectLeaders, POST /v1/elections/preferred", Drawn(&[O::ElectPreferred])),
    ("AddRaftVoter, RemoveRaftVoter, POST /v1/quorum/transfer", Drawn(&[O::ChangeVoters])),
    ("PUT /v1/quorum/voters/{id}, DELETE /v1/quorum/voters/{id}", Drawn(&[O::ChangeVoters])),
    (
        "AlterReplicaLogDirs, POST /v1/brokers/{id}/log-dirs/moves",
        Drawn(&[O::MoveLogs, O::RetireLogDir]),
    ),
    ("POST /v1/links, PATCH /v1/links/{name}, POST /v1/links/{name}/resync", OfLink),
    ("POST /v1/links/{name}/pause, POST /v1/links/{name}/resume", OfLink),
    ("POST /v1/links/{name}/promote, POST /v1/links/{name}/failover", OfLink),
    ("POST /v1/links/{name}/rollback, DELETE /v1/links/{name}", OfLink),
    ("POST /v1/links/{name}/tasks", Excused("the routes of its steps run the same tasks")),
    (
        "POST /v1/links/{name}/unfence",
        Excused("it needs an authorizer; the cluster test `link::staged_model` draws it"),
    ),
    (
        "POST /v1/links/{name}/resync-group",
        Excused("it changes only offsets that clients have committed on a mirror"),
    ),
    (
        "JoinGroup, SyncGroup, Heartbeat, LeaveGroup",
        Excused("only `kontiki chaos` has classic members; it runs them between the drawn steps"),
    ),
    (
        "StreamsGroupHeartbeat, StreamsGroupTopologyDescriptionUpdate",
        Excused("it assigns tasks; the offsets and topics of such a group use APIs that are drawn"),
    ),
    ("DeleteGroups, OffsetDelete, DELETE /v1/groups/{group}", GROUP_TOOL),
    ("AlterShareGroupOffsets, DeleteShareGroupOffsets", GROUP_TOOL),
    ("InitializeShareGroupState, WriteShareGroupState, DeleteShareGroupState", SHARE_STATE),
    (
        "DELETE /v1/brokers/{id}/log-dirs/moves",
        Excused("the drawn logs are copied before a cancel could arrive"),
    ),
    ("PUT /v1/cluster/balancer", Excused("it starts the balances that are drawn, on a timer")),
    ("POST /v1/elections/unclean", GIVES_UP_DATA),
    ("UnregisterController", Excused("it removes a node that holds no logs and no longer votes")),
    (
        "UpdateFeatures, POST /v1/cluster/upgrade",
        Excused("it needs an older release; `make upgrade-test` runs it under load"),
    ),
    (
        "PATCH /v1/loggers, PushTelemetry, DELETE /v1/losses",
        Excused("it changes only what a node reports"),
    ),
    ("AlterClientQuotas, PATCH /v1/quotas, DELETE /v1/quotas", Excused("it only delays clients")),
    (
        "POST /v1/protections, DELETE /v1/protections",
        Excused("it only refuses requests that are drawn"),
    ),
    (
        "POST /v1/limits, DELETE /v1/limits",
        Excused("`Limiter` draws it between the generator's steps"),
    ),
    ("POST /v1/roles, DELETE /v1/roles/{role}", OF_ACCESS),
    ("POST /v1/roles/{role}/members, DELETE /v1/roles/{role}/members", OF_ACCESS),
    ("POST /v1/logins, DELETE /v1/logins/current, DELETE /v1/users/{user}/logins", OF_ACCESS),
    ("POST /v1/logins/begin", Excused("it returns the provider's URL, and stores nothing")),
    ("CreateAcls, DeleteAcls, POST /v1/acls, DELETE /v1/acls", SECURITY),
    (
        "AlterUserScramCredentials, POST /v1/users, PATCH /v1/users/{user}, DELETE /v1/users/{user}",
        SECURITY,
    ),
    ("CreateDelegationToken, RenewDelegationToken, ExpireDelegationToken", SECURITY),
];

/// Returns true if the Kafka API is read-only, judging by its name.
fn only_reads(api: &str) -> bool {
    ["Describe", "List", "Read", "Get", "Sasl"].iter().any(|verb| api.starts_with(verb))
        || api.ends_with("Describe")
        || [
            "Fetch",
            "OffsetFetch",
            "Metadata",
            "FindCoordinator",
            "ApiVersions",
            "OffsetForLeaderEpoch",
        ]
        .contains(&api)
}

#[test]
fn every_changing_route_and_api_is_drawn_or_excused() {
    let routes = crate::admin::routes().filter(|route| !route.starts_with("GET "));
    let apis = Api::ALL.iter().map(|api| api.name()).filter(|api| !only_reads(api));
    let served: BTreeSet<String> = routes.chain(apis.map(str::to_owned)).collect();
    let listed: BTreeSet<String> =
        TABLE.iter().flat_map(|(names, _)| names.split(", ")).map(str::to_owned).collect();
    let unknown: Vec<_> = served.difference(&listed).collect();
    assert!(unknown.is_empty(), "teach the generator {unknown:?}, or excuse them in this table");
    let gone: Vec<_> = listed.difference(&served).collect();
    assert!(gone.is_empty(), "{gone:?} are no longer served");
}

#[test]
fn every_operation_has_a_route_and_every_excuse_a_reason() {
    // Commands that are made of reads and of the requests in the table.
    let mut drawn = BTreeSet::from([O::Backup, O::RestoreIntoFresh, O::RestoreIntoUsed]);
    for (names, standing) in TABLE {
        match standing {
            Drawn(kinds) => drawn.extend(*kinds),
            OfLink => {}
            Excused(reason) => assert!(reason.len() > 20, "{names}"),
        }
    }
    assert_eq!(drawn, O::ALL.iter().copied().collect());
}

#[test]
fn every_change_of_the_registry_is_drawn_or_excused() {
    // They only decide which registrations are refused, as the topic configs of validation do for records.
    let mut known = BTreeSet::from(["AlterSchemaConfig", "AlterSchemaMode"]);
    let event = |call: Call| match Request::route(call).ok()?.permission() {
        Permission::Write(event) | Permission::Alter(event) => Some(event),
        Permission::Describe => None,
    };
    let shapes = vec![Shape { brokers: 3, dedicated_controllers: 0 }];
    let capabilities = Capabilities { ops: Vec::new(), faults: Vec::new(), shapes };
    let (mut model, mut registrar) =
        (Model::new(&Setup::draw(0, &capabilities)), Registrar::new(0));
    model.end_schema_step(&Registrar::new_subject(&model), Ok(r#"{"id":1,"version":1}"#));
    known.extend((0..500).filter_map(|_| event(registrar.draw(&model)?.call)));

    let mut served = BTreeSet::new();
    for root in ["subjects", "schemas", "config", "mode", "compatibility/subjects"] {
        for rest in ["", "/a", "/a/versions", "/a/versions/1"] {
            let call = |method| Call::new(method, format!("/{root}{rest}"), "");
            served
                .extend(["POST", "PUT", "PATCH", "DELETE"].map(call).into_iter().filter_map(event));
        }
    }
    assert_eq!(served, known);
}
