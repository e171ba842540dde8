//! The last phase of a chaos test with a cluster link (`--link`), after the clients have moved to the destination
//! cluster: either a rollback to the source, interrupted by a kill, or a reversal of the link's direction.

use tokio::time::sleep;

use super::admin::items;
use super::cut_over::GROUP;
use super::link::{Link, outcome, partition_of};
use super::trial::{Done, Miss, RETRY, Trial};
use crate::model::{Anomaly, Model, Op, Partition, Record, Served, Step};
use crate::types::{Offset, time};

impl Trial {
    /// Reads the whole partition from its leader, with retries, without checking it against the test's reference model.
    async fn read_leader(&mut self, partition: &Partition) -> Done<Served> {
        let deadline = time::now() + self.options.heal_timeout;
        loop {
            self.refresh().await;
            self.allow(self.options.heal_timeout / 4);
            let read = match self.leader(partition) {
                Some(leader) => self.read_replica(partition, leader).await,
                None => Err(Miss::unknown("it has no leader")),
            };
            if read.is_ok() || time::now() > deadline {
                return read;
            }
            sleep(5 * RETRY).await;
        }
    }
}

fn committed_from(served: &Served, offset: Offset) -> Vec<Option<Record>> {
    served.committed.iter().filter(|it| it.offset >= offset).map(|it| it.record).collect()
}

impl Link {
    pub(super) async fn roll_back(&mut self, source: &mut Trial) {
        for partition in source.model.partitions() {
            let Ok(served) = self.target.read_leader(&partition).await else { continue };
            let (group, offset) = (GROUP.to_owned(), served.high_watermark);
            let commit = Op::CommitOffset { group, partition, offset, within: None };
            self.target.insist(&Step::Do(commit), None).await;
        }
        let Some(report) = Box::pin(self.stop_mirrors(source, "rollback")).await else { return };
        source.model.take_over_schemas(&self.target.model);
        Box::pin(source.register_schema()).await;
        Box::pin(source.judge_schemas(false)).await;
        let rows: Vec<_> = items(&report["partitions"]).collect();
        for partition in source.model.partitions() {
            let row = rows.iter().find(|it| partition_of(it) == partition);
            let judged = match row.and_then(|it| it["cut_over_offset"].as_i64()) {
                Some(cut_over) => Box::pin(self.judge_return(source, &partition, cut_over)).await,
                None => Err(Miss::unknown("it is not listed")),
            };
            if let Err(miss) = judged {
                let text = format!("after the rollback, {}", miss.text);
                self.report(Anomaly::Lost, Some(&partition), text);
            }
            self.expect_refusal(source, &partition).await;
        }
    }

    /// After a migration was rolled back, checks that the source cluster has each record committed on the destination
    /// since offset `cut_over`, exactly once and in order, and that the consumer group's offset is the end offset.
    async fn judge_return(&mut self, source: &mut Trial, of: &Partition, cut_over: Offset) -> Done {
        let (here, there) = (self.target.read_leader(of).await?, source.read_leader(of).await?);
        let (due, found) = (committed_from(&here, cut_over), committed_from(&there, cut_over));
        // The source's retention goes on.
        let is_whole = there.log_start > cut_over || found.len() == due.len();
        let end = there.high_watermark;
        if !due.ends_with(&found) || !is_whole || usize::try_from(end - cut_over) != Ok(due.len()) {
            let text =
                format!("the source has {found:?} from {cut_over} to {end}, and not {due:?}");
            return Err(Miss::unknown(text));
        }
        source.allow(source.options.heal_timeout);
        match source.fetch_offset(GROUP, of).await? {
            Some(offset) if offset == end => Ok(()),
            offset => Err(Miss::unknown(format!("group {GROUP} has {offset:?}, and not {end}"))),
        }
    }

    /// Reverses the direction of the cluster link, so that the original source becomes the mirror. Then checks its
    /// records against the reference model of the other cluster.
    pub(super) async fn reverse(&mut self, source: &mut Trial, sets_aside: bool) {
        let line =
            ["link", "reverse", "chaos", if self.one_in(4) { "--set-aside" } else { "--truncate" }];
        let (line, deadline) =
            (&line[..3 + usize::from(sets_aside)], time::now() + source.options.heal_timeout);
        loop {
            let done = self.target.command(line).await;
            source.remark(&format!("LINK {} -> {}", line.join(" "), outcome(&done)));
            match done {
                Ok(()) => break,
                Err(miss) if time::now() > deadline => {
                    return self.report(Anomaly::Blocked, None, miss.text);
                }
                Err(_) => sleep(10 * RETRY).await,
            }
        }
        std::mem::swap(&mut self.target, source);
        let own = std::mem::replace(&mut self.target.model, Model::new(&source.setup));
        self.write_and_commit(source).await;
        if self.catch_up(source).await {
            let partitions = source.model.partitions();
            for partition in &partitions {
                self.expect_refusal(source, partition).await;
            }
            Box::pin(self.judge_copies(source)).await;
            let of_group = partitions.into_iter().map(|it| (GROUP.to_owned(), it));
            self.await_offsets(source, of_group.collect()).await;
            self.run_verify(source).await;
        }
        self.collect(source).await;
        self.target.model = own;
        std::mem::swap(&mut self.target, source);
        for finding in &mut self.target.findings {
            finding.text.insert_str(0, "after the reversal, ");
        }
        source.findings.append(&mut self.target.findings);
    }
}
