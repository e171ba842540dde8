//! Logs and metrics of the process.

internals!(kontiki_admin::telemetry);
pub use kontiki_admin::telemetry::{init_logging, registry};
