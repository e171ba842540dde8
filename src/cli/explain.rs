//! `kontiki explain`: why something is as it is, and what is safe to do next.

use clap::{Args, Subcommand};

use super::acl::explain::{self as access, AccessArgs};
use super::cluster::condition_lines;
use super::connect::Connect;
use super::error::Failure;
use super::output::{escape, table, warn};
use super::session::Session;
use crate::metadata::{Explanation, PartitionState};
use crate::types::{TimestampMs, time};

/// Diagnose a partition or an access decision, and suggest safe next steps
#[derive(Debug, Args)]
pub(super) struct ExplainArgs {
    #[command(flatten)]
    connect: Connect,
    #[command(subcommand)]
    command: ExplainCommand,
}

#[derive(Debug, Subcommand)]
enum ExplainCommand {
    /// Show a partition's state and which replicas are eligible to lead; exit code 10 if unhealthy
    #[command(after_help = "Example:\n  kontiki explain partition orders 3")]
    Partition {
        /// Topic name
        topic: String,
        /// Partition number
        partition: i32,
    },
    /// Show the rule that allows or denies an operation, and how to grant it; exit code 10 if denied
    #[command(
        after_help = "Examples:\n  kontiki explain access alice write topic:orders\n  kontiki explain access bob alter cluster --host 10.0.0.7"
    )]
    Access(AccessArgs),
}

pub(super) async fn run(args: ExplainArgs) -> Result<(), Failure> {
    let (topic, partition) = match &args.command {
        ExplainCommand::Partition { topic, partition } => (topic, partition),
        ExplainCommand::Access(asked) => return access::run(&args.connect, asked).await,
    };
    let Session { service, context, output } = &Session::open(&args.connect).await?;
    let diagnosis = service.explain_partition(context, topic, *partition).await?;
    warn(&diagnosis.warning);
    output.print(&diagnosis, || {
        let text = to_text(&diagnosis.explanation);
        match condition_lines(&diagnosis.conditions).join("\n  ") {
            lines if lines.is_empty() => text,
            lines => format!("{text}\n\nconditions:\n  {lines}"),
        }
    })?;
    match diagnosis.explanation.state {
        PartitionState::Healthy => Ok(()),
        _ => Err(Failure::unhealthy()),
    }
}

/// How long it has been away.
fn age(since_ms: Option<TimestampMs>) -> String {
    let age = since_ms.map(|since| time::wall_ms().saturating_sub(since).max(0) / 1000);
    age.map_or_else(String::new, |seconds| format!("; fenced for {seconds} s"))
}

fn to_text(explanation: &Explanation) -> String {
    let yes = |yes: bool| if yes { "yes" } else { "no" }.to_owned();
    let rows = explanation.replicas.iter().map(|replica| {
        let leads = if replica.is_leader { " (leader)" } else { "" };
        [
            format!("{}{leads}", replica.node_id),
            yes(replica.in_sync),
            yes(replica.may_lead),
            replica.reasons.join("; ") + &age(replica.away_since_ms),
        ]
    });
    let mut text = format!(
        "{}-{}: {}\n\n{}",
        explanation.topic,
        explanation.partition,
        escape(&explanation.summary),
        table(["node", "in sync", "may lead", "reason"], rows)
    );
    for (heading, sentences) in
        [("waits for", &explanation.waits_for), ("advice", &explanation.advice)]
    {
        for sentence in sentences {
            text += &format!("\n\n{heading}: {}", escape(sentence));
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nothing_is_safe_without_an_active_controller() {
        let mut explanation = Explanation {
            topic: "t".to_owned(),
            partition: 0,
            state: PartitionState::Healthy,
            summary: "node 1 leads".to_owned(),
            replicas: Vec::new(),
            waits_for: Vec::new(),
            advice: vec!["any one node may stop: writes go on".to_owned()],
        };
        explanation.distrust();
        let text = to_text(&explanation);
        assert!(text.contains("when last heard of, node 1 leads"), "{text}");
        assert!(!text.contains("may stop"), "{text}");
    }
}
