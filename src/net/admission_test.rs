//! Tests of the connection count and rate limits, without sockets.

use super::*;
use crate::types::time;

fn limits(text: &str) -> Result<ConnectionLimits, String> {
    let set: BTreeMap<_, _> = text.split(' ').filter_map(|it| it.split_once('=')).collect();
    let limits = ConnectionLimits::parse(&["A", "B", "INTERNAL"], |key| set.get(key).copied())?;
    Ok(ConnectionLimits { protected: Some("INTERNAL".into()), descriptors: Some(4), ..limits })
}

fn admission(text: &str) -> Arc<Admission> {
    let admission = Arc::<Admission>::default();
    admission.set_limits(limits(text).unwrap());
    admission
}

fn admit(admission: &Arc<Admission>, listener: &str, ip: &str) -> Result<Admitted, String> {
    admission.admit(&listener.into(), ip.parse().unwrap())
}

#[test]
fn listeners_share_the_broker_limit_except_the_inter_broker_one() {
    let admission = admission("max.connections=2 listener.name.a.max.connections=1");
    let open = |listener| admit(&admission, listener, "127.0.0.1");
    let first = open("A").unwrap();
    assert_eq!(open("A").unwrap_err(), "listener.name.a.max.connections=1");
    let _second = open("B").unwrap();
    assert_eq!(open("B").unwrap_err(), "max.connections=2");
    drop(first);
    let _held = [open("A").unwrap(), open("INTERNAL").unwrap()];
    admission.set_limits(limits("max.connections=100").unwrap());
    let _fourth = open("A").unwrap();
    assert!(open("INTERNAL").unwrap_err().contains("open-file limit"));
}

#[test]
fn an_override_replaces_the_limit_of_its_address() {
    let admission = admission(&format!("{PER_IP}=1 {OVERRIDES}=127.0.0.2:2,[::1]:0"));
    let open = |ip| admit(&admission, "A", ip);
    let held = ["127.0.0.1", "127.0.0.2", "127.0.0.2"].map(|ip| open(ip).unwrap());
    assert_eq!(open("::ffff:127.0.0.1").unwrap_err(), format!("{PER_IP}=1"));
    assert_eq!(open("127.0.0.2").unwrap_err(), format!("{OVERRIDES}=2"));
    assert_eq!(open("::1").unwrap_err(), format!("{OVERRIDES}=0"));
    drop(held);
    assert!(admission.0.lock().addresses.is_empty());
}

#[test]
fn connections_over_the_rate_wait() {
    let admission = admission(&format!("{RATE}=4 listener.name.a.{RATE}=2"));
    let wait_ms = |name, at| admit(&admission, name, "127.0.0.1").unwrap().charge(at).as_millis();
    let now = time::now();
    let waits = ["A", "A", "A", "B", "B", "INTERNAL"].map(|name| wait_ms(name, now));
    assert_eq!(waits, [0, 0, 500, 0, 250, 0]);
    assert_eq!(wait_ms("A", now + RATE_WINDOW), 0);
}

#[test]
fn invalid_limits_are_named() {
    for (key, value) in [(PER_IP, "0"), (RATE, "-1"), (OVERRIDES, "host"), (OVERRIDES, ":1")] {
        assert!(limits(&format!("{key}={value}")).unwrap_err().starts_with(key), "{key}");
    }
}
