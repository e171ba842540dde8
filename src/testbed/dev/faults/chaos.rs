//! `kontiki dev --chaos`: injects faults that Kafka clients recover from by themselves, and kills one node at a time.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use tokio::sync::{mpsc, oneshot};
use tokio::time::sleep;

use super::rule::{Fault, Kind};
use super::{Faults, list_text};
use crate::cli::output::{count, say};
use crate::dev::control::{Command, Request};
use crate::dev::supervisor::Event;
use crate::types::random::Seeded;
use crate::types::tasks::boxed;

/// The faults of `--chaos`: kind, API, error or delay, highest probability in percent, and cooldown in seconds after a
/// hit. The cooldowns let retries succeed.
const CHAOS_FAULTS: [(Kind, &str, &str, usize, u64); 9] = [
    (Kind::LoseAck, "Produce", "", 40, 2),
    (Kind::Error, "Produce", "NOT_ENOUGH_REPLICAS", 10, 3),
    (Kind::LeaderChange, "Produce", "", 10, 5),
    (Kind::Disconnect, "", "", 10, 4),
    (Kind::Delay, "", "300ms", 10, 3),
    (Kind::LoseAck, "OffsetCommit", "", 20, 5),
    (Kind::Error, "OffsetCommit", "COORDINATOR_LOAD_IN_PROGRESS", 20, 5),
    (Kind::LoseAck, "EndTxn", "", 20, 5),
    (Kind::Rebalance, "", "", 80, 4),
];

pub(in crate::dev) struct Chaos {
    seed: u64,
    faults: Arc<Faults>,
    kills: Arc<AtomicUsize>,
}

impl Chaos {
    pub(in crate::dev) fn start(
        seed: u64,
        nodes: u16,
        faults: Arc<Faults>,
        supervisor: mpsc::Sender<Event>,
    ) -> Result<Self, String> {
        let (mut draws, kills) = (Seeded(seed), Arc::<AtomicUsize>::default());
        for (kind, api, value, percent, rest_s) in
            CHAOS_FAULTS.into_iter().filter(|it| nodes > 1 || it.0 != Kind::LeaderChange)
        {
            let fault = Fault {
                kind: Some(kind),
                api: (!api.is_empty()).then(|| api.to_owned()),
                code: (kind == Kind::Error).then(|| value.to_owned()),
                delay: (kind == Kind::Delay).then(|| value.to_owned()),
                probability: Some((percent - draws.below(percent / 2)) as f64 / 100.0),
                ..Fault::default()
            };
            faults.add(fault, draws.number(), Duration::from_secs(rest_s))?;
        }
        say(format_args!("chaos: seed {seed}"));
        tokio::spawn(boxed(kill_nodes(draws, nodes, supervisor, kills.clone())));
        Ok(Self { seed, faults, kills })
    }

    pub(in crate::dev) fn report(&self) {
        let mut hit = self.faults.list()["faults"].as_array().cloned().unwrap_or_default();
        hit.retain(|it| it["hits"] != 0);
        let kills = count(self.kills.load(Ordering::Relaxed), "node kill");
        let faults = if hit.is_empty() {
            "no request was hit".to_owned()
        } else {
            format!("these faults:\n{}", list_text(&hit.into()))
        };
        say(format_args!("chaos: --seed {} gave {kills}, and {faults}", self.seed));
    }
}

async fn kill_nodes(
    mut draws: Seeded,
    nodes: u16,
    supervisor: mpsc::Sender<Event>,
    kills: Arc<AtomicUsize>,
) -> Option<()> {
    loop {
        let id = i32::try_from(1 + draws.below(nodes.into())).ok();
        for (command, wait_ms) in [(Command::Kill, 3000), (Command::Start, 500)] {
            sleep(Duration::from_millis(wait_ms + draws.number() % (2 * wait_ms))).await;
            let (reply, done) = oneshot::channel();
            supervisor
                .send(Event::Asked { request: Request::new(command, id), reply })
                .await
                .ok()?;
            if done.await.ok()?.refused.is_some() {
                break;
            }
            kills.fetch_add(usize::from(command == Command::Kill), Ordering::Relaxed);
        }
    }
}
