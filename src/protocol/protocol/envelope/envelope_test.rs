//! Tests the envelope's byte layout and the rules of a registry.

use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD as BASE64;

use super::testing::schema;
use super::*;
use crate::codec::testing::Golden;
use crate::protocol::native::{Hello, Purpose};

const SCHEMA: Schema = Schema { version: 3, ..schema("Sample", 0x0102) };

#[test]
fn an_envelope_matches_its_golden_bytes() {
    let sealed = Sealed::under(SCHEMA, &7_u8);
    let frame = Frame::new(Kind::Message, 9, &sealed);
    let (carrier, bytes) = (Form::Level8.frame(frame.clone()), codec::encode(&sealed));
    Golden::new("envelope")
        .with_bytes("Sealed", "number 258, version 3, body 7", &bytes)
        .with_bytes("Text", "the same as text", BASE64.encode(&bytes).as_bytes())
        .with_bytes("Frame", "the same in a frame with request id 9", &carrier.encode_head())
        .with_bytes("Frame/9", "the same in a frame of its own kind", &frame.encode_head())
        .check();
    assert_eq!(sealed.size(), bytes.len());
    for frame in [frame, carrier] {
        assert!(Sealed::is_in(&frame));
        assert_eq!(Sealed::from_frame(&frame).unwrap().open_under(SCHEMA), Ok(7_u8));
    }
}

#[test]
fn a_hello_and_damaged_envelopes_are_not_read() {
    let software = "KTev".to_owned();
    let hello = Hello { cluster_id: None, node: None, purpose: Purpose::Client, software };
    assert!(!Sealed::is_in(&Frame::new(Kind::Hello, 0, &hello)));

    let sealed = Sealed::under(SCHEMA, &7_u8);
    assert!(
        Sealed::from_frame(&Frame::with_payload(Kind::Message, 0, &sealed, "x".into())).is_err()
    );
    let bytes = codec::encode(&sealed);
    for damaged in [&[], &bytes[..12], &bytes[3..], &[&bytes[..], &[0]].concat()] {
        assert!(matches!(Sealed::from_bytes(damaged), Err(Error::Malformed(_))), "{damaged:?}");
    }
}

#[test]
#[should_panic(expected = "a number is taken")]
fn a_registry_refuses_a_number_twice() {
    const ENTRIES: &[(Schema, ())] = &[(schema("A", 1), ()), (schema("B", 1), ())];
    Registry::new(ENTRIES);
}

#[test]
#[should_panic(expected = "a number is taken")]
fn a_registry_refuses_the_number_of_a_retired_version() {
    const ENTRIES: &[(Schema, ())] =
        &[(schema("A", 1), ()), (Schema { version: 2, ..schema("B", 1) }, ())];
    Registry::new(ENTRIES);
}

#[test]
fn a_refused_version_names_the_side_to_upgrade() {
    const REGISTRY: Registry<()> = Registry::new(&[(SCHEMA, ())]);
    for (version, remedy) in [(2, "upgrade the program that sent it"), (4, "upgrade this node")] {
        let sealed = Sealed::under(Schema { version, ..SCHEMA }, &());
        assert!(REGISTRY.handler_of(&sealed).unwrap_err().to_string().ends_with(remedy));
    }
}

#[test]
#[should_panic(expected = "released binaries support this format level")]
fn a_registry_refuses_an_old_level() {
    const ENTRIES: &[(Schema, ())] = &[(Schema { level: LEVEL_MIN - 1, ..schema("A", 1) }, ())];
    Registry::new(ENTRIES);
}
