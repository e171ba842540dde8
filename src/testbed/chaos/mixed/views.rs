//! Checks in a chaos run that searches, record counts, group consumers and the decoded internal topics agree with the
//! reference model. Runs after the replicas have passed their own checks.

use std::collections::BTreeSet;

use tokio::time::sleep;

use super::trial::{Done, Trial};
use super::verify::REREAD_PAUSE;
use crate::model::{Anomaly, Finding, Partition};
use crate::types::time;

#[derive(Debug, Clone, Copy)]
enum View<'a> {
    Search(&'a Partition),
    Contents(&'a Partition),
    /// A consumer group that reads the named topic.
    Group(&'a str),
    StoredOffsets,
    StoredTransactions,
}

impl View<'_> {
    fn name(self) -> &'static str {
        match self {
            Self::Search(_) => "a search",
            Self::Contents(_) => "the topic's contents",
            Self::Group(_) => "a consumer group",
            Self::StoredOffsets => "the decoded __consumer_offsets",
            Self::StoredTransactions => "the decoded __transaction_state",
        }
    }
}

impl Trial {
    /// Checks each way of reading the partitions (search, record counts, group consumer, internal topics) against the
    /// model, and stops at the first that fails.
    pub(super) async fn judge_views(&mut self, partitions: &[Partition]) {
        let mut views: Vec<_> =
            partitions.iter().flat_map(|it| [View::Search(it), View::Contents(it)]).collect();
        if self.has_coordinators() {
            let topics: BTreeSet<_> = partitions.iter().map(|it| it.topic.as_str()).collect();
            views.extend(topics.into_iter().map(View::Group));
            views.extend([View::StoredOffsets, View::StoredTransactions]);
        }
        for view in views {
            if self.findings.is_empty() {
                self.judge_view(view).await;
            }
        }
    }

    /// Checks one way of reading the data against the model. A mismatch counts only if a second attempt also has one:
    /// the log cleaner may remove a tombstone between two pages, and the leader may change between two requests.
    async fn judge_view(&mut self, view: View<'_>) {
        let (deadline, mut is_first) = (time::now() + self.options.heal_timeout, true);
        // The last attempt may only run out of time, which would hide why the others failed.
        let mut earlier = String::new();
        loop {
            self.deadline = deadline;
            let mut findings = match self.inspect(view).await {
                Ok(findings) => findings,
                Err(miss) if self.may_retry().await => {
                    earlier = format!("; the attempt before: {}", miss.text);
                    continue;
                }
                Err(miss) => {
                    let partition = match view {
                        View::Search(partition) | View::Contents(partition) => Some(partition),
                        _ => None,
                    };
                    vec![Finding::new(Anomaly::Blocked, partition, miss.text + &earlier)]
                }
            };
            if findings.is_empty() || !std::mem::take(&mut is_first) {
                let place = format!("in {}: ", view.name());
                findings.iter_mut().for_each(|it| it.text.insert_str(0, &place));
                return self.findings.extend(findings);
            }
            earlier = format!("; the attempt before: {}", findings[0].text);
            sleep(REREAD_PAUSE).await;
        }
    }

    async fn inspect(&mut self, view: View<'_>) -> Done<Vec<Finding>> {
        match view {
            View::Search(partition) => Box::pin(self.inspect_search(partition)).await,
            View::Contents(partition) => Box::pin(self.inspect_contents(partition)).await,
            View::Group(topic) => Box::pin(self.inspect_group(topic)).await,
            View::StoredOffsets => Box::pin(self.inspect_stored_offsets()).await,
            View::StoredTransactions => Box::pin(self.inspect_stored_transactions()).await,
        }
    }
}
