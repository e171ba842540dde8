//! The timeline of a history's HTML report: an SVG chart with its axes and legend.
//!
//! Bars and dots show each second of the run. Below them, on the same time axis, are rows for new leaders, for new
//! controllers and for each fault.

use std::fmt::{Result, Write};

use super::report_html::{escape, key_name, milliseconds};
use crate::checker::Availability;

/// The chart's width in pixels, which are also the unit of the following dimensions.
const WIDTH: u64 = 1000;
const PLOT_LEFT: u64 = 90;
const PLOT_WIDTH: u64 = 850;
const PLOT_RIGHT: u64 = PLOT_LEFT + PLOT_WIDTH;
const PLOT_TOP: u64 = 28;
const PLOT_HEIGHT: u64 = 180;
const PLOT_BOTTOM: u64 = PLOT_TOP + PLOT_HEIGHT;
const ROWS_TOP: u64 = PLOT_BOTTOM + 44;
const ROW_HEIGHT: u64 = 14;

/// The number of intervals between the grid lines of each vertical axis.
const LEVELS: u64 = 4;
const TIME_TICKS_MAX: u64 = 12;
const SECOND_US: u64 = 1_000_000;

const RATE: &str = "#4a7ebb";
const LATENCY: &str = "#7a3db8";
const GAP: &str = "#f6c6cc";
const LEADER: &str = "#2b8a5a";
const CONTROLLER: &str = "#444";
const FAULT: &str = "#d98e04";

/// The legend's entries: the colour and corner radius of the symbol, and its meaning.
const LEGEND: [(&str, &str, &str); 6] = [
    (RATE, "0", "Acknowledged records per second (left axis)"),
    (LATENCY, "50%", "Highest latency of the second (right axis)"),
    (GAP, "0", "A partition had no acknowledgement for over 1 s"),
    (LEADER, "0", "New partition leader"),
    (CONTROLLER, "0", "New active controller"),
    (FAULT, "0", "Fault, until it was healed"),
];

struct Chart<'a> {
    availability: &'a Availability,
    seconds: u64,
    /// The distance between two grid lines on the left axis, in records per second.
    rate_step: u64,
    /// The distance between two grid lines on the right axis, which shows latency.
    latency_step_ms: u64,
    height: u64,
}

pub(super) fn write(availability: &Availability, out: &mut String) -> Result {
    out.push_str("<ul class=\"legend\">");
    for (colour, radius, meaning) in LEGEND {
        write!(out, "<li><i style=\"background:{colour};border-radius:{radius}\"></i>{meaning}")?;
    }
    let seconds = availability.seconds.iter();
    let rate_max = seconds.clone().map(|second| second.acknowledged).max().unwrap_or(0);
    let latency_max_us = seconds.map(|second| second.max_us).max().unwrap_or(0);
    let chart = Chart {
        availability,
        seconds: availability.seconds.len().max(1) as u64,
        rate_step: round_step(rate_max, LEVELS),
        latency_step_ms: round_step(latency_max_us.div_ceil(1000), LEVELS),
        height: ROWS_TOP + ROW_HEIGHT * (2 + availability.faults.len() as u64),
    };
    write!(out, "</ul><svg viewBox=\"0 0 {WIDTH} {}\">", chart.height)?;
    chart.write_gaps(out)?;
    chart.write_axes(out)?;
    chart.write_seconds(out)?;
    chart.write_elections(out)?;
    chart.write_faults(out)?;
    out.write_str("</svg>")
}

/// Returns the smallest round axis interval such that `steps` intervals reach `max`.
fn round_step(max: u64, steps: u64) -> u64 {
    let least = max.div_ceil(steps).max(1);
    let magnitude = 10_u64.pow(least.ilog10());
    let round = [1, 2, 3, 5, 10].map(|factor| magnitude.saturating_mul(factor));
    round.into_iter().find(|step| least <= *step).unwrap_or(least)
}

fn label(out: &mut String, (x, y): (u64, u64), anchor: &str, text: &str) -> Result {
    write!(out, "<text x=\"{x}\" y=\"{y}\" text-anchor=\"{anchor}\">{}</text>", escape(text))
}

fn rectangle(out: &mut String, [x, y, width, height]: [u64; 4], fill: &str, title: &str) -> Result {
    write!(
        out,
        "<rect x=\"{x}\" y=\"{y}\" width=\"{width}\" height=\"{height}\" fill=\"{fill}\"><title>{}</title></rect>",
        escape(title)
    )
}

impl Chart<'_> {
    /// Converts a time in microseconds to an x coordinate. Later times than the chart covers, such as a late heal
    /// of a fault, map to the right edge.
    fn x(&self, us: u64) -> u64 {
        let end_us = self.seconds * SECOND_US;
        PLOT_LEFT + us.min(end_us) * PLOT_WIDTH / end_us
    }

    fn width(&self, begin_us: u64, end_us: u64) -> u64 {
        self.x(end_us).saturating_sub(self.x(begin_us)).max(1)
    }

    fn write_gaps(&self, out: &mut String) -> Result {
        for gap in &self.availability.windows {
            let length = milliseconds(gap.end_us - gap.begin_us);
            let title = format!("{}: no acknowledgement for {length}", key_name(gap.key));
            let width = self.width(gap.begin_us, gap.end_us);
            rectangle(out, [self.x(gap.begin_us), PLOT_TOP, width, PLOT_HEIGHT], GAP, &title)?;
        }
        Ok(())
    }

    fn write_axes(&self, out: &mut String) -> Result {
        for level in 0..=LEVELS {
            let y = PLOT_BOTTOM - level * PLOT_HEIGHT / LEVELS;
            let stroke = if level == 0 { "#555" } else { "#ddd" };
            write!(out, "<path d=\"M{PLOT_LEFT} {y}H{PLOT_RIGHT}\" stroke=\"{stroke}\"/>")?;
            label(out, (PLOT_LEFT - 6, y + 4), "end", &(level * self.rate_step).to_string())?;
            label(
                out,
                (PLOT_RIGHT + 6, y + 4),
                "start",
                &(level * self.latency_step_ms).to_string(),
            )?;
        }
        let step = round_step(self.seconds, TIME_TICKS_MAX);
        for second in (0..=self.seconds / step).map(|tick| tick * step) {
            let x = self.x(second * SECOND_US);
            write!(out, "<path d=\"M{x} {PLOT_BOTTOM}v5\" stroke=\"#555\"/>")?;
            write!(out, "<path d=\"M{x} {ROWS_TOP}V{}\" stroke=\"#eee\"/>", self.height)?;
            label(out, (x, PLOT_BOTTOM + 17), "middle", &second.to_string())?;
        }
        label(out, (PLOT_LEFT - 6, PLOT_TOP - 12), "end", "records/s")?;
        label(out, (WIDTH - 6, PLOT_TOP - 12), "end", "latency, ms")?;
        let centre = PLOT_LEFT + PLOT_WIDTH / 2;
        label(out, (centre, PLOT_BOTTOM + 33), "middle", "seconds since the start")?;
        for (row, name) in (0..).zip(["leaders", "controllers", "faults"]) {
            label(out, (PLOT_LEFT - 6, ROWS_TOP + row * ROW_HEIGHT + 9), "end", name)?;
        }
        Ok(())
    }

    fn write_seconds(&self, out: &mut String) -> Result {
        let mut dots = String::new();
        for (number, second) in (0_u64..).zip(&self.availability.seconds) {
            let begin_us = number * SECOND_US;
            let (x, width) = (self.x(begin_us), self.width(begin_us, begin_us + SECOND_US));
            let height = second.acknowledged * PLOT_HEIGHT / (self.rate_step * LEVELS);
            let title = format!(
                "second {number}: {} acknowledged, {} failed, {} unknown, median {}, worst {}",
                second.acknowledged,
                second.failed,
                second.unknown,
                milliseconds(second.median_us),
                milliseconds(second.max_us),
            );
            rectangle(out, [x, PLOT_BOTTOM - height, width, height], RATE, &title)?;
            if second.acknowledged > 0 {
                let rise = second.max_us / LEVELS / self.latency_step_ms * PLOT_HEIGHT / 1000;
                write!(
                    dots,
                    "<circle cx=\"{}\" cy=\"{}\" r=\"3\" fill=\"{LATENCY}\" stroke=\"#fff\"><title>{title}</title></circle>",
                    x + width / 2,
                    PLOT_BOTTOM - rise,
                )?;
            }
        }
        out.write_str(&dots)
    }

    fn write_elections(&self, out: &mut String) -> Result {
        for it in &self.availability.leaders {
            let title =
                format!("{}: node {} leads in epoch {}", key_name(it.key), it.node, it.epoch);
            rectangle(out, [self.x(it.at_us), ROWS_TOP, 2, 10], LEADER, &title)?;
        }
        for (node, at_us) in &self.availability.controllers {
            let title = format!("node {node} is the active controller");
            rectangle(out, [self.x(*at_us), ROWS_TOP + ROW_HEIGHT, 2, 10], CONTROLLER, &title)?;
        }
        Ok(())
    }

    fn write_faults(&self, out: &mut String) -> Result {
        for (row, fault) in (2_u64..).zip(&self.availability.faults) {
            let (x, y) = (self.x(fault.begin_us), ROWS_TOP + row * ROW_HEIGHT);
            let (width, name) =
                (self.width(fault.begin_us, fault.end_us).max(2), fault.to_string());
            rectangle(out, [x, y, width, 10], FAULT, &name)?;
            if WIDTH / 2 < x {
                label(out, (x - 4, y + 9), "end", &name)?;
            } else {
                label(out, (x + width + 4, y + 9), "start", &name)?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn steps_are_round_and_reach_the_maximum() {
        for (max, step) in [(0, 1), (4, 1), (5, 2), (13, 5), (1_000, 300), (2_001, 1_000)] {
            assert_eq!(round_step(max, 4), step, "{max}");
        }
    }

    #[test]
    fn axes_are_scaled_to_the_run() {
        let mut availability = Availability::default();
        availability.seconds.resize(60, Default::default());
        availability.seconds[7].acknowledged = 790;
        availability.seconds[7].max_us = 1_900_000;
        let mut chart = String::new();
        write(&availability, &mut chart).unwrap();
        for expected in ["end\">800<", "start\">2000<", "middle\">55<", "New active controller"] {
            assert!(chart.contains(expected), "{expected} is missing from {chart}");
        }
    }
}
