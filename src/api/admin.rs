//! The admin HTTP port: health, metrics, and the cluster as JSON.

internals!(kontiki_node::admin);
pub use kontiki_node::admin::{AdminApi, Node, serve};
