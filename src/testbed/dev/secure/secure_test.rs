//! Tests of the reuse, renewal and repair of a development cluster's secrets.

use super::certificates::DAY_MS;
use super::*;
use crate::config::read_properties;

const STORE: &str = "node-1.pem";

fn prepared() -> (tempfile::TempDir, Secrets) {
    let root = tempfile::tempdir().unwrap();
    let secrets = Secrets::of(&root.path().join("a \\ \"\u{e9}\u{1f6f6}"));
    start(&secrets, 0).unwrap();
    (root, secrets)
}

/// Simulates a start `days` days from today, and returns the names of the secret files that it
/// replaced.
fn start(secrets: &Secrets, days: i64) -> io::Result<Vec<&'static str>> {
    let read = |name| fs::read(secrets.path(name)).ok();
    let before = [PASSWORD, CA_KEY, CA, STORE].map(|name| (name, read(name)));
    let now_ms = time::wall_ms() + days * DAY_MS;
    secrets.prepare("localhost:1")?;
    secrets.ensure_authority(now_ms)?;
    secrets.ensure_node(1, now_ms)?;
    Ok(before.into_iter().filter(|(name, old)| *old != read(name)).map(|it| it.0).collect())
}

#[test]
fn certificates_are_kept_until_they_near_expiry() {
    for (days, renewed) in
        [(0, &[][..]), (330, &[]), (340, &[STORE]), (400, &[STORE]), (4000, &[CA, STORE])]
    {
        let (_root, secrets) = prepared();
        assert_eq!(start(&secrets, days).unwrap(), renewed, "after {days} days");
    }
}

#[test]
fn a_missing_file_is_replaced_with_all_that_depends_on_it() {
    for replaced in [&[PASSWORD][..], &[CA], &[STORE], &[CA_KEY, CA, STORE]] {
        let (_root, secrets) = prepared();
        fs::remove_file(secrets.path(replaced[0])).unwrap();
        assert!(secrets.exist());
        assert_eq!(start(&secrets, 0).unwrap(), replaced);
    }
}

#[test]
fn damaged_certificates_are_replaced_and_damaged_secrets_are_reported() {
    for (name, is_replaced) in [(CA, true), (STORE, true), (CA_KEY, false), (PASSWORD, false)] {
        for text in ["", "two words"] {
            let (_root, secrets) = prepared();
            fs::write(secrets.path(name), text).unwrap();
            if is_replaced {
                assert_eq!(start(&secrets, 0).unwrap(), [name]);
            } else {
                assert!(start(&secrets, 0).unwrap_err().to_string().contains(name));
                assert_eq!(fs::read_to_string(secrets.path(name)).unwrap(), text);
            }
        }
    }
}

#[test]
fn any_path_survives_the_properties_syntax() {
    let (_root, secrets) = prepared();
    assert!(fs::read(secrets.client_file()).unwrap().is_ascii());
    let properties = read_properties(&secrets.client_file()).unwrap();
    assert_eq!(Path::new(&properties["ssl.truststore.location"]), secrets.path(CA));
}
