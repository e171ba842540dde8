//! What an operator can set for one process.

internals!(kontiki_admin::config);
pub use kontiki_admin::config::{Config, KEYS, Key, Listener, Problems};
