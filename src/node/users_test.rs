//! Tests initial users, SCRAM credentials and delegation tokens on a whole node, through Kafka's
//! protocol and real logins.

use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use bytes::{Bytes, BytesMut};
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::Node;
use super::testing::free_address;
use crate::config::Config;
use crate::metadata::security::{AclOperation, AclPermission, ResourceType, ScramMechanism};
use crate::protocol::kafka::*;
use crate::security::sasl::ClientLogin;

const DEADLINE: Duration = Duration::from_secs(120);
const MECHANISM: ScramMechanism = ScramMechanism::Sha256;
const USERS: (&str, &str) = (
    "sasl.scram.initial.users",
    "SCRAM-SHA-256=[name=alice,password=a],SCRAM-SHA-256=[name=bob,password=b]",
);
const SECRET_KEY: (&str, &str) = ("delegation.token.secret.key", "a key");

/// The directory and addresses of a node with an open listener and a SASL listener.
struct Site {
    data: TempDir,
    open: String,
    secured: String,
    peer: String,
}

impl Site {
    fn new() -> Self {
        let data = TempDir::new().unwrap();
        Self { data, open: free_address(), secured: free_address(), peer: free_address() }
    }

    /// Starts the node, runs the scenario as soon as it is ready, and stops it.
    fn run<T>(&self, settings: &[(&str, &str)], scenario: impl Future<Output = T>) -> T {
        let listeners = format!("PLAINTEXT://{},SASL_PLAINTEXT://{}", self.open, self.secured);
        let admin = free_address();
        let own = [
            ("node.id", "1"),
            ("data.dir", self.data.path().to_str().unwrap()),
            ("listeners", &listeners),
            ("peer.listener", &self.peer),
            ("admin.listener", &admin),
            ("sasl.enabled.mechanisms", MECHANISM.name()),
        ];
        let all =
            own.iter().chain(settings).map(|&(key, value)| (key.to_owned(), value.to_owned()));
        let node = Node::start(Config::load(None, &all.collect::<Vec<_>>()).unwrap()).unwrap();
        node.wait_until_ready(DEADLINE).unwrap();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let result = runtime.block_on(async { tokio::time::timeout(DEADLINE, scenario).await });
        node.shut_down();
        result.unwrap()
    }

    async fn anonymous(&self) -> Caller {
        Caller(TcpStream::connect(&self.open).await.unwrap())
    }

    async fn user(&self, name: &str, password: &str) -> Option<Caller> {
        self.login(&format!("username=\"{name}\" password=\"{password}\"")).await
    }

    async fn token(&self, token: &CreateDelegationTokenResponse) -> Option<Caller> {
        let (id, password) = (&token.token_id, BASE64.encode(&token.hmac));
        self.login(&format!("username=\"{id}\" password=\"{password}\" tokenauth=\"true\"")).await
    }

    async fn login(&self, options: &str) -> Option<Caller> {
        let jaas =
            format!("org.apache.kafka.common.security.scram.ScramLoginModule required {options};");
        let properties = [("sasl.mechanism", MECHANISM.name()), ("sasl.jaas.config", &jaas)];
        let properties = properties.map(|(key, value)| (key.to_owned(), value.to_owned()));
        let mut exchange =
            ClientLogin::from_properties(&properties.into()).unwrap().start("localhost");
        let mut caller = Caller(TcpStream::connect(&self.secured).await.unwrap());
        caller.call(SaslHandshakeRequest { mechanism: MECHANISM.name().into() }).await;
        let mut challenge = Bytes::new();
        while let Some(message) = exchange.step(&challenge).await.unwrap() {
            let response =
                caller.call(SaslAuthenticateRequest { auth_bytes: message.into() }).await;
            challenge = (response.error_code == 0).then_some(response.auth_bytes)?;
        }
        Some(caller)
    }
}

struct Caller(TcpStream);

impl Caller {
    async fn call<Q: Request>(&mut self, request: Q) -> Q::Response {
        let version = *Q::API.served().end();
        let request = encode_request(version, 1, None, &request).unwrap().bytes;
        let size = u32::try_from(request.len()).unwrap().to_be_bytes();
        self.0.write_all(&[&size, &request[..]].concat()).await.unwrap();
        let mut response = BytesMut::zeroed(self.0.read_u32().await.unwrap() as usize);
        self.0.read_exact(&mut response).await.unwrap();
        decode_response::<Q>(version, response).unwrap().1
    }

    async fn create(
        &mut self,
        owner: &'static str,
        renewers: &[&str],
    ) -> CreateDelegationTokenResponse {
        self.call(CreateDelegationTokenRequest {
            owner_principal_type: Some("User".into()),
            owner_principal_name: Some(owner.into()),
            renewers: renewers.iter().map(|it| TokenPrincipal::split(it)).collect(),
            max_lifetime_ms: i64::MAX,
        })
        .await
    }

    async fn renew(&mut self, hmac: &Bytes) -> RenewDelegationTokenResponse {
        self.call(RenewDelegationTokenRequest { hmac: hmac.clone(), renew_period_ms: i64::MAX })
            .await
    }

    async fn expire(&mut self, hmac: &Bytes, expiry_time_period_ms: i64) -> i16 {
        self.call(ExpireDelegationTokenRequest { hmac: hmac.clone(), expiry_time_period_ms })
            .await
            .error_code
    }

    async fn tokens(&mut self, owner: Option<&str>) -> Vec<DescribedToken> {
        let owners = owner.map(|it| vec![TokenPrincipal::split(it)]);
        let response = self.call(DescribeDelegationTokenRequest { owners }).await;
        assert_eq!(response.error_code, 0);
        response.tokens
    }

    /// The error codes of the four token APIs.
    async fn token_errors(&mut self, hmac: &Bytes) -> [i16; 4] {
        [
            self.create("", &[]).await.error_code,
            self.renew(hmac).await.error_code,
            self.expire(hmac, -1).await,
            self.call(DescribeDelegationTokenRequest::default()).await.error_code,
        ]
    }

    async fn allow_bob(&mut self, operation: AclOperation, kind: ResourceType, name: Text) {
        let creations = vec![AclCreation {
            resource_type: kind.code(),
            resource_name: name,
            principal: "User:bob".into(),
            host: "*".into(),
            operation: operation.code(),
            permission_type: AclPermission::Allow.code(),
            ..Default::default()
        }];
        assert_eq!(self.call(CreateAclsRequest { creations }).await.results[0].error_code, 0);
    }
}

fn upsertion(name: &'static str, iterations: i32) -> ScramUpsertion {
    let salted = MECHANISM.salt_password(b"new", b"salt", 4096);
    ScramUpsertion {
        name: name.into(),
        mechanism: MECHANISM.code(),
        iterations,
        salt: Bytes::from_static(b"salt"),
        salted_password: Bytes::copy_from_slice(salted.expose()),
    }
}

#[test]
fn changes_to_initial_users_survive_restarts_until_the_generation_is_raised() {
    let site = Site::new();
    site.run(&[], async { assert!(site.user("alice", "a").await.is_none()) });
    site.run(&[USERS], async {
        let mut alice = site.user("alice", "a").await.unwrap();
        let deletions = [("bob", 1), ("c", 1), ("d", 9), ("e", 1)];
        let request = AlterUserScramCredentialsRequest {
            deletions: deletions
                .map(|(name, mechanism)| ScramDeletion { name: name.into(), mechanism })
                .into(),
            upsertions: vec![upsertion("alice", 4096), upsertion("e", 4096), upsertion("f", -1)],
        };
        let results = alice.call(request).await.results;
        let found: Vec<_> = results.iter().map(|it| (it.user.as_str(), it.error_code)).collect();
        assert_eq!(found, [("alice", 0), ("bob", 0), ("c", 91), ("d", 33), ("e", 92), ("f", 93)]);

        let users = ["alice", "bob", "e", "e"].map(|name| ScramUserName { name: name.into() });
        let named =
            alice.call(DescribeUserScramCredentialsRequest { users: Some(users.into()) }).await;
        assert_eq!(named.results.iter().map(|it| it.error_code).collect::<Vec<_>>(), [0, 91, 92]);
        let all = alice.call(DescribeUserScramCredentialsRequest::default()).await.results;
        assert_eq!(all, named.results[..1]);
        assert_eq!(
            all[0].credential_infos,
            [DescribedScramCredential { mechanism: 1, iterations: 4096 }]
        );
    });
    site.run(&[USERS], async {
        assert!(site.user("alice", "new").await.is_some());
        assert!(site.user("alice", "a").await.is_none() && site.user("bob", "b").await.is_none());
    });
    site.run(&[(USERS.0, "SCRAM-SHA-256=[name=alice,password=reset,generation=1]")], async {
        assert!(site.user("alice", "reset").await.is_some());
        assert!(site.user("alice", "new").await.is_none());
    });
}

#[test]
fn a_token_logs_in_until_it_expires_or_the_key_changes() {
    const DAY_MS: i64 = 86_400_000;
    let site = Site::new();
    let token = site.run(&[USERS, SECRET_KEY], async {
        let mut alice = site.user("alice", "a").await.unwrap();
        assert_eq!(alice.create("", &["Group:ops"]).await.error_code, 67);
        let token = alice.create("", &["User:bob"]).await;
        let ends = [token.expiry_timestamp_ms, token.max_timestamp_ms];
        assert_eq!(ends.map(|it| it - token.issue_timestamp_ms), [DAY_MS, 7 * DAY_MS]);
        assert_eq!(site.token(&token).await.unwrap().token_errors(&token.hmac).await, [64; 4]);
        assert_eq!(site.anonymous().await.token_errors(&token.hmac).await, [64; 4]);
        assert_eq!(alice.renew(&token.hmac.slice(1..)).await.error_code, 62);
        assert_eq!(alice.tokens(Some("User:bob")).await[0].hmac, token.hmac);
        assert!(alice.tokens(Some("User:eve")).await.is_empty());
        let renewed = site.user("bob", "b").await.unwrap().renew(&token.hmac).await;
        assert!((ends[0]..ends[0] + DAY_MS).contains(&renewed.expiry_timestamp_ms));
        token
    });
    let log = std::fs::read(site.data.path().join("meta/log/db")).unwrap();
    let is_stored = |part: &[u8]| log.windows(part.len()).any(|it| it == part);
    assert!(is_stored(token.token_id.as_bytes()) && !is_stored(&token.hmac));

    site.run(&[(SECRET_KEY.0, "another key")], async {
        assert!(site.token(&token).await.is_none())
    });
    site.run(&[], async {
        assert!(site.token(&token).await.is_none());
        assert_eq!(site.user("alice", "a").await.unwrap().token_errors(&token.hmac).await, [61; 4]);
    });
    site.run(&[SECRET_KEY, ("delegation.token.expiry.check.interval.ms", "1")], async {
        assert!(site.token(&token).await.is_some());
        let mut alice = site.user("alice", "a").await.unwrap();
        assert_eq!(alice.expire(&token.hmac, 0).await, 0);
        while !alice.tokens(None).await.is_empty() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        assert!(site.token(&token).await.is_none());
    });
}

#[test]
fn the_tokens_of_another_user_need_acls() {
    let authorizer =
        ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer");
    let site = Site::new();
    site.run(
        &[USERS, SECRET_KEY, authorizer, ("super.users", "User:alice;User:ANONYMOUS")],
        async {
            let mut alice = site.user("alice", "a").await.unwrap();
            let mut bob = site.user("bob", "b").await.unwrap();
            let (first, _second) = (alice.create("", &[]).await, alice.create("", &[]).await);
            assert_eq!(bob.tokens(None).await.len(), 0);
            alice
                .allow_bob(AclOperation::Describe, ResourceType::DelegationToken, first.token_id)
                .await;
            assert_eq!(bob.tokens(None).await.len(), 1);
            alice
                .allow_bob(AclOperation::DescribeTokens, ResourceType::User, "User:alice".into())
                .await;
            assert_eq!(bob.tokens(None).await.len(), 2);
            assert_eq!(bob.token_errors(&first.hmac).await, [0, 63, 63, 0]);

            assert_eq!(bob.create("alice", &[]).await.error_code, 65);
            alice
                .allow_bob(AclOperation::CreateTokens, ResourceType::User, "User:alice".into())
                .await;
            let mut as_alice = site.token(&bob.create("alice", &[]).await).await.unwrap();
            assert_eq!(
                as_alice.call(DescribeUserScramCredentialsRequest::default()).await.error_code,
                0
            );
            assert_eq!(
                bob.call(DescribeUserScramCredentialsRequest::default()).await.error_code,
                31
            );
        },
    );
}
