//! The `kontiki` binary: the command line, on top of the crates of the workspace.

mod cli;

use std::process::ExitCode;

use kontiki_broker::broker;
use kontiki_client::client;
use kontiki_cluster::{self as cluster, backup};
use kontiki_control::{controller, metadata};
use kontiki_net as net;
use kontiki_node::{self as node, config, telemetry};
use kontiki_protocol::{protocol, record, types};
use kontiki_quorum as quorum;
use kontiki_security as security;
use kontiki_server::{logging, service};
use kontiki_storage::storage;

fn main() -> ExitCode {
    cli::run()
}
