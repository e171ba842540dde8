//! Nodes in ordinary but unfriendly environments: resource limits, signals, crowded ports and a hung disk.

mod admin_port;
mod connections;
mod hung_disk;
mod quotas;
mod server;
mod signals;
mod wire;
