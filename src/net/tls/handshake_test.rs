//! Tests key and trust stores, certificate verification and reloading, with real handshakes on
//! loopback.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::io::AsyncReadExt;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio_rustls::rustls::pki_types::UnixTime;
use tokio_rustls::rustls::server::danger::ClientCertVerifier;
use tokio_rustls::rustls::sign::{CertifiedKey, SingleCertAndKey};

use super::authority_test::{Authority, Issued, request};
use super::reload::Watch;
use super::settings::*;
use super::verifier::Verifier;
use super::*;
use crate::protocol::native::Purpose;
use crate::types::HostPort;
use crate::{Acceptor, Connector};

#[derive(Clone, Default)]
struct Set(BTreeMap<String, String>);

impl Set {
    fn trusting(ca: &Authority) -> Self {
        Self::default().with(TRUSTSTORE_CERTIFICATES, &ca.0.pem())
    }

    /// Builds settings that use fixture stores made by OpenSSL and keytool, with an X.509 version 1
    /// certificate.
    fn from_tools(keys: &str, trust: &str) -> Self {
        Self::default()
            .with(KEYSTORE_LOCATION, &fixture(keys))
            .with(TRUSTSTORE_LOCATION, &fixture(trust))
            .with(KEYSTORE_PASSWORD, "store-secret")
            .with(TRUSTSTORE_PASSWORD, "store-secret")
            .with(KEY_PASSWORD, "key-secret")
            .with(CLIENT_AUTH, "required")
    }

    fn with(&self, key: &str, value: &str) -> Self {
        let mut set = self.clone();
        set.0.insert(key.to_owned(), value.to_owned());
        set
    }

    /// Adds `issued` as an inline PEM key store, joined into one line as line continuations in a
    /// properties file would do.
    fn holding(&self, issued: &Issued) -> Self {
        self.with(KEYSTORE_KEY, &issued.key.serialize_pem().replace('\n', " "))
            .with(KEYSTORE_CHAIN, &issued.certificate.pem().replace('\n', ""))
    }

    fn settings(&self, usage: Usage) -> Settings {
        Settings::of_listener("TEST", usage, |key| self.0.get(key).map(String::as_str))
    }

    fn load(&self, usage: Usage) -> Result<Arc<Tls>, String> {
        Tls::load(self.settings(usage), Metrics::default())
    }
}

fn fixture(name: &str) -> String {
    format!("{}/../../tests/data/stores/{name}", env!("CARGO_MANIFEST_DIR"))
}

/// Connects `client` to `server`. Returns the user name that the server saw, or the errors of both
/// sides.
async fn meet(server: &Arc<Tls>, client: &Arc<Tls>) -> Result<String, String> {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let to = HostPort { host: "localhost".to_owned(), port: listener.local_addr().unwrap().port() };
    let acceptor = Acceptor::new("TEST", listener).with_tls(Some(server.clone()));
    let (_stop, mut stopped) = watch::channel(false);
    let accepting = async {
        let incoming = acceptor.accept(&mut stopped).await.unwrap();
        let (stream, caller) = incoming.establish_off_thread().await?;
        stream.rehome()?.send(&[7]).await.map(|()| caller.user)
    };
    // The source address keeps the client from trying ::1.
    let connector = Connector::of_node(Some([127, 0, 0, 1].into())).with_tls(Some(client.clone()));
    let dialling = async { connector.connect(&to, Purpose::Client).await?.read_u8().await };
    match tokio::join!(accepting, dialling) {
        (Ok(user), Ok(7)) => Ok(user.as_deref().unwrap_or("anonymous").to_owned()),
        failed => Err(format!("{failed:?}")),
    }
}

async fn connect(server: &Set, client: &Set) -> Result<String, String> {
    meet(&server.load(Usage::Accept).unwrap(), &client.load(Usage::Dial).unwrap()).await
}

#[track_caller]
fn assert_fails<T: fmt::Debug>(outcome: Result<T, String>, expected: &str) {
    let error = outcome.expect_err(expected);
    assert!(error.contains(expected), "{expected:?} is not in {error}");
    assert!(!error.contains("-secret") && !error.contains("BEGIN"), "{error}");
}

#[tokio::test]
async fn every_store_format_gives_the_principal_that_java_gives() {
    let keys = ["key.jks", "key.p12", "legacy.p12", "pkcs1.pem", "aes.pem", "3des.pem"];
    let trust = ["trust.jks", "trust.p12", "unmarked.p12", "ca.pem", "key.jks", "key.p12"];
    for (keys, trust) in keys.into_iter().zip(trust) {
        for version in ["TLSv1.2", "TLSv1.3"] {
            let set = Set::from_tools(keys, trust).with(ENABLED_PROTOCOLS, version);
            let tls = set.load(Usage::Both).unwrap();
            let subject = r"1.2.840.113549.1.9.1=#1603614062,CN=localhost,O=Acme\, Inc.,C=DE";
            assert_eq!(meet(&tls, &tls).await.as_deref(), Ok(subject), "{keys} {version}");
            assert!(!format!("{tls:?}").contains("secret"));
        }
    }
    Set::from_tools("key.jks", "trust.jks")
        .with(TRUSTSTORE_PASSWORD, "")
        .load(Usage::Both)
        .unwrap();
}

#[test]
fn a_wrong_setting_is_named_as_it_was_written() {
    for (keys, key, value) in [
        ("key.jks", KEYSTORE_PASSWORD, "wrong-secret"),
        ("key.p12", KEYSTORE_PASSWORD, "wrong-secret"),
        ("key.jks", KEY_PASSWORD, "wrong-secret"),
        ("3des.pem", KEY_PASSWORD, "wrong-secret"),
        ("aes.pem", KEY_PASSWORD, ""),
        ("key.jks", TRUSTSTORE_PASSWORD, "wrong-secret"),
        ("key.jks", TRUSTSTORE_LOCATION, ""),
        ("key.jks", KEYSTORE_LOCATION, fixture("missing.jks").as_str()),
        ("key.jks", KEYSTORE_LOCATION, fixture("trust.p12").as_str()),
        ("key.jks", KEYSTORE_LOCATION, fixture("generate.sh").as_str()),
        ("key.jks", KEYSTORE_KEY, "inline-secret"),
        ("key.jks", KEYSTORE_TYPE, "PEM"),
        ("key.jks", KEYSTORE_TYPE, "PKCS11"),
        ("key.jks", CLIENT_AUTH, "true"),
        ("key.jks", IDENTIFICATION, "none"),
        ("key.jks", MAPPING_RULES, "RULE:x"),
        ("key.jks", PROTOCOL, "TLSv1"),
        ("key.jks", ENABLED_PROTOCOLS, "TLSv1.1"),
        ("key.jks", CIPHER_SUITES, "TLS_AES_128_GCM_SHA265"),
        ("key.jks", CIPHER_SUITES, "TLS_RSA_WITH_AES_128_CBC_SHA"),
        ("key.jks", CIPHER_SUITES, "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256"),
    ] {
        let key = format!("listener.name.test.{key}");
        assert_fails(Set::from_tools(keys, "trust.jks").with(&key, value).load(Usage::Both), &key);
    }
}

#[test]
fn a_certificate_that_cannot_work_is_refused_at_load() {
    let ca = Authority::new("ca");
    let set = Set::trusting(&ca).holding(&ca.issue("node", 2100)).with(CLIENT_AUTH, "required");
    let mut server_only = request("node", &["localhost"]);
    server_only.extended_key_usages = vec![rcgen::ExtendedKeyUsagePurpose::ServerAuth];
    for (set, expected) in [
        (set.holding(&ca.issue("node", 2001)), "has expired"),
        (set.holding(&Authority::new("ca").issue("node", 2100)), "not signed by a CA"),
        (set.holding(&ca.sign(&server_only)), "client authentication"),
        (set.with(KEYSTORE_KEY, &ca.issue("node", 2100).pem()), "does not match"),
        (set.with(TRUSTSTORE_CERTIFICATES, ""), "ssl.truststore.location: must be set"),
        (Set::trusting(&ca), "ssl.keystore.location: must be set"),
    ] {
        assert_fails(set.load(Usage::Both), expected);
    }
}

#[test]
fn a_truncated_or_damaged_store_is_an_error() {
    let file = tempfile::NamedTempFile::new().unwrap();
    for name in ["key.jks", "key.p12", "pkcs1.pem"] {
        let whole = std::fs::read(fixture(name)).unwrap();
        let set =
            Set::from_tools(name, "ca.pem").with(KEYSTORE_LOCATION, file.path().to_str().unwrap());
        for at in (0..whole.len() - 1).step_by(211) {
            let mut damaged = whole.clone();
            damaged[at] ^= 0x80;
            for bytes in [&whole[..at], &damaged] {
                std::fs::write(&file, bytes).unwrap();
                assert_fails(set.load(Usage::Both), KEYSTORE_LOCATION);
            }
        }
    }
}

#[tokio::test]
async fn client_auth_decides_who_connects_and_as_whom() {
    let ca = Authority::new("ca");
    let anonymous = Set::trusting(&ca);
    let alice = anonymous.holding(&ca.issue("Alice", 2100));
    let stranger = anonymous.holding(&Authority::new("ca").issue("Alice", 2100));
    let server = anonymous.holding(&ca.issue("node", 2100));
    let [requested, required] = ["requested", "required"].map(|it| server.with(CLIENT_AUTH, it));
    assert_eq!(connect(&server, &alice).await.unwrap(), "anonymous");
    assert_eq!(connect(&requested, &anonymous).await.unwrap(), "anonymous");
    assert_fails(connect(&required, &anonymous).await, "requires a client certificate");
    for server in [&requested, &required] {
        assert_eq!(connect(server, &alice).await.unwrap(), "CN=Alice,O=test");
        assert_fails(connect(server, &stranger).await, "refused our certificate");
    }
    let mapped = required.with(MAPPING_RULES, "RULE:^CN=(A.*?),.*$/$1/L");
    assert_eq!(connect(&mapped, &alice).await.unwrap(), "alice");
    assert_fails(connect(&mapped, &server).await, "no rule matches");
}

#[tokio::test]
async fn the_host_name_is_verified_unless_that_is_turned_off() {
    let ca = Authority::new("ca");
    let client = Set::trusting(&ca);
    let lenient = client.with(IDENTIFICATION, "");
    let server = |ca: &Authority, name, hosts| client.holding(&ca.sign(&request(name, hosts)));
    connect(&server(&ca, "localhost", &[]), &client).await.unwrap();
    for server in [server(&ca, "other", &[]), server(&ca, "localhost", &["other.test"])] {
        assert_fails(connect(&server, &client).await, "host name verification failed");
        connect(&server, &lenient).await.unwrap();
    }
    let foreign = server(&Authority::new("other"), "localhost", &["localhost"]);
    assert_fails(connect(&foreign, &lenient).await, "not signed by a CA");
}

#[tokio::test]
async fn a_version_1_certificate_needs_its_issuers_signature_and_its_own_key() {
    let genuine = Set::from_tools("pkcs1.pem", "ca.pem");
    let mut same_name = request("test-ca", &[]);
    same_name.distinguished_name.remove(rcgen::DnType::OrganizationName);
    let other = Authority::of(same_name);
    assert_fails(connect(&genuine, &Set::trusting(&other)).await, "not signed by a CA");

    let other = Set::trusting(&other).holding(&other.issue("other", 2100));
    let other_key = Context::load(&other.settings(Usage::Dial)).unwrap().key.unwrap().key.clone();
    for version in ["TLSv1.2", "TLSv1.3"] {
        let set = genuine.with(ENABLED_PROTOCOLS, version);
        let tls = set.load(Usage::Both).unwrap();
        let mut context = Context::load(&tls.settings).unwrap();
        let pair = CertifiedKey::new(context.key.as_ref().unwrap().cert.clone(), other_key.clone());
        let client = Arc::make_mut(context.client.as_mut().unwrap());
        client.client_auth_cert_resolver = Arc::new(SingleCertAndKey::from(pair));
        tls.context.store(Arc::new(context));
        assert!(meet(&tls, &tls).await.unwrap_err().starts_with("(Err"), "{version}");
    }
}

#[test]
fn trust_ends_at_expiry_and_a_trusted_leaf_issues_nothing() {
    let ca = Authority::new("ca");
    let Issued { certificate, key } = ca.issue("leaf", 2100);
    let (leaf, now) = (certificate.der(), UnixTime::now());
    let issuer = rcgen::Issuer::new(request("leaf", &[]), key);
    let child =
        request("child", &[]).signed_by(&rcgen::KeyPair::generate().unwrap(), &issuer).unwrap();
    let in_2101 = UnixTime::since_unix_epoch(Duration::from_secs(4_133_980_800));
    for trusted in [ca.0.der(), leaf] {
        let verifier = Verifier::new(vec![trusted.clone()]).unwrap();
        verifier.verify_client_cert(leaf, &[], now).unwrap();
        let describe = |error| failure::describe(&error);
        assert_fails(verifier.verify_client_cert(leaf, &[], in_2101).map_err(describe), "expired");
        assert_fails(verifier.verify_server_chain(leaf, &[], in_2101).map_err(describe), "expired");
        verifier.verify_client_cert(child.der(), std::slice::from_ref(leaf), now).unwrap_err();
    }
}

#[tokio::test]
async fn only_listed_protocols_and_suites_are_offered() {
    let ca = Authority::new("ca");
    let set = Set::trusting(&ca).holding(&ca.issue("node", 2100));
    for (key, ours, theirs) in [
        (ENABLED_PROTOCOLS, "TLSv1.3,TLSv1.1", "TLSv1.2"),
        (
            CIPHER_SUITES,
            "TLS_AES_256_GCM_SHA384, TLS_RSA_WITH_AES_128_CBC_SHA",
            "TLS_AES_128_GCM_SHA256",
        ),
    ] {
        let server = set.with(key, ours);
        assert_eq!(server.load(Usage::Accept).unwrap().notes().len(), 1);
        connect(&server, &set).await.unwrap();
        assert_fails(connect(&server, &set.with(key, theirs)).await, key);
    }
}

#[tokio::test]
async fn changed_stores_are_loaded_and_bad_ones_keep_the_old() {
    let (old, new) = (Authority::new("old"), Authority::new("new"));
    let [of_old, of_new] = [&old, &new].map(|ca| Set::trusting(ca).load(Usage::Dial).unwrap());
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, old.issue("node", 2100).pem()).unwrap();
    let set = Set::default().with(KEYSTORE_LOCATION, file.path().to_str().unwrap());
    let (server, mut watch) = (set.load(Usage::Accept).unwrap(), Watch::default());
    let mut replace = |text: &str| {
        std::fs::write(&file, text).unwrap();
        watch.poll(&server, &mut Vec::new());
        watch.poll(&server, &mut Vec::new());
        watch.failure.clone().map_or(Ok(()), Err)
    };
    let renewed = new.issue("node", 2101).pem();
    for (text, expected) in [
        (&renewed[..renewed.len() / 2], "no END line"),
        (new.issue("node", 2001).pem().as_str(), "expired"),
        (new.issue("other", 2101).pem().as_str(), ALLOW_DN_CHANGES),
        (new.sign(&request("node", &["localhost"])).pem().as_str(), ALLOW_SAN_CHANGES),
        (new.sign(&request("node", &["localhost"])).pem().as_str(), "the address 127.0.0.1"),
    ] {
        assert_fails(replace(text), expected);
        meet(&server, &of_old).await.unwrap();
    }
    replace(&renewed).unwrap();
    meet(&server, &of_new).await.unwrap();
    assert_fails(meet(&server, &of_old).await, "not signed by a CA");
}

#[tokio::test]
async fn a_key_store_that_nodes_would_refuse_is_not_served_to_clients() {
    let (ca, other) = (Authority::new("ours"), Authority::new("other"));
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, ca.issue("node", 2100).pem()).unwrap();
    let set = Set::trusting(&ca).with(KEYSTORE_LOCATION, file.path().to_str().unwrap());
    let mut listeners =
        [Usage::Both, Usage::Accept].map(|usage| (set.load(usage).unwrap(), Watch::default()));
    let client = Set::trusting(&ca).load(Usage::Dial).unwrap();
    for (issuer, is_refused) in [(&other, true), (&ca, false)] {
        std::fs::write(&file, issuer.issue("node", 2101).pem()).unwrap();
        for _ in 0..2 {
            let mut held = Vec::new();
            listeners.iter_mut().for_each(|(tls, watch)| watch.poll(tls, &mut held));
        }
        for (tls, watch) in &listeners {
            assert_eq!(watch.failure.is_some(), is_refused, "{:?}", watch.failure);
            meet(tls, &client).await.unwrap();
        }
    }
}

#[test]
fn an_expiry_is_logged_before_and_after_and_repeated_hourly() {
    use super::expiry::{Expiry, ExpiryWatch};
    let set = Set::default().holding(&Authority::new("ca").issue("node", 2100));
    let context = set.load(Usage::Accept).unwrap().context.load_full();
    let (end, mut watch) = (context.expires_at.unwrap(), ExpiryWatch::default());
    for (offset, logged) in [
        (-15 * 86_400, None),
        (-86_400, Some(Expiry::Near)),
        (-86_399, None),
        (-10, Some(Expiry::Near)),
        (1, Some(Expiry::Past)),
        (2, None),
        (3601, Some(Expiry::Past)),
    ] {
        assert_eq!(watch.poll("A", &context, end + offset), logged, "{offset}");
    }
}

#[test]
fn a_pem_store_may_be_utf_16() {
    let (ca, file) = (Authority::new("ca"), tempfile::NamedTempFile::new().unwrap());
    let text = format!("\u{feff}{}", ca.0.pem());
    std::fs::write(&file, Vec::from_iter(text.encode_utf16().flat_map(u16::to_le_bytes))).unwrap();
    let set = Set::default().with(TRUSTSTORE_LOCATION, file.path().to_str().unwrap());
    assert_eq!(stores::trusted(&set.settings(Usage::Dial)), Ok(Some(vec![ca.0.der().clone()])));
}
