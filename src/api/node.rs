//! One node: what is started, in which order, and how it stops.

internals!(kontiki_admin::node);
pub use kontiki_admin::node::{Error, Node, run};
