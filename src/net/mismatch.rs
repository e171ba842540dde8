//! Explains a connection to the wrong port, or with the wrong protocol.

use std::io;

/// Returns an error that names the peer's protocol if the first bytes of its reply look like HTTP, TLS or
/// plain text instead of a frame.
pub fn foreign_answer(first: &[u8]) -> Option<io::Error> {
    let message = match first {
        [b'H', b'T', b'T', b'P', ..] => {
            "this port answers in HTTP, so it is probably the admin listener; use an address from `listeners`"
        }
        // A TLS alert record.
        [21, 3, ..] => {
            "this listener expects TLS; clients need security.protocol=SSL or SASL_SSL (see --command-config)"
        }
        [a, b, c, d, ..] if [a, b, c, d].iter().all(|byte| (b' '..=b'~').contains(*byte)) => {
            "this port answers in a text protocol, so it is not a Kontiki or Kafka listener"
        }
        _ => return None,
    };
    Some(io::Error::new(io::ErrorKind::InvalidData, message))
}

/// Returns an error if the `first` bytes of another node's reply belong to a different protocol. Unlike
/// [`foreign_answer`], it explains a TLS reply by naming the listener settings to compare.
pub(super) fn foreign_answer_to_node(first: &[u8]) -> Option<io::Error> {
    let message = match first {
        [21, 3, ..] => {
            "the listener expects TLS, but this node dialled in plaintext; compare \
             listener.security.protocol.map and controller.listener.plaintext on both nodes"
        }
        _ => return foreign_answer(first),
    };
    Some(io::Error::new(io::ErrorKind::InvalidData, message))
}

/// Adds the likely `causes` if the error says that the other side closed the connection.
pub fn explain_close(error: io::Error, causes: &str) -> io::Error {
    if !is_close(&error) {
        return error;
    }
    io::Error::new(error.kind(), format!("connection closed during the handshake; {causes}"))
}

pub(super) fn is_close(error: &io::Error) -> bool {
    use io::ErrorKind::{BrokenPipe, ConnectionReset, UnexpectedEof};
    matches!(error.kind(), UnexpectedEof | ConnectionReset | BrokenPipe)
}
