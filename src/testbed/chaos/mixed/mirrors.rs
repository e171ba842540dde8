//! After a round: waits for the mirrors to catch up, and checks their records and group offsets against the source's
//! model.

use std::ops::Range;

use serde_json::{Value, json};
use tokio::time::sleep;

use super::admin::items;
use super::link::{Link, PATH, RATE, partition_of};
use super::member;
use super::trial::{Done, Miss, RETRY, Trial};
use super::wire::Whom;
use crate::model::{Anomaly, Model, Partition, Seen, Served};
use crate::protocol::ErrorCode;
use crate::protocol::kafka::{TIMESTAMP_EARLIEST, TIMESTAMP_LATEST};
use crate::types::{Offset, time};

impl Trial {
    /// Returns the partition's offsets from the log start offset to the high watermark.
    pub(super) async fn offset_range(&mut self, partition: &Partition) -> Done<Range<Offset>> {
        let leader = Whom::Leader(partition);
        let start = self.list_offset(leader, partition, TIMESTAMP_EARLIEST).await?;
        Ok(start..self.list_offset(leader, partition, TIMESTAMP_LATEST).await?)
    }

    /// Returns each pair of group and partition that may have a committed offset.
    pub(super) fn group_partitions(&self) -> Vec<(String, Partition)> {
        let of_member =
            self.model.partitions().into_iter().map(|it| (member::GROUP.to_owned(), it));
        self.model.offsets().into_iter().chain(of_member).collect()
    }
}

impl Link {
    /// Checks the mirror topics against their source after a round of the workload. The source cluster's faults must be
    /// healed, and it must already match its reference model.
    pub(super) async fn judge(&mut self, source: &mut Trial) {
        self.heal(source).await;
        if !self.catch_up(source).await {
            return;
        }
        self.deleted.clear();
        self.misses.clear();
        for partition in source.model.partitions() {
            self.expect_refusal(source, &partition).await;
        }
        Box::pin(self.judge_copies(source)).await;
        if self.collect(source).await {
            self.await_offsets(source, source.group_partitions()).await;
            self.run_verify(source).await;
            self.collect(source).await;
        }
    }

    /// Resumes, unthrottles and resyncs the link until every mirror has caught up. Returns true if there are no
    /// findings.
    pub(super) async fn catch_up(&mut self, source: &mut Trial) -> bool {
        let deadline = time::now() + source.options.heal_timeout;
        while self.collect(source).await {
            let Err(miss) = Box::pin(self.inspect_progress(source)).await else {
                source.remark("LINK the mirrors have caught up");
                return true;
            };
            if time::now() > deadline {
                self.report(Anomaly::Unended, None, format!("copying does not end: {}", miss.text));
            }
            sleep(3 * RETRY).await;
        }
        false
    }

    async fn inspect_progress(&mut self, source: &mut Trial) -> Done {
        let view = self.describe().await?;
        if view["configs"][RATE] != "none" {
            self.command(source, "PATCH", PATH, json!({ "configs": { RATE: "none" } })).await?;
        }
        self.resync_failed(source, &view).await;
        let is_paused = |it: &Value| it["state"] == "PAUSED";
        let is_stuck = is_paused(&view) || items(&view["mirrors"]).any(is_paused);
        // A paused link refuses to resync, and may have only failed mirrors.
        if (is_stuck || view["state"] == "FAILED") && self.target.findings.is_empty() {
            self.order(source, "resume", Value::Null).await?;
        }
        // The mirror of a deleted topic can end where the new topic does.
        let is_current =
            |it: &&Value| it["state"] == "ACTIVE" && it["problem"].is_null() && it["lag_ms"] == 0;
        if let Some(mirror) = items(&view["mirrors"]).find(|it| !is_current(it)) {
            return Err(Miss::unknown(mirror.to_string()));
        }
        source.refresh().await;
        self.target.refresh().await;
        for partition in source.model.partitions() {
            source.allow(RETRY);
            self.target.allow(RETRY);
            let named = |miss: Miss| {
                Miss::unknown(format!("{partition}: {}; problems: {}", miss.text, view["problems"]))
            };
            let there = source.offset_range(&partition).await.map_err(named)?;
            let here = self.target.offset_range(&partition).await.map_err(named)?;
            if here.end != there.end || here.start < there.start {
                return Err(named(Miss::unknown(format!("it has {here:?}, its source {there:?}"))));
            }
        }
        self.inspect_layout()
    }

    pub(super) fn inspect_layout(&self) -> Done {
        let facts = &self.target.metadata.facts;
        let unsettled = || Miss::unknown(format!("the replicas are not in sync: {facts:?}"));
        facts.is_settled().then_some(()).ok_or_else(unsettled)
    }

    pub(super) async fn expect_refusal(&mut self, source: &mut Trial, partition: &Partition) {
        let deadline = time::now() + source.options.heal_timeout;
        while let Err(miss) = self.try_to_change(source, partition).await
            && miss.code != Some(ErrorCode::PolicyViolation)
        {
            if time::now() > deadline {
                let text = format!("a write is not refused as one to a mirror: {}", miss.text);
                return self.report(Anomaly::Blocked, Some(partition), text);
            }
            sleep(RETRY).await;
            self.target.refresh().await;
        }
    }

    /// Checks that every replica of a mirror matches the source's model and serves the same records as the source.
    pub(super) async fn judge_copies(&mut self, source: &mut Trial) {
        for (partition, copy) in self.judge_by(source.model.clone()).await {
            source.refresh().await;
            let Some(leader) = source.leader(&partition) else { continue };
            let Some(original) = source.judge_replica(&partition, leader).await else { continue };
            let is_exact = !source.model.may_be_compacted(&partition.topic);
            if let Some(text) = difference(&copy, &original, is_exact) {
                self.report(Anomaly::Phantom, Some(&partition), text);
            }
        }
    }

    /// Makes each replica in the mirror cluster the leader in turn and checks it against `model`. Returns what one
    /// replica of each partition serves, or nothing if a replica fails the check.
    pub(super) async fn judge_by(&mut self, model: Model) -> Vec<(Partition, Served)> {
        let own = std::mem::replace(&mut self.target.model, model);
        let deadline = time::now() + self.target.options.heal_timeout;
        // Only settled partitions take turns.
        self.target.refresh().await;
        while let Err(miss) = self.inspect_layout() {
            if time::now() > deadline {
                self.report(Anomaly::Unavailable, None, miss.text);
                break;
            }
            sleep(3 * RETRY).await;
            self.target.refresh().await;
        }
        let served = Box::pin(self.target.judge_in_turns(false)).await.unwrap_or_default();
        for partition in self.target.model.partitions() {
            if self.target.findings.is_empty() && !served.contains_key(&partition) {
                self.report(Anomaly::Lost, Some(&partition), "it does not exist".to_owned());
            }
        }
        self.target.model = own;
        served.into_iter().filter_map(|(it, mut replicas)| Some((it, replicas.pop()?.1))).collect()
    }

    pub(super) async fn await_offsets(&mut self, source: &mut Trial, of: Vec<(String, Partition)>) {
        let deadline = time::now() + source.options.heal_timeout;
        for (group, partition) in of {
            while let Err(miss) = self.inspect_offset(source, &group, &partition).await {
                if time::now() > deadline {
                    return self.report(Anomaly::WrongCommittedOffset, Some(&partition), miss.text);
                }
                sleep(3 * RETRY).await;
            }
        }
    }

    /// Checks that the group's offset in the mirror cluster equals its offset in the source, capped at the
    /// partition's end offset.
    pub(super) async fn inspect_offset(
        &mut self,
        source: &mut Trial,
        group: &str,
        partition: &Partition,
    ) -> Done {
        source.allow(source.options.heal_timeout);
        self.target.allow(source.options.heal_timeout);
        let end = source.offset_range(partition).await?.end;
        let due = source.fetch_offset(group, partition).await?.map(|it| it.min(end));
        let found = self.target.fetch_offset(group, partition).await?;
        self.synced.insert((group.to_owned(), partition.clone()), found);
        let text = format!("group {group} has the offset {found:?}, and should have {due:?}");
        if found == due { Ok(()) } else { Err(Miss::unknown(text)) }
    }

    /// Checks that `link verify` reports no difference for mirrors that match the model.
    pub(super) async fn run_verify(&mut self, source: &mut Trial) {
        let (deadline, path) =
            (time::now() + source.options.heal_timeout, format!("{PATH}/verify"));
        let verified = loop {
            match self.command(source, "GET", &path, Value::Null).await {
                Ok(verified) => break verified,
                Err(_) if time::now() < deadline => sleep(5 * RETRY).await,
                Err(miss) => {
                    let text = format!("link verify fails: {}", miss.text);
                    return self.report(Anomaly::Blocked, None, text);
                }
            }
        };
        for problem in items(&verified["problems"]) {
            self.report(Anomaly::WrongHealth, None, format!("link verify reports {problem}"));
        }
        for row in items(&verified["partitions"]) {
            let (partition, Some(text)) = (partition_of(row), row["difference"].as_str()) else {
                continue;
            };
            // Without `compact` it compares batches, which the two cleaners may have left different.
            if !(text.starts_with("the batch") && source.model.has_mixed_policies(&partition.topic))
            {
                let text = format!("link verify reports that {text}");
                self.report(Anomaly::WrongHealth, Some(&partition), text);
            }
        }
    }
}

/// Describes the first difference between a mirror and its source, if any. Records are compared only if `is_exact`,
/// because two log cleaners remove different records of a compacted topic.
fn difference(copy: &Served, original: &Served, is_exact: bool) -> Option<String> {
    let (here, there) = (copy.high_watermark, original.high_watermark);
    if here != there {
        return Some(format!("it ends at {here}, and its source at {there}"));
    }
    let start = copy.log_start.max(original.log_start);
    let kept =
        |records: &[Seen]| Vec::from_iter(records.iter().copied().filter(|it| it.offset >= start));
    let levels = [
        ("read_uncommitted", kept(&copy.uncommitted), kept(&original.uncommitted)),
        ("read_committed", kept(&copy.committed), kept(&original.committed)),
    ];
    let (level, here, there) = levels.iter().find(|(_, here, there)| is_exact && here != there)?;
    let at = here.iter().zip(there).take_while(|(here, there)| here == there).count();
    Some(format!("{level} gets {:?}, and {:?} from its source", here.get(at), there.get(at)))
}
