//! `kontiki dev`: a whole cluster on this machine, and what breaks it.
//!
//! One supervisor in the foreground starts real `kontiki server` processes, restarts them when told, and takes them with
//! it when it ends, whatever ends it. It listens on a Unix socket in a directory of the user, named after the base port;
//! the other `dev` commands find it there.

mod access;
mod admin_port;
mod child;
mod control;
mod detach;
mod faults;
mod gateway;
mod guest;
mod layout;
mod ports;
mod readiness;
mod registry;
mod secure;
mod supervisor;

use std::ffi::OsString;
use std::path::PathBuf;

use clap::{Args, Subcommand};
use serde_json::Value;

use self::control::Command;
pub(super) use self::control::{Command as Verb, Request, find};
use self::layout::Layout;
pub(super) use self::layout::apart;
pub(super) use self::secure::{Probe, Secrets, Settings};
use self::supervisor::Job;
pub use self::supervisor::{Manifest, ReadManifest};
use crate::cli::pairs::parse_pair;
use crate::cli::error::Failure;
use crate::cli::lifeline;
use crate::cli::output::{Output, columns, warn};
use crate::types::text::shell_quote;
use crate::types::tasks::boxed_local;
use crate::types::{Uuid, random};

/// Run a local cluster, and kill or pause its nodes
#[derive(Debug, Args)]
#[command(
    args_conflicts_with_subcommands = true,
    after_help = "Examples:\n  kontiki dev\n  kontiki dev --secure\n  kontiki dev --ephemeral --nodes 1 --output json\n  kontiki dev --apply topics.yaml -- pytest\n  kontiki dev kill 2 && kontiki dev status"
)]
pub struct DevArgs {
    #[command(subcommand)]
    command: Option<DevCommand>,
    /// Number of nodes [default: as in the data directory, else 3]
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u16).range(1..=9))]
    nodes: Option<u16>,
    /// Data directory; an existing one resumes its cluster. Commands such as `kill` act on the
    /// cluster that runs in it, and on no other [default: for those, KONTIKI_DEV_DATA; else kontiki-data]
    #[arg(long, global = true, value_name = "DIR")]
    data: Option<PathBuf>,
    /// Keep everything in a temporary directory, and remove it at the end
    #[arg(long, conflicts_with = "data")]
    ephemeral: bool,
    /// Require TLS, SASL and ACLs; generates a CA, an admin user and client files in DIR/secure.
    /// The directory stays secure at later starts
    #[arg(long)]
    secure: bool,
    /// Enable tiered storage, with DIR/bucket as the bucket. The directory keeps it at later starts
    #[arg(long)]
    tiered: bool,
    /// Node N listens for clients on this + N, for peers on + 100 + N, for admin HTTP on + 200 + N;
    /// the web console is on this port, and the schema registry on + 100, or on 8081 if this is 9091. 0 chooses free ports
    /// [default: as last time, else 0 with a COMMAND, else 9091]
    #[arg(long, value_name = "PORT", value_parser = clap::value_parser!(u16).range(0..=65_000))]
    base_port: Option<u16>,
    /// A setting for every node; may be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = parse_pair)]
    set: Vec<(String, String)>,
    /// Create the topics, users and all else that this file lists, as `kontiki apply` does
    #[arg(long, value_name = "FILE")]
    apply: Option<PathBuf>,
    /// Return when the cluster is ready, and leave it running until `kontiki dev down`
    #[arg(long, conflicts_with_all = ["run", "chaos", "exit_with_parent"])]
    detach: bool,
    /// This is the process that --detach leaves running
    #[arg(long, hide = true)]
    detached: bool,
    /// For a container: serve clients, the console and the schema registry on all interfaces, without a login. Give the host at which
    /// clients reach it, or the mapped HOST:PORT of each node
    #[arg(long, value_name = "HOST[:PORT,...]")]
    advertise: Option<String>,
    /// Inject faults that a correct application survives, kill nodes, and report what was hit
    #[arg(long)]
    chaos: bool,
    /// Draw the same faults as an earlier run [default: random]
    #[arg(long, requires = "chaos")]
    seed: Option<u64>,
    /// Run this with a temporary cluster in KAFKA_BOOTSTRAP_SERVERS and SCHEMA_REGISTRY_URL, and exit with its code
    #[arg(last = true, value_name = "COMMAND")]
    run: Vec<OsString>,
    /// Advertise separate peer addresses, so that a proxy can relay traffic between nodes
    #[arg(long, hide = true)]
    peers_apart: bool,
    /// Stop when standard input ends
    #[arg(long, hide = true)]
    exit_with_parent: bool,
    /// Output format
    #[arg(long, global = true, value_enum, default_value_t = Output::Table)]
    output: Output,
}

#[derive(Debug, Subcommand)]
enum DevCommand {
    /// Show the state of each node
    #[command(after_help = "Example:\n  kontiki dev status --output json")]
    Status,
    /// Kill a node as a crash would (SIGKILL)
    #[command(after_help = "Example:\n  kontiki dev kill 2")]
    Kill { id: i32 },
    /// Pause a node (SIGSTOP); its connections stay open
    #[command(after_help = "Example:\n  kontiki dev pause 2")]
    Pause { id: i32 },
    /// Resume a paused node (SIGCONT)
    #[command(after_help = "Example:\n  kontiki dev resume 2")]
    Resume { id: i32 },
    /// Start a node that was stopped, was killed or died
    #[command(after_help = "Example:\n  kontiki dev start 2")]
    Start { id: i32 },
    /// Stop a node with a controlled shutdown (SIGTERM)
    #[command(after_help = "Example:\n  kontiki dev stop 2")]
    Stop { id: i32 },
    /// Stop the whole cluster
    #[command(after_help = "Example:\n  kontiki dev --detach && kontiki dev down")]
    Down,
    /// Inject a fault into the requests of clients
    Fault(Box<faults::FaultArgs>),
    /// End the processes of a run when standard input ends
    #[command(hide = true, after_help = "Example:\n  kontiki dev guard RUN")]
    Guard { run: Uuid },
    /// Skew a node's wall clock
    #[command(after_help = "Example:\n  kontiki dev clock 2 3600")]
    Clock {
        id: i32,
        /// Offset from this machine's clock, positive or negative, in seconds or with a unit such as 2h; 0 removes the skew
        #[arg(value_name = "SECONDS", allow_hyphen_values = true, value_parser = parse_shift)]
        shift_s: i64,
    },
}

fn parse_shift(text: &str) -> Result<i64, &'static str> {
    let (sign, length) = text.strip_prefix('-').map_or((1, text), |rest| (-1, rest));
    let with_unit = || Some(sign * i64::try_from(crate::types::units::duration_seconds(length)?).ok()?);
    text.parse().ok().or_else(with_unit).ok_or("expected whole seconds, such as 3600, -90s or 2h")
}

/// Warnings for the environment variables that `kontiki server` would read. The nodes of `dev` read none.
fn ignored_variables(set: &[(String, String)]) -> impl Iterator<Item = String> {
    std::env::vars_os().filter(|(_, value)| !value.is_empty()).filter_map(|(name, _)| {
        let name = name.to_str()?;
        let key = crate::config::setting_of_variable(name).filter(|key| set.iter().all(|it| it.0 != *key))?;
        Some(format!("`kontiki dev` ignores the variable {name}; use --set {key}=VALUE"))
    })
}

pub fn run(args: DevArgs, read_manifest: ReadManifest) -> Result<(), Failure> {
    // One thread: a child takes the end of the thread that started it for the end of this process.
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(|error| Failure::refused(format!("cannot start: {error}")))?;
    let Some(command) = args.command else {
        if !args.detached {
            warn(ignored_variables(&args.set));
        }
        if args.detached {
            let _ = rustix::process::setsid();
        } else if args.detach {
            return detach::start();
        }
        let has_command = !args.run.is_empty();
        let job = Job {
            manifest: args.apply.as_deref().map(read_manifest).transpose()?,
            chaos_seed: args.chaos.then(|| args.seed.unwrap_or(random::seed() >> 32)),
            command: args.run,
            is_detached: args.detached,
        };
        let base_port = args.base_port.or(has_command.then_some(0));
        let mut layout = match args.ephemeral || has_command && args.data.is_none() {
            true => Layout::ephemeral(args.nodes, base_port, args.set),
            false => Layout::durable(args.data, args.nodes, base_port, args.set)?,
        };
        layout.peers_apart = args.peers_apart;
        layout.is_secure |= args.secure;
        layout.is_tiered |= args.tiered;
        if args.exit_with_parent {
            lifeline::hold();
        }
        return runtime.block_on(boxed_local(supervisor::run(layout, args.advertise, job, args.output)));
    };
    let request = match command {
        DevCommand::Guard { run } => {
            guest::guard(run);
            return Ok(());
        }
        DevCommand::Fault(fault) => {
            return runtime.block_on(boxed_local(faults::run(*fault, args.data.as_deref(), args.output)));
        }
        DevCommand::Down => Request::new(Command::Down, None),
        DevCommand::Status => Request::new(Command::Status, None),
        DevCommand::Kill { id } => Request::new(Command::Kill, Some(id)),
        DevCommand::Pause { id } => Request::new(Command::Pause, Some(id)),
        DevCommand::Resume { id } => Request::new(Command::Resume, Some(id)),
        DevCommand::Start { id } => Request::new(Command::Start, Some(id)),
        DevCommand::Stop { id } => Request::new(Command::Stop, Some(id)),
        DevCommand::Clock { id, shift_s } => {
            Request { shift_s, ..Request::new(Command::Clock, Some(id)) }
        }
    };
    let reply = runtime.block_on(boxed_local(async {
        let mut supervisor = control::find(args.data.as_deref()).await?;
        supervisor.ask(&request).await
    }))?;
    if let Some(refused) = reply.refused {
        return Err(Failure::refused(refused));
    }
    args.output.print(&reply.status, || status_text(&reply.status))
}

fn status_text(status: &Value) -> String {
    let shown = ["id", "state", "pid", "kafka", "peer", "admin"].map(|field| (field, field));
    let data = status["data"].as_str().unwrap_or("?");
    let login = status["secure"]["command_config"].as_str();
    let login = login.map(|file| format!("\nlogin --command-config {}", shell_quote(file)));
    let login = login.unwrap_or_default();
    let console = status["console"].as_str().map(|url| format!("\nweb   {url}")).unwrap_or_default();
    let registry = status["schema_registry"].as_str().map(|url| format!("\nschemas {url}")).unwrap_or_default();
    format!("{}\n{console}\ndata  {data}{login}{registry}", columns(&status["nodes"], shown))
}
