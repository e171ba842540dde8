//! The admin HTTP port: health, metrics, and the cluster as JSON.

internals!(kontiki_admin::admin);
pub use kontiki_admin::admin::{AdminApi, Node, serve};
