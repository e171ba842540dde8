//! Tests of SASL settings as operators write them, including common mistakes.

use std::fs;
use std::sync::Arc;

use super::{NodeSasl, Review, Sources};
use crate::security::sasl::NoCredentials;
use crate::types::listener::ListenerName;

const BASE: &str = "node.id=1
    listeners=OUT://0.0.0.0:9092,IN://localhost:9093
    advertised.listeners=OUT://localhost:9092,IN://localhost:9093
    listener.security.protocol.map=OUT:SASL_PLAINTEXT,IN:PLAINTEXT
    inter.broker.listener.name=IN";
const JAAS: &str = "listener.name.out.plain.sasl.jaas.config";
const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";

/// Loads the SASL settings from the properties `text` and from `variables`, which has one
/// `NAME=value` on each line.
fn load(text: &str, variables: &str) -> Result<NodeSasl, String> {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, text).unwrap();
    let pairs = variables.lines().map(|line| line.trim().split_once('=').unwrap());
    let variables = &Vec::from_iter(pairs.map(|it| (it.0.to_owned(), it.1.to_owned())));
    let reviewed = Review::of(Sources { file: Some(file.path()), variables, overrides: &[] });
    assert!(!format!("{reviewed:?}").contains("hunter2"), "{reviewed:?}");
    let config = reviewed.1.map_err(|problems| problems.to_string())?;
    let sasl = config.listeners.sasl;
    // Otherwise the login of an unknown user waits for the node's metadata.
    sasl.shared.set_credentials(Arc::new(NoCredentials));
    Ok(sasl)
}

async fn accepts(sasl: &NodeSasl, listener: &str, user: &str) -> bool {
    let authenticator = sasl.of(&ListenerName::new(listener)).unwrap();
    authenticator.verify_password(user, "hunter2", ([127, 0, 0, 1], 1).into()).await.is_ok()
}

#[test]
fn mistakes_stop_the_start_by_name() {
    let valid =
        format!("{BASE}\nsasl.enabled.mechanisms=PLAIN\n{JAAS}={PLAIN} user_a=\"hunter2\";");
    assert_eq!(load(&valid, "").unwrap().notes, [""; 0]);
    for (line, reason) in [
        ("sasl.enabled.mechanisms=", "at least one"),
        ("sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-1", "is not one of"),
        ("sasl.enabled.mechanism=PLAIN", "the similar sasl.enabled.mechanisms is already set"),
        ("JAAS=", "not set"),
        ("JAAS=MODULE;", "no users"),
        ("JAAS=MODULE user_a=\"\";", "empty"),
        ("JAAS=MODULE user_a=\"${hunter2}\";", "names no provider"),
        ("delegation.token.secret.key=${flie:/a:hunter2}", "names no provider"),
        ("JAAS=MODULE user_a=\"hunter2\"", "; after the last option"),
        ("JAAS=MODULE\nuser_a.b@c=\"hunter2\";", "end the previous line"),
        ("JAAS=com.acme.PlainLoginModule required user_a=hunter2;", "com.acme"),
        ("JAAS=ScramLoginModule required;", "PlainLoginModule"),
        (
            "listener.name.out.plain.sasl.jass.config=hunter2",
            "mean listener.name.out.plain.sasl.jaas",
        ),
        (
            "listener.name.out.PLAIN.sasl.jaas.config=hunter2",
            "mean listener.name.out.plain.sasl.jaas",
        ),
        ("listener.name.out.scram-sha256.sasl.jaas.config=hunter2", "out.scram-sha-256.sasl.jaas"),
        (
            "listener.name.out.plain.sasl.enabled.mechanisms=PLAIN",
            "mean listener.name.out.sasl.enabled",
        ),
        ("listener.name.OUT.sasl.enabled.mechanisms=PLAIN", "lower case"),
        ("listener.name.uot.connections.max.reauth.ms=1", "no such listener"),
        ("listener.name.in.sasl.enabled.mechanisms=GSSAPI", "IN:SASL_PLAINTEXT"),
        (
            "listener.name.out.plain.sasl.server.callback.handler.class=com.acme.Ldap",
            "cannot be loaded",
        ),
        ("sasl.login.class=com.acme.Login", "cannot be loaded"),
        ("principal.builder.class=com.acme.Builder", "cannot be loaded"),
        ("connections.max.reauth.ms=-1", "at least 0"),
        ("sasl.server.max.receive.size=0", "at least 1"),
        (
            "sasl.mechanism.inter.broker.protocol=SCRAM-SHA-256\ninter.broker.listener.name=OUT",
            "is not in",
        ),
        ("JAAS=MODULE user_a=hunter2;\ninter.broker.listener.name=OUT", "username"),
        (
            "JAAS=MODULE username=a password=x user_a=hunter2;\ninter.broker.listener.name=OUT",
            "own login",
        ),
        ("java.security.auth.login.config=/no/such/file\nJAAS=", "cannot read"),
    ] {
        let line = line.replace("JAAS", JAAS).replace("MODULE", PLAIN);
        let said = load(&format!("{valid}\n{line}"), "").expect_err(&line);
        assert!(
            said.contains(line.split('=').next().unwrap()) && said.contains(reason),
            "{line}: {said}"
        );
    }
    assert!(load(BASE, "").unwrap_err().contains("sasl.enabled.mechanisms is not set"));
}

#[test]
fn a_node_without_a_sasl_listener_does_not_start_open() {
    for line in
        ["sasl.enabled.mechanisms=PLAIN", "sasl.jaas.config=hunter2", "connections.max.reauth.ms=5"]
    {
        let said = load(&format!("node.id=1\n{line}"), "").unwrap_err();
        assert!(said.contains("no listener uses SASL"), "{said}");
    }
    for name in
        ["KAFKA_AUTHORIZER_CLASS", "KAFKA_SASL_ENABLED_MECHS", "KAFKA_SSL_CLIENT_AUTHENTICATION"]
    {
        assert!(load("node.id=1", &format!("{name}=x")).unwrap_err().contains(name));
    }
    // These may be meant for clients or ZooKeeper.
    let sasl = load(
        "node.id=1",
        "KAFKA_SASL_USERNAME=a\nKAFKA_OPTS=-Djava.security.auth.login.config=/none",
    );
    assert!(sasl.unwrap().notes[0].contains("no listener uses SASL"));
}

#[test]
fn an_initial_user_without_an_enabled_mechanism_gets_a_warning() {
    for (mechanism, warnings) in [("SCRAM-SHA-256", 1), ("SCRAM-SHA-512", 0)] {
        let text = format!(
            "{BASE}\nsasl.enabled.mechanisms=SCRAM-SHA-512\n\
             sasl.scram.initial.users={mechanism}=[name=admin,password=hunter2]"
        );
        let notes = load(&text, "").unwrap().notes;
        assert_eq!(notes.iter().filter(|it| it.contains("cannot log in")).count(), warnings);
    }
}

#[test]
fn defaults_in_any_spelling_ask_for_no_logins() {
    for line in [
        "sasl.kerberos.ticket.renew.window.factor=0.80",
        "sasl.login.refresh.window.jitter=0.050",
        "sasl.enabled.mechanisms=gssapi",
        "listener.name.plaintext.connections.max.reauth.ms=0",
    ] {
        assert_eq!(load(&format!("node.id=1\n{line}"), "").err(), None, "{line}");
    }
}

#[test]
fn a_handler_for_plain_is_not_taken_for_one_of_oauth() {
    let key = "listener.name.out.plain.sasl.server.callback.handler.class";
    let text = format!(
        "{BASE}\nsasl.enabled.mechanisms=PLAIN,OAUTHBEARER\n{JAAS}={PLAIN} user_a=\"hunter2\";\n\
         sasl.oauthbearer.jwks.endpoint.url=http://127.0.0.1:1/keys\n{key}=com.acme.oauthbearer.PlainHandler"
    );
    let said = load(&text, "").unwrap_err();
    assert!(said.contains(key) && said.contains("cannot be loaded"), "{said}");
}

#[tokio::test]
async fn jaas_entries_have_kafkas_precedence() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let options =
        format!("KAFKA_OPTS=-Xmx1g -Djava.security.auth.login.config={}", file.path().display());
    let mut sections =
        "Client { org.apache.zookeeper.server.auth.DigestLoginModule required; };".to_owned();
    let mut text = format!("{BASE}\nsasl.enabled.mechanisms=PLAIN,SCRAM-SHA-512\n");
    let places = ["sasl.jaas.config", "KafkaServer", "out.KafkaServer", JAAS];
    for place in places {
        let entry = format!("{PLAIN} user_{place}=\"hunter2\";");
        if place.ends_with("Server") {
            sections = format!("{sections}\n{place} {{ ScramLoginModule required; {entry} }};");
        } else {
            text = format!("{text}{place}={entry}\n");
        }
        fs::write(&file, &sections).unwrap();
        let sasl = load(&text, &options).unwrap();
        for user in places {
            assert_eq!(accepts(&sasl, "out", user).await, user == place, "{user} with {place}");
        }
        assert_eq!(sasl.notes.is_empty(), place == places[0], "{:?}", sasl.notes);
    }
    fs::write(&file, sections.replace("out.KafkaServer {", "OUT.KafkaServer {")).unwrap();
    assert!(load(&text, &options).unwrap_err().contains("must be spelt out.KafkaServer"));
}

#[tokio::test]
async fn variables_may_spell_underscores_and_dashes_either_way() {
    let variables = format!(
        "KAFKA_LISTENERS=SASL_PLAINTEXT://localhost:9092,PLAINTEXT://localhost:9093
        KAFKA_LISTENER_NAME_SASL__PLAINTEXT_SASL_ENABLED_MECHANISMS=PLAIN,SCRAM-SHA-256,SCRAM-SHA-512
        KAFKA_LISTENER_NAME_SASL_PLAINTEXT_SCRAM_SHA_256_SASL_JAAS_CONFIG=ScramLoginModule required;
        KAFKA_LISTENER_NAME_SASL__PLAINTEXT_SCRAM___SHA___512_SASL_JAAS_CONFIG=ScramLoginModule required;
        KAFKA_LISTENER_NAME_SASL_PLAINTEXT_PLAIN_SASL_JAAS_CONFIG={PLAIN} \\ user_a=\\\"hunter2\\\";"
    );
    assert!(accepts(&load("node.id=1", &variables).unwrap(), "sasl_plaintext", "a").await);
}

#[tokio::test]
async fn bitnamis_users_get_the_listeners_of_their_roles() {
    let variables = "KAFKA_CFG_NODE_ID=0
        KAFKA_CFG_PROCESS_ROLES=controller,broker
        KAFKA_CFG_CONTROLLER_QUORUM_VOTERS=0@localhost:9093
        KAFKA_CFG_LISTENERS=CLIENT://localhost:9092,CONTROLLER://localhost:9093,INTERNAL://localhost:9094
        KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP=CLIENT:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT,INTERNAL:SASL_PLAINTEXT
        KAFKA_CFG_CONTROLLER_LISTENER_NAMES=CONTROLLER
        KAFKA_CFG_INTER_BROKER_LISTENER_NAME=INTERNAL
        KAFKA_CFG_SASL_MECHANISM_CONTROLLER_PROTOCOL=PLAIN
        KAFKA_CFG_SASL_MECHANISM_INTER_BROKER_PROTOCOL=SCRAM-SHA-512
        KAFKA_CONTROLLER_USER=controller
        KAFKA_CONTROLLER_PASSWORD=hunter2
        KAFKA_INTER_BROKER_USER=broker
        KAFKA_INTER_BROKER_PASSWORD=hunter2
        KAFKA_CLIENT_USERS=a,b
        KAFKA_CLIENT_PASSWORDS=x\"]y,hunter2";
    let sasl = load("", variables).unwrap();
    for (listener, users) in
        [("client", &["b"][..]), ("internal", &["b", "broker"]), ("controller", &["controller"])]
    {
        for user in ["a", "b", "broker", "controller"] {
            assert_eq!(
                accepts(&sasl, listener, user).await,
                users.contains(&user),
                "{user} on {listener}"
            );
        }
    }
    assert!(
        load("", &variables.replace("a,b", "a")).unwrap_err().contains("KAFKA_CLIENT_PASSWORDS")
    );
}
