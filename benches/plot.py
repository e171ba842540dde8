#!/usr/bin/env python3
"""Draws benchmark results as SVG charts: throughput.svg, latency.svg and load.svg.

The input is {"workload": {"system": {"mb_s": ..., "p50_ms": ..., "p99_ms": ...}}}.
`make bench-kafka` writes it as nodes-1.json and nodes-3.json.
Workloads named max-* go into the throughput chart, and small requests into the latency
chart. With workloads named load-*, load.svg has latency against offered load.
Other workloads and fields are not drawn.
A missing or null figure is shown as "n/a".
"""

import argparse
import json
import math
import re
import sys
from dataclasses import dataclass
from html import escape
from pathlib import Path

Results = dict[str, dict[str, dict[str, object]]]

# Legend text and colour. The colours are from the colour-blind-safe Okabe-Ito palette.
SYSTEMS = {
    "kontiki": ("Kontiki", "#0072b2"),
    "kontiki-cache": ("Kontiki (page cache)", "#56b4e9"),
    "kafka": ("Apache Kafka", "#e69f00"),
    "kafka-flush": ("Kafka (flush)", "#d55e00"),
    "baseline": ("Baseline", "#009e73"),
}
WORKLOADS = {
    "max-1p": ("1 partition",),
    "max-100p": ("100 partitions",),
    "max-100B": ("100-byte records",),
    "max-zstd": ("zstd",),
    "max-1MB-batches": ("1 MB batches",),
}
# The chart has an opaque background, so it does not depend on the page's theme.
PAPER, INK, GRID = "#ffffff", "#1f2328", "#d8dee4"
WIDTH, LEFT, RIGHT, TOP, BOTTOM = 820, 140, 60, 72, 56
BAR, BAR_GAP, GROUP_GAP, PANEL_GAP = 16, 3, 18, 64


@dataclass(frozen=True)
class Axis:
    """A horizontal scale from the first tick to the last."""

    ticks: list[float]
    is_log: bool

    @staticmethod
    def linear(values: list[float]) -> Axis:
        largest = max(values) or 1.0
        power = 10.0 ** math.floor(math.log10(largest / 6))
        step = next(power * n for n in (1, 2, 5, 10, 20) if largest / (power * n) <= 6)
        return Axis([step * n for n in range(math.ceil(largest / step) + 1)], False)

    @staticmethod
    def logarithmic(values: list[float]) -> Axis:
        positive = [value for value in values if value > 0] or [1.0]
        # Start below the smallest value, so that its bar is visible.
        low = math.floor(math.log10(min(positive) / 1.2))
        high = math.ceil(math.log10(max(positive)))
        return Axis([10.0**n for n in range(low, high + 1)], True)

    def share(self, value: float) -> float:
        low, high = self.ticks[0], self.ticks[-1]
        if self.is_log:
            return math.log(max(value, low) / low) / math.log(high / low)
        return value / high


@dataclass(frozen=True)
class Chart:
    """One panel per field, side by side on a common scale."""

    title: str
    prefixes: tuple[str, ...]
    # Field of the input and the caption of its axis.
    panels: dict[str, str]
    is_log: bool


CHARTS = {
    "throughput.svg": Chart(
        "Maximum produce throughput (higher is better)",
        ("max-",),
        {"mb_s": "Throughput (MB/s)"},
        is_log=False,
    ),
    "latency.svg": Chart(
        "Latency (lower is better)",
        ("5MBs-", "tail-", "200-", "sync-", "txn-"),
        {
            "p50_ms": "p50 latency (ms, log scale)",
            "p99_ms": "p99 latency (ms, log scale)",
        },
        is_log=True,
    ),
}


def load(path: Path) -> Results:
    results = json.loads(path.read_text(encoding="utf-8"))
    if not isinstance(results, dict):
        raise TypeError("expected an object of workloads")
    results.pop("disk-limit", None)
    for workload, systems in results.items():
        if not isinstance(systems, dict):
            raise TypeError(f"{workload}: expected an object of systems")
        for system, figures in systems.items():
            if system not in SYSTEMS:
                raise ValueError(f"{workload}: {system!r} is not in {list(SYSTEMS)}")
            if not isinstance(figures, dict):
                raise TypeError(f"{workload}/{system}: expected an object of figures")
    return results


def figure(results: Results, workload: str, system: str, field: str) -> float | None:
    value = results[workload].get(system, {}).get(field)
    if value is None:
        return None
    is_bool = isinstance(value, bool)
    if is_bool or not isinstance(value, int | float) or not 0 <= value < math.inf:
        raise ValueError(f"{workload}/{system}: {field} must be a number from 0 up")
    return float(value)


def number(value: float) -> str:
    return f"{value:,.0f}" if value >= 100 else f"{value:.3g}"


def text(
    x: float, y: float, content: str, anchor: str = "start", more: str = ""
) -> str:
    position = f'x="{x:.1f}" y="{y:.1f}" text-anchor="{anchor}"'
    return f"<text {position} {more}>{escape(content)}</text>"


def rect(x: float, y: float, width: float, height: float, fill: str) -> str:
    size = f'width="{width:.1f}" height="{height:.1f}"'
    return f'<rect x="{x:.1f}" y="{y:.1f}" {size} fill="{fill}"/>'


def draw_legend(systems: list[str]) -> list[str]:
    parts, x = [], LEFT
    for system in systems:
        label, colour = SYSTEMS[system]
        parts += [rect(x, 44, 12, 12, colour), text(x + 18, 54.5, label)]
        x += 44 + 7 * len(label)
    return parts


def draw_axis(
    axis: Axis, left: float, width: float, y: float, caption: str
) -> list[str]:
    parts = [text(left + width / 2, y + 40, caption, "middle")]
    for tick in axis.ticks:
        x = left + width * axis.share(tick)
        parts.append(rect(x - 0.5, TOP, 1, y - TOP + 4, GRID))
        parts.append(text(x, y + 19, number(tick), "middle"))
    return [*parts, rect(left - 1, TOP, 1, y - TOP, INK), rect(left, y, width, 1, INK)]


def draw_bar(
    left: float, y: float, length: float, colour: str, label: str
) -> list[str]:
    return [
        rect(left, y, length, BAR, colour),
        # Hides the grid line behind the label.
        rect(left + length + 2, y, 7.5 * len(label) + 4, BAR, PAPER),
        text(left + length + 5, y + 12.5, label),
    ]


def draw(chart: Chart, results: Results) -> str:
    known_first = dict.fromkeys([*WORKLOADS, *results])
    workloads = [
        w for w in known_first if w in results and w.startswith(chart.prefixes)
    ]
    systems = [s for s in SYSTEMS if any(s in results[w] for w in workloads)]
    figures = {
        (workload, system, field): figure(results, workload, system, field)
        for workload in workloads
        for system in systems
        for field in chart.panels
    }
    values = [value for value in figures.values() if value is not None]
    if not values:
        raise ValueError(f"no workload has {' or '.join(chart.panels)}")
    axis = Axis.logarithmic(values) if chart.is_log else Axis.linear(values)
    group_height = len(systems) * (BAR + BAR_GAP) - BAR_GAP + GROUP_GAP
    bottom = TOP + len(workloads) * group_height
    width = (WIDTH - LEFT - RIGHT + PANEL_GAP) / len(chart.panels) - PANEL_GAP

    parts = [text(LEFT, 28, chart.title, more='font-size="16" font-weight="bold"')]
    parts += draw_legend(systems)
    for row, workload in enumerate(workloads):
        lines = WORKLOADS.get(workload, (workload,))
        y = TOP + (row + 0.5) * group_height + 12 - 7.5 * len(lines)
        parts += [text(LEFT - 10, y + 15 * n, s, "end") for n, s in enumerate(lines)]
    for panel, (field, caption) in enumerate(chart.panels.items()):
        left = LEFT + panel * (width + PANEL_GAP)
        parts += draw_axis(axis, left, width, bottom, caption)
        for row, workload in enumerate(workloads):
            for place, system in enumerate(systems):
                y = TOP + row * group_height + GROUP_GAP / 2 + place * (BAR + BAR_GAP)
                value = figures[workload, system, field]
                label = "n/a" if value is None else number(value)
                length = width * axis.share(value or 0)
                parts += draw_bar(left, y, length, SYSTEMS[system][1], label)

    return document(chart.title, bottom + BOTTOM, parts)


def draw_load(results: Results, loads: dict[int, str]) -> str:
    """`loads` has the workload of each rate in MB/s."""
    title = "Latency at a fixed rate: p99 solid, p50 dashed (lower is better)"
    systems = [s for s in SYSTEMS if any(s in results[w] for w in loads.values())]
    curves = {
        (system, dashes): [
            (rate, value)
            for rate, workload in sorted(loads.items())
            if (value := figure(results, workload, system, field)) is not None
        ]
        for system in systems
        for field, dashes in (("p99_ms", "none"), ("p50_ms", "5 4"))
    }
    rates = Axis.linear(list(loads))
    times = Axis.logarithmic([value for curve in curves.values() for _, value in curve])
    width, height = WIDTH - LEFT - RIGHT, 300
    bottom = TOP + height

    parts = [text(LEFT, 28, title, more='font-size="16" font-weight="bold"')]
    for tick in times.ticks:
        y = bottom - height * times.share(tick)
        parts.append(rect(LEFT, y, width, 1, GRID))
        parts.append(text(LEFT - 10, y + 5, f"{number(tick)} ms", "end"))
    parts += draw_legend(systems)
    parts += draw_axis(rates, LEFT, width, bottom, "Offered load (MB/s)")
    for (system, dashes), curve in curves.items():
        colour = SYSTEMS[system][1]
        points = [
            (LEFT + width * rates.share(rate), bottom - height * times.share(value))
            for rate, value in curve
        ]
        path = " ".join(f"{x:.1f},{y:.1f}" for x, y in points)
        style = f'stroke="{colour}" stroke-width="2" stroke-dasharray="{dashes}"'
        parts.append(f'<polyline points="{path}" fill="none" {style}/>')
        parts += [rect(x - 3, y - 3, 6, 6, colour) for x, y in points]
    return document(title, bottom + BOTTOM, parts)


def document(title: str, height: int, parts: list[str]) -> str:
    head = (
        f'<svg xmlns="http://www.w3.org/2000/svg" width="{WIDTH}" height="{height}" '
        f'viewBox="0 0 {WIDTH} {height}" role="img" fill="{INK}" font-size="13" '
        f'font-family="Helvetica, Arial, sans-serif">\n'
        f"<title>{escape(title)}</title>\n"
        f'<rect width="{WIDTH}" height="{height}" rx="8" fill="{PAPER}"/>'
    )
    return "\n".join([head, *parts, "</svg>\n"])


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("results", type=Path, metavar="RESULTS.json")
    parser.add_argument("outdir", type=Path, metavar="OUTDIR")
    args = parser.parse_args()
    try:
        results = load(args.results)
        images = {name: draw(chart, results) for name, chart in CHARTS.items()}
        named = (re.fullmatch(r"load-(\d+)MBs", it) for it in results)
        if loads := {int(it[1]): it[0] for it in named if it}:
            images["load.svg"] = draw_load(results, loads)
        args.outdir.mkdir(parents=True, exist_ok=True)
        for name, image in images.items():
            (args.outdir / name).write_text(image, encoding="utf-8")
    except OSError as error:
        sys.exit(f"error: {error}")
    except (TypeError, ValueError) as error:
        sys.exit(f"error: {args.results}: {error}")


if __name__ == "__main__":
    main()
