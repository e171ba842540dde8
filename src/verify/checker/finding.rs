//! Findings: problems that a test run observed itself, recorded in its history alongside the
//! operations of its clients.
//!
//! ```text
//! {"event":"finding","kind":"inconclusive","text":"kill node 3 was not observed: ..."}
//! ```

use serde::{Deserialize, Serialize};

use super::report::{Report, Verdict};

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum FindingKind {
    /// A partition took no writes, or only slow ones, although enough healthy nodes were left.
    NoProgress,
    /// The cluster's status did not name the faulty node, blamed a healthy one, or advised keeping the faulty one
    /// running.
    WrongStatus,
    /// A fault did not happen or could not be undone, or the run ended early. Not a violation.
    Inconclusive,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Finding {
    pub kind: FindingKind,
    pub text: String,
}

/// The result of a test run: the history checker's report, the problems that the run observed itself (findings), and a
/// verdict that takes both into account.
#[derive(Debug, Serialize)]
pub struct Judgement {
    #[serde(flatten)]
    pub report: Report,
    pub findings: Vec<Finding>,
}

impl Judgement {
    pub(super) fn new(mut report: Report, findings: Vec<Finding>) -> Self {
        if findings.iter().any(|it| it.kind != FindingKind::Inconclusive) {
            report.verdict = Verdict::Violated;
        } else if !findings.is_empty() && report.verdict == Verdict::Clean {
            report.verdict = Verdict::Unknown;
        }
        Self { report, findings }
    }
}
