//! A history's report as one page that needs nothing beside itself: verdict, figures, anomalies and a timeline.

use std::fmt::Write;

use super::chaos::{FIRST_REGISTER_KEY, FIRST_SHARE_KEY};
use super::check::{figures, sentence};
use super::report_timeline;
use crate::checker::{Availability, Judgement, Verdict};

const STYLE: &str = "body{font:14px/1.5 system-ui,sans-serif;margin:2em auto;max-width:70em;color:#222}\
    table{border-collapse:collapse;margin:1em 0}td,th{text-align:left;padding:.2em 1em .2em 0;vertical-align:top}\
    .clean{color:#176b2c}.violated{color:#b00020}.unknown{color:#8a5a00}svg{width:100%;background:#fafafa}\
    svg text{font-size:11px;fill:#444}code{font-size:12px}\
    .legend{display:flex;flex-wrap:wrap;gap:.2em 1.5em;padding:0;list-style:none}\
    .legend i{display:inline-block;width:.8em;height:.8em;margin-right:.4em}";

const KEYS: &str = "<p>Hover over a bar or mark for its figures. The history names partitions by keys: \
    key N is partition N of the queue topic, key 10000+N of the register topic, and key 20000+N of the share topic.";

/// The whole page.
pub(super) fn page(judgement: &Judgement) -> String {
    let mut out = String::new();
    write_page(judgement, &mut out).expect("writing to a string cannot fail");
    out
}

/// As JSON names it.
pub(super) fn kind_name(kind: impl serde::Serialize) -> String {
    let name = serde_json::to_value(kind).expect("an enum of names");
    name.as_str().unwrap_or_default().to_owned()
}

fn write_page(judgement: &Judgement, out: &mut String) -> std::fmt::Result {
    let Judgement { report, findings } = judgement;
    let begin = &report.begin;
    let class = match report.verdict {
        Verdict::Clean => "clean",
        Verdict::Violated => "violated",
        Verdict::Unknown => "unknown",
    };
    let title = format!("{}, workload {}, seed {}", begin.target, begin.workload, begin.seed);
    let title = escape(&title);
    write!(
        out,
        "<!doctype html><html lang=\"en\"><meta charset=\"utf-8\"><title>{title}</title><style>{STYLE}</style>\
         <h1>{title}</h1><h2 class=\"{class}\">{}</h2>",
        escape(&sentence(judgement))
    )?;
    let availability = &report.availability;
    out.push_str("<table>");
    for [name, value] in figures(report) {
        write!(out, "<tr><th>{name}<td>{value}")?;
    }
    out.push_str("</table><h3>Timeline</h3>");
    report_timeline::write(availability, out)?;
    out.push_str(KEYS);
    write_faults(availability, out)?;
    out.push_str("<h3>Anomalies</h3>");
    if report.anomalies.is_empty() && findings.is_empty() {
        out.push_str("<p>None.");
    }
    for finding in findings {
        write!(out, "<p><b>{}</b> {}", kind_name(finding.kind), escape(&finding.text))?;
    }
    for anomaly in &report.anomalies {
        write!(out, "<h4>{}: {}</h4><ul>", kind_name(anomaly.kind), anomaly.count)?;
        for example in &anomaly.examples {
            write!(out, "<li><code>{}</code>", escape(example))?;
        }
        out.push_str("</ul>");
    }
    out.push_str("</html>\n");
    Ok(())
}

fn write_faults(availability: &Availability, out: &mut String) -> std::fmt::Result {
    out.push_str("<h3>Faults</h3><table><tr><th>fault<th>times<th>median write gap<th>worst");
    for it in &availability.disturbances {
        let (median, worst) = (milliseconds(it.median_us), milliseconds(it.max_us));
        write!(out, "<tr><td>{}<td>{}<td>{median}<td>{worst}", escape(&it.name), it.count)?;
    }
    out.push_str("</table>");
    out.push_str("<h3>Gaps in acknowledgements</h3>");
    if availability.windows.is_empty() {
        out.push_str("<p>None longer than one second.");
        return Ok(());
    }
    out.push_str("<table><tr><th>partition<th>at<th>for<th>during");
    for window in &availability.windows {
        write!(
            out,
            "<tr><td>{}<td>{}<td>{}<td>{}",
            key_name(window.key),
            milliseconds(window.begin_us),
            milliseconds(window.end_us - window.begin_us),
            escape(&availability.faults_of(window))
        )?;
    }
    out.push_str("</table>");
    Ok(())
}

pub(super) fn milliseconds(us: u64) -> String {
    format!("{}.{} ms", us / 1000, us % 1000 / 100)
}

/// The partition that a key of the history stands for.
pub(super) fn key_name(key: u32) -> String {
    if let Some(partition) = key.checked_sub(FIRST_SHARE_KEY) {
        return format!("share partition {partition} (key {key})");
    }
    match key.checked_sub(FIRST_REGISTER_KEY) {
        Some(partition) => format!("register partition {partition} (key {key})"),
        None => format!("queue partition {key} (key {key})"),
    }
}

pub(super) fn escape(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace('"', "&quot;")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checker;

    #[test]
    fn a_page_shows_the_verdict_the_faults_and_no_foreign_markup() {
        let history = concat!(
            r#"{"event":"begin","version":1,"target":"a<b","workload":"queue","seed":7,"started_ms":0}"#,
            "\n",
            r#"{"event":"send","process":1,"key":0,"value":1,"begin_us":1,"end_us":9,"outcome":"ok","offset":0}"#,
            "\n",
            r#"{"event":"leader","key":0,"node":3,"epoch":4,"at_us":2}"#,
            "\n",
            r#"{"event":"controller","node":2,"at_us":3}"#,
            "\n",
            r#"{"event":"fault","name":"kill","target":"node 2","begin_us":5,"end_us":2000000}"#,
            "\n",
            r#"{"event":"end","keys":[{"key":0,"offset":0}]}"#,
            "\n",
        );
        let page = page(&checker::judge(history.as_bytes()).unwrap());
        for expected in
            ["class=\"violated\"", "kill node 2", "lost: 1", "a&lt;b", "node 3 leads in epoch 4"]
        {
            assert!(page.contains(expected), "{expected} is missing from {page}");
        }
        assert!(!page.contains("a<b"));
        assert_eq!(key_name(10_002), "register partition 2 (key 10002)");
        assert_eq!(key_name(20_001), "share partition 1 (key 20001)");
    }
}
