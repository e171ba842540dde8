//! The lifecycle of a node: the startup order of its components, and shutdown.

internals!(kontiki_node);
pub use kontiki_node::{Error, Node, run};
