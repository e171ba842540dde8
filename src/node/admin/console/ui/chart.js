// A line chart over time, with axes, a legend that has the values, and marks for events.

import { clock, time as instant } from "../format.js";
import { h, patch, svg } from "./dom.js";

/** @typedef {{name: string, values: (number | null)[]}} Series */
/** @typedef {{times: number[], series: Series[], marks: {time: number, text: string}[], spanMs: number}} Plot */

const HEIGHT = 190;
const MARGIN = { top: 16, right: 16, bottom: 26, left: 72 };
const LEVELS = 4;
const TICKS_S = [10, 15, 30, 60, 120, 300];
const TICK_WIDTH_MIN = 84;

/**
 * The smallest round number of which `LEVELS` reach `max`.
 * @param {number} max
 */
function roundStep(max) {
  const least = Math.max(max, LEVELS) / LEVELS;
  const magnitude = 10 ** Math.floor(Math.log10(least));
  return magnitude * ([1, 2, 3, 4, 5].find((factor) => least <= factor * magnitude) ?? 10);
}

/**
 * The runs of consecutive points that have a value.
 * @param {([x: number, y: number] | null)[]} points
 */
function runs(points) {
  /** @type {[x: number, y: number][][]} */
  const all = [[]];
  for (const point of points) {
    if (point) all[all.length - 1].push(point);
    else all.push([]);
  }
  return all.filter((run) => run.length > 0);
}

/**
 * @param {AbortSignal} signal
 * @param {string} label
 * @param {(value: number | null | undefined) => string} format
 * @param {() => Plot} read
 */
export function chart(signal, label, format, read) {
  /** @type {number | null} */
  let pointerX = null;
  const element = h("figure", {
    class: "chart",
    onpointermove: (event) => {
      pointerX = event.clientX - element.getBoundingClientRect().left;
      draw();
    },
    onpointerleave: () => {
      pointerX = null;
      draw();
    },
  });

  function draw() {
    const { times, series, marks, spanMs } = read();
    const width = element.clientWidth;
    const [right, bottom] = [width - MARGIN.right, HEIGHT - MARGIN.bottom];
    if (right <= MARGIN.left) return;
    const end = times.at(-1) ?? Date.now();
    const step = roundStep(Math.max(...series.flatMap(({ values }) => values.map((value) => value ?? 0))));
    /** @param {number} time */
    const x = (time) => right - ((end - time) / spanMs) * (right - MARGIN.left);
    /** @param {number} value */
    const y = (value) => bottom - (value / (step * LEVELS)) * (bottom - MARGIN.top);

    const levels = Array.from({ length: LEVELS + 1 }, (_, level) => [
      svg("path", { class: "grid", d: `M${MARGIN.left} ${Math.round(y(level * step)) + 0.5}H${right}` }),
      svg("text", { x: MARGIN.left - 8, y: y(level * step) + 4, "text-anchor": "end" }, format(level * step)),
    ]);
    const tickMs = 1000 * (TICKS_S.find((s) => TICK_WIDTH_MIN <= right - x(end - s * 1000)) ?? 600);
    const ticks = [];
    for (let time = Math.floor(end / tickMs) * tickMs; end - spanMs <= time; time -= tickMs) {
      ticks.push(svg("path", { class: "grid", d: `M${x(time)} ${bottom}v5` }));
      if (x(time) < width - 26)
        ticks.push(svg("text", { x: x(time), y: bottom + 18, "text-anchor": "middle" }, clock(time)));
    }
    const lines = series.map(({ values }, index) => {
      const parts = runs(values.map((value, at) => (value === null ? null : [x(times[at]), y(value)])));
      const area = parts.map((run) => `M${run[0][0]} ${bottom}L${run.join("L")}V${bottom}z`).join("");
      const line = parts.map((run) => `M${run.join("L")}h0`).join("");
      return svg(
        "g",
        { class: `series-${index}` },
        svg("path", { class: "area", d: area }),
        svg("path", { class: "line", d: line }),
      );
    });
    const events = marks
      .filter(({ time }) => end - spanMs <= time && time <= end)
      .map(({ time, text }, index) => [
        svg("path", { class: "mark", d: `M${x(time)} 4V${bottom}` }),
        svg("text", { class: "mark-text", x: x(time) - 5, y: 11 + 13 * (index % 3), "text-anchor": "end" }, text),
      ]);

    const isEmpty = series.every(({ values }) => values.every((value) => value === null));
    const middle = { x: (MARGIN.left + right) / 2, y: y(step * (LEVELS / 2 + 0.5)) + 4, "text-anchor": "middle" };
    const pointed = pointerX === null ? -1 : times.findIndex((time) => (pointerX ?? 0) <= x(time));
    const cursor =
      pointed !== -1 && svg("path", { class: "cursor", d: `M${x(times[pointed])} ${MARGIN.top}V${bottom}` });
    const legend = series.map(({ name, values }, index) =>
      h("span", { class: `key series-${index}` }, name, h("b", {}, format(values.at(pointed)))),
    );
    patch(
      element,
      h("figcaption", {}, legend, pointed !== -1 && h("span", { class: "muted" }, `at ${instant(times[pointed])}`)),
      svg(
        "svg",
        { width, height: HEIGHT, role: "img", "aria-label": label },
        [levels, ticks, lines, events].map((part) => svg("g", {}, part)),
        cursor,
        isEmpty && svg("text", middle, "Nothing measured in this period"),
      ),
    );
  }

  const resizing = new ResizeObserver(() => requestAnimationFrame(draw));
  resizing.observe(element);
  signal.addEventListener("abort", () => resizing.disconnect());
  return { element, draw };
}
