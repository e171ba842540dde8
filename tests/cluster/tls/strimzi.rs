//! Tests three nodes with a Strimzi-style configuration: mutual TLS between nodes, PKCS#12 stores, and passwords from
//! a config provider.

use kontiki::client::{Client, ClientConfig, Security};
use p12_keystore::{Certificate, KeyStore, KeyStoreEntry, PrivateKey, PrivateKeyChain};

use super::authority::Authority;
use crate::harness::eventually;
use crate::settings::samples::{install, replicates};

const PASSWORD: &str = "generated-by-the-operator";

fn store(entry: KeyStoreEntry) -> Vec<u8> {
    let mut store = KeyStore::new();
    store.add_entry("entry", entry);
    store.writer(PASSWORD).write().expect("encoded")
}

#[tokio::test]
async fn a_strimzi_configuration_starts_and_replicates() {
    let ca = Authority::new("cluster-ca");
    let root = Certificate::from_der(ca.0.der()).expect("valid");
    let mut machines = install(&["strimzi.properties"; 3]);
    for machine in &mut machines {
        let own = ca.issue("my-cluster-kafka", 2100);
        let key = PrivateKey::from_der(&own.key.serialize_der()).expect("valid");
        let chain = [Certificate::from_der(own.certificate.der()).expect("valid"), root.clone()];
        let keys = store(KeyStoreEntry::PrivateKeyChain(PrivateKeyChain::new("id", key, chain)));
        machine.write("tmp/kafka/cluster.keystore.p12", keys);
        machine.write(
            "tmp/kafka/cluster.truststore.p12",
            store(KeyStoreEntry::Certificate(root.clone())),
        );
        machine.write("opt/kafka/init/rack.id", "zone-a");
        machine.variables.push(("CERTS_STORE_PASSWORD".into(), PASSWORD.into()));
    }
    replicates(&mut machines, 604_800_000).await;

    let trusted = ca.0.pem();
    let properties =
        [("security.protocol", "SSL"), ("ssl.truststore.certificates", trusted.as_str())];
    let security = Security::from_properties(properties).expect("valid");
    let refused = "requires a client certificate";
    for (port, expected) in [(9093, "Ok("), (9091, refused), (9090, refused)] {
        let config = ClientConfig::new(&[machines[0].address(port)]).expect("an address");
        eventually(expected, || async {
            let outcome = Client::connect_secured(config.clone(), &security).await.map(drop);
            let outcome = format!("{outcome:?}");
            outcome.contains(expected).then_some(()).ok_or(outcome)
        })
        .await;
    }
    assert!(machines.iter().all(|machine| !machine.log().contains(PASSWORD)));
}
