//! The cut-over to the mirror cluster that ends each seed of a `--link` run: a promotion interrupted by a kill, or a
//! failover with open transactions.

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::Value;
use tokio::time::{sleep, timeout};

use super::admin::{items, request};
use super::link::{COMMAND_MAX, Link, PATH, outcome, partition_of};
use super::trial::{Done, RETRY, Trial};
use crate::model::{
    Anomaly, Ending, Fault, FaultKind, Finding, Model, Op, Partition, Producer, Step, Transaction,
};
use crate::types::{Offset, time};

/// The consumer group that commits offsets just before the cut-over.
pub(super) const GROUP: &str = "cut-over";
/// The number of the cut-over's transactional producer, above all numbers that the step generator uses.
const PRODUCER: u32 = 9;
/// Long enough that the source cluster does not abort the transaction that must still be open at the
/// failover.
const TRANSACTION_TIMEOUT_MS: i32 = 600_000;
/// The possible delays before nodes are killed during a cut-over command. The kill comes while the command waits for
/// writes to the source to end, during its last sync, or (with the long delays) as soon as a mirror stops.
const KILL_AFTER_MS: [u64; 4] = [300, 2100, 10_000, 10_000];

impl Link {
    /// Promotes or fails over the mirrors, then rolls back or reverses the link. Call it after the mirrors
    /// have passed the last round's checks.
    pub(super) async fn cut_over(&mut self, source: &mut Trial) {
        source.setup.transaction_timeout_ms = TRANSACTION_TIMEOUT_MS;
        self.target.setup.transaction_timeout_ms = TRANSACTION_TIMEOUT_MS;
        let is_promotion = self.one_in(2);
        let model = match is_promotion {
            true => Box::pin(self.promote(source)).await,
            false => Box::pin(self.fail_over(source)).await,
        };
        if self.collect(source).await
            && let Some(model) = model
        {
            Box::pin(self.put_to_use(source, model)).await;
        }
        if self.collect(source).await {
            match is_promotion && !self.one_in(3) {
                true => Box::pin(self.roll_back(source)).await,
                false => Box::pin(self.reverse(source, !is_promotion)).await,
            }
        }
        self.collect(source).await;
    }

    /// Promotes the mirrors. Returns the model that the mirror cluster must match afterwards, or `None` if
    /// a check failed.
    async fn promote(&mut self, source: &mut Trial) -> Option<Model> {
        for ending in [Ending::Abort, Ending::Commit] {
            let steps = self.transaction(&source.model.partitions(), ending);
            source.transact(&steps).await;
        }
        self.write_and_commit(source).await;
        Box::pin(source.register_schema()).await;
        let report = self.stop_mirrors(source, "promote").await;
        if !self.collect(source).await || report.is_none() {
            return None;
        }
        for (group, partition) in source.group_partitions() {
            if let Err(miss) = self.inspect_offset(source, &group, &partition).await {
                let text = format!("after the promotion, {}", miss.text);
                self.report(Anomaly::WrongCommittedOffset, Some(&partition), text);
            }
        }
        Box::pin(self.judge_copies(source)).await;
        self.run_verify(source).await;
        Some(source.model.clone())
    }

    async fn fail_over(&mut self, source: &mut Trial) -> Option<Model> {
        let partitions = source.model.partitions();
        let mut steps = self.transaction(&partitions, Ending::Commit);
        let commit = steps.pop()?;
        let is_open = source.take_all(&steps).await.is_ok();
        self.write_and_commit(source).await;
        if !self.catch_up(source).await {
            return None;
        }
        let mut copied = BTreeMap::new();
        self.target.allow(source.options.heal_timeout);
        for partition in &partitions {
            let held = self.target.offset_range(partition).await;
            copied.insert(partition.clone(), held.map_or(0, |it| it.end));
        }
        if self.one_in(2) {
            let _ = self.order(source, "pause", Value::Null).await;
        }
        self.write_and_commit(source).await;
        let mut model = source.model.clone();
        let is_disaster = self.one_in(2);
        if is_disaster {
            let nodes = source.site.nodes.keys().copied().collect();
            let _ = source.take(&Step::Break(Fault { kind: FaultKind::KillAll, nodes })).await;
        }
        let report = self.stop_mirrors(source, "failover").await?;
        for fault in source.faults.clone() {
            source.insist(&Step::Heal(fault), None).await;
        }
        // It comes too late for the second cluster, whatever its outcome.
        if !is_open || is_disaster || source.take(&commit).await.is_err() {
            source.fence(&commit).await;
        }
        Box::pin(source.register_schema()).await;
        model.reserve_schema_ids(&source.model);
        for row in items(&report["partitions"]) {
            let (partition, end) =
                (partition_of(row), row["cut_over_offset"].as_i64().unwrap_or(-1));
            if let Some(had) = copied.get(&partition).filter(|it| **it > end) {
                let text = format!("it was cut over at {end}, but had ended at {had}");
                self.report(Anomaly::Lost, Some(&partition), text);
            }
            model.cut_off(&partition, end);
            self.judge_offsets_after_failover(source, &partition, end).await;
        }
        Some(model)
    }

    /// Checks that no group's committed offset in the mirror cluster has moved backwards or passed the
    /// cut-over offset `end`.
    async fn judge_offsets_after_failover(&mut self, source: &Trial, of: &Partition, end: Offset) {
        for key in source.group_partitions().into_iter().filter(|(_, it)| it == of) {
            let (group, earlier) = (&key.0, self.synced.get(&key).copied().flatten());
            self.target.allow(source.options.heal_timeout);
            let text = match self.target.fetch_offset(group, of).await {
                Ok(found) if (earlier..=Some(end)).contains(&found) => continue,
                Ok(found) => format!(
                    "group {group} has the offset {found:?} after a failover at {end}, and had {earlier:?}"
                ),
                Err(miss) => {
                    format!("the offset of group {group} cannot be fetched: {}", miss.text)
                }
            };
            self.report(Anomaly::WrongCommittedOffset, Some(of), text);
        }
    }

    /// Runs the link command `verb` while nodes are killed, and repeats it until it succeeds. Returns the
    /// command's report.
    pub(super) async fn stop_mirrors(&mut self, source: &mut Trial, verb: &str) -> Option<Value> {
        let server = self.pick(&self.target.site.sound_nodes())?;
        let kind = if self.one_in(4) { FaultKind::KillAll } else { FaultKind::Kill };
        let aim = self.one_in(2).then_some(server);
        let (kill, after) = (Step::Break(self.fault(kind, aim)), self.pick(&KILL_AFTER_MS)?);
        let (address, path) = (self.target.site.admin_address(server), format!("{PATH}/{verb}"));
        source.remark(&format!("LINK POST {path} begins at node {server}"));
        // The source's producers are stopped, and it may have no authorizer for a fence.
        let body = match verb {
            "promote" => serde_json::json!({ "producers_stopped": true }),
            _ => Value::Null,
        };
        let interrupt = Box::pin(async {
            let _ = timeout(Duration::from_millis(after), self.await_stop(verb)).await;
            let _ = self.take(source, &kill).await;
            self.heal(source).await;
        });
        let (first, ()) =
            tokio::join!(request(address, "POST", &path, body.clone(), COMMAND_MAX), interrupt);
        source.remark(&format!("LINK POST {path} -> {}", outcome(&first)));
        let deadline = time::now() + source.options.heal_timeout;
        while self.collect(source).await {
            let miss = match self.order(source, verb, body.clone()).await {
                Ok(report) => return Some(report),
                Err(miss) => miss,
            };
            if time::now() > deadline {
                self.report(Anomaly::Blocked, None, format!("link {verb} fails: {}", miss.text));
            } else if let Ok(view) = self.describe().await
                && verb == "promote"
            {
                self.resync_failed(source, &view).await;
            }
            sleep(5 * RETRY).await;
        }
        None
    }

    async fn await_stop(&mut self, verb: &str) {
        let end = if verb == "rollback" { "ROLLED_BACK" } else { "STOPPED" };
        let stops = |it: &Value| it["state"] == "PENDING_STOPPED" || it["state"] == end;
        while !self.describe().await.is_ok_and(|view| items(&view["mirrors"]).any(stops)) {
            sleep(RETRY / 4).await;
        }
    }

    /// Checks that the former mirror topics accept writes and transactions, and keep their earlier records.
    async fn put_to_use(&mut self, source: &mut Trial, model: Model) {
        let partitions = model.partitions();
        // Before a transaction of the second cluster could end one that was left open.
        self.judge_by(model.clone()).await;
        if !self.collect(source).await {
            return;
        }
        self.target.model = model;
        Box::pin(self.target.register_schema()).await;
        for partition in &partitions {
            let write = self.write(partition, Producer::ShortLived);
            self.target.insist(&write, Some(partition)).await;
            source.remark(&format!("MIRROR {write}"));
        }
        let deadline = time::now() + source.options.heal_timeout;
        for ending in [Ending::Abort, Ending::Commit] {
            while self.target.findings.is_empty() {
                let steps = self.transaction(&partitions, ending);
                let has_ended = self.target.transact(&steps).await;
                steps.iter().for_each(|step| source.remark(&format!("MIRROR {step}")));
                if has_ended {
                    break;
                }
                if time::now() > deadline {
                    let text = "no transaction succeeds after the cut-over".to_owned();
                    self.target.findings.push(Finding::new(Anomaly::Blocked, None, text));
                }
            }
        }
        self.judge_by(self.target.model.clone()).await;
    }

    /// Writes to each partition of the source cluster, and commits the partition's end offset for the
    /// cut-over group.
    pub(super) async fn write_and_commit(&mut self, source: &mut Trial) {
        for partition in source.model.partitions() {
            let write = self.write(&partition, Producer::ShortLived);
            source.insist(&write, Some(&partition)).await;
            let Ok(held) = source.offset_range(&partition).await else { continue };
            let (group, offset) = (GROUP.to_owned(), held.end);
            let commit = Op::CommitOffset { group, partition, offset, within: None };
            source.insist(&Step::Do(commit), None).await;
        }
    }

    /// Returns the steps of one transaction: a write to each partition, followed by `ending`.
    fn transaction(&mut self, partitions: &[Partition], ending: Ending) -> Vec<Step> {
        let transaction = Transaction { producer: PRODUCER, number: self.number().into() };
        let writes =
            partitions.iter().map(|it| self.write(it, Producer::Transactional(transaction)));
        writes.chain([Step::Do(Op::EndTransaction { transaction, ending })]).collect()
    }
}

impl Trial {
    async fn take_all(&mut self, steps: &[Step]) -> Done {
        for step in steps {
            Box::pin(self.take(step)).await?;
        }
        Ok(())
    }

    /// Runs the steps of a transaction. Returns true if all succeeded; otherwise fences the producer to
    /// abort the transaction.
    async fn transact(&mut self, steps: &[Step]) -> bool {
        let has_ended = self.take_all(steps).await.is_ok();
        if let Some(end) = steps.last().filter(|_| !has_ended) {
            self.fence(end).await;
        }
        has_ended
    }

    /// Aborts the transaction of the `EndTransaction` step `end` by fencing its producer.
    async fn fence(&mut self, end: &Step) {
        if let Step::Do(Op::EndTransaction { transaction, .. }) = *end {
            let fence = Op::EndTransaction { transaction, ending: Ending::Fence };
            self.insist(&Step::Do(fence), None).await;
        }
    }
}
