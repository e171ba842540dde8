//! Processes, ports, HTTP, Kafka's protocol and waiting: what scenarios and the benchmark stand on.

mod cluster;
mod http;
pub(crate) mod kafka;
mod node;
mod ports;
mod wait;

pub(crate) use cluster::Cluster;
pub(crate) use http::{request, request_with};
pub(crate) use node::{Exit, Node, closed, kontiki};
pub(crate) use ports::Ports;
pub(crate) use wait::{DEADLINE, eventually};
