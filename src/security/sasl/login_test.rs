//! Tests password logins in memory: client against server, and the server against unusual messages.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ring::hmac;

use super::Mechanism::{Plain, ScramSha256, ScramSha512};
use super::credentials::{Credentials, Decoy, TokenCredential};
use super::*;
use crate::metadata::security::{ScramCredential, ScramMechanism};
use crate::types::time;

const ODD_USER: &str = "zoë,a=2C";

struct Users;

impl Credentials for Users {
    fn scram(&self, user: &str, mechanism: ScramMechanism) -> Option<ScramCredential> {
        let credential = || ScramCredential::from_password(mechanism, b"stored", b"salt", 4096);
        ["alice", ODD_USER].contains(&user).then(credential)
    }

    fn token(&self, id: &str) -> Option<TokenCredential> {
        let expires_ms = match id {
            "live" => time::wall_ms() + 3_600_000,
            "old" => 1,
            _ => return None,
        };
        Some(TokenCredential { owner: "alice".into(), password: "hmac".into(), expires_ms })
    }

    fn decoy(&self, _: ScramMechanism) -> Option<Decoy> {
        Some(Decoy { seed: [7; 16], iterations: 4096 })
    }
}

fn from() -> SocketAddr {
    ([127, 0, 0, 1], 1).into()
}

fn properties(text: &str) -> BTreeMap<String, String> {
    let pairs = text.lines().map(|line| line.trim().split_once('=').unwrap());
    pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
}

fn listener(has_metadata: bool) -> Arc<Authenticator> {
    let set = properties(
        "sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,SCRAM-SHA-512
        connection.failed.authentication.delay.ms=0
        listener.name.a.scram-sha-512.connections.max.reauth.ms=5000
        listener.name.a.plain.sasl.jaas.config=PlainLoginModule required user_alice=listed;",
    );
    let shared = Shared::default();
    if has_metadata {
        shared.set_credentials(Arc::new(Users));
    }
    Authenticator::load(&set, "A", &shared).unwrap()
}

fn user(mechanism: Mechanism, name: &str, password: &str) -> ClientLogin {
    ClientLogin::with_password(mechanism, name, password).unwrap()
}

fn token(id: &str, password: &str) -> ClientLogin {
    let entry =
        format!("ScramLoginModule required username={id} password={password} tokenauth=true;");
    let text = format!("sasl.mechanism=SCRAM-SHA-256\nsasl.jaas.config={entry}");
    ClientLogin::from_properties(&properties(&text)).unwrap()
}

async fn run(mut login: Login, client: ClientLogin) -> Result<Authenticated, Failure> {
    let (mut client, mut challenge, mut identity) = (client.start("host"), Vec::new(), None);
    while let Some(message) = client.step(&challenge).await.unwrap() {
        scram::fuzz(&message);
        plain::fuzz(&message);
        (challenge, identity) = match login.step(&message).await? {
            Step::Challenge(next) => (next, None),
            Step::Done(last, identity) => (last, Some(identity)),
        };
        scram::fuzz(&challenge);
    }
    Ok(identity.unwrap())
}

async fn log_in(
    server: &Arc<Authenticator>,
    client: ClientLogin,
) -> Result<Authenticated, Failure> {
    run(server.begin(client.mechanism().name(), from())?, client).await
}

async fn challenge(first: &str) -> (Login, String) {
    let mut login = listener(true).begin("SCRAM-SHA-256", from()).unwrap();
    let Ok(Step::Challenge(text)) = login.step(first.as_bytes()).await else { panic!("{first}") };
    (login, String::from_utf8(text).unwrap())
}

#[tokio::test]
async fn only_the_right_password_logs_in_and_failures_look_alike() {
    let server = listener(true);
    for (mechanism, name, password) in [
        (Plain, "alice", "listed"),
        (ScramSha256, "alice", "stored"),
        (ScramSha512, ODD_USER, "stored"),
    ] {
        let attempt = |name, password| log_in(&server, user(mechanism, name, password));
        let identity = attempt(name, password).await.unwrap();
        let is_stored_user = mechanism != Plain;
        assert_eq!(
            identity,
            Authenticated { is_stored_user, ..Authenticated::new(name, mechanism) }
        );
        let lifetime = (mechanism == ScramSha512).then_some(Duration::from_secs(5));
        assert_eq!(server.session_lifetime(&identity), lifetime);
        let wrong = attempt(name, "hunter2").await.unwrap_err();
        assert_eq!(wrong.message, attempt("eve", password).await.unwrap_err().message);
        assert!(!wrong.is_temporary && !format!("{wrong:?}").contains("hunter2"));
    }
}

#[tokio::test]
async fn an_unknown_user_has_the_same_salt_on_every_node() {
    let mut salts = Vec::new();
    for first in ["n,,n=eve,r=a", "n,,n=eve,r=b", "n,,n=ida,r=a", "n,,n=eve,r=a,tokenauth=true"] {
        salts.push(challenge(first).await.1.split_once(',').unwrap().1.to_owned());
    }
    assert!(salts[0] == salts[1] && !salts[2..].contains(&salts[0]), "{salts:?}");
}

#[tokio::test]
async fn a_valid_proof_needs_the_nonce_and_binding_of_its_exchange() {
    let sign = |key: &[u8], text: &str| {
        hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), text.as_bytes())
    };
    let salted = ScramMechanism::Sha256.salt_password(b"stored", b"salt", 4096);
    let stored = Users.scram("alice", ScramMechanism::Sha256).unwrap().stored_key;
    let key = sign(salted.expose(), "Client Key");
    for (last, is_valid) in [
        ("c=biws,r=NONCE", true),
        ("c=biws,r=abcNONCE", true),
        ("c=biws,r=NONCE,x=y", true),
        ("c=biws,r=xNONCE", false),
        ("c=biws,r=NONCEx", false),
        ("c=biws,r=abc", false),
        ("c=eSws,r=NONCE", false),
    ] {
        let (mut login, first) = challenge("n,,n=alice,r=abc").await;
        let last = last.replace("NONCE", &first[2..first.find(',').unwrap()]);
        let signature = sign(stored.expose(), &format!("n=alice,r=abc,{first},{last}"));
        let proof = key.as_ref().iter().zip(signature.as_ref()).map(|(a, b)| a ^ b);
        let message = format!("{last},p={}", STANDARD.encode(Vec::from_iter(proof)));
        assert_eq!(login.step(message.as_bytes()).await.is_ok(), is_valid, "{last}");
        assert!(login.step(b"n,,n=alice,r=abc").await.is_err(), "a login ends once");
        let mut replay = challenge("n,,n=alice,r=abc").await.0;
        assert!(replay.step(message.as_bytes()).await.is_err());
    }
}

#[tokio::test]
async fn malformed_messages_and_other_authorization_ids_are_refused() {
    for (mechanism, messages) in [
        (Plain, ["", "alice\0listed", "bob\0alice\0listed", "\0alice\0listed\0", "\0alice\0"]),
        (
            ScramSha256,
            ["", "n,a=bob,n=alice,r=a", "p=tls,,n=alice,r=a", "n,,n=a=b,r=a", "n,,n=a,r="],
        ),
    ] {
        for message in messages {
            let mut login = listener(true).begin(mechanism.name(), from()).unwrap();
            assert!(login.step(message.as_bytes()).await.is_err(), "{message:?}");
        }
    }
}

#[tokio::test]
async fn a_token_logs_in_as_its_owner_until_it_expires() {
    let server = listener(true);
    let identity = log_in(&server, token("live", "hmac")).await.unwrap();
    assert_eq!((&*identity.user, identity.token_id.as_deref()), ("alice", Some("live")));
    assert!(server.session_lifetime(&identity).unwrap() <= Duration::from_secs(3600));
    let as_user = user(ScramSha256, "live", "hmac");
    for client in [token("old", "hmac"), token("live", "x"), token("alice", "stored"), as_user] {
        assert!(log_in(&server, client).await.is_err());
    }
}

#[tokio::test]
async fn a_renewal_keeps_the_principal_and_the_kind_of_credential() {
    let (server, previous) = (listener(true), Authenticated::new("alice", ScramSha256));
    for (client, is_valid) in [
        (user(ScramSha256, "alice", "stored"), true),
        (user(ScramSha256, ODD_USER, "stored"), false),
        (user(Plain, "alice", "listed"), false),
        (token("live", "hmac"), false),
    ] {
        let login = server.begin(client.mechanism().name(), from()).unwrap();
        assert_eq!(run(login.renewing(&previous), client).await.is_ok(), is_valid);
    }
}

#[tokio::test]
async fn without_metadata_only_the_nodes_own_user_is_checked() {
    let (server, own) = (listener(false), user(ScramSha512, "node", "own"));
    server.accept_own(&own).unwrap();
    log_in(&server, own).await.unwrap();
    assert!(!log_in(&server, user(ScramSha512, "node", "x")).await.unwrap_err().is_temporary);
    assert!(log_in(&server, user(ScramSha512, "alice", "stored")).await.unwrap_err().is_temporary);
    assert!(server.verify_password("alice", "stored", from()).await.unwrap_err().is_temporary);
}

#[tokio::test]
async fn http_passwords_are_checked_against_plain_and_scram_users() {
    let server = listener(true);
    for (password, mechanism) in
        [("listed", Some(Plain)), ("stored", Some(ScramSha256)), ("", None)]
    {
        let result = server.verify_password("alice", password, from()).await;
        assert_eq!(result.ok().map(|it| it.mechanism), mechanism);
    }
    assert!(server.verify_bearer("token", from()).await.is_err());
}

#[tokio::test]
async fn clients_take_librdkafkas_settings_and_a_jaas_file() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(
        &file,
        "KafkaClient { PlainLoginModule required username=alice password=listed; };",
    )
    .unwrap();
    for text in [
        "sasl.mechanisms=plain\nsasl.username=alice\nsasl.password=listed",
        &format!("sasl.mechanism=PLAIN\n{JAAS_FILE}={}", file.path().display()),
    ] {
        let client = ClientLogin::from_properties(&properties(text)).unwrap();
        assert!(!format!("{client:?}").contains("listed"));
        log_in(&listener(false), client).await.unwrap();
    }
    let incomplete =
        ClientLogin::from_properties(&properties("sasl.mechanism=PLAIN\nsasl.username=a"));
    assert_eq!(incomplete.unwrap_err(), "sasl.password: not set");
}
