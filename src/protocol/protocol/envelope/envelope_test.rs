//! Tests the envelope's byte layout and the rules of a registry.

use super::testing::schema;
use super::*;
use crate::codec::testing::Golden;
use crate::protocol::native::{Hello, Purpose};

const SCHEMA: Schema = Schema { version: 3, ..schema("Sample", 0x0102) };

#[test]
fn an_envelope_matches_its_golden_bytes() {
    let sealed = Sealed::under(SCHEMA, &7_u8);
    let frame = Frame::new(FRAME_KIND, 9, &sealed);
    Golden::new("envelope")
        .with_bytes("Sealed", "number 258, version 3, body 7", &codec::encode(&sealed))
        .with_bytes("Text", "the same as text", sealed.to_text().as_bytes())
        .with_bytes("Frame", "the same in a frame with request id 9", &frame.encode_head())
        .check();
    assert!(Sealed::is_in(&frame));
    for read in [Sealed::from_frame(&frame), Sealed::from_text(&sealed.to_text())] {
        assert_eq!(read.unwrap().open_under(SCHEMA), Ok(7_u8));
    }
}

#[test]
fn a_hello_and_damaged_envelopes_are_not_read() {
    let software = "KTev".to_owned();
    let hello = Hello { cluster_id: None, node: None, purpose: Purpose::Client, software };
    assert!(!Sealed::is_in(&Frame::new(Kind::Hello, 0, &hello)));

    let sealed = Sealed::under(SCHEMA, &7_u8);
    assert!(Sealed::from_frame(&Frame::with_payload(FRAME_KIND, 0, &sealed, "x".into())).is_err());
    let text = sealed.to_text();
    for damaged in ["", "?", &text[..16], &text[4..], &format!("{text}AAAA")] {
        assert!(matches!(Sealed::from_text(damaged), Err(Error::Malformed(_))), "{damaged}");
    }
}

#[test]
#[should_panic(expected = "a number is taken")]
fn a_registry_refuses_a_number_twice() {
    const ENTRIES: &[(Schema, ())] = &[(schema("A", 1), ()), (schema("B", 1), ())];
    Registry::new(ENTRIES);
}

#[test]
#[should_panic(expected = "released binaries support this format level")]
fn a_registry_refuses_an_old_level() {
    const ENTRIES: &[(Schema, ())] = &[(Schema { level: LEVEL_MIN - 1, ..schema("A", 1) }, ())];
    Registry::new(ENTRIES);
}
