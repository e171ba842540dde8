//! Every Kafka API in every version as anonymous, denied and allowed users, compared with Apache Kafka 4.4's answers.
//!
//! With `KONTIKI_RECORD_AUTHORIZATION=FILE`, the requests go to a new broker that runs with
//! `tests/data/authorization/server.properties`, and its answers are written to the file.

use std::collections::BTreeMap;

use super::kafka::{ask, permissions};
use super::site::{ANONYMOUS, DENIED, Site, acls_for, allow, any_acl, deny, fetch};
use super::*;
use crate::protocol::kafka::{AclCreation, Api, DescribeAclsRequest, FetchRequest};
use crate::service::AclOperation::*;

const OF_KAFKA: &str =
    concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/data/authorization/kafka-4.4.txt");

/// The recorded answers, keyed by request and then by caller.
type Answers = BTreeMap<String, BTreeMap<String, String>>;

#[tokio::test]
async fn every_api_answers_anonymous_denied_and_allowed_users_as_kafka_does() {
    let mut fixture = Fixture::secured().await;
    let recording = std::env::var_os("KONTIKI_RECORD_AUTHORIZATION");
    if recording.is_some() {
        fixture.site = Some(Site::external());
    }
    fixture.site().wait_for_coordinators().await;
    let mut answers = Box::pin(ask_all(&mut fixture)).await;
    answers.extend(Box::pin(special_cases(&mut fixture)).await);
    if let Some(file) = recording {
        let lines = answers.iter().map(|(request, row)| {
            let cells = row.iter().map(|(caller, answer)| format!(" {caller}={answer}"));
            format!("{request}{}\n", cells.collect::<String>())
        });
        return std::fs::write(file, lines.collect::<String>()).unwrap();
    }
    let (mut differences, mut compared) = (Vec::new(), 0);
    let recorded = std::fs::read_to_string(OF_KAFKA).unwrap();
    for (request, cells) in recorded.lines().filter_map(|line| line.split_once(' ')) {
        for (caller, theirs) in cells.split(' ').filter_map(|cell| cell.split_once('=')) {
            let ours = &answers[request][caller];
            // The samples are minimal, so what follows a successful authorization is not compared.
            if is_denial(ours) || is_denial(theirs) || !request.contains("/v") {
                compared += 1;
                if ours != theirs {
                    differences.push(format!("{request} {caller}: {ours}, Kafka {theirs}"));
                }
            }
        }
    }
    assert!(compared > 1000 && differences.is_empty(), "of {compared}: {differences:#?}");
    for (api, version) in requests() {
        let row = &answers[&name(api, version)];
        assert!(!is_denial(&row["allowed"]), "{api:?} v{version}: {row:?}");
        let has_code = api != Api::DescribeLogDirs || version >= 3;
        for denied in DENIED.iter().take(permissions(api, version).len()).filter(|_| has_code) {
            let all = [ANONYMOUS, "stranger", denied].iter().all(|user| is_denial(&row[*user]));
            assert!(all, "{api:?} v{version}: {row:?}");
        }
    }
}

fn requests() -> impl Iterator<Item = (Api, i16)> {
    Api::ALL.iter().flat_map(|&api| api.served().map(move |version| (api, version)))
}

fn name(api: Api, version: i16) -> String {
    format!("{api:?}/v{version:02}")
}

fn is_denial(answer: &str) -> bool {
    answer.split(',').any(|code| ["29", "30", "31", "53", "64", "65"].contains(&code))
}

fn join(values: impl IntoIterator<Item: ToString>) -> String {
    values.into_iter().map(|it| it.to_string()).collect::<Vec<_>>().join(",")
}

async fn ask_all(fixture: &mut Fixture) -> Answers {
    let (mut answers, mut granted) = (Answers::new(), None);
    let mut note = async |fixture: &mut Fixture, (api, version), user, suffix: &str| {
        fixture.log_in(user);
        let mut codes = Box::pin(ask(fixture, api, version)).await;
        // Kafka does not keep the order of the request's items.
        codes.sort_unstable();
        let answer = if fixture.site().take_closed() { "closed".to_owned() } else { join(codes) };
        answers.entry(name(api, version)).or_default().insert(format!("{user}{suffix}"), answer);
    };
    for request @ (api, version) in requests() {
        let needed = permissions(api, version);
        if granted.replace(needed) != Some(needed) {
            fixture.site().set_acls(acls_for(needed)).await;
        }
        fixture.site().create_topic().await;
        for user in
            [&[ANONYMOUS, "stranger", "viewer"], &DENIED[..needed.len()], &["allowed"]].concat()
        {
            note(fixture, request, user, "").await;
        }
    }
    fixture.site().delete_topic().await;
    for request in requests() {
        if permissions(request.0, request.1).iter().any(|(_, resource)| *resource == TOPIC) {
            for user in ["stranger", "viewer"] {
                note(fixture, request, user, "/no-topic").await;
            }
        }
    }
    answers
}

/// Sends requests for authorization edge cases, such as prefixed and per-host ACLs, and returns the answers, which are
/// compared with Kafka's in full.
async fn special_cases(fixture: &mut Fixture) -> Answers {
    let mut answers = Answers::new();
    let mut note = |request: &str, case: &str, answer: String| {
        answers.entry(request.to_owned()).or_default().insert(case.to_owned(), answer);
    };
    fixture.log_in("allowed");
    let site = fixture.site();
    site.create_topic().await;
    let grant = |operation, resource| allow("allowed", (operation, resource));
    let prefixed = |acl| AclCreation { resource_pattern_type: 4, ..acl };
    let from = |host: &'static str| AclCreation { host: host.into(), ..grant(Write, TOPIC) };
    for (case, acls) in [
        ("none", vec![]),
        ("all", vec![grant(All, TOPIC), grant(All, GROUP), grant(Alter, CLUSTER)]),
        ("read", vec![grant(Read, TOPIC), grant(Read, GROUP)]),
        (
            "configs",
            vec![grant(AlterConfigs, TOPIC), grant(Describe, TOPIC), grant(AlterConfigs, CLUSTER)],
        ),
        ("idempotent", vec![grant(IdempotentWrite, CLUSTER)]),
        ("wildcards", vec![allow("*", (Write, Resource::Topic("*")))]),
        ("prefix-but-one", vec![prefixed(grant(Write, TOPIC)), deny("*", (Write, TOPIC))]),
        ("denied-prefix", vec![grant(Write, TOPIC), prefixed(deny("*", (All, TOPIC)))]),
        ("address", vec![from("127.0.0.1")]),
        ("range", vec![from("127.9.9.9/8")]),
        ("other-hosts", vec![from("127.0.0.2/31"), from("::/0"), from("localhost")]),
    ] {
        site.set_acls(acls).await;
        let mut init = codes(site.send(4, &message!(InitProducerIdRequest)).await);
        // A new Kafka broker has no block of ids yet.
        init.retain(|code| ![0, 14].contains(code));
        note("idempotent-producer", case, join(init));
        let follower = FetchRequest { replica_id: 2, ..fetch(site.topic_id) };
        note("follower-fetch", case, join(codes(site.send(12, &follower).await)));
        let topics = Some(vec![message!(MetadataRequestTopic, name: Some("t".into()))]);
        let topic =
            message!(MetadataRequest, topics: topics, include_topic_authorized_operations: true);
        let group = message!(DescribeGroupsRequest, groups: vec!["g".into()], include_authorized_operations: true);
        let cluster = message!(DescribeClusterRequest, include_cluster_authorized_operations: true);
        let operations = [
            site.send(12, &topic).await.topics[0].topic_authorized_operations,
            site.send(5, &group).await.groups[0].authorized_operations,
            site.send(0, &cluster).await.cluster_authorized_operations,
        ];
        note("authorized-operations", case, join(operations));
    }
    for (case, acl) in [
        ("empty-name", grant(Read, Resource::Topic(""))),
        ("cluster-name", AclCreation { resource_name: "*".into(), ..grant(Alter, CLUSTER) }),
        ("untyped-principal", AclCreation { principal: "a".into(), ..from("*") }),
        ("empty-host", from("")),
        ("bad-range", from("10.0.0.0/33")),
        ("foreign-operation", grant(Write, GROUP)),
        ("duplicate", from("*")),
    ] {
        let create = message!(CreateAclsRequest, creations: vec![acl, from("*")]);
        note("create-acls", case, join(codes(site.admin(3, &create).await)));
    }
    let literal = ["*", "t", "tt", "u"].map(|name| grant(Read, Resource::Topic(name)));
    for (case, pattern_type_filter) in [("any", 1), ("match", 2), ("literal", 3), ("prefixed", 4)] {
        site.set_acls([literal.clone(), literal.clone().map(prefixed)].concat()).await;
        let filter = DescribeAclsRequest {
            pattern_type_filter,
            resource_name_filter: Some("tt".into()),
            ..any_acl()
        };
        let found = site.admin(3, &filter).await.resources.into_iter();
        let found = found.map(|it| format!("{}:{}", it.pattern_type, it.resource_name));
        note("describe-acls", case, join(BTreeSet::from_iter(found)));
        let mut deleted = site.admin(3, &message!(DeleteAclsRequest, filters: vec![filter])).await;
        let deleted = deleted.filter_results.remove(0).matching_acls.into_iter();
        let deleted = deleted.map(|it| format!("{}:{}", it.pattern_type, it.resource_name));
        note("delete-acls", case, join(BTreeSet::from_iter(deleted)));
    }
    answers
}
