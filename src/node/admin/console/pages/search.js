// Searching a topic by text, regular expression or JSON field. The form is kept in the address.

import { get, path } from "../api.js";
import { bytes, count, number } from "../format.js";
import { exampleTime, linkedPosition, resolvedTime, sentPosition, shownPosition } from "../positions.js";
import { parsePartitions } from "../reader.js";
import { parameter, setParameters } from "../router.js";
import { Scan } from "../scan.js";
import { h, patch } from "../ui/dom.js";
import { checkbox, input, select, valuesOf } from "../ui/fields.js";
import { badge, button, empty, failure, loading, meter, muted, row, warnings } from "../ui/widgets.js";
import { recordTable } from "./record.js";
import { topicFrame } from "./topic.js";

/** @import {Child} from "../ui/dom.js" */

const POSITIONS = `From and Until take an offset, an age (2h) or a time (${exampleTime()}).`;

/** @param {() => void} onsubmit */
function searchForm(onsubmit) {
  /** @type {(label: string, name: string, placeholder: string, type?: string) => Child} */
  const text = (label, name, placeholder, type) => input(label, name, { placeholder, type, value: parameter(name) });
  /** @type {(label: string, name: string, placeholder: string) => Child} */
  const position = (label, name, placeholder) =>
    input(label, name, { placeholder, size: 30, value: shownPosition(parameter(name)) });
  /** @type {(label: string, name: string) => Child} */
  const flag = (label, name) => checkbox(label, { name, value: "true", checked: parameter(name) === "true" });
  /** @param {SubmitEvent} event */
  const submit = (event) => {
    event.preventDefault();
    const { from, until, ...rest } = valuesOf(form);
    setParameters({
      regex: null,
      ignore_case: null,
      ...rest,
      from: linkedPosition(from),
      until: linkedPosition(until),
    });
    onsubmit();
  };
  /** @type {HTMLFormElement} */
  const form = h(
    "form",
    { class: "criteria", onsubmit: submit },
    h(
      "div",
      { class: "filters" },
      text("Text", "grep", "Any", "search"),
      select("In", "in", [["", "key, value or headers"], "key", "value", "headers"], parameter("in")),
      flag("Regular expression", "regex"),
      flag("Ignore case", "ignore_case"),
    ),
    h(
      "div",
      { class: "filters" },
      text("JSON field", "field", "Any, or customer.name=Ada"),
      position("From", "from", "The oldest record"),
      position("Until", "until", "Now"),
      text("Partitions", "partitions", "All, or 0, 4-7"),
      h("button", { type: "submit", class: "primary" }, "Search"),
    ),
  );
  return form;
}

/**
 * @param {string} topic
 * @param {AbortSignal} signal
 */
async function newScan(topic, signal) {
  const chosen = parsePartitions(parameter("partitions"));
  const range = {
    from: sentPosition(parameter("from")) || "earliest",
    until: sentPosition(parameter("until")) || "latest",
  };
  const names = parameter("grep") ? ["field", "grep", "in", "regex", "ignore_case"] : ["field"];
  const filter = Object.fromEntries(names.map((name) => [name, parameter(name)]));
  const { total } = await get(path`v1/topics/${topic}/partitions`, signal, { limit: 1 });
  const scan = new Scan(topic, chosen.length > 0 ? chosen : [...Array(total).keys()], range, filter);
  const [from, until] = [range.from, range.until].map(resolvedTime);
  scan.period = (from ? ` From ${from}.` : "") + (until ? ` Until ${until}.` : "");
  return scan;
}

/**
 * @param {Scan} scan
 * @param {Child} state
 * @param {Child} action
 * @param {unknown} [error]
 */
function scanView(scan, state, action, error) {
  const { topic, matches, earlier, scanned, fraction, isComplete, warnings: doubts } = scan;
  const total = earlier + matches.length;
  const figures = muted(
    `${number(total)} ${total === 1 ? "match" : "matches"} in ${count(scanned.records, "record")} (${bytes(scanned.bytes)}).`,
    scanned.undecoded > 0 && ` ${count(scanned.undecoded, "record")} could not be decoded.`,
    earlier > 0 && ` The first ${number(earlier)} are no longer shown.`,
    scan.period,
  );
  const progress = !isComplete && [meter(fraction, 1, "Progress of the search"), `${Math.floor(100 * fraction)}%`];
  return [
    h("div", { class: "summary" }, row(state, progress, figures), action),
    h("div", { class: "stack" }, error !== undefined && failure(error), warnings([...doubts])),
    matches.length > 0
      ? recordTable(topic, matches)
      : isComplete && empty(earlier > 0 ? "No more records match." : "No records match."),
  ];
}

/**
 * @param {AbortSignal} pageSignal
 * @param {string} topic
 */
export function searchPage(pageSignal, topic) {
  const results = h("div");
  let running = new AbortController();
  const restart = () => {
    running.abort();
    running = new AbortController();
    return AbortSignal.any([pageSignal, running.signal]);
  };

  /** @param {Scan} scan */
  async function run(scan) {
    const signal = restart();
    /** @type {(state: Child, error?: unknown) => void} */
    const stop = (state, error) => {
      running.abort();
      const next = button(scan.isFull ? "Next matches" : "Continue", () => run(scan), { kind: "small" });
      patch(results, scanView(scan, state, !scan.isComplete && next, error));
    };
    const showProgress = () => {
      const cancel = button("Cancel", () => stop(badge("cancelled", "warn")), { kind: "small" });
      patch(
        results,
        scanView(scan, scan.failure ? badge("retrying", "warn") : badge("searching", "info"), cancel, scan.failure),
      );
    };
    try {
      await scan.run(signal, showProgress);
      stop(badge(scan.isComplete ? "done" : "paused"));
    } catch (error) {
      if (!signal.aborted) stop(badge("failed"), error);
    }
  }

  async function search() {
    const signal = restart();
    if (!["grep", "field", "from", "until"].some(parameter)) {
      return patch(results, empty(h("strong", {}, "Enter a text, a JSON field or a range"), POSITIONS));
    }
    patch(results, loading());
    try {
      await run(await newScan(topic, signal));
    } catch (error) {
      if (!signal.aborted) patch(results, h("div", { class: "stack" }, failure(error)));
    }
  }

  search();
  return [
    topicFrame(pageSignal, topic),
    h("section", { class: "card", "aria-label": "Search" }, h("header", {}, searchForm(search)), results),
  ];
}
