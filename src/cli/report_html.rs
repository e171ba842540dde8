//! A history's report as one page that needs nothing beside itself: verdict, figures, anomalies and a timeline.

use std::fmt::Write;

use super::check::{figures, sentence};
use crate::checker::{AnomalyKind, Availability, Report, Verdict};

const STYLE: &str = "body{font:14px/1.5 system-ui,sans-serif;margin:2em auto;max-width:70em;color:#222}\
    table{border-collapse:collapse;margin:1em 0}td,th{text-align:left;padding:.2em 1em .2em 0;vertical-align:top}\
    .clean{color:#176b2c}.violated{color:#b00020}.unknown{color:#8a5a00}svg{width:100%;background:#fafafa}\
    svg text{font-size:10px;fill:#555}code{font-size:12px}";

const LEGEND: &str = "<p>Blue bars: acknowledged records per second. Purple dots: the highest latency of each second. \
    Green marks: new partition leaders. Grey marks: new active controllers. Orange bars: faults. \
    Red areas: no acknowledgements for a partition.\
    <p>Key N is partition N of the queue topic, and key 10000+N is partition N of the register topic.";

/// Pixels.
const WIDTH: u64 = 1000;
const BARS_HEIGHT: u64 = 120;
const ROW_HEIGHT: u64 = 12;

/// The whole page.
pub(super) fn page(report: &Report) -> String {
    let mut out = String::new();
    write_page(report, &mut out).expect("writing to a string cannot fail");
    out
}

/// As JSON names it.
pub(super) fn kind_name(kind: AnomalyKind) -> String {
    let name = serde_json::to_value(kind).expect("an enum of names");
    name.as_str().unwrap_or_default().to_owned()
}

fn write_page(report: &Report, out: &mut String) -> std::fmt::Result {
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
        escape(sentence(report))
    )?;
    let availability = &report.availability;
    out.push_str("<table>");
    for [name, value] in figures(report) {
        write!(out, "<tr><th>{name}<td>{value}")?;
    }
    out.push_str("</table><h3>Timeline</h3>");
    write_timeline(availability, out)?;
    out.push_str(LEGEND);
    write_faults(availability, out)?;
    out.push_str("<h3>Anomalies</h3>");
    if report.anomalies.is_empty() {
        out.push_str("<p>None.");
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

/// Bars: acknowledged records of each second, and dots over them for the worst latency. Below: marks for new leaders and
/// controllers; then what was broken, one row a fault, and in red where nothing of some key was acknowledged.
fn write_timeline(availability: &Availability, out: &mut String) -> std::fmt::Result {
    let seconds = availability.seconds.len().max(1) as u64;
    let x = |us: u64| us * WIDTH / (seconds * 1_000_000);
    let most = availability.seconds.iter().map(|second| second.acknowledged).max().unwrap_or(0);
    let slowest = availability.seconds.iter().map(|second| second.max_us).max().unwrap_or(0);
    let rows_top = BARS_HEIGHT + 18 + 2 * ROW_HEIGHT;
    let height = rows_top + 2 + ROW_HEIGHT * availability.faults.len() as u64;
    write!(out, "<svg viewBox=\"0 0 {WIDTH} {height}\">")?;
    for window in &availability.windows {
        let (left, width) = (x(window.begin_us), x(window.end_us - window.begin_us).max(1));
        write!(
            out,
            "<rect x=\"{left}\" y=\"0\" width=\"{width}\" height=\"{height}\" fill=\"#f6c6cc\"/>"
        )?;
    }
    for (number, second) in (0_u64..).zip(&availability.seconds) {
        let bar = second.acknowledged * BARS_HEIGHT / most.max(1);
        write!(
            out,
            "<rect x=\"{}\" y=\"{}\" width=\"{}\" height=\"{bar}\" fill=\"#4a7ebb\"><title>second {number}: {} acknowledged, {} failed, {} unknown, median {}, worst {}</title></rect>",
            number * WIDTH / seconds,
            BARS_HEIGHT - bar,
            (WIDTH / seconds).max(1),
            second.acknowledged,
            second.failed,
            second.unknown,
            milliseconds(second.median_us),
            milliseconds(second.max_us),
        )?;
        if second.acknowledged > 0 {
            let dot = BARS_HEIGHT - second.max_us * BARS_HEIGHT / slowest.max(1);
            let left = number * WIDTH / seconds;
            write!(out, "<circle cx=\"{left}\" cy=\"{dot}\" r=\"2\" fill=\"#7a3db8\"/>")?;
        }
    }
    let labels = BARS_HEIGHT + 12;
    write!(
        out,
        "<text x=\"0\" y=\"{labels}\">0 s</text><text x=\"{}\" y=\"{labels}\" text-anchor=\"end\">{seconds} s, at most {most} a second, slowest {}</text>",
        WIDTH,
        milliseconds(slowest)
    )?;
    let leaders = availability.leaders.iter().map(|it| {
        let what = format!("key {}: node {} leads in epoch {}", it.key, it.node, it.epoch);
        (it.at_us, 0, "#2b8a5a", what)
    });
    let controllers = availability.controllers.iter();
    let controllers = controllers
        .map(|(node, at_us)| (*at_us, 1, "#444", format!("node {node} is the active controller")));
    for (at_us, row, colour, what) in leaders.chain(controllers) {
        let (left, top) = (x(at_us), BARS_HEIGHT + 18 + row * ROW_HEIGHT);
        write!(
            out,
            "<rect x=\"{left}\" y=\"{top}\" width=\"2\" height=\"8\" fill=\"{colour}\"><title>{what}</title></rect>"
        )?;
    }
    for (row, fault) in (0_u64..).zip(&availability.faults) {
        let (left, top) = (x(fault.begin_us), rows_top + row * ROW_HEIGHT);
        let width = x(fault.end_us.saturating_sub(fault.begin_us)).max(2);
        let name = escape(&fault.to_string());
        write!(
            out,
            "<rect x=\"{left}\" y=\"{top}\" width=\"{width}\" height=\"8\" fill=\"#d98e04\"><title>{name}</title></rect>"
        )?;
        let (at, anchor) = if left > WIDTH / 2 {
            (left.saturating_sub(3), "end")
        } else {
            (left + width + 3, "start")
        };
        write!(out, "<text x=\"{at}\" y=\"{}\" text-anchor=\"{anchor}\">{name}</text>", top + 8)?;
    }
    out.push_str("</svg>");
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
    out.push_str("<table><tr><th>key<th>at<th>for<th>during");
    for window in &availability.windows {
        write!(
            out,
            "<tr><td>{}<td>{}<td>{}<td>{}",
            window.key,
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

fn escape(text: &str) -> String {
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
        let page = page(&checker::check(history.as_bytes()).unwrap());
        for expected in
            ["class=\"violated\"", "kill node 2", "lost: 1", "a&lt;b", "node 3 leads in epoch 4"]
        {
            assert!(page.contains(expected), "{expected} is missing from {page}");
        }
        assert!(!page.contains("a<b"));
    }
}
