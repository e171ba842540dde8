//! Logs and metrics of the process.

internals!(kontiki_node::telemetry);
pub use kontiki_node::telemetry::{init_logging, registry};
