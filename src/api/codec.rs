//! The project's single bincode configuration, and the envelope format of Kontiki's own files.

internals!(kontiki_protocol::codec);
pub use kontiki_protocol::codec::{ENVELOPE_SIZE, Envelope, Error, decode, encode};
