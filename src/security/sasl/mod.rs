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
pub(crate) mod gssapi;
pub(crate) mod jaas;
mod java_options;
mod login;
mod mechanisms;
mod metrics;
mod native;
pub(crate) mod oauth;
pub(crate) mod plain;
mod renewal;
pub(crate) mod scram;
mod settings;
mod workers;

#[cfg(test)]
mod login_test;

pub(crate) use authenticator::{Authenticator, Shared};
pub(crate) use client::ClientLogin;
#[cfg(test)]
pub(crate) use credentials::NoCredentials;
pub(crate) use credentials::StoredCredentials;
pub(crate) use exchange::{
    Authenticated, ClientExchange, ClientMechanism, Failure, Mechanism, ServerExchange,
    ServerMechanism, Step,
};
pub(crate) use jaas::JaasEntry;
pub(crate) use java_options::{find_java_property, java_property};
pub(crate) use login::Login;
pub(crate) use native::NativeLogin;
pub(crate) use settings::{ENABLED_MECHANISMS, JAAS_CONFIG, JAAS_FILE, Settings};
pub(crate) use workers::Workers;
