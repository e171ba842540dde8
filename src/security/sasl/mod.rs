//! SASL: the mechanisms, their settings, and the logins of listeners and clients.
//!
//! An [`Authenticator`] serves all logins of one listener, whichever protocol carries them. A [`ClientLogin`] is the
//! other side. Both are built from [`Settings`], and run their expensive steps on [`Workers`].
//!
//! Invariant: no error, log line or `Debug` output contains a password, token or key.

mod authenticator;
mod client;
mod client_keys;
mod credentials;
mod dial;
mod exchange;
pub mod gssapi;
pub mod jaas;
mod java_options;
mod login;
mod mechanisms;
mod metrics;
mod native;
pub mod oauth;
pub mod plain;
mod renewal;
pub mod scram;
mod settings;
mod workers;

#[cfg(test)]
mod login_test;

pub use authenticator::{Authenticator, Shared};
pub use client::ClientLogin;
pub use credentials::NoCredentials;
pub use credentials::StoredCredentials;
pub use exchange::{Authenticated, Failure, Mechanism, Step};
pub(crate) use exchange::{ClientExchange, ClientMechanism, ServerExchange, ServerMechanism};
pub use jaas::JaasEntry;
pub use java_options::find_java_property;
pub(crate) use java_options::java_property;
pub use login::Login;
pub use native::NativeLogin;
pub use settings::{ENABLED_MECHANISMS, JAAS_CONFIG, JAAS_FILE, Settings};
pub(crate) use workers::Workers;
