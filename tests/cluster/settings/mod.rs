//! Tests nodes that are started from the files and environment variables of a Kafka deployment.

mod check;
mod directories;
pub(crate) mod machine;
mod mistakes;
pub(crate) mod samples;
