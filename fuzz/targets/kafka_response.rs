//! Responses as our own tools read them, from whatever claims to be a Kafka cluster.

#![no_main]

use bytes::BytesMut;
use kontiki_protocol::protocol::kafka::Api;

kontiki_fuzz::target!(64 << 20, |input| {
    let [key, version, body @ ..] = input else { return };
    let Some(api) = Api::from_key(i16::from(*key)) else { return };
    let version = i16::from(*version);
    if !api.served().contains(&version) {
        return;
    }
    let Ok(written) = api.rewrite_response(version, BytesMut::from(body)) else { return };
    let again = api.rewrite_response(version, BytesMut::from(&written.bytes[..]));
    assert_eq!(again.expect("we wrote it").bytes, written.bytes);
});
