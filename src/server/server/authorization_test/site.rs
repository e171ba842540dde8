//! A test broker with the real authorizer and SASL users. It is managed only through the Kafka protocol, so the same
//! tests can run against Apache Kafka.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};

use super::*;
use crate::client::Security;
use crate::metadata::security::AclPermission;
use crate::protocol::kafka::{AclCreation, DescribeAclsRequest};
use crate::security::acl::AclSettings;
use crate::security::sasl::Authenticator;
use crate::service::StandardAuthorizer;
use crate::types::listener::ListenerName;

pub(super) const ANONYMOUS: &str = "ANONYMOUS";

fn properties() -> BTreeMap<String, String> {
    let file = include_bytes!("../../../../tests/data/authorization/server.properties");
    java_properties::read(&file[..]).unwrap().into_iter().collect()
}

pub(super) struct Site {
    plain: HostPort,
    sasl: HostPort,
    /// The user as whom [`Fixture::kafka`] sends its requests.
    user: &'static str,
    /// The id that the sample requests use for topic `t`.
    pub(super) topic_id: TopicId,
    was_closed: AtomicBool,
}

impl Fixture {
    /// Starts a broker whose authorizer has not loaded its ACLs yet.
    pub(super) async fn starting() -> (Self, Arc<StandardAuthorizer>) {
        let (mut fixture, properties) = (Self::start().await, properties());
        fixture.load_coordinators().await;
        let settings = AclSettings::parse(|key| properties.get(key).map(String::as_str));
        let authorizer = StandardAuthorizer::new(settings.unwrap().unwrap());
        let policy = Policy { authorizer: Some(authorizer.clone()), ..Policy::default() };
        let server = ClientServer::new(server_config(&fixture.address), fixture._stop.subscribe());
        let logins = Authenticator::load(&properties, "SASL", &Default::default()).unwrap();
        server.set_authenticators([(ListenerName::new("SASL"), logins)].into());
        server.open(BrokerService::new(fixture.nodes.broker(NodeId(1)).clone(), policy));
        let listen = async |name: &str| {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let address = listener.local_addr().unwrap().to_string();
            tokio::spawn(server.clone().serve(Acceptor::new(name, listener), None));
            address
        };
        fixture.site = Some(Site::at(&listen("PLAINTEXT").await, &listen("SASL").await));
        (fixture, authorizer)
    }

    pub(super) async fn secured() -> Self {
        let (fixture, authorizer) = Self::starting().await;
        authorizer.follow(fixture.nodes.images());
        fixture
    }

    pub(super) fn site(&mut self) -> &mut Site {
        self.site.as_mut().unwrap()
    }

    /// Sends the following Kafka and native requests as this user.
    pub(super) fn log_in(&mut self, user: &'static str) {
        self.site().user = user;
        self.address = self.site().address(user).clone();
        let login = [
            ("security.protocol", "SASL_PLAINTEXT"),
            ("sasl.mechanism", "PLAIN"),
            ("sasl.username", user),
            ("sasl.password", "secret"),
        ];
        let security = Security::from_properties(login.into_iter().filter(|_| user != ANONYMOUS));
        self.peers = Peers::over(security.unwrap().connector(), None, Limits::DEFAULT);
    }
}

impl Site {
    fn at(plain: &str, sasl: &str) -> Self {
        let [plain, sasl] = [plain, sasl].map(|it| it.parse().unwrap());
        Self { plain, sasl, user: "admin", topic_id: TopicId::ZERO, was_closed: false.into() }
    }

    /// Addresses an external broker, such as Apache Kafka, that was started with
    /// `tests/data/authorization/server.properties`.
    pub(super) fn external() -> Self {
        let listeners = properties().remove("advertised.listeners").unwrap();
        let addresses = Vec::from_iter(listeners.split(',').filter_map(|it| it.rsplit('/').next()));
        Self::at(addresses[0], addresses[1])
    }

    fn address(&self, user: &str) -> &HostPort {
        if user == ANONYMOUS { &self.plain } else { &self.sasl }
    }

    pub(super) async fn connect(&self, user: &str) -> TcpStream {
        let mut stream = TcpStream::connect(self.address(user).to_string()).await.unwrap();
        if user != ANONYMOUS {
            let handshake = message!(SaslHandshakeRequest, mechanism: "PLAIN".into());
            let login = Bytes::from(format!("\0{user}\0secret"));
            let login = message!(SaslAuthenticateRequest, auth_bytes: login);
            assert_eq!(codes(exchange(&mut stream, 1, &handshake).await), [0]);
            assert_eq!(codes(exchange(&mut stream, 2, &login).await), [0]);
        }
        stream
    }

    /// Sends `request` as the current user. If the broker closes the connection, returns a default response; see
    /// [`Site::take_closed`].
    pub(super) async fn send<Q: Request<Response: Default>>(
        &self,
        version: i16,
        request: &Q,
    ) -> Q::Response {
        let response = exchange(&mut self.connect(self.user).await, version, request).await;
        self.was_closed.store(response.is_none(), Ordering::Relaxed);
        response.unwrap_or_default()
    }

    pub(super) fn take_closed(&self) -> bool {
        self.was_closed.swap(false, Ordering::Relaxed)
    }

    pub(super) async fn admin<Q: Request>(&self, version: i16, request: &Q) -> Q::Response {
        exchange(&mut self.connect("admin").await, version, request).await.unwrap()
    }

    /// Repeats `request` as the admin user until `is_done` accepts the response. Kafka acknowledges a metadata change
    /// before its brokers have applied it.
    async fn until<Q: Request>(
        &self,
        version: i16,
        request: &Q,
        is_done: impl Fn(&Q::Response) -> bool,
    ) {
        let asking = async {
            while !is_done(&self.admin(version, request).await) {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        };
        tokio::time::timeout(DEADLINE, asking).await.unwrap();
    }

    pub(super) async fn wait_for_coordinators(&self) {
        for (key_type, key) in [(0, "g"), (1, "x")] {
            let find = message!(FindCoordinatorRequest, key_type: key_type, key: key.into());
            self.until(3, &find, |it| it.error_code == 0).await;
        }
        let group = message!(DescribeGroupsRequest, groups: vec!["g".into()]);
        self.until(5, &group, |it| codes(it) == [0]).await;
        let id = message!(DescribeTransactionsRequest, transactional_ids: vec!["x".into()]);
        self.until(0, &id, |it| matches!(codes(it)[0], 0 | 105)).await;
    }

    /// Replaces all ACLs.
    pub(super) async fn set_acls(&self, creations: Vec<AclCreation>) {
        self.admin(3, &message!(DeleteAclsRequest, filters: vec![any_acl()])).await;
        self.until(3, &any_acl(), |it| it.resources.is_empty()).await;
        self.add_acls(creations).await;
    }

    pub(super) async fn add_acls(&self, creations: Vec<AclCreation>) {
        let Some(last) = creations.last().cloned() else { return };
        let created = self.admin(3, &message!(CreateAclsRequest, creations: creations)).await;
        assert!(codes(&created).iter().all(|code| *code == 0), "{created:?}");
        let filter = DescribeAclsRequest { principal_filter: Some(last.principal), ..any_acl() };
        self.until(3, &filter, |it| !it.resources.is_empty()).await;
    }

    /// Creates topic `t` if it is missing.
    pub(super) async fn create_topic(&mut self) {
        let topic =
            message!(CreatableTopic, name: "t".into(), num_partitions: 1, replication_factor: 1);
        let create = message!(CreateTopicsRequest, topics: vec![topic], timeout_ms: 60_000);
        let created = self.admin(7, &create).await.topics.remove(0);
        if created.error_code == 0 {
            self.topic_id = created.topic_id;
            self.until(13, &fetch(self.topic_id), |it| codes(it) == [0, 0]).await;
        }
    }

    pub(super) async fn delete_topic(&self) {
        let delete =
            message!(DeleteTopicsRequest, topic_names: vec!["t".into()], timeout_ms: 60_000);
        self.admin(5, &delete).await;
        self.until(12, &fetch(self.topic_id), |it| codes(it) == [0, 3]).await;
    }
}

/// Builds a request that fetches partition 0 of topic `t` from offset 0.
pub(super) fn fetch(id: TopicId) -> crate::protocol::kafka::FetchRequest {
    let partitions = vec![message!(FetchPartition, partition_max_bytes: 1000)];
    let topic = message!(FetchTopic, topic: "t".into(), topic_id: id, partitions: partitions);
    message!(FetchRequest, topics: vec![topic])
}

pub(super) fn any_acl() -> DescribeAclsRequest {
    message!(DescribeAclsRequest, resource_type_filter: 1, pattern_type_filter: 1, operation: 1, permission_type: 1)
}

pub(super) fn allow(user: &str, (operation, resource): Permission) -> AclCreation {
    let (resource_type, name) = resource.type_and_name();
    message!(
        AclCreation,
        resource_type: resource_type.code(),
        resource_name: name.unwrap().into(),
        principal: format!("User:{user}").into(),
        host: "*".into(),
        operation: operation.code(),
        permission_type: AclPermission::Allow.code(),
    )
}

pub(super) fn deny(user: &str, permission: Permission) -> AclCreation {
    AclCreation { permission_type: AclPermission::Deny.code(), ..allow(user, permission) }
}

/// The test users with a Deny ACL: `deniedN` is denied the Nth permission that a request needs.
pub(super) const DENIED: [&str; 3] = ["denied0", "denied1", "denied2"];

/// Builds the ACLs of all test users for a request that requires `needed`. `viewer` may describe everything, and
/// `stranger` has no ACL.
pub(super) fn acls_for(needed: &[Permission]) -> Vec<AclCreation> {
    let viewed = [CLUSTER, TOPIC, GROUP, TRANSACTION].map(|it| (AclOperation::Describe, it));
    let mut acls = viewed.map(|it| allow("viewer", it)).to_vec();
    for (position, &permission) in needed.iter().enumerate() {
        acls.push(deny(DENIED[position], permission));
        acls.extend(DENIED.iter().chain(&["allowed"]).map(|user| allow(user, permission)));
    }
    acls
}
