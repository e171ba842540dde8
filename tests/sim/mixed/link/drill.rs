//! Ends a failover drill: a topic that was failed over discards what clients have written since, and mirrors its source
//! again.

use kontiki_broker::broker::simulated_link::Command;
use kontiki_protocol::types::simulation::mark;

use super::super::driver::Driver;
use super::{Link, command, find_mirror};
use crate::nemesis::pick;

impl Link {
    /// Asks for a cut-over topic to become a mirror again. Like the CLI command, it waits for local transactions to end.
    pub(super) async fn rejoin(&mut self, driver: &mut Driver<'_>, topic: &str) {
        let Some(rejoin) = driver.cluster.image().and_then(|it| Command::rejoin(&it, topic)) else {
            return;
        };
        let must_wait = self.clients.is_unended || self.has_late_cut_over;
        if !self.stopping.contains(topic) || (must_wait && !self.rejoining.contains(topic)) {
            return;
        }
        if self.rejoining.insert(topic.to_owned()) && !driver.facts.is_settled() {
            mark("link: a drill ends during a fault");
        }
        // The verdict repeats it until the metadata has it.
        let _ = command(driver, rejoin).await;
    }

    /// Treats the topics that have rejoined their source as mirrors again, and schedules their next cut-over.
    pub(super) fn note_rejoined(&mut self, driver: &Driver<'_>) {
        for topic in self.rejoining.clone() {
            let own = self.partitions.iter().filter(|it| it.topic == topic);
            let follows = |it| {
                find_mirror(driver.cluster, it)
                    .filter(|it| it.1.cut_over.is_none() && it.1.state != "PENDING_STOPPED")
            };
            let Some(mirrors) = own.map(follows).collect::<Option<Vec<_>>>() else { continue };
            for (id, _) in mirrors {
                self.reached.remove(&id);
                self.clients.forget(&topic, id);
            }
            self.rejoining.remove(&topic);
            self.stopping.remove(&topic);
            self.due.insert(topic, self.steps + pick(&[5, 20, usize::MAX / 2]));
        }
    }
}
