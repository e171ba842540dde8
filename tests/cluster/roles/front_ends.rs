//! Draws roles and ACLs, and compares each front end's decisions for a member with those for a twin: a user without groups
//! or roles, who has the member's ACLs as its own. `SEED` and `N` choose other rounds, and more.

use std::collections::BTreeSet;

use kontiki::client::{Client, Protocol};
use kontiki_protocol::protocol::kafka::{
    AclCreation, CreateAclsRequest, DeleteAclsRequest, DescribeAclsRequest, InitProducerIdRequest,
    MetadataRequest, MetadataRequestTopic,
};
use kontiki_protocol::types::ConfigResource;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::Site;
use crate::harness::kafka::{Connection, call};
use crate::harness::request_with;

const TOPICS: [&str; 3] = ["a.1", "a.2", "b.1"];
const ROLES: [&str; 2] = ["r1", "r2"];
/// The member is `User:m` in the groups `g1` and `g2`.
const MEMBERS: [&str; 5] = ["User:m", "Group:g1", "Group:g2", "Group:m", "User:g1"];
const HOLDERS: [&str; 8] =
    ["Role:r1", "Role:r1", "Role:r2", "Role:r2", "Group:g1", "Group:m", "User:m", "Role:g1"];
/// In Kafka's numbers, the pattern types literal and prefixed with a name.
const PATTERNS: [(i8, &str); 5] = [(3, "*"), (3, "a.1"), (3, "b.1"), (4, "a."), (4, "b")];
/// All, Read, Write, Describe and DescribeConfigs.
const OPERATIONS: [i8; 6] = [2, 2, 3, 4, 8, 10];
/// Deny and Allow.
const PERMISSIONS: [i8; 4] = [2, 3, 3, 3];

struct Dice(u64);

impl Dice {
    fn pick<T: Copy>(&mut self, all: &[T]) -> T {
        self.0 = xxh3_64_with_seed(b"roles", self.0);
        all[usize::try_from(self.0 % all.len() as u64).unwrap()]
    }

    fn acl(&mut self) -> AclCreation {
        let (resource_pattern_type, name) = self.pick(&PATTERNS);
        AclCreation {
            resource_type: 2,
            resource_name: name.into(),
            resource_pattern_type,
            principal: self.pick(&HOLDERS).into(),
            host: "*".into(),
            operation: self.pick(&OPERATIONS),
            permission_type: self.pick(&PERMISSIONS),
        }
    }
}

/// One user's connections, which stay open while its rights change.
struct Caller {
    kafka: Connection,
    native: Client,
    header: String,
}

/// The front end, the question, the decision, and whether it allows anything.
type Decisions = Vec<(&'static str, &'static str, String, bool)>;

impl Caller {
    async fn of(site: &Site, scope: &str) -> Self {
        let (mut kafka, url) =
            (Connection::to(&site.address(1)), format!("{}/token", site.provider.issuer));
        site.log_in(&mut kafka, scope);
        let login = [
            ("sasl.mechanism", "OAUTHBEARER"),
            ("sasl.oauthbearer.token.endpoint.url", &url),
            ("sasl.oauthbearer.client.credentials.client.id", "id"),
            ("sasl.oauthbearer.client.credentials.client.secret", "secret"),
            ("sasl.oauthbearer.scope", scope),
        ];
        let header = format!("Authorization: Bearer {}\r\n", site.provider.access_token(scope));
        Self { kafka, native: site.client(Protocol::Native, &login).await, header }
    }

    async fn decisions(&mut self, site: &Site) -> Decisions {
        let code = self.kafka.call(4, &InitProducerIdRequest::default()).error_code;
        let mut all = vec![("Kafka", "any topic", String::new(), code != 31)];
        for topic in TOPICS {
            let named = MetadataRequestTopic { name: Some(topic.into()), ..Default::default() };
            let request = MetadataRequest {
                topics: Some(vec![named]),
                include_topic_authorized_operations: true,
                ..Default::default()
            };
            let found = self.kafka.call(12, &request).topics.remove(0);
            let operations = found.topic_authorized_operations.to_string();
            all.push(("Kafka", topic, operations, found.error_code == 0));
            let admin = self.native.admin();
            let configs = admin.describe_configs(ConfigResource::Topic(topic.into())).await;
            let code = configs.err().map(|it| it.code().map(|it| it.code()));
            assert!([None, Some(Some(29))].contains(&code), "{code:?}");
            all.push(("native", topic, String::new(), code.is_none()));
            let admin_port = site.cluster.admin_port(3);
            for (front_end, port, path) in [
                ("HTTP", admin_port, format!("/v1/topics/{topic}/configs")),
                ("HTTP through brokers", admin_port, format!("/v1/topics/{topic}/records")),
                ("registry", site.registry_port(), format!("/subjects/{topic}-value/versions")),
            ] {
                let answer = request_with(port, "GET", &path, &self.header, None).unwrap();
                assert!([200, 403].contains(&answer.status), "{path}: {answer:?}");
                all.push((front_end, topic, String::new(), answer.status == 200));
            }
        }
        all
    }
}

/// Replaces all ACLs, with the requests of `kafka-acls`.
fn set_acls(address: &str, creations: Vec<AclCreation>) {
    let any = DescribeAclsRequest {
        resource_type_filter: 1,
        pattern_type_filter: 1,
        operation: 1,
        permission_type: 1,
        ..Default::default()
    };
    call(address, 3, &DeleteAclsRequest { filters: vec![any] });
    let results = call(address, 3, &CreateAclsRequest { creations }).results;
    assert!(results.iter().all(|it| it.error_code == 0), "{results:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn each_decision_equals_the_one_on_acls_expanded_to_the_user() {
    let number = |name, default| std::env::var(name).map_or(default, |it| it.parse().unwrap());
    let (first, site) = (number("SEED", 1), Site::start().await);
    let admin = site.node(1);
    std::fs::write(admin.directory.join("string.avsc"), r#""string""#).unwrap();
    for topic in TOPICS {
        admin.ok(&format!("topic create {topic} --partitions 1"));
        admin.ok(&format!("schema register {topic}-value string.avsc"));
    }
    ROLES.iter().for_each(|role| _ = admin.ok(&format!("role create {role}")));
    let mut callers = [Caller::of(&site, "m g1 g2").await, Caller::of(&site, "twin").await];
    let (mut members, mut seen) = (BTreeSet::new(), BTreeSet::new());
    for seed in first..first + number("N", 12) {
        let mut dice = Dice(seed);
        let pair @ (role, member) = (dice.pick(&ROLES), dice.pick(&MEMBERS));
        let is_added = members.insert(pair) || !members.remove(&pair);
        let is_own = |holder: &str| {
            let is_member = |it: &str| MEMBERS[..3].contains(&it);
            is_member(holder)
                || members.iter().any(|it| holder == format!("Role:{}", it.0) && is_member(it.1))
        };
        let mut acls = Vec::from_iter((0..6).map(|_| dice.acl()));
        let own = Vec::from_iter(acls.iter().filter(|it| is_own(&it.principal)).cloned());
        acls.extend(own.into_iter().map(|it| AclCreation { principal: "User:twin".into(), ..it }));
        set_acls(&admin.address, acls.clone());
        let verb = if is_added { "add" } else { "remove" };
        admin.ok(&format!("role {verb}-member {role} {member}"));
        let found = callers[0].decisions(&site).await;
        assert_eq!(found, callers[1].decisions(&site).await, "seed {seed}: {members:?} {acls:?}");
        seen.extend(found.iter().map(|it| (it.0, it.3)));
    }
    assert_eq!(seen.len(), 10, "each front end must have allowed and denied: {seen:?}");
    site.cluster.finish();
}
