//! `kontiki partition recover`: an unclean election by an operator who has seen what it costs.

use clap::Args;

use crate::cli::error::Failure;
use crate::cli::output::{escape, nodes, table};
use crate::cli::session::Session;
use crate::cluster::recovery::{RecoveryPlan, RecoveryRequest, SurvivingReplica};
use crate::types::NodeId;

#[derive(Debug, Args)]
pub(super) struct RecoverArgs {
    /// Topic name
    topic: String,
    /// Partition number
    partition: i32,
    /// Broker to elect [default: the one with the most recent log]
    #[arg(long, value_name = "ID")]
    to: Option<i32>,
    /// Show the new leader and the data loss without electing
    #[arg(long)]
    dry_run: bool,
}

pub(super) async fn run(session: &Session, args: RecoverArgs) -> Result<(), Failure> {
    let Session { service, context, output } = session;
    let RecoverArgs { topic, partition, to, dry_run } = args;
    let request = RecoveryRequest { topic, partition, leader: to.map(NodeId), dry_run };
    let plan = service.plan_recovery(context, request).await?;
    output.print(&plan, || to_text(&plan))?;
    Ok(service.recover(context, &plan).await?)
}

fn to_text(plan: &RecoveryPlan) -> String {
    let RecoveryPlan { topic, partition, leader, .. } = plan;
    let rows = plan.survivors.iter().map(|SurvivingReplica { node, state }| {
        let mark = if node == leader { " (leader)" } else { "" };
        [
            format!("{node}{mark}"),
            state.log_start_offset.to_string(),
            state.end_offset.to_string(),
            state.high_watermark.to_string(),
            state.last_epoch.to_string(),
        ]
    });
    let verb = if plan.dry_run { "would elect" } else { "electing" };
    format!(
        "{}\n\nunreachable: {}\n\n{verb} node {leader} as leader of {topic}-{partition}\n{}",
        table(["node", "start", "end", "committed", "last epoch"], rows),
        nodes(&plan.absent),
        plan.losses.iter().map(|loss| format!("  {}\n", escape(loss))).collect::<String>(),
    )
}
