//! Tests of mistakes in the settings for authentication between nodes.

use super::*;
use crate::config::Config;

const BASE: &str =
    "node.id=1|listeners=A://localhost:9092,C://localhost:9093|controller.listener.names=C";
const OPEN: &str = "listener.security.protocol.map=A:PLAINTEXT,C:PLAINTEXT";
const SCRAM: &str = "listener.security.protocol.map=A:PLAINTEXT,C:SASL_PLAINTEXT|sasl.enabled.mechanisms=SCRAM-SHA-256|\
    listener.name.c.scram-sha-256.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule \
    required username=\"node\" password=\"secret\";";
const BROKER: &str =
    "process.roles=broker|listeners=A://localhost:9092|controller.quorum.voters=2@localhost:9093";
const AUTHORIZER: &str =
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";

/// Loads the peer security settings from `BASE` and `parts`, and returns their
/// warnings, one per line.
fn load(parts: &[&str]) -> Result<String, Problems> {
    let pairs =
        [BASE].iter().chain(parts).flat_map(|it| it.split('|')).filter_map(|it| it.split_once('='));
    let config = Config::load(
        None,
        &pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect::<Vec<_>>(),
    )?;
    Ok(config.listeners.peers.notes.join("\n"))
}

#[test]
fn settings_that_cannot_take_effect_stop_the_start() {
    let remote = "listeners=A://localhost:9092,C://node.example:9093";
    assert!(load(&[SCRAM, remote]).is_ok());
    for (parts, expected) in [
        (&[OPEN, "peer.principals=User:node"][..], "no listener authenticates"),
        (&[OPEN, "controller.listener.plaintext=refuse"], "the controller listener is PLAINTEXT"),
        (&[SCRAM, "controller.listener.plaintext=true"], "expected use, accept or refuse"),
        (&[SCRAM, "controller.listener.plaintext=accept", remote], ALLOW_UNAUTHENTICATED),
        (&[SCRAM, "peer.principals=node"], "peer.principals=node: \"node\" is not User:NAME"),
        (&[SCRAM, BROKER, "peer.listener=localhost:9192"], "must use its inter-broker listener"),
        (&[SCRAM, BROKER, AUTHORIZER], "listener A (127.0.0.1:9092) does not authenticate"),
        (&[OPEN, AUTHORIZER, "controller.quorum.voters=2@localhost:1"], "bypass every ACL"),
        (
            &[OPEN, AUTHORIZER, "controller.quorum.bootstrap.servers=localhost:1"],
            "bypass every ACL",
        ),
        (&[SCRAM, AUTHORIZER, "controller.listener.plaintext=accept"], "finish the roll"),
    ] {
        let error = load(parts).expect_err(expected).to_string();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn a_listener_that_undermines_the_others_is_reported() {
    assert_eq!(load(&[OPEN]).unwrap() + &load(&[SCRAM, AUTHORIZER]).unwrap(), "");
    for (parts, expected) in [
        (&[OPEN, AUTHORIZER][..], "no other node is admitted"),
        (&[OPEN, AUTHORIZER, "allow.everyone.if.no.acl.found=true"], "bypassing every ACL"),
        (&[SCRAM, BROKER, AUTHORIZER, "super.users=User:ANONYMOUS"], "INSECURE: listener A"),
        (&[SCRAM, "controller.listener.plaintext=accept"], "finish the roll"),
        (&[SCRAM, "peer.principals=User:*"], "every caller"),
    ] {
        let notes = load(parts).unwrap();
        assert!(notes.contains(expected), "{expected}: {notes}");
    }
}
