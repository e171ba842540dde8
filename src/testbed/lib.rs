//! The commands that run and test local clusters: `kontiki dev`, `kontiki chaos` and `kontiki check`.
//!
//! An internal crate without a stable interface: programs depend on `kontiki` or `kontiki-client`.

pub mod dev;

pub mod chaos;
pub mod check;
mod report_html;
mod report_timeline;

use kontiki_client::client;
use kontiki_cluster as cluster;
use kontiki_control::{controller, metadata};
use kontiki_net as net;
use kontiki_node::{self as node, admin, config};
use kontiki_protocol::{codec, protocol, record, types};
use kontiki_server::service;
use kontiki_tools::cli;
use kontiki_verify::{checker, model};
