//! Tests certificate chains and stores in every TLS role against Java's results, recorded in
//! `tests/data/stores/matrix`.

use std::collections::BTreeMap;
use std::fs;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use tempfile::TempDir;
use tokio_rustls::rustls::pki_types::{ServerName, UnixTime};
use tokio_rustls::rustls::{ClientConnection, Connection, ServerConnection};

use super::certificate::{distinguished_name, parse};
use super::chain::{Role, TrustStore};
use super::context::Context;
use super::settings::*;
use super::{failure, stores};

const ROLES: [&str; 4] = ["server-1.3", "server-1.2", "client-1.3", "client-1.2"];

/// The cases whose result differs from Java's: the case name, the roles in which it is accepted, and the
/// expected error text.
const EXCEPTIONS: &[(&str, &str, &str)] = &[
    // Not of sound strength.
    ("key-rsa1024", "none", "an RSA key of 1024 bits"),
    ("by-rsa1024-sha256", "none", "\"CN=root\" has an RSA key of 1024 bits"),
    ("by-p256-sha1", "none", "SHA-1"),
    ("by-rsa2048-sha1", "none", "SHA-1"),
    ("pss-sha1-salt-digest", "none", "SHA-1"),
    ("mid-with-sha1", "none", "\"CN=CA 0,O=Example\" is signed with SHA-1"),
    // Java ignores the constraints of a trusted CA.
    ("outside-limited-root", "none", "name constraints of the CA \"CN=root\""),
    // Java does not expand a wildcard when it compares it with a constraint.
    ("inside-excluded-by-wildcard", "none", "the DNS name *.a.test"),
    // The libraries lack these.
    ("pss-other-mask", "none", "MGF1"),
    ("key-pss", "server-1.3 client-1.3", "needs TLS 1.3"),
    ("key-pss-sha384", "server-1.3 client-1.3", "needs TLS 1.3"),
    // Harmless, though Java refuses them in some roles.
    ("by-p256-sha224", "all", ""),
    ("by-p384-sha224", "all", ""),
    ("by-p521-sha224", "all", ""),
    ("by-rsa2048-sha224", "all", ""),
    ("keys-sha1-2des.p12", "all", ""),
    ("trust-castle.p12", "all", ""),
    // Earlier releases accept these, and an upgrade must not lock their holders out.
    ("usage-encipherment", "all", ""),
    ("common-name-of-v3-not-permitted", "client-1.3 client-1.2", "host name verification"),
];

/// The expected error text of rejected cases, by prefix of the case name.
const REASONS: &[(&str, &str)] = &[
    ("altered-", "not signed by a CA in the trust store"),
    ("incomplete", "add the CA \"CN=CA 0,O=Example\""),
    ("same-name-", "not signed by a CA"),
    ("self-signed-", "not signed by a CA"),
    ("expired", "has expired"),
    ("mid-expired", "\"CN=CA 0,O=Example\" has expired"),
    ("future", "not valid yet"),
    ("host-", "host name verification failed"),
    ("wildcard-", "host name verification failed"),
    ("usage-", "authentication; have it issued with the extended key usage"),
    ("ca-flag-", "digitalSignature"),
    ("critical-policy-", "qualifiers"),
    ("critical-", "critical extension"),
    ("unknown-", "critical extension 1.2.3.4.5"),
    ("mid-unknown-", "critical extension 1.2.3.4.5"),
    ("mid-v1", "is not a CA"),
    ("mid-no-ca", "is not a CA"),
    ("root-no-ca", "is not a CA"),
    ("mid-without-", "keyCertSign"),
    ("root-without-", "keyCertSign"),
    ("length-", "path length"),
    ("inside-", "name constraints"),
    ("outside-", "name constraints"),
    ("directory-", "the name O=x"),
    ("mail-", "the email address x@b.test"),
    ("common-name-", "the DNS name localhost"),
    ("policy-", "no policy that all its CAs allow"),
    ("key-dsa", "a DSA key"),
    ("by-dsa-", "a DSA key"),
    ("key-", "unsupported curve"),
    ("by-brainpool", "unsupported curve"),
    ("by-rsa2048-md5", "MD5"),
    ("by-", "unsupported algorithm"),
    ("keys-camellia", "export it again"),
];

struct Parts {
    base64: BTreeMap<String, String>,
    directory: TempDir,
}

fn fixture(name: &str) -> String {
    fs::read_to_string(format!(
        "{}/../../tests/data/stores/matrix/{name}",
        env!("CARGO_MANIFEST_DIR")
    ))
    .unwrap()
}

impl Parts {
    fn read() -> Self {
        let text = fixture("parts.txt");
        let parts = text.lines().map(|line| line.split_once(' ').unwrap());
        let base64 = parts.map(|(name, text)| (name.to_owned(), text.to_owned())).collect();
        Self { base64, directory: TempDir::new().unwrap() }
    }

    /// Writes a store file made of the space-separated fixtures in `names`, and returns its path.
    fn store(&self, names: &str) -> String {
        let bytes = |name: &str| {
            let (text, label) = match name.rsplit('.').next() {
                Some("key") => (&self.base64[name], "PRIVATE KEY"),
                Some("crt") => (&self.base64[name], "CERTIFICATE"),
                _ => return STANDARD.decode(&self.base64[name]).unwrap(),
            };
            format!("-----BEGIN {label}-----\n{text}\n-----END {label}-----\n").into_bytes()
        };
        let path = self.directory.path().join(names);
        if !path.exists() {
            fs::write(&path, names.split(' ').flat_map(bytes).collect::<Vec<_>>()).unwrap();
        }
        path.to_str().unwrap().to_owned()
    }

    fn settings(&self, keys: &str, trusted: &str, usage: Usage, more: &[(&str, &str)]) -> Settings {
        let (key_store, trust_store) = (self.store(keys), self.store(trusted));
        let password = |name: &str| if name.contains("no-password") { "" } else { "store-secret" };
        let mut values = BTreeMap::from([
            (KEYSTORE_LOCATION, key_store.as_str()),
            (TRUSTSTORE_LOCATION, trust_store.as_str()),
            (KEYSTORE_PASSWORD, password(keys)),
            (TRUSTSTORE_PASSWORD, password(trusted)),
            (KEY_PASSWORD, if keys.contains("key-password") { "key-secret" } else { "" }),
        ]);
        values.extend(more.iter().copied());
        Settings::of_listener("TEST", usage, |key| values.get(key).copied())
    }

    /// Runs a handshake between the store under test and a peer with an ordinary certificate. Returns the
    /// subject that the peer sees, or the error.
    fn meet(&self, keys: &str, trusted: &str, host: &str, role: &str) -> Result<String, String> {
        let (serves, version) = (role.starts_with("server"), format!("TLSv{}", &role[7..]));
        let more = [(ENABLED_PROTOCOLS, version.as_str()), (CLIENT_AUTH, "required")];
        let more = &more[..if serves { 1 } else { 2 }];
        let mut sides = [(keys, "root.crt"), ("p256.key key-p256.crt", trusted)];
        sides.rotate_left(usize::from(!serves));
        let server = Context::load(&self.settings(sides[0].0, sides[0].1, Usage::Accept, more))?;
        let client = Context::load(&self.settings(sides[1].0, sides[1].1, Usage::Dial, more))?;
        let ends = shake_hands(server, client, if serves { host } else { "localhost" })?;
        let leaf = &ends[usize::from(serves)].peer_certificates().unwrap()[0];
        Ok(distinguished_name(&parse(leaf).unwrap()))
    }
}

/// Runs a handshake in memory and returns the two connections, server first.
fn shake_hands(server: Context, client: Context, host: &str) -> Result<[Connection; 2], String> {
    let host = ServerName::try_from(host.to_owned()).unwrap();
    let mut ends: [Connection; 2] = [
        ServerConnection::new(server.server.unwrap()).unwrap().into(),
        ClientConnection::new(client.client.unwrap(), host).unwrap().into(),
    ];
    for from in [1, 0, 1, 0] {
        let mut flight = Vec::new();
        while ends[from].wants_write() {
            ends[from].write_tls(&mut flight).unwrap();
        }
        let mut rest = &flight[..];
        while !rest.is_empty() {
            ends[1 - from].read_tls(&mut rest).unwrap();
            ends[1 - from].process_new_packets().map_err(|error| failure::describe(&error))?;
        }
    }
    assert!(ends.iter().all(|end| !end.is_handshaking()));
    Ok(ends)
}

/// Runs the certificate test cases in `forms.txt` whose line `is_chosen` accepts, and compares each handshake's result
/// with Java's.
fn check(is_chosen: fn(&str) -> bool) {
    let (parts, forms, mut wrong) = (Parts::read(), fixture("forms.txt"), Vec::new());
    let forms: Vec<_> = forms.lines().skip(1).filter(|line| is_chosen(line)).collect();
    assert!(forms.len() > 15);
    for line in forms {
        let fields: Vec<_> = line.split(" | ").collect();
        let [name, keys, trusted, host, of_java, principal] = fields[..] else { panic!("{line}") };
        let reason = REASONS.iter().find(|(start, _)| name.starts_with(start)).map(|it| it.1);
        let (roles, reason) = match EXCEPTIONS.iter().find(|it| it.0 == name) {
            Some((_, roles, reason)) => (*roles, Some(*reason)),
            None => (of_java, reason),
        };
        // The version of TLS does not change how a store is read, and their key derivations are slow.
        let is_store = !keys.contains(' ') || !trusted.ends_with(".crt");
        for role in ROLES.into_iter().step_by(if is_store { 3 } else { 1 }) {
            let outcome = parts.meet(keys, trusted, host, role);
            let is_right = match (&outcome, roles == "all" || roles.contains(role)) {
                (Ok(subject), true) => subject == principal || of_java == "none",
                (Err(error), false) => {
                    let is_sentence = (is_store || error.contains("the certificate \""))
                        && error.contains("; ")
                        && !error.contains(['{', '[', '\n']);
                    is_sentence && reason.is_some_and(|reason| error.contains(reason))
                }
                _ => false,
            };
            if !is_right {
                wrong.push(format!("{name} as {role}: {outcome:?}"));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

fn is_about_stores(line: &str) -> bool {
    line.starts_with("keys-") || line.starts_with("trust.") || line.starts_with("trust-")
}

fn is_about_algorithms(line: &str) -> bool {
    ["key-", "by-", "pss-", "altered-"].iter().any(|start| line.starts_with(start))
}

#[test]
fn keys_and_signatures_get_the_verdicts_of_java() {
    check(is_about_algorithms);
}

#[test]
fn stores_get_the_verdicts_of_java() {
    check(is_about_stores);
}

#[test]
fn chains_get_the_verdicts_of_java() {
    check(|line| !is_about_algorithms(line) && !is_about_stores(line));
}

/// A node refuses to load a certificate that has a weak key or is outside its validity period, so only another
/// implementation would send one.
#[test]
fn a_peer_with_a_weak_key_or_outside_its_dates_is_told_apart_from_an_unknown_one() {
    let parts = Parts::read();
    let der = |name: &str| STANDARD.decode(&parts.base64[name]).unwrap().into();
    let trusted = TrustStore::new(vec![der("root.crt")]).unwrap();
    for (name, reason) in [
        ("key-rsa1024.crt", "has an RSA key of 1024 bits; replace it"),
        ("key-secp256k1.crt", "has a key on the unsupported curve"),
        ("expired.crt", "has expired"),
        ("future.crt", "is not valid yet"),
    ] {
        let error = trusted.verify(&der(name), &[], Role::Client, UnixTime::now()).unwrap_err();
        let start = format!("the certificate \"CN=localhost,O=Example\" {reason}");
        assert!(failure::describe(&error).starts_with(&start), "{error}");
    }
}

#[test]
fn the_certificate_of_the_key_is_sent_first_wherever_it_is_stored() {
    let subject =
        Parts::read().meet("two-0.crt two-1.crt two.crt p256.key", "root.crt", "", ROLES[2]);
    assert_eq!(subject.as_deref(), Ok("CN=localhost,O=Example"));
}

#[test]
fn a_server_with_a_pss_key_explains_why_a_client_needs_tls_13() {
    let parts = Parts::read();
    let [server, client] =
        [(Usage::Accept, ""), (Usage::Dial, "TLSv1.2")].map(|(usage, version)| {
            let keys = if version.is_empty() { "pss.key key-pss.crt" } else { "p256.key v1.crt" };
            Context::load(&parts.settings(keys, "root.crt", usage, &[(PROTOCOL, version)])).unwrap()
        });
    assert!(shake_hands(server, client, "localhost").unwrap_err().contains("enable TLS 1.3"));
}

#[test]
fn an_old_ca_in_a_key_store_does_not_count_as_its_expiry() {
    let parts = Parts::read();
    let context = Context::load(&parts.settings("java.p12", "root.crt", Usage::Both, &[])).unwrap();
    assert_eq!(context.key.unwrap().cert.len(), 3);
    assert_eq!(context.expires_at, Some(4_922_899_200));
}

#[test]
fn a_search_among_many_issuers_of_one_name_ends() {
    use super::authority_test::Authority;
    let cas: Vec<_> = (0..30).map(|_| Authority::new("ca").0.der().clone()).collect();
    let leaf = Authority::new("ca").issue("leaf", 2100).certificate;
    for trusted in [Authority::new("ca"), Authority::new("other")] {
        let trusted = TrustStore::new(vec![trusted.0.der().clone()]).unwrap();
        let error = trusted.verify(leaf.der(), &cas, Role::Client, UnixTime::now()).unwrap_err();
        assert!(failure::describe(&error).contains("too many issuers"), "{error}");
    }
}

#[test]
fn the_exchange_on_p521_agrees_on_a_secret_and_refuses_other_points() {
    use tokio_rustls::rustls::crypto::SupportedKxGroup;
    let start = || super::key_exchange::P521.start().unwrap();
    let (ours, theirs) = (start(), start());
    let (our_point, mut their_point) = (ours.pub_key().to_vec(), theirs.pub_key().to_vec());
    let secrets = [ours.complete(&their_point).unwrap(), theirs.complete(&our_point).unwrap()];
    assert_eq!(secrets[0].secret_bytes(), secrets[1].secret_bytes());
    their_point[9] ^= 1;
    assert!(start().complete(&their_point).is_err());
}

#[test]
fn a_wrong_password_or_a_cut_is_an_error_in_every_store() {
    let mut parts = Parts::read();
    for name in ["castle.p12", "sha1-rc4-128.p12", "plain-certificates.p12", "java.jceks"] {
        let wrong = [(KEYSTORE_PASSWORD, "wrong")];
        let error = stores::key_entry(&parts.settings(name, "root.crt", Usage::Dial, &wrong));
        assert!(error.is_err_and(|it| it.contains(".password")), "{name}");
        let whole = STANDARD.decode(&parts.base64[name]).unwrap();
        for size in (1..whole.len()).step_by(97) {
            let cut = format!("{size}-{name}");
            parts.base64.insert(cut.clone(), STANDARD.encode(&whole[..size]));
            let settings = parts.settings(&cut, "root.crt", Usage::Dial, &[]);
            assert!(stores::key_entry(&settings).is_err(), "{cut}");
        }
    }
}
