//! Requests of Kafka clients: what can be read can be written, and says the same when it is read again.

#![no_main]

use bytes::BytesMut;
use kontiki_protocol::protocol::kafka::{Api, Reader, RequestHeader};

kontiki_fuzz::target!(64 << 20, |input| {
    let mut frame = Reader::new(BytesMut::from(input));
    let Ok(header) = RequestHeader::read(&mut frame) else { return };
    let Some(api) = Api::from_key(header.api_key) else { return };
    let version = header.api_version;
    if !api.served().contains(&version) {
        return;
    }
    let body = BytesMut::from(&input[input.len() - frame.remaining()..]);
    let Ok(written) = api.rewrite_request(version, body) else { return };
    let again = api.rewrite_request(version, BytesMut::from(&written.bytes[..]));
    assert_eq!(again.expect("we wrote it").bytes, written.bytes);
});
