//! The one bincode configuration of the project, and the envelope of our own files.

internals!(kontiki_protocol::codec);
pub use kontiki_protocol::codec::{ENVELOPE_SIZE, Envelope, Error, decode, encode};
