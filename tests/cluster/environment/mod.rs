//! Tests nodes in common but difficult environments: resource limits, signals, ports with many
//! connections, and a hung disk.

mod admin_port;
mod commit_timeout;
mod config_calls;
mod connections;
mod dynamic_configs;
mod hung_disk;
mod mapped_port;
mod memory;
mod open_files;
mod quotas;
mod retired_disk;
mod server;
mod signals;
mod static_configs;
mod wire;
