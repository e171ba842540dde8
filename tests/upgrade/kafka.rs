//! One request in Kafka's protocol, for the APIs that the Rust client does not offer.

use std::io::{Read, Write};
use std::net::TcpStream;

use bytes::BytesMut;
use kontiki::protocol::kafka::{Request, decode_response, encode_request};

use crate::harness::DEADLINE;

pub(crate) fn call<Q: Request>(address: &str, version: i16, request: &Q) -> Q::Response {
    let mut stream = TcpStream::connect(address).expect("the node listens");
    stream.set_read_timeout(Some(DEADLINE)).expect("a valid timeout");
    let request = encode_request(version, 1, None, request).expect("a valid request").bytes;
    let mut size = u32::try_from(request.len()).expect("a small request").to_be_bytes();
    stream.write_all(&[&size[..], &request[..]].concat()).expect("sent");
    stream.read_exact(&mut size).expect("a response");
    let mut response = BytesMut::zeroed(u32::from_be_bytes(size) as usize);
    stream.read_exact(&mut response).expect("a whole response");
    decode_response::<Q>(version, response).expect("a valid response").1
}
