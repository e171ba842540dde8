//! The lifecycle of a node: the startup order of its components, and shutdown.

internals!(kontiki_admin::node);
pub use kontiki_admin::node::{Error, Node, run};
