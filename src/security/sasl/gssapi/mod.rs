//! SASL/GSSAPI (RFC 4752) with Kerberos 5, through the system's MIT library.
//!
//! ```text
//! client: service ticket ->        (empty) ->              wrapped choice and authorization id ->
//! server:     <- proof, if requested     <- wrapped offer of security layers               <- done
//! ```
//! As in Kafka, no security layer is used: TLS protects the connection. Only `library` contains unsafe code.

mod client;
pub mod layers;
mod library;
mod options;
pub mod rules;
mod server;
mod tickets;

pub(super) use self::client::client;
pub use self::library::export_krb5_config;
pub(super) use self::server::server;
