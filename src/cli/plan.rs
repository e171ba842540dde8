//! The shared options and plan output of the commands that start a long-running operation, such as
//! `kontiki cluster balance`.

use std::num::{NonZeroU32, NonZeroU64};
use std::path::Path;

use clap::{Args, ValueEnum};

use super::bench::units::parse_throttle;
use super::error::Failure;
use super::operation;
use super::output::{Output, count, escape, nodes, table, warn};
use super::session::Session;
use crate::cluster::operations::BalancerChange;
use crate::cluster::plans::{Goal, Plan, ReassignmentFile};
use crate::controller::BrokerLoad;
use crate::types::text_file::read_text;
use crate::types::units::{Size, duration_seconds};

/// The maximum number of partition moves in the table. JSON output lists all of them.
const MOVES_SHOWN: usize = 20;

#[derive(Debug, Args)]
pub(super) struct StartArgs {
    /// Replication limit per broker in bytes per second
    #[arg(long, value_name = "BYTES", value_parser = parse_throttle)]
    pub(super) throttle: Option<NonZeroU64>,
    /// Show the plan without starting it
    #[arg(long)]
    pub(super) dry_run: bool,
    /// Wait until the operation ends; it continues if this command is interrupted
    #[arg(long, conflicts_with = "dry_run")]
    pub(super) wait: bool,
}

pub(super) async fn start(session: &Session, goal: Goal, args: StartArgs) -> Result<(), Failure> {
    let plan = session
        .service
        .start_operation(&session.context, goal, args.throttle, args.dry_run)
        .await?;
    warn(&plan.warnings);
    session.output.print(&plan, || to_text(&plan))?;
    let Some(id) = plan.operation_id.filter(|_| args.wait) else { return Ok(()) };
    let ended = operation::follow(session, id).await?;
    if session.output == Output::Table {
        session.output.print(&ended, || operation::to_text(&ended))?;
    }
    operation::outcome(&ended)
}

fn to_text(plan: &Plan) -> String {
    let change = |before: String, after: String| {
        if before == after { after } else { format!("{before} -> {after}") }
    };
    let brokers = plan.brokers.iter().map(|it| {
        let cell = |of: fn(BrokerLoad) -> String| change(of(it.before), of(it.after));
        [
            it.id.to_string(),
            it.rack.clone().unwrap_or_else(|| "-".to_owned()),
            cell(|load| load.replicas.to_string()),
            cell(|load| load.leaders.to_string()),
            cell(|load| Size(load.bytes).to_string()),
        ]
    });
    let mut parts = vec![table(["broker", "rack", "replicas", "leaders", "size"], brokers)];
    if !plan.moves.is_empty() {
        let moves = plan.moves.iter().take(MOVES_SHOWN).map(|it| {
            [
                format!("{}-{}", it.topic, it.partition),
                nodes(&it.from),
                nodes(&it.to),
                Size(it.bytes).to_string(),
            ]
        });
        let mut moves = table(["partition", "from", "to", "copies"], moves);
        if plan.moves.len() > MOVES_SHOWN {
            moves +=
                &format!("\nand {} more; --output json lists all", plan.moves.len() - MOVES_SHOWN);
        }
        parts.push(moves);
    }
    if plan.log_dir_placements > 0 {
        let replicas = count(plan.log_dir_placements, "replica");
        parts.push(format!(
            "log directories named for {replicas}; `kontiki broker log-dirs` shows those moves"
        ));
    }
    let work = format!("{}, {} to copy", count(plan.moves.len(), "move"), Size(plan.bytes));
    parts.push(match plan.operation_id {
        Some(id) => format!(
            "started operation {id}: {work}; follow it with `kontiki operation status {id} --wait`"
        ),
        None if plan.dry_run => format!("dry run: {work}"),
        None => "no replica needs to move to another broker".to_owned(),
    });
    parts.join("\n\n")
}

pub(super) fn read_reassignment(path: &Path) -> Result<ReassignmentFile, Failure> {
    let text = read_text(path).map_err(|reason| Failure::usage(escape(&reason)))?;
    serde_json::from_str(&text).map_err(|error| {
        Failure::usage(escape(&format!(
            r#"{} is not reassignment JSON: {error}; expected {{"partitions": [{{"topic": "t", "partition": 0, "replicas": [1, 2]}}]}}"#,
            path.display()
        )))
    })
}

#[derive(Debug, Args)]
pub(super) struct BalanceArgs {
    #[command(flatten)]
    start: StartArgs,
    /// Have the active controller balance whenever needed, instead of once
    #[arg(long, value_name = "MODE", conflicts_with = "wait")]
    continuous: Option<Continuous>,
    /// Time between the checks of --continuous on [default: 5m]
    #[arg(long, value_name = "DURATION", requires = "continuous", value_parser = parse_seconds)]
    interval: Option<NonZeroU32>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Continuous {
    On,
    Off,
    /// Show the current settings
    Show,
}

fn parse_seconds(text: &str) -> Result<NonZeroU32, &'static str> {
    let seconds = duration_seconds(text).and_then(|it| NonZeroU32::new(it.try_into().ok()?));
    seconds.ok_or("expected whole seconds, such as 30s, 10m or 2h")
}

pub(super) async fn balance(session: &Session, args: BalanceArgs) -> Result<(), Failure> {
    let Session { service, context, output } = session;
    let (interval_seconds, throttle, dry_run) =
        (args.interval, args.start.throttle, args.start.dry_run);
    let settings = match args.continuous {
        None => return start(session, Goal::Balance, args.start).await,
        Some(Continuous::Show) if interval_seconds.is_none() && throttle.is_none() => {
            service.balancer(context).await?
        }
        Some(mode) => {
            let settings =
                BalancerChange { enabled: mode == Continuous::On, interval_seconds, throttle };
            service.set_balancer(context, settings, dry_run).await?
        }
    };
    output.print(&settings, || {
        let verb = if dry_run { "would be" } else { "is" };
        let limit = settings.throttle.map_or_else(
            || "no throttle".to_owned(),
            |it| format!("a throttle of {it} bytes per second"),
        );
        match settings.interval_seconds {
            Some(seconds) => {
                format!("continuous balancing {verb} on, every {seconds} s, with {limit}")
            }
            None => format!("continuous balancing {verb} off"),
        }
    })
}
