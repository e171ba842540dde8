//! Actions of the source cluster and of the link's operator, taken while the generator injects and heals faults.

use std::time::Duration;

use kontiki_broker::broker::simulated_link::Command;
use kontiki_control::controller::{ControllerRequest, Reassignment};
use kontiki_protocol::types::simulation::{mark, random};
use kontiki_protocol::types::tasks::sleep;
use kontiki_verify::model::{Fault, Outcome, Partition, Record};

use super::super::driver::Driver;
use super::super::elapsed;
use super::source::{BROKERS, Trouble};
use super::{DAY_MS, GROUPS, IDEMPOTENT, Link, command, find_mirror, tell};
use crate::nemesis::pick;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Act {
    // At the source.
    Write,
    Transact,
    EndTransaction,
    Commit,
    Elect,
    ElectUnclean,
    Trim,
    Compact,
    Trouble,
    /// Waits for the topic's `delete.retention.ms`, so that compaction may remove its tombstones.
    Wait,
    // At the mirror.
    Pause,
    Resume,
    Resync,
    Rejoin,
    Move,
    Consume,
    WriteLocally,
    CommitLocally,
    /// Queues actions that pause the mirror, write to the source and compact or trim it, and then resume the mirror.
    FallBehind,
}

impl Act {
    pub(super) fn draw_subset() -> Vec<Self> {
        let mut acts = vec![Self::Write; 10];
        acts.extend([Self::Transact; 6]);
        acts.extend([Self::EndTransaction; 4]);
        acts.extend([Self::Commit, Self::Commit, Self::Consume, Self::WriteLocally]);
        let optional: [&[Self]; 10] = [
            &[Self::Elect, Self::Elect],
            &[Self::ElectUnclean],
            &[Self::Trim],
            &[Self::Compact, Self::Compact],
            &[Self::Trouble],
            &[Self::FallBehind],
            &[Self::FallBehind, Self::Compact],
            &[Self::Move],
            &[Self::Rejoin; 4],
            &[Self::CommitLocally],
        ];
        acts.extend(optional.into_iter().filter(|_| pick(&[true, false])).flatten());
        acts.extend(pick(&[None, None, None, Some(Self::Resync)]));
        acts
    }
}

impl Link {
    pub(super) fn draw(&self) -> (Act, Partition) {
        let index = random(|random| random.below(self.partitions.len()));
        (pick(&self.acts), self.partitions[index].clone())
    }

    /// Starts a cut-over if one is due, and runs two queued or random actions. Called after each step of the workload.
    pub(in super::super) async fn act(&mut self, driver: &mut Driver<'_>) {
        self.steps += 1;
        self.note_rejoined(driver);
        self.observe(driver.cluster);
        let is_due = |(topic, due): &(&String, &usize)| {
            **due <= self.steps && !self.stopping.contains(*topic)
        };
        if let Some(topic) = self.due.iter().find(is_due).map(|(topic, _)| topic.clone()) {
            if !driver.facts.is_settled() {
                mark("link: a cut-over begins during a fault");
            }
            self.fail_over(driver, &topic).await;
        }
        for _ in 0..2 {
            let (mut act, partition) = self.queue.pop_front().unwrap_or_else(|| self.draw());
            if self.stopping.contains(&partition.topic) && pick(&[true, false, false]) {
                act = Act::WriteLocally;
            }
            self.take(driver, act, &partition).await;
        }
    }

    /// Called before a fault is injected. If the fault hits a mirror's leader, the source may lose records at the same
    /// time, for the next leader to discover.
    pub(in super::super) fn meet(&mut self, driver: &mut Driver<'_>, fault: &Fault) {
        for partition in self.partitions.clone() {
            let leader = driver.facts.find_partition(&partition).and_then(|it| it.leader);
            if leader.is_some_and(|it| fault.nodes.contains(&it))
                && self.acts.contains(&Act::ElectUnclean)
                && pick(&[true, false, false])
                && self.change_source(driver, Act::ElectUnclean, &partition)
            {
                mark("link: the source loses records as a fault hits the mirror's leader");
            }
        }
    }

    pub(super) async fn fail_over(&mut self, driver: &mut Driver<'_>, topic: &str) {
        self.stopping.insert(topic.to_owned());
        let is_made = |it| find_mirror(driver.cluster, it).is_some();
        // A cut-over of the whole link would leave out a topic that is no mirror yet.
        let is_all = self.rejoining.is_empty()
            && self.stopping.len() == self.due.len()
            && self.partitions.iter().all(is_made);
        let topics = if is_all { Vec::new() } else { vec![topic.to_owned()] };
        // The verdict repeats it until the metadata has it.
        let result = command(driver, Command::Failover(topics)).await;
        self.has_late_cut_over |= result.is_err_and(|it| it.outcome == Outcome::Unknown);
    }

    async fn take(&mut self, driver: &mut Driver<'_>, act: Act, partition: &Partition) {
        let topic = vec![partition.topic.clone()];
        // The verdict goes by the metadata, so the outcome of a command does not matter.
        match act {
            Act::Pause => {
                let topics = if pick(&[true, false]) { topic } else { Vec::new() };
                if command(driver, Command::Pause(topics)).await.is_ok() {
                    mark("link: a mirror is paused");
                }
            }
            Act::Resume => _ = command(driver, Command::Resume(Vec::new())).await,
            Act::Resync if self.stopping.is_empty() && pick(&[true, false, false]) => {
                let _ = command(driver, Command::Resync(topic)).await;
            }
            Act::Wait => {
                let retention_ms = self.source.state().topics[&partition.topic].delete_retention_ms;
                sleep(Duration::from_millis((retention_ms % DAY_MS).unsigned_abs())).await;
            }
            Act::Rejoin => self.rejoin(driver, &partition.topic).await,
            Act::Move => move_mirror(driver, partition).await,
            Act::Consume => self.consume(driver, partition).await,
            Act::WriteLocally => _ = self.write_locally(driver, partition).await,
            Act::CommitLocally => self.commit_locally(driver, partition).await,
            Act::FallBehind => self.fall_behind(partition),
            _ => _ = self.change_source(driver, act, partition),
        }
    }

    fn fall_behind(&mut self, partition: &Partition) {
        use Act::{Compact, EndTransaction, Pause, Resume, Transact, Trim, Wait, Write};
        let mut acts = vec![Pause, Write, Write, Transact, EndTransaction, EndTransaction, Write];
        match self.is_compacted(partition) && pick(&[true, true, true, false]) {
            true => acts.extend([Write, Compact, Compact, Wait, Compact]),
            false => acts.extend([Transact, pick(&self.acts), Trim]),
        }
        acts.push(Resume);
        self.queue.extend(acts.into_iter().map(|act| (act, partition.clone())));
    }

    /// Applies `act` to the source, and returns false if nothing changed. Once a topic's cut-over was requested, its
    /// source logs only grow, so that their start offsets still tell which records the mirror must have.
    pub(super) fn change_source(
        &mut self,
        driver: &mut Driver<'_>,
        act: Act,
        partition: &Partition,
    ) -> bool {
        let source = self.source.clone();
        let may_delete = !self.stopping.contains(&partition.topic);
        let (policy, retention_ms) = {
            let topic = &source.state().topics[&partition.topic];
            (topic.policy, topic.delete_retention_ms)
        };
        let mut remark = String::new();
        match act {
            Act::Write | Act::Transact => self.write_at_source(partition, act == Act::Transact),
            Act::EndTransaction => source.change(partition, |log| {
                if let Some((id, _)) = log.lineage.open_transactions().pop_first() {
                    let commits = pick(&[true, false]);
                    log.end_transaction(id, commits);
                    remark = format!("of {id}, commits: {commits}");
                }
            }),
            Act::Commit => {
                let (mut state, group) = (source.state(), pick(&GROUPS));
                // Kafka takes any offset, also one beyond the end.
                let offset = (state.logs[partition].end() + pick(&[-3, 0, 0, 0, 100])).max(0);
                let commits = state.commits.entry(group).or_default();
                commits.entry(partition.clone()).or_default().push(offset);
                remark = format!("{offset} for {group}");
            }
            Act::Elect => {
                mark("link: the source elects a leader");
                source.change(partition, |log| log.elect(pick(&BROKERS)));
            }
            Act::ElectUnclean if may_delete => {
                let cut = source.change(partition, |log| log.elect_unclean(pick(&BROKERS)));
                let Some(cut) = cut else { return false };
                // Mostly the log has grown past its old end before the mirror looks.
                (0..pick(&[0, 2, 6, 6])).for_each(|_| self.write_at_source(partition, false));
                remark = format!("at {cut}");
            }
            Act::Trim if may_delete && policy.contains("delete") => {
                source.change(partition, |log| log.trim(pick(&[0, 1, 3, 10, 30])));
            }
            Act::Compact if may_delete && policy.contains("compact") => {
                source.change(partition, |log| log.compact(retention_ms, self.has_true_clocks));
            }
            Act::Trouble => {
                let trouble = pick(&[Trouble::Down, Trouble::Silent, Trouble::Garbled]);
                let lasting = Duration::from_millis(pick(&[100, 500, 2000]));
                source.state().trouble = Some((trouble, elapsed() + lasting));
                remark = format!("{trouble:?} for {lasting:?}");
            }
            _ => return false,
        }
        let (start, end, epoch) = source.change(partition, |it| (it.start, it.end(), it.epoch));
        let text = format!("source: {act:?} {remark}; {start}..{end} in epoch {epoch}");
        tell(driver, Some(partition), &text);
        true
    }

    /// Appends a batch to the source's log. The range of keys shifts as the log grows, so that the last record or
    /// tombstone of an old key is never overwritten.
    pub(super) fn write_at_source(&mut self, partition: &Partition, is_transactional: bool) {
        let id = if is_transactional { pick(&self.transactional) } else { pick(&IDEMPOTENT) };
        self.source.change(partition, |log| {
            let floor = u32::try_from(log.end() / 12).expect("a short log");
            let record = |_| {
                self.record_id += 1;
                let (key, size) = (floor + pick(&[0, 1, 2, 3]), pick(&[None, Some(5), Some(30)]));
                Record { id: self.record_id, key, size }
            };
            let records: Vec<_> = (0..pick(&[1, 1, 1, 2, 3])).map(record).collect();
            log.write(id, is_transactional, &records);
        });
    }
}

/// Gives the mirror another leader, and a new replica if a broker is free.
async fn move_mirror(driver: &mut Driver<'_>, partition: &Partition) {
    let cluster = driver.cluster;
    let facts = driver.facts.find_partition(partition).filter(|it| !it.is_moving);
    let Some((facts, (id, _))) = facts.zip(find_mirror(cluster, partition)) else { return };
    let mut replicas = facts.replicas.clone();
    replicas.rotate_left(1);
    let may_stay = |node: &_| {
        !cluster.host(*node, |host| host.is_gone) && !cluster.state.lock().leaving.contains(node)
    };
    if !replicas.iter().all(may_stay) {
        return;
    }
    if let Some(free) =
        driver.facts.brokers.iter().find(|it| !replicas.contains(it) && may_stay(it))
    {
        *replicas.last_mut().expect("a replica") = *free;
    }
    tell(driver, Some(partition), &format!("move to {replicas:?}"));
    let partitions = vec![Reassignment { partition: id, replicas: Some(replicas) }];
    if cluster.administer(ControllerRequest::Reassign { partitions }).await.is_ok() {
        let election = ControllerRequest::ElectLeaders { partitions: Some(vec![id]) };
        // It fails while the preferred replica is out of sync.
        let _ = cluster.administer(election).await;
    }
}
