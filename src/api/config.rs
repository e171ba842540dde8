//! The configuration settings of one node process.

internals!(kontiki_admin::config);
pub use kontiki_admin::config::{Config, KEYS, Key, Listener, Problems};
