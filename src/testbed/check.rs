//! `kontiki check`: what a history says about the log that its clients used.

use std::fs::{self, File};
use std::io::{self, BufRead, BufReader};
use std::path::PathBuf;

use clap::Args;

use super::chaos::{FIRST_REGISTER_KEY, FIRST_SHARE_KEY};
use crate::cli::error::Failure;
use crate::cli::output::{Output, escape, table};
use super::report_html::{self, milliseconds};
use crate::checker::{self, Judgement, Report, Verdict};

/// Check a recorded history for lost, duplicated, reordered, phantom and diverging records
#[derive(Debug, Args)]
#[command(
    after_help = "Examples:\n  kontiki check history.jsonl\n  kontiki check history.jsonl --html report.html --output json\n\nExit codes: 0 clean, 10 anomalies found or the final read is incomplete."
)]
pub struct CheckArgs {
    /// History file written by `kontiki chaos`; - reads standard input
    #[arg(value_name = "HISTORY")]
    history: PathBuf,
    /// Also write an HTML report with a timeline
    #[arg(long, value_name = "FILE")]
    html: Option<PathBuf>,
    /// Output format
    #[arg(long, value_enum, default_value_t = Output::Table)]
    output: Output,
}

pub fn run(args: &CheckArgs) -> Result<(), Failure> {
    let name = args.history.display();
    let lines: Box<dyn BufRead> = if args.history.as_os_str() == "-" {
        Box::new(io::stdin().lock())
    } else {
        let file = File::open(&args.history);
        let file =
            file.map_err(|error| Failure::refused(format!("cannot open {name}: {error}")))?;
        Box::new(BufReader::new(file))
    };
    let report =
        checker::judge(lines).map_err(|error| Failure::refused(format!("{name}: {error}")))?;
    if let Some(path) = &args.html {
        fs::write(path, report_html::page(&report)).map_err(|error| {
            Failure::refused(format!("cannot write {}: {error}", path.display()))
        })?;
    }
    show(&report, args.output)
}

/// Prints the report. Anything but clean is bad news.
pub(super) fn show(judgement: &Judgement, output: Output) -> Result<(), Failure> {
    let json = serde_json::to_value(judgement).expect("a report has only string keys");
    output.print(&json, || to_text(judgement))?;
    match judgement.report.verdict {
        Verdict::Clean => Ok(()),
        Verdict::Violated | Verdict::Unknown => Err(Failure::unhealthy()),
    }
}

/// The verdict in a sentence.
pub(super) fn sentence(Judgement { report, findings }: &Judgement) -> String {
    if let (Verdict::Unknown, Some(cause)) = (report.verdict, findings.first()) {
        return format!("unknown: the run is inconclusive: {}", cause.text);
    }
    let sentence = match report.verdict {
        Verdict::Clean => "clean: everything that was acknowledged was read back, once, in order",
        Verdict::Violated => "VIOLATED: the history contains anomalies",
        Verdict::Unknown if !report.counts.has_evidence() => {
            "unknown: no record was acknowledged, so nothing is proved"
        }
        Verdict::Unknown => "unknown: not everything could be read back",
    };
    sentence.to_owned()
}

/// What was counted and measured, and its names.
pub(super) fn figures(report: &Report) -> [[String; 2]; 14] {
    let (counts, availability) = (&report.counts, &report.availability);
    [
        ["sent".to_owned(), counts.sent.to_string()],
        ["acknowledged".to_owned(), counts.acknowledged.to_string()],
        ["failed".to_owned(), counts.failed.to_string()],
        ["unknown".to_owned(), counts.unknown.to_string()],
        ["read".to_owned(), counts.polled.to_string()],
        ["topic changes".to_owned(), counts.admin.to_string()],
        ["copied in transactions".to_owned(), counts.copied.to_string()],
        ["account totals checked".to_owned(), counts.balances.to_string()],
        ["faults".to_owned(), availability.faults.len().to_string()],
        ["leaders".to_owned(), availability.leaders.len().to_string()],
        ["controllers".to_owned(), availability.controllers.len().to_string()],
        ["longest gap".to_owned(), milliseconds(availability.longest_gap_us)],
        [
            "gaps over 1 s".to_owned(),
            format!(
                "{}: median {}, p90 {}, p99 {}",
                availability.windows.len(),
                milliseconds(availability.window_median_us),
                milliseconds(availability.window_p90_us),
                milliseconds(availability.window_p99_us)
            ),
        ],
        [
            "latency".to_owned(),
            format!(
                "median {}, p99 {}, max {}",
                milliseconds(availability.median_us),
                milliseconds(availability.p99_us),
                milliseconds(availability.max_us)
            ),
        ],
    ]
}

/// The partition behind a key of the history.
fn partition_name(key: u32) -> String {
    match key {
        FIRST_SHARE_KEY.. => format!("{} of the share workload", key - FIRST_SHARE_KEY),
        FIRST_REGISTER_KEY.. => format!("{} of the register workload", key - FIRST_REGISTER_KEY),
        _ => key.to_string(),
    }
}

fn to_text(judgement: &Judgement) -> String {
    let Judgement { report, findings } = judgement;
    let availability = &report.availability;
    let seconds = |us: u64| format!("{}.{:03}", us / 1_000_000, us % 1_000_000 / 1000);
    let mut text = table(["measure", "value"], figures(report));
    if !availability.disturbances.is_empty() {
        let rows = availability.disturbances.iter().map(|it| {
            let count = it.count.to_string();
            [it.name.clone(), count, milliseconds(it.median_us), milliseconds(it.max_us)]
        });
        let headings = ["fault", "times", "median write gap", "worst"];
        text += &format!("\n\n{}", table(headings, rows));
    }
    if !report.anomalies.is_empty() {
        let rows = report.anomalies.iter().flat_map(|anomaly| {
            let kind = report_html::kind_name(anomaly.kind);
            let first = [kind, anomaly.count.to_string(), String::new()];
            let examples = anomaly.examples.iter();
            std::iter::once(first)
                .chain(examples.map(|example| [String::new(), String::new(), example.clone()]))
        });
        text += &format!("\n\n{}", table(["anomaly", "count", "examples"], rows));
    }
    if report.verdict == Verdict::Violated && !findings.is_empty() {
        let rows = findings.iter().map(|it| [report_html::kind_name(it.kind), it.text.clone()]);
        text += &format!("\n\n{}", table(["finding", "detail"], rows));
    }
    if !availability.windows.is_empty() {
        let rows = availability.windows.iter().map(|window| {
            let length = window.end_us - window.begin_us;
            let (key, at) = (partition_name(window.key), seconds(window.begin_us));
            [key, at, milliseconds(length), availability.faults_of(window)]
        });
        text += &format!("\n\n{}", table(["partition", "gap starts (s)", "for", "during"], rows));
    }
    format!("{text}\n\n{}", escape(&sentence(judgement)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_shown_as_partitions_of_their_workload() {
        let names = [1, 10_001, 20_002].map(partition_name);
        assert_eq!(names, ["1", "1 of the register workload", "2 of the share workload"]);
    }
}
