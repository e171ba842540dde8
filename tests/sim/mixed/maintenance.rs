//! Simulates an operator who stops one node after the other, each as soon as `safe-to-stop` allows it.
//!
//! A stopped node may come back with empty disks, and another node may have a fault meanwhile. After a stop that was
//! allowed, writes and metadata changes must still succeed.

use std::time::Duration;

use kontiki_protocol::types::simulation::with_world;
use kontiki_protocol::types::tasks::{sleep, timeout};
use kontiki_protocol::types::{ConfigResource, NodeId};
use kontiki_verify::model::{Fault, FaultKind};
use tokio::sync::oneshot;

use super::driver::{HEALED_WITHIN, LOOK_EVERY};
use super::operator::alter_configs;
use super::progress::{NOTICED_WITHIN, TOPICS, WRITABLE_WITHIN};
use super::{elapsed, note};
use crate::nemesis::pick;
use crate::world::Cluster;

const TURNS: usize = 3;
/// How long the operator polls `safe-to-stop` during a fault, before giving up and repairing the fault.
const ASKED_DURING_FAULT: Duration = Duration::from_secs(1);
const ANSWER_MAX: Duration = Duration::from_secs(5);

impl Cluster {
    /// Runs the rolling maintenance scenario. The cluster must be healthy before, and is healthy afterwards.
    pub(super) async fn judge_maintenance(&self) -> Result<(), String> {
        self.create_probe(TOPICS[0]).await?;
        self.until_whole("at the start").await?;
        let mut story = Vec::new();
        for _ in 0..TURNS {
            let outcome = self.maintain_one(&mut story).await;
            outcome.map_err(|text| format!("{}: {text}", story.join(", ")))?;
        }
        self.until_whole(&format!("after {}", story.join(", "))).await?;
        self.delete_probes().await
    }

    async fn maintain_one(&self, story: &mut Vec<String>) -> Result<(), String> {
        let mut fault = None;
        if pick(&[true, false, false]) {
            self.until_whole("before a fault").await?;
            let drawn = self.draw_lasting_fault();
            story.push(format!("{:?} of node {}", drawn.kind, drawn.nodes[0]));
            self.begin_fault(&drawn).await;
            self.write_until_named(drawn.nodes[0]).await?;
            fault = Some(drawn);
        }
        // The answer for the only controller warns that the quorum stops with it.
        let is_sole = self.layout.shape.dedicated_controllers == 1;
        let node = pick(&if is_sole { self.broker_ids() } else { self.node_ids() });
        let patience = if fault.is_some() { ASKED_DURING_FAULT } else { HEALED_WITHIN };
        let answer = self.until_safe_to_stop(node, patience).await;
        if answer.is_ok() {
            story.push(format!("safe-to-stop allows the stop of node {node}"));
            self.stop_and_judge(node).await?;
        }
        match (&fault, &answer) {
            (Some(fault), _) => self.repair(fault).await,
            (None, Err(reason)) => {
                return Err(format!("node {node} is never safe to stop: {reason}"));
            }
            (None, Ok(())) => {}
        }
        if answer.is_ok() && pick(&[true, false]) {
            story.push(format!("node {node} gets empty disks"));
            note(format!("{node} gets empty disks"));
            self.kill(node, None);
            self.replace_disks(node);
        }
        self.start(node);
        Ok(())
    }

    async fn repair(&self, fault: &Fault) {
        note(format!("{fault:?} is repaired"));
        self.end_fault(fault).await;
    }

    /// Keeps writing until the cluster reports the fault of `victim`, or the time limit for that has passed.
    /// `safe-to-stop` cannot know of a fault before then.
    async fn write_until_named(&self, victim: NodeId) -> Result<(), String> {
        let due = elapsed() + NOTICED_WITHIN;
        while !self.is_named(victim).await? && elapsed() < due {
            self.write_in_background();
            sleep(2 * LOOK_EVERY).await;
        }
        Ok(())
    }

    /// Polls `safe-to-stop` until it allows stopping `node`. After `patience`, fails with the last reason.
    async fn until_safe_to_stop(&self, node: NodeId, patience: Duration) -> Result<(), String> {
        let (due, pause) = (elapsed() + patience, Duration::from_millis(pick(&[10, 50, 300])));
        loop {
            match self.ask_safe_to_stop(node).await {
                Err(_) if elapsed() < due => sleep(pause).await,
                answer => return answer,
            }
        }
    }

    async fn ask_safe_to_stop(&self, node: NodeId) -> Result<(), String> {
        let asked = self.any_broker().ok().and_then(|it| self.life(it));
        let (group, life) = asked.ok_or("no broker runs")?;
        let (sender, answer) = oneshot::channel();
        let asking = async move { _ = sender.send(life.check_stop(node).await) };
        with_world(|world| world.spawn_in(group, asking));
        let answer = timeout(ANSWER_MAX, answer).await.ok().and_then(Result::ok);
        let check = answer.ok_or("no answer")?.map_err(|refusal| refusal.message)?;
        note(format!("safe-to-stop {node}: {check:?}"));
        if check.safe { Ok(()) } else { Err(check.reasons.join("; ")) }
    }

    async fn stop_and_judge(&self, node: NodeId) -> Result<(), String> {
        let kind = pick(&[FaultKind::Stop, FaultKind::Stop, FaultKind::Kill]);
        note(format!("the operator ends {node}: {kind:?}"));
        self.write_in_background();
        if kind == FaultKind::Stop {
            self.stop(&[node]).await;
        }
        self.kill(node, None);
        let due = elapsed() + WRITABLE_WITHIN;
        let resource = ConfigResource::Topic(TOPICS[0].into());
        let change = alter_configs(
            resource,
            [("segment.ms", Some((1 << 30 | due.as_millis()).to_string()))],
        );
        while let Err(failed) = self.administer(change.clone()).await {
            if elapsed() > due {
                return Err(format!("then the metadata cannot be changed: {:?}", failed.code));
            }
            sleep(LOOK_EVERY).await;
        }
        self.write_all_by(due).await.map_err(|text| format!("then {text}"))
    }
}
