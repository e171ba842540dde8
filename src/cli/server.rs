//! `kontiki server`: one node, in this process.

use std::fmt::Write as _;
use std::path::PathBuf;

use clap::Args;

use super::pairs::parse_pair;
use super::error::Failure;
use super::lifeline;
use crate::config::{Config, KEYS, Problems, Review, Sources, Summary};
use crate::{logging, node};

const EXAMPLE: &str = "Examples:
  kontiki server /etc/kafka/server.properties --override log.dirs=/var/lib/kontiki
  kontiki server --node-id 1 --peers 1@10.0.0.1:9192,2@10.0.0.2:9192,3@10.0.0.3:9192 \\
    --listen 10.0.0.1:9092 --data /var/lib/kontiki --set allow.unauthenticated.listeners=true";

/// Run one node
#[derive(Debug, Args)]
#[command(after_help = EXAMPLE, after_long_help = long_help())]
pub(super) struct ServerArgs {
    #[command(flatten)]
    settings: SettingsArgs,
    /// Stop when standard input is closed
    #[arg(long, hide = true)]
    exit_with_parent: bool,
    /// The socket at which `kontiki dev` decides on faults
    #[arg(long, hide = true, requires = "exit_with_parent")]
    dev_faults: Option<PathBuf>,
}

// Shared with `kontiki config check`.
#[derive(Debug, Args)]
pub(super) struct SettingsArgs {
    /// A Java properties file, such as Kafka's server.properties
    #[arg(value_name = "FILE", conflicts_with = "config")]
    file: Option<PathBuf>,
    /// The same as FILE
    #[arg(long, short, value_name = "FILE")]
    config: Option<PathBuf>,
    /// A setting that overrides all other sources; may be repeated
    #[arg(long, visible_alias = "override", value_name = "KEY=VALUE", value_parser = parse_pair)]
    set: Vec<(String, String)>,
    /// Do not read settings from KONTIKI_* and KAFKA_* variables
    #[arg(long)]
    no_env: bool,
    /// node.id
    #[arg(long, value_name = "ID")]
    node_id: Option<String>,
    /// controller.quorum.voters: the peer addresses of all initial voters
    #[arg(long, value_name = "ID@HOST:PORT,...")]
    peers: Option<String>,
    /// data.dir
    #[arg(long, value_name = "DIR")]
    data: Option<String>,
    /// listeners: where clients connect
    #[arg(long, value_name = "HOST:PORT")]
    listen: Option<String>,
    /// peer.listener: where other nodes connect [default: this node's address in --peers]
    #[arg(long, value_name = "HOST:PORT")]
    peer_listen: Option<String>,
    /// admin.listener: address of the admin HTTP API, health checks and metrics
    #[arg(long, value_name = "HOST:PORT")]
    admin_listen: Option<String>,
    /// sasl.scram.initial.users: a user to create once, as `SCRAM-SHA-512=[name=admin,password=secret]`; may be repeated
    #[arg(long, value_name = "ENTRY")]
    add_scram: Vec<String>,
}

impl SettingsArgs {
    /// Whether no file and no flag gives a setting.
    pub(super) fn is_empty(&self) -> bool {
        self.file.is_none() && self.config.is_none() && overrides(self).is_empty()
    }

    pub(super) fn review(&self) -> Result<(Review, Result<Config, Problems>), Failure> {
        let variables = if self.no_env { Vec::new() } else { variables()? };
        let file = self.file.as_deref().or(self.config.as_deref());
        Ok(Review::of(Sources { file, variables: &variables, overrides: &overrides(self) }))
    }
}

fn variables() -> Result<Vec<(String, String)>, Failure> {
    let mut variables = Vec::new();
    for (name, value) in std::env::vars_os() {
        let name = name.to_string_lossy().into_owned();
        if let Ok(value) = value.into_string() {
            variables.push((name, value));
        } else if name.starts_with("KAFKA_") || name.starts_with("KONTIKI_") {
            return Err(Failure::usage(format!("the value of {name} is not valid UTF-8")));
        }
    }
    Ok(variables)
}

fn long_help() -> String {
    let mut help = format!(
        "{EXAMPLE}\n\nFlags override variables (KONTIKI_NODE_ID, KAFKA_NODE_ID), which override the file.\n\
         `kontiki config check FILE` explains a file; docs/settings.md covers every Kafka setting.\n\n\
         Keys of --set and --config:\n"
    );
    for key in KEYS {
        let default = if key.default.is_empty() { "" } else { " = " };
        let (name, value) = (key.name, key.default);
        // Writing to a string cannot fail.
        let _ = writeln!(help, "  {name}{default}{value}\n      {}", key.documentation);
    }
    help
}

pub(super) fn run(args: ServerArgs) -> Result<(), Failure> {
    let refused = |error: node::Error| Failure::refused(error.to_string());
    super::umask::close_to_others();
    let runner = node::Runner::new().map_err(refused)?;
    if args.exit_with_parent {
        lifeline::hold();
    }
    if let Some(socket) = args.dev_faults {
        kontiki_server::server::faults::enable(socket)
            .map_err(|error| Failure::refused(format!("cannot enable faults: {error}")))?;
    }
    let (review, config) = args.settings.review()?;
    logging::init(config.as_ref().map(|it| Summary::of(it).log_format).unwrap_or_default());
    review.log();
    let config = config.map_err(|problems| Failure::usage(problems.to_string()))?;
    #[cfg(not(feature = "simulation"))]
    crate::quorum::allow_restart();
    runner.run(config).map_err(refused)
}

/// Flags as configs, the weakest first.
fn overrides(args: &SettingsArgs) -> Vec<(String, String)> {
    let users = (!args.add_scram.is_empty()).then(|| args.add_scram.join(","));
    let flags = [
        ("node.id", &args.node_id),
        ("controller.quorum.voters", &args.peers),
        ("data.dir", &args.data),
        ("listeners", &args.listen),
        ("peer.listener", &args.peer_listen),
        ("admin.listener", &args.admin_listen),
        ("sasl.scram.initial.users", &users),
    ];
    let flags = flags.into_iter().filter_map(|(key, value)| Some((key.to_owned(), value.clone()?)));
    flags.chain(args.set.iter().cloned()).collect()
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;
    use crate::config::Topology;

    #[derive(Debug, Parser)]
    struct Command {
        #[command(flatten)]
        args: SettingsArgs,
    }

    fn load(flags: &str) -> Topology {
        let flags = std::iter::once("server").chain(flags.split(' '));
        let args = Command::try_parse_from(flags).expect("valid flags").args;
        let config = Config::load(args.config.as_deref(), &overrides(&args));
        Summary::of(&config.expect("a valid config")).topology
    }

    #[test]
    fn an_id_and_peers_are_enough() {
        let config = load("--node-id 2 --peers 1@127.0.0.1:9001,2@127.0.0.1:9002");
        assert_eq!(config.peer().addresses.bind.port, 9002);
        assert_eq!(config.voters().len(), 2);
    }

    #[test]
    fn peers_say_what_neither_a_flag_nor_the_file_says() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        let load_with = |text: &str, flags: &str| {
            std::fs::write(file.path(), text).expect("written");
            load(&format!("--config {} {flags}", file.path().display()))
        };
        let peers = "--peers 1@127.0.0.1:9001,2@127.0.0.1:9002";
        assert_eq!(load_with("node.id=2", peers).peer().addresses.bind.port, 9002);
        let own = "node.id=2\npeer.listener=127.0.0.1:9005";
        assert_eq!(load_with(own, peers).peer().addresses.bind.port, 9005);
        assert_eq!(load_with(own, "--peer-listen 127.0.0.1:9006").peer().addresses.bind.port, 9006);
    }

    #[test]
    fn what_is_set_wins_over_flags() {
        let config = load("--node-id 2 --peers 2@127.0.0.1:9002 --peer-listen 127.0.0.1:9003");
        assert_eq!(config.peer().addresses.bind.port, 9003);
        let config = load("--node-id 2 --listen 127.0.0.1:9003 --set listeners=127.0.0.1:9004");
        assert_eq!(config.client().addresses.bind.port, 9004);
    }

    #[test]
    fn help_lists_every_key() {
        assert!(KEYS.iter().all(|key| long_help().contains(key.name)));
    }
}
