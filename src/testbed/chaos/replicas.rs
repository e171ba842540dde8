//! The replicas of the cluster under test: when all are there, whether they are equal, and who leads.

use std::time::Duration;

use clap::ValueEnum;

use super::recorder::Recorder;
use super::victim::Victim;
use crate::checker::Event;
use crate::cli::error::Failure;
use crate::cli::output::Progress;
use crate::client::Admin;
use crate::controller::ControllerRequest;
use crate::protocol::native::TopicView;
use crate::cluster::ClusterService;
use crate::cluster::compare::ReplicaProblem;
use crate::types::time;

/// Whom a fault of one node meets.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(super) enum Target {
    /// A random node
    Any,
    /// The leader of the first partition, while another node is the active controller
    Leader,
    /// The leader of the first partition, after making it the active controller
    Controller,
}

impl Target {
    /// The node, once leader and controller are where they shall be; `None` for any.
    /// Over Kafka's protocol nobody can choose the controller.
    pub(super) async fn find(
        self,
        admin: &Admin,
        topic: &str,
        victim: &Victim,
    ) -> Result<Option<i32>, Failure> {
        const WITHIN: Duration = Duration::from_secs(60);
        const PAUSE: Duration = Duration::from_millis(200);
        if self == Self::Any {
            return Ok(None);
        }
        let deadline = time::now() + WITHIN;
        while time::now() < deadline {
            if let Ok(cluster) = admin.describe_cluster().await
                && let Some(first) = cluster.topics.get(topic).and_then(|it| it.partitions.first())
                && let Some(leader) = first.leader.known()
            {
                let is_controller = cluster.controller == Some(leader);
                if !victim.is_native || is_controller == (self == Self::Controller) {
                    return Ok(Some(leader.0));
                }
                let other = cluster.brokers.keys().copied().find(|node| *node != leader);
                let node_id = if is_controller { other.unwrap_or(leader) } else { leader };
                // Whether it went is seen in the next round.
                let _ =
                    admin.change_quorum(ControllerRequest::TransferController { node_id }).await;
            }
            tokio::time::sleep(PAUSE).await;
        }
        Err(Failure::refused(format!("no leader of {topic} matched --target within {WITHIN:?}")))
    }
}

/// Every replica of these topics is in sync, or of all, and all voters are there, where that can be asked.
pub(super) async fn wait_for_all_copies(
    admin: &Admin,
    victim: &Victim,
    topics: Option<&[(String, Option<u32>)]>,
) -> Result<(), Failure> {
    // A disk that was wiped has everything to copy, under load.
    const WITHIN: Duration = Duration::from_secs(300);
    const PAUSE: Duration = Duration::from_millis(100);
    let deadline = time::now() + WITHIN;
    while time::now() < deadline {
        let quorum = match victim.is_native {
            true => admin.quorum_status().await.map(Some),
            false => Ok(None),
        };
        if let (Ok(view), Ok(quorum)) = (admin.describe_cluster().await, quorum) {
            let is_in_sync = |topic: &TopicView| {
                topic.partitions.iter().all(|it| it.isr.len() == it.replicas.len())
            };
            let is_whole = match topics {
                Some(topics) => (topics.iter())
                    .all(|(name, _)| view.topics.get(name).is_some_and(|it| is_in_sync(it))),
                None => view.topics.values().all(|it| is_in_sync(it)),
            };
            if is_whole && quorum.is_none_or(|quorum| victim.is_whole(&quorum)) {
                return Ok(());
            }
        }
        tokio::time::sleep(PAUSE).await;
    }
    Err(Failure::refused(format!(
        "replicas or voters did not rejoin within {WITHIN:?}; see `kontiki cluster status`"
    )))
}

/// Once all replicas are in sync again, they hold the same.
pub(super) async fn compare_replicas(
    admin: &Admin,
    topics: &[(String, Option<u32>)],
    victim: &Victim,
    recorder: &Recorder,
) -> Result<(), Failure> {
    wait_for_all_copies(admin, victim, Some(topics)).await?;
    let progress = Progress::start(None, "bytes compared");
    let (service, context) = ClusterService::remote(admin.clone());
    for (name, first_key) in topics {
        let on_bytes = |bytes| progress.advance(bytes);
        for compared in service.compare_replicas(&context, name, None, on_bytes).await? {
            let partition = u32::try_from(compared.partition).unwrap_or_default();
            let key = first_key.unwrap_or_default() + partition;
            let mut problems = Vec::new();
            for problem in compared.problems {
                if matches!(problem, ReplicaProblem::Unreadable { .. }) {
                    return Err(Failure::refused(format!("cannot compare {name}: {problem}")));
                }
                problems.push(format!("{name}: {problem}"));
            }
            recorder.record(&Event::Replicas { key, problems });
        }
    }
    Ok(())
}
