//! `kontiki explain`: why something is as it is, and what is safe to do next.

use clap::{Args, Subcommand};

use super::connect::{Connect, warn_if_outdated};
use super::damage;
use super::error::Failure;
use super::output::table;
use crate::client::Client;
use crate::metadata::{Explanation, PartitionState};
use crate::types::{TimestampMs, TopicIdPartition, time};

/// Why something is as it is, and what is safe to do next
#[derive(Debug, Args)]
pub(super) struct ExplainArgs {
    #[command(flatten)]
    connect: Connect,
    #[command(subcommand)]
    command: ExplainCommand,
}

#[derive(Debug, Subcommand)]
enum ExplainCommand {
    /// Who may lead a partition, who not and why, and what it waits for; exit code 10 unless it is healthy
    #[command(after_help = "Example:\n  kontiki explain partition orders 3")]
    Partition { topic: String, partition: i32 },
}

pub(super) async fn run(args: ExplainArgs) -> Result<(), Failure> {
    let ExplainCommand::Partition { topic, partition } = &args.command;
    let client = args.connect.client().await?;
    let admin = client.admin();
    let is_outdated = warn_if_outdated(&admin).await;
    let explanation = admin.explain(topic, *partition).await?;
    let mut explanation = explanation
        .ok_or_else(|| Failure::refused(format!("{topic} has no partition {partition}")))?;
    if is_outdated {
        explanation.distrust();
    } else if explanation.state != PartitionState::Healthy {
        add_damage(&client, &mut explanation).await;
    }
    let json = serde_json::to_value(&explanation).expect("it has only string keys");
    args.connect.output.print(&json, || to_text(&explanation))?;
    match explanation.state {
        PartitionState::Healthy => Ok(()),
        _ => Err(Failure::unhealthy()),
    }
}

/// Adds what the brokers of damaged replicas say is wrong with them.
async fn add_damage(client: &Client, explanation: &mut Explanation) {
    let admin = client.admin();
    let Ok(topic) = admin.describe_topic(&explanation.topic).await else { return };
    let id = TopicIdPartition { topic_id: topic.topic_id, partition: explanation.partition };
    for replica in &mut explanation.replicas {
        if !replica.in_sync && replica.away_since_ms.is_none() {
            replica.reasons.extend(damage::find_reason(&admin, replica.node_id, id).await);
        }
    }
}

/// How long it has been away.
fn age(since_ms: Option<TimestampMs>) -> String {
    let age = since_ms.map(|since| time::wall_ms().saturating_sub(since).max(0) / 1000);
    age.map_or_else(String::new, |seconds| format!("; away for {seconds} s"))
}

fn to_text(explanation: &Explanation) -> String {
    let yes = |yes: bool| if yes { "yes" } else { "no" }.to_owned();
    let rows = explanation.replicas.iter().map(|replica| {
        let leads = if replica.is_leader { " (leads)" } else { "" };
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
        explanation.summary,
        table(["node", "in sync", "may lead", "because"], rows)
    );
    for (heading, sentences) in [("waits for", &explanation.waits_for), ("do", &explanation.advice)]
    {
        for sentence in sentences {
            text += &format!("\n\n{heading}: {sentence}");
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
