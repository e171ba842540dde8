//! The readable history of a run's steps, and the excerpt of it that concerns a finding.

use std::collections::BTreeSet;

use crate::model::finding::Finding;
use crate::model::setup::Setup;
use crate::model::step::{Op, Outcome, Partition, Step, Transaction};

const FINDINGS_SHOWN_MAX: usize = 6;
const LINES_SHOWN_MAX: usize = 80;

#[derive(Debug, Clone, Default)]
pub(super) struct History {
    pub(super) now_ms: u64,
    lines: Vec<Line>,
}

#[derive(Debug, Clone)]
struct Line {
    at_ms: u64,
    /// The test step that this line of the history records, or `None` if the line is only a free-text remark.
    step: Option<Step>,
    /// The partition that this line of the history is about, if the line is a free-text remark and not a test step.
    partition: Option<Partition>,
    remarks: String,
    outcome: Option<Outcome>,
}

impl History {
    pub(super) fn begin(&mut self, step: &Step) {
        let step = Some(step.clone());
        self.lines.push(Line {
            at_ms: self.now_ms,
            step,
            partition: None,
            remarks: String::new(),
            outcome: None,
        });
    }

    pub(super) fn end(&mut self, step: &Step, outcome: Outcome) {
        if let Some(line) = self.lines.iter_mut().rfind(|line| line.step.as_ref() == Some(step)) {
            line.outcome = Some(outcome);
        }
    }

    pub(super) fn note(&mut self, partition: Option<&Partition>, text: &str) {
        match self.lines.last_mut().filter(|line| line.step.is_some() && line.outcome.is_none()) {
            Some(line) => line.remarks += &format!("; {text}"),
            None => {
                let (partition, remarks) = (partition.cloned(), text.to_owned());
                self.lines.push(Line {
                    at_ms: self.now_ms,
                    step: None,
                    partition,
                    remarks,
                    outcome: None,
                });
            }
        }
    }

    /// The steps that began within the last `window_ms`, the latest first.
    pub(super) fn steps(&self, window_ms: u64) -> impl Iterator<Item = (&Step, Option<Outcome>)> {
        let recent = self
            .lines
            .iter()
            .rev()
            .take_while(move |line| self.now_ms.saturating_sub(line.at_ms) <= window_ms);
        recent.filter_map(|line| Some((line.step.as_ref()?, line.outcome)))
    }

    /// Returns true if the second-to-last step equals `step`, which means that the last step is a retry.
    pub(super) fn is_repeated(&self, step: &Step) -> bool {
        self.steps(u64::MAX).nth(1).is_some_and(|(before, _)| before == step)
    }

    pub(super) fn full(&self) -> String {
        self.lines.iter().map(|line| line.text() + "\n").collect()
    }

    pub(super) fn explain(&self, setup: &Setup, findings: &[Finding]) -> String {
        let Setup { seed, subject, shape, .. } = setup;
        let (brokers, controllers) = (shape.brokers, shape.dedicated_controllers);
        let mut text = vec![format!(
            "seed {seed} ({subject}; {brokers} brokers, {controllers} dedicated controllers)"
        )];
        text.extend(findings.iter().take(FINDINGS_SHOWN_MAX).map(|it| format!("  {it}")));
        if findings.len() > FINDINGS_SHOWN_MAX {
            text.push(format!("  and {} more", findings.len() - FINDINGS_SHOWN_MAX));
        }
        let Some(first) = findings.first() else { return text.join("\n") };
        let mut transactions = BTreeSet::new();
        let concerning = self.lines.iter().filter(|line| line.concerns(first, &mut transactions));
        let shown: Vec<String> = concerning.map(Line::text).collect();
        let skipped = shown.len().saturating_sub(LINES_SHOWN_MAX);
        text.push(format!("{} of {} steps:", shown.len() - skipped, self.lines.len()));
        text.extend(shown.into_iter().skip(skipped));
        text.join("\n")
    }
}

impl Line {
    fn text(&self) -> String {
        let step = self.step.as_ref().map(ToString::to_string).unwrap_or_default();
        let outcome = self.outcome.map(|it| format!(" -> {it:?}")).unwrap_or_default();
        format!("{:>4}.{:03} {step}{}{outcome}", self.at_ms / 1000, self.at_ms % 1000, self.remarks)
    }

    /// Returns true if this line is relevant to `finding`. Call it on the lines in order: `transactions` accumulates
    /// the transactions that have touched the finding's partition.
    fn concerns(&self, finding: &Finding, transactions: &mut BTreeSet<Transaction>) -> bool {
        let is_here = |partition: &Partition| finding.partition.as_ref() == Some(partition);
        let is_of = |topic: &String| finding.partition.as_ref().is_none_or(|it| it.topic == *topic);
        let op = match &self.step {
            None => return self.partition.as_ref().is_none_or(is_here),
            Some(Step::Break(_) | Step::Heal(_)) => return true,
            Some(Step::WaitMs(_) | Step::Settle) => return false,
            Some(Step::Do(op)) => op,
        };
        match op {
            Op::Write(write) => {
                let has_key = |key| write.records.iter().any(|record| record.key == key);
                let concerns = is_here(&write.partition) && finding.key.is_none_or(has_key);
                transactions.extend(write.transaction().filter(|_| concerns));
                concerns
            }
            Op::CommitOffset { partition, within, .. } => {
                let concerns = is_here(partition) && finding.key.is_none();
                transactions.extend(within.filter(|_| concerns));
                concerns
            }
            Op::EndTransaction { transaction, .. } => transactions.contains(transaction),
            Op::Trim { partition, .. } | Op::ShareConsume { partition, .. } => is_here(partition),
            Op::Move { partition, .. } | Op::CancelMove(partition) => {
                finding.partition.is_none() || is_here(partition)
            }
            Op::CreateTopic(spec) => is_of(&spec.name),
            Op::UndeleteTopic(it) => is_of(&it.name) || is_of(&it.former_name),
            Op::Consume { topic, .. }
            | Op::AlterTopic { topic, .. }
            | Op::GrowTopic { topic, .. }
            | Op::DeleteTopic { topic }
            | Op::SetFactor { topic, .. } => is_of(topic),
            _ => true,
        }
    }
}
