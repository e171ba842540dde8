//! Checks the mirror topics after all faults have ended, against the invariants of a cluster link:
//!
//! 1. A mirrored record has the source's offset and content. An offset is skipped only if the source no longer has it.
//! 2. The link writes below the cut-over offset, and clients above it.
//! 3. Records that the source has lost stay in the mirror until a resync, which moves them to a `-stray` directory.
//! 4. `read_committed` hides what the source aborted. A cut-over leaves no transaction open.
//! 5. A group offset copied from the source is not beyond the mirror's end, and does not replace a local commit.
//! 6. Nothing that the source does stops a node or another topic. The checks of the main workload cover that.

use std::fs;
use std::sync::Arc;
use std::time::Duration;

use kontiki_broker::broker::Broker;
use kontiki_broker::broker::simulated_link::{Command, MirrorFacts};
use kontiki_protocol::types::simulation::mark;
use kontiki_protocol::types::tasks::sleep;
use kontiki_protocol::types::{NodeId, Offset, TopicIdPartition};
use kontiki_verify::model::{Anomaly, Ending, Partition, Served};

use super::super::driver::{Driver, HEALED_WITHIN, LOOK_EVERY};
use super::super::elapsed;
use super::super::reads::served;
use super::clients::{LOCAL_COMMIT, TRANSACTION};
use super::truth::Objection;
use super::{DAY_MS, GROUPS, Link, command, find_mirror, tell};
use crate::nemesis::pick;
use crate::world::Cluster;

/// A mirror that has reached a stable state, with what its leader serves.
struct Rested {
    id: TopicIdPartition,
    facts: MirrorFacts,
    leader: NodeId,
    served: Served,
}

impl Rested {
    fn is_active(&self) -> bool {
        self.facts.state == "ACTIVE"
    }

    /// The end offset of the mirrored records.
    fn end(&self) -> Offset {
        self.facts.cut_over.map_or(self.served.high_watermark, |(offset, _)| offset)
    }
}

/// Repeats `attempt` until it succeeds, or for at most [`HEALED_WITHIN`].
async fn eventually<T>(
    mut attempt: impl AsyncFnMut() -> Result<T, Objection>,
) -> Result<T, Objection> {
    let (began, mut pause) = (elapsed(), Duration::from_millis(20));
    loop {
        match attempt().await {
            Err(_) if elapsed() < began + HEALED_WITHIN => sleep(pause).await,
            result => return result,
        }
        pause = (2 * pause).min(5 * LOOK_EVERY);
    }
}

fn unavailable<T>(text: String) -> Result<T, Objection> {
    Err((Anomaly::Unavailable, text))
}

/// Counts the `-stray` directories on `node` that hold old logs of `partition`, set aside instead of deleted.
fn stray_count(cluster: &Cluster, node: NodeId, partition: &Partition) -> usize {
    let dirs = cluster.dirs_in(&cluster.host(node, |host| host.logs.clone()));
    let entries = dirs.iter().flat_map(|dir| fs::read_dir(dir).expect("a directory"));
    let names = entries.map(|it| it.expect("an entry").file_name().to_string_lossy().into_owned());
    names.filter(|it| it.starts_with(&format!("{partition}.")) && it.ends_with("-stray")).count()
}

impl Link {
    /// Ends the source cluster's faults and open transactions, and sends the pending link commands until every mirror
    /// has caught up, stopped or failed.
    pub(in super::super) async fn wind_down(&mut self, driver: &mut Driver<'_>) {
        self.queue.clear();
        self.source.state().trouble = None;
        for partition in self.partitions.clone() {
            // An active mirror that reaches the source's end has then passed the end of every lost tail.
            let lost_end =
                self.source.change(&partition, |log| log.lost.iter().map(|it| it.end()).max());
            while Some(self.source.change(&partition, |log| log.end())) <= lost_end {
                self.write_at_source(&partition, false);
            }
            self.source.change(&partition, |log| {
                for id in log.lineage.open_transactions().into_keys() {
                    log.end_transaction(id, pick(&[true, false]));
                }
            });
        }
        if std::mem::take(&mut self.clients.is_unended) {
            let fence = async || {
                let ended = driver.end_transaction(TRANSACTION, Ending::Fence).await;
                ended.or_else(|failed| unavailable(format!("a transaction cannot end: {failed:?}")))
            };
            if let Err((anomaly, text)) = eventually(fence).await {
                driver.report(anomaly, None, text);
            }
        }
        for partition in self.partitions.clone() {
            let rested = self.rest(driver, &partition).await;
            report(driver, &partition, rested.map(drop));
        }
    }

    /// Checks what the current leader of each mirror partition serves.
    pub(in super::super) async fn judge_leaders(&mut self, driver: &mut Driver<'_>) {
        for partition in self.partitions.clone() {
            if !driver.has_failed() {
                let verdict = self.judge_leader(driver, &partition).await;
                report(driver, &partition, verdict);
            }
        }
    }

    /// Copies most of the failed mirrors again from the source. The others stay failed, so that the next round's
    /// faults, and perhaps a cut-over, meet a failed mirror.
    pub(in super::super) async fn repair(&mut self, driver: &mut Driver<'_>) {
        for partition in self.partitions.clone() {
            let mirror = find_mirror(driver.cluster, &partition);
            if mirror.is_some_and(|(_, it)| it.state == "FAILED")
                && !driver.has_failed()
                && pick(&[true, true, true, false])
            {
                let verdict = self.resync(driver, &partition).await;
                report(driver, &partition, verdict);
            }
        }
    }

    async fn resync(
        &mut self,
        driver: &mut Driver<'_>,
        partition: &Partition,
    ) -> Result<(), Objection> {
        let (cluster, old) = (driver.cluster, self.rest(driver, partition).await?);
        let state = cluster.image().and_then(|image| Some(image.partition(old.id)?.isr.clone()));
        let holders = state.filter(|_| !old.served.uncommitted.is_empty()).unwrap_or_default();
        let strays = Vec::from_iter(holders.iter().map(|it| stray_count(cluster, *it, partition)));
        let began = elapsed();
        eventually(async || {
            let sent = command(driver, Command::Resync(vec![partition.topic.clone()])).await;
            sent.or_else(|failed| unavailable(format!("a resync fails: {failed:?}")))
        })
        .await?;
        // A paused link replaces nothing, and `try_rest` resumes it.
        eventually(async || match self.try_rest(driver, partition).await? {
            new if new.id != old.id => Ok(()),
            _ => unavailable("a resync does not replace it".to_owned()),
        })
        .await?;
        for (node, before) in holders.into_iter().zip(strays) {
            let lost = (Anomaly::Lost, format!("a resync does not set the log of {node} aside"));
            let is_kept = || stray_count(cluster, node, partition) > before;
            eventually(async || is_kept().then_some(()).ok_or(lost.clone())).await?;
            mark("link: a resync sets a log aside");
        }
        self.resynced.insert(partition.clone(), began);
        self.judge_leader(driver, partition).await
    }

    async fn rest(
        &mut self,
        driver: &mut Driver<'_>,
        partition: &Partition,
    ) -> Result<Rested, Objection> {
        eventually(async || self.try_rest(driver, partition).await).await
    }

    /// Returns the mirror partition's state if it is stable: it has failed, has stopped, or has the source's start and
    /// end offsets. Otherwise sends any pending link command, and returns an error.
    async fn try_rest(
        &mut self,
        driver: &mut Driver<'_>,
        partition: &Partition,
    ) -> Result<Rested, Objection> {
        let cluster = driver.cluster;
        let Some((id, facts)) = find_mirror(cluster, partition) else {
            let _ = command(driver, Command::Resume(Vec::new())).await;
            return unavailable("it is no mirror".to_owned());
        };
        if self.rejoining.contains(&partition.topic) {
            self.note_rejoined(driver);
            self.rejoin(driver, &partition.topic).await;
            let _ = command(driver, Command::Resume(Vec::new())).await;
            return unavailable(format!("it does not rejoin: {facts:?}"));
        }
        let is_stopping = self.stopping.contains(&partition.topic);
        if is_stopping && !facts.state.ends_with("STOPPED") {
            self.fail_over(driver, &partition.topic).await;
        } else if facts.state == "PAUSED" || facts.is_pending {
            let _ = command(driver, Command::Resume(Vec::new())).await;
        }
        let resting: &[_] = if is_stopping { &["STOPPED"] } else { &["ACTIVE", "FAILED"] };
        let leader = cluster.image().and_then(|image| image.partition(id)?.leader.known());
        let Some(leader) = leader.filter(|_| resting.contains(&facts.state) && !facts.is_pending)
        else {
            return unavailable(format!("it stays {facts:?}, with the leader {leader:?}"));
        };
        let read = move |broker: Arc<Broker>| async move { served(&broker, id).await };
        let served = cluster.at(leader, read).await;
        let served = served.or_else(|code| unavailable(format!("{leader} answers {code:?}")))?;
        let Served { log_start, last_stable_offset, high_watermark, .. } = served;
        let source = self.source.change(partition, |log| (log.start, log.end()));
        if facts.state == "ACTIVE" && (log_start, high_watermark) != source {
            let here = (log_start, high_watermark);
            return unavailable(format!("{leader} has {here:?}, and the source {source:?}"));
        }
        if facts.state != "FAILED" && last_stable_offset < high_watermark {
            let text = format!(
                "it is {}, and {leader} is stable only up to {last_stable_offset}",
                facts.state
            );
            return Err((Anomaly::StuckStableOffset, text));
        }
        Ok(Rested { id, facts, leader, served })
    }

    async fn judge_leader(
        &mut self,
        driver: &mut Driver<'_>,
        partition: &Partition,
    ) -> Result<(), Objection> {
        self.has_late_cut_over = false;
        if self.stopping.contains(&partition.topic) {
            self.rest(driver, partition).await?;
            let blocked = (Anomaly::Blocked, "no client can write after the cut-over".to_owned());
            let mut write = async || self.write_locally(driver, partition).await;
            eventually(async || write().await.then_some(()).ok_or(blocked.clone())).await?;
        }
        let rested = self.rest(driver, partition).await?;
        let Rested { facts, leader, served, .. } = &rested;
        let (start, end) = (served.log_start, served.high_watermark);
        tell(driver, Some(partition), &format!("{leader} serves {start}..{end} of {facts:?}"));
        self.judge_records(partition, &rested)
            .map_err(|(anomaly, text)| (anomaly, format!("{} on {leader}: {text}", facts.state)))?;
        self.judge_failure(partition, &rested)?;
        for group in GROUPS {
            self.judge_offset(driver.cluster, partition, &rested, group).await?;
        }
        Ok(())
    }

    fn judge_records(&mut self, partition: &Partition, rested: &Rested) -> Result<(), Objection> {
        let Rested { id, facts, served, .. } = rested;
        let reached = self.reached.entry(*id).or_default();
        if served.high_watermark < *reached {
            let text = format!("it ends at {}, and had reached {reached}", served.high_watermark);
            return Err((Anomaly::Lost, text));
        }
        *reached = served.high_watermark;
        let kind = (rested.is_active(), self.is_compacted(partition));
        let state = self.source.state();
        let log = &state.logs[partition];
        log.judge_copy(served, rested.end(), kind)?;
        self.clients.judge(*id, served, facts.cut_over.map_or(Offset::MAX, |(_, own)| own))?;

        let has_lost = || log.judge_copy(served, rested.end(), (true, kind.1)).is_err();
        let (is_exact, is_failed) = (rested.is_active(), facts.state == "FAILED");
        let paths = [
            (is_exact, "link: a mirror is an exact copy"),
            (
                is_exact && !log.lost.is_empty(),
                "link: a mirror is an exact copy after an unclean election",
            ),
            (is_exact && log.is_thinned, "link: a mirror is an exact copy of a compacted log"),
            (is_exact && self.resynced.contains_key(partition), "link: a resync repairs a mirror"),
            (
                is_failed && has_lost(),
                "link: a failed mirror keeps records that the source has lost",
            ),
            (facts.skipped > 0, "link: a trim overtakes a mirror"),
            (
                facts.cut_over.is_some_and(|(end, own)| end < own),
                "link: a cut-over aborts a transaction",
            ),
        ];
        paths.into_iter().filter(|(is_taken, _)| *is_taken).for_each(|(_, path)| mark(path));
        Ok(())
    }

    /// Checks that a mirror's failure is explained by what happened at the source. A mirror that was just resynced may
    /// fail only on missed tombstones, and only if the copy took most of `delete.retention.ms` or longer.
    fn judge_failure(&mut self, partition: &Partition, rested: &Rested) -> Result<(), Objection> {
        let copied_for = self.resynced.remove(partition).map(|began| elapsed() - began);
        let Some(failure) = &rested.facts.failure else { return Ok(()) };
        let state = self.source.state();
        let (log, topic) = (&state.logs[partition], &state.topics[&partition.topic]);
        let allowed = Duration::from_millis(topic.delete_retention_ms.unsigned_abs() * 3 / 4);
        let is_fresh =
            copied_for.is_some_and(|it| it <= allowed || !failure.contains("tombstones"));
        let is_justified = if failure.contains("may have removed tombstones") {
            mark("link: a mirror fails after missed deletions");
            log.start > 0 || (log.is_thinned && topic.delete_retention_ms < DAY_MS)
        } else {
            failure.contains("has lost records") && !log.lost.is_empty()
        };
        match is_justified && !is_fresh {
            true => Ok(()),
            false => Err((Anomaly::Blocked, format!("it has failed without a cause: {failure}"))),
        }
    }

    async fn judge_offset(
        &self,
        cluster: &Cluster,
        partition: &Partition,
        rested: &Rested,
        group: &str,
    ) -> Result<(), Objection> {
        let commits =
            self.source.state().commits.get(group).and_then(|it| it.get(partition).cloned());
        let (commits, end) = (commits.unwrap_or_default(), rested.end());
        let local = self.clients.commits.get(&rested.id).copied().filter(|_| group == GROUPS[1]);
        if commits.is_empty() && local.is_none() {
            return Ok(());
        }
        let wrong = |found, due: String| {
            let text = format!("group {group} has the offset {found:?}, and should have {due}");
            (Anomaly::WrongCommittedOffset, text)
        };
        let due = commits.last().map(|it| end.min(*it));
        let found = eventually(async || {
            let found = cluster.fetch_offset(group, partition).await;
            let found = found.or_else(|it| unavailable(format!("no offset of {group}: {it:?}")))?;
            let is_final = !rested.is_active() || found == due || found > Some(end);
            if is_final { Ok(found) } else { Err(wrong(found, format!("{due:?}"))) }
        });
        match (found.await?, local) {
            (Some(LOCAL_COMMIT), Some(_)) if commits.is_empty() => {}
            (Some(LOCAL_COMMIT), Some(_)) => mark("link: a local commit outlasts a synced one"),
            (found, Some(true)) => {
                return Err(wrong(found, "the local commit".to_owned()));
            }
            (found, _) if found > commits.iter().max().map(|it| end.min(*it)) => {
                return Err(wrong(found, format!("one of {commits:?}, up to {end}")));
            }
            (Some(found), _) if commits.last() == Some(&found) => {
                mark("link: a synced offset equals the source's");
            }
            (Some(found), _) if found == end => mark("link: a synced offset is capped"),
            _ => {}
        }
        Ok(())
    }
}

fn report(driver: &mut Driver<'_>, partition: &Partition, verdict: Result<(), Objection>) {
    if let Err((anomaly, text)) = verdict {
        driver.report(anomaly, Some(partition), text);
    }
}
