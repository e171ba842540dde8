//! `kontiki broker`.

use std::collections::BTreeSet;

use clap::{Args, Subcommand};

use super::configs::{self, ConfigChanges};
use super::connect::Connect;
use super::error::Failure;
use super::output::{or_unknown, table, warn};
use super::session::Session;
use super::{drain, log_dirs, plan};
use crate::cluster::brokers::BrokerSummary;
use crate::cluster::plans::Goal;
use crate::types::units::{Size, Span};
use crate::types::{ConfigResource, NodeId};

/// List, configure, drain and decommission brokers
#[derive(Debug, Args)]
pub(super) struct BrokerArgs {
    #[command(flatten)]
    connect: Connect,
    #[command(subcommand)]
    command: BrokerCommand,
}

#[derive(Debug, Subcommand)]
enum BrokerCommand {
    /// List brokers with their state, leaders, replicas, disk use, and when their disks will be full
    #[command(after_help = "Example:\n  kontiki broker list --output json")]
    List,
    /// Show or change the configs of one broker, or the cluster-wide defaults
    ///
    /// Changes apply without a restart. Topic defaults affect every topic that does not override them.
    #[command(
        after_help = "Examples:\n  kontiki broker config\n  kontiki broker config --set log.retention.ms=1d\n  kontiki broker config 2 --unset log.retention.ms"
    )]
    Config {
        /// Broker id [default: all brokers]
        id: Option<i32>,
        #[command(flatten)]
        changes: ConfigChanges,
        /// Confirm a change that deletes records
        #[arg(long)]
        yes: bool,
    },
    /// Move all leaders off a broker and take it out of the ISRs, until it is undrained or restarts
    ///
    /// Refused if that would stop writes to a partition. No data moves.
    #[command(after_help = "Example:\n  kontiki broker drain 3")]
    Drain(drain::DrainArgs),
    /// End a drain
    #[command(after_help = "Example:\n  kontiki broker undrain 3")]
    Undrain {
        /// Broker id
        id: i32,
        /// Validate without applying
        #[arg(long)]
        dry_run: bool,
    },
    /// Check that stopping a node stops neither writes nor the metadata quorum; exit code 10 if it would
    #[command(after_help = "Example:\n  kontiki broker safe-to-stop 3 --wait && systemctl restart kontiki")]
    SafeToStop {
        /// Id of a broker or controller
        id: i32,
        /// Wait until it is safe
        #[arg(long)]
        wait: bool,
    },
    /// Move all replicas off brokers and remove them from the cluster and its quorum
    ///
    /// The brokers may be down. A running one stops by itself at the end, and can rejoin only with empty directories.
    #[command(after_help = "Examples:\n  kontiki broker decommission 4 5 --dry-run\n  kontiki broker decommission 4 5 --throttle 50MB --wait")]
    Decommission {
        /// Broker ids
        #[arg(required = true, value_delimiter = ',')]
        ids: Vec<i32>,
        #[command(flatten)]
        start: plan::StartArgs,
    },
    /// Show a broker's log directories, and the moves between them
    #[command(after_help = "Example:\n  kontiki broker log-dirs 1")]
    LogDirs {
        /// Broker id
        id: i32,
    },
    /// Move replicas between the log directories of one broker
    #[command(after_help = "Examples:\n  kontiki broker move-logs 1 --from /disk1/kontiki --to /disk2/kontiki\n  kontiki broker move-logs 1 --topic orders --partition 3 --to /disk2/kontiki\n  kontiki broker move-logs 1 --cancel")]
    MoveLogs(log_dirs::MoveLogsArgs),
}

pub(super) async fn run(args: BrokerArgs) -> Result<(), Failure> {
    let session = Session::open(&args.connect).await?;
    let Session { service, context, output } = &session;
    match args.command {
        BrokerCommand::List => {
            let is_stale = session.warn_if_stale().await;
            let (mut brokers, warning) = service.list_brokers(context).await?;
            warn(warning);
            brokers.iter_mut().filter(|_| is_stale).for_each(|it| it.mark_stale());
            let latest = service.describe_operation(context, None).await.ok();
            let running = latest.filter(|it| it.ended_ms.is_none());
            warn(running.map(|it| format!("operation {} is running: {}", it.id, it.description)));
            let disks = brokers.iter_mut().map(|it| (it.id, &mut it.disk)).collect();
            service.add_disk_use(Some(context), disks).await;
            output.print(&brokers, || to_text(&brokers))
        }
        BrokerCommand::Config { id, changes, yes } => {
            let resource = id.map(NodeId).map_or(ConfigResource::Cluster, ConfigResource::Broker);
            configs::run(&session, resource, changes, yes).await
        }
        BrokerCommand::Drain(args) => drain::drain(&session, args).await,
        BrokerCommand::Undrain { id, dry_run } => drain::undrain(&session, id, dry_run).await,
        BrokerCommand::SafeToStop { id, wait } => drain::safe_to_stop(&session, id, wait).await,
        BrokerCommand::Decommission { ids, start } => {
            let goal = Goal::Decommission(ids.into_iter().map(NodeId).collect());
            plan::start(&session, goal, start).await
        }
        BrokerCommand::LogDirs { id } => log_dirs::list(&session, id).await,
        BrokerCommand::MoveLogs(args) => log_dirs::move_logs(&session, args).await,
    }
}

fn to_text(brokers: &[BrokerSummary]) -> String {
    let live = brokers.iter().filter(|it| it.state != "fenced");
    let reasons: BTreeSet<_> = live.filter_map(|it| it.disk.as_ref()?.unknown.as_ref()).collect();
    warn(reasons.iter().map(|reason| format!("disk use is unknown: {reason}")));
    let heading = ["id", "state", "address", "rack", "leads", "replicas", "offline", "logs", "free", "full in"];
    let growing = brokers.iter().filter_map(|broker| {
        let it = broker.disk.as_ref()?.growth.as_ref().filter(|it| it.full_in_ms.is_some())?;
        let topics = it.topics.iter().map(|it| format!("{} {}/s", it.name, Size(it.bytes_per_second)));
        Some([broker.id.to_string(), it.path.clone(), format!("{}/s", Size(it.bytes_per_second)), Vec::from_iter(topics).join(", ")])
    });
    let growing = Vec::from_iter(growing);
    let growth = (!growing.is_empty()).then(|| table(["id", "directory", "growth", "topics that grow most"], growing));
    format!("{}\n\n{}", table(heading, brokers.iter().map(to_row)), growth.unwrap_or_default())
}

fn to_row(broker: &BrokerSummary) -> [String; 10] {
    let disk = broker.disk.as_ref();
    let space = disk.and_then(|it| it.free_bytes.zip(it.total_bytes));
    [
        broker.id.to_string(),
        broker.state.to_owned(),
        broker.kafka.clone(),
        broker.rack.clone().unwrap_or_else(|| "-".to_owned()),
        broker.leads.to_string(),
        broker.replicas.to_string(),
        offline(broker),
        or_unknown(disk.and_then(|it| it.log_bytes).map(Size)),
        or_unknown(space.map(|(free, total)| format!("{} of {}", Size(free), Size(total)))),
        or_unknown(disk.and_then(|it| it.growth.as_ref()).map(|it| it.full_in_ms.map_or_else(|| "-".to_owned(), |ms| Span(ms).to_string()))),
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
