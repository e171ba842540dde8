//! `kontiki broker`.

use clap::{Args, Subcommand};

use super::configs::{self, ConfigChanges};
use super::connect::Connect;
use super::error::Failure;
use super::output::table;
use super::session::Session;
use crate::service::cluster::brokers::BrokerSummary;
use crate::types::{ConfigResource, NodeId};

/// List and configure brokers
#[derive(Debug, Args)]
pub(super) struct BrokerArgs {
    #[command(flatten)]
    connect: Connect,
    #[command(subcommand)]
    command: BrokerCommand,
}

#[derive(Debug, Subcommand)]
enum BrokerCommand {
    /// List brokers with their state, leader count and replica count
    #[command(after_help = "Example:\n  kontiki broker list --output json")]
    List,
    /// Show or change the configs of one broker, or the cluster-wide defaults
    ///
    /// Changes apply without a restart. Topic defaults affect every topic that does not override them.
    #[command(
        after_help = "Examples:\n  kontiki broker config\n  kontiki broker config --set log.retention.ms=86400000\n  kontiki broker config 2 --unset log.retention.ms"
    )]
    Config {
        /// Broker id [default: all brokers]
        id: Option<i32>,
        #[command(flatten)]
        changes: ConfigChanges,
    },
}

pub(super) async fn run(args: BrokerArgs) -> Result<(), Failure> {
    let session = Session::open(&args.connect).await?;
    let Session { service, context, output } = &session;
    match args.command {
        BrokerCommand::List => {
            session.warn_if_stale().await;
            let brokers = service.list_brokers(context).await?;
            let heading = ["id", "state", "address", "rack", "leads", "replicas", "offline"];
            output.print(&brokers, || table(heading, brokers.iter().map(to_row)))
        }
        BrokerCommand::Config { id, changes } => {
            let resource = id.map(NodeId).map_or(ConfigResource::Cluster, ConfigResource::Broker);
            configs::run(&session, resource, changes).await
        }
    }
}

fn to_row(broker: &BrokerSummary) -> [String; 7] {
    [
        broker.id.to_string(),
        broker.state.to_owned(),
        broker.kafka.clone(),
        broker.rack.clone().unwrap_or_else(|| "-".to_owned()),
        broker.leads.to_string(),
        broker.replicas.to_string(),
        offline(broker),
    ]
}

/// Replicas out of service, and failed log directories with what is wrong.
fn offline(broker: &BrokerSummary) -> String {
    let directories: Vec<String> = broker
        .offline_directories
        .iter()
        .map(|(path, reason)| format!("{path}: {reason}"))
        .collect();
    match (broker.offline_replicas, directories.as_slice()) {
        (0, []) => "-".to_owned(),
        (replicas, []) => format!("{replicas} replicas"),
        (replicas, some) => format!("{replicas} replicas; {}", some.join("; ")),
    }
}
