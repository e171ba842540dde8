//! Tests which certificate constraints are enforced only with the system's CA bundle, and which
//! with every trust store.

use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, CustomExtension, ExtendedKeyUsagePurpose,
    IsCa, KeyPair,
};
use tokio_rustls::rustls::client::danger::ServerCertVerifier;
use tokio_rustls::rustls::pki_types::UnixTime;
use tokio_rustls::rustls::server::danger::ClientCertVerifier;

use super::authority_test::{Authority, request};
use super::verifier::Verifier;
use super::{failure, fuzz};

/// Modifies the certificate parameters of the root CA, the intermediate CA and the server, in that
/// order.
type Change = fn(&mut [CertificateParams; 3]);

/// Builds a chain with `change` applied. Returns whether a configured trust store accepts it, and the
/// result with the system CA bundle's rules.
fn verdicts(change: Change) -> (bool, Result<(), String>) {
    let mut all = [request("root", &[]), request("ca", &[]), request("a.test", &["a.test"])];
    for ca in &mut all[..2] {
        ca.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    }
    change(&mut all);
    let ([root, ca, leaf], key) = (all, || KeyPair::generate().unwrap());
    let root = CertifiedIssuer::self_signed(root, key()).unwrap();
    let ca = Authority(CertifiedIssuer::signed_by(ca, key(), &root).unwrap());
    let (leaf, issuers) = (ca.sign(&leaf).certificate, [ca.0.der().clone()]);
    let [configured, system] = [Verifier::new, Verifier::of_system].map(|trusting| {
        let (verifier, name) =
            (trusting(vec![root.der().clone()]).unwrap(), "a.test".try_into().unwrap());
        let verdict =
            verifier.verify_server_cert(leaf.der(), &issuers, &name, &[], UnixTime::now());
        verdict.map(drop).map_err(|error| failure::describe(&error))
    });
    (configured.is_ok(), system)
}

#[test]
fn the_system_bundle_enforces_limits_that_java_ignores() {
    const MAIL: ExtendedKeyUsagePurpose = ExtendedKeyUsagePurpose::EmailProtection;
    assert_eq!(verdicts(|_| {}), (true, Ok(())));
    assert_eq!(
        verdicts(|it| it[0].is_ca = IsCa::Ca(BasicConstraints::Constrained(1))),
        (true, Ok(()))
    );
    let cases: [(Change, bool, &str); 9] = [
        (|it| it[1].extended_key_usages = vec![MAIL], true, "does not allow serverAuth"),
        (|it| it[0].extended_key_usages = vec![MAIL], true, "may not vouch for servers"),
        (|it| it[0].not_after = rcgen::date_time_ymd(2001, 1, 1), true, "root CA has expired"),
        (|it| it[0].is_ca = IsCa::Ca(BasicConstraints::Constrained(0)), true, "path length"),
        (|it| it[2] = request("x", &["*.test"]), true, "no valid alternative name"),
        (|it| it[2] = request("a.test", &[]), true, "system's CA bundle"),
        (|it| it[2] = request("x", &["b.test"]), false, "host name verification failed"),
        (|it| it[0].is_ca = IsCa::ExplicitNoCa, false, "is not a CA"),
        (|it| it[1].key_usages = vec![rcgen::KeyUsagePurpose::CrlSign], false, "keyCertSign"),
    ];
    for (change, in_java, expected) in cases {
        let (is_accepted, verdict) = verdicts(change);
        let error = verdict.expect_err(expected);
        assert!(is_accepted == in_java && error.contains(expected), "{expected}: {error}");
    }
}

#[test]
fn a_netscape_type_limits_a_certificate_to_its_side() {
    let (ca, now) = (Authority::new("ca"), UnixTime::now());
    let verifier = Verifier::new(vec![ca.0.der().clone()]).unwrap();
    for (bits, expected) in
        [(0x80, (true, false)), (0x40, (false, true)), (0xc0, (true, true)), (0x20, (false, false))]
    {
        let (mut params, oid) = (request("leaf", &[]), [2, 16, 840, 1, 113_730, 1, 1]);
        params.custom_extensions =
            vec![CustomExtension::from_oid_content(&oid, vec![3, 2, 0, bits])];
        let leaf = ca.sign(&params).certificate;
        let as_client = verifier.verify_client_cert(leaf.der(), &[], now).is_ok();
        assert_eq!(
            (as_client, verifier.verify_server_chain(leaf.der(), &[], now).is_ok()),
            expected
        );
    }
}

#[test]
fn no_changed_byte_of_a_chain_causes_a_panic() {
    let path =
        concat!(env!("CARGO_MANIFEST_DIR"), "/../../fuzz/seeds/certificate-chain/constrained.der");
    let seed = std::fs::read(path).unwrap();
    assert!(fuzz::is_valid_chain(&seed));
    for at in 0..seed.len() {
        let mut changed = seed.clone();
        changed[at] ^= 1 << (at % 8);
        fuzz::certificate_chain(&changed);
    }
}
