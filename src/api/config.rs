//! The configuration settings of one node process.

internals!(kontiki_node::config);
pub use kontiki_node::config::{Config, KEYS, Key, Listener, Problems};
