//! Tests which listeners get TLS, and which combinations of settings prevent start-up.

use super::*;
use crate::config::Config;

const STORES: &str = "ssl.keystore.location=STORES/pkcs1.pem ssl.truststore.location=STORES/ca.pem";

fn load(text: &str) -> Result<NodeTls, String> {
    let stores = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/data/stores");
    let pairs = text.split_whitespace().chain(["node.id=1"]).filter_map(|it| it.split_once('='));
    let set: Vec<_> =
        pairs.map(|(key, it)| (key.to_owned(), it.replace("STORES", stores))).collect();
    let config = Config::load(None, &set).map_err(|problems| problems.to_string())?;
    Ok(config.listeners.tls)
}

#[test]
fn a_setting_that_would_not_protect_stops_the_start() {
    for (text, expected) in [
        ("listeners=SSL://localhost:9093", "ssl.keystore.location"),
        ("admin.listener=https://localhost:9292", "(listener ADMIN)"),
        ("advertised.admin.listener=https://localhost:9292", "is not https"),
        ("ssl.client.auth=required", "no listener uses SSL"),
        (STORES, "no listener uses SSL"),
        ("listener.name.plaintext.ssl.client.auth=required", "the listener is PLAINTEXT"),
        ("listener.name.admin.ssl.client.auth=required", "admin.listener=https"),
        ("listener.name.extrenal.ssl.client.auth=required", "no such listener"),
        ("listener.name.admin.max.connections=1", "only client listeners"),
        ("max.connections.per.ip.overrides=host", "HOST:COUNT"),
        ("listeners=SASL_SSL://localhost:9093", "SASL_SSL"),
    ] {
        let error = load(text).expect_err(text);
        assert!(error.contains(expected), "{text}: {error}");
    }
}

#[test]
fn only_required_client_certificates_count_as_authentication() {
    for (name, listener) in [
        ("ssl", "listeners=SSL://0.0.0.0:9093 advertised.listeners=SSL://localhost:9093"),
        ("admin", "admin.listener=https://0.0.0.0:9292 advertised.admin.listener=localhost:9292"),
    ] {
        let required = format!("{listener} {STORES} ssl.client.auth=required");
        assert_eq!(load(&required).unwrap().all().count(), 1);
        for weaker in ["none", "requested", ""] {
            let error = load(&format!("{required} listener.name.{name}.ssl.client.auth={weaker}"));
            assert!(error.unwrap_err().contains(ALLOW_UNAUTHENTICATED), "{name} {weaker}");
        }
    }
}

#[test]
fn a_controller_dials_brokers_with_its_own_stores_unless_their_listener_is_described() {
    let controller = format!(
        "process.roles=controller controller.listener.names=C listeners=C://localhost:9093 \
         controller.quorum.voters=1@localhost:9093 listener.security.protocol.map=C:SSL,S:SSL,P:PLAINTEXT {}",
        STORES.replace("ssl.", "listener.name.c.ssl.")
    );
    let uses_own = |more: &str| {
        let tls = load(&format!("{controller} {more}")).unwrap();
        tls.to_brokers.map(|it| Arc::ptr_eq(&it, &tls.to_controllers.unwrap()))
    };
    assert_eq!(uses_own(""), Some(true));
    assert_eq!(uses_own("inter.broker.listener.name=S"), Some(true));
    assert_eq!(uses_own(&format!("inter.broker.listener.name=S {STORES}")), Some(false));
    assert_eq!(uses_own("inter.broker.listener.name=P"), None);
}
