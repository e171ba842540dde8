// The record browser: by offset, time or key, or as a live tail. Its form is kept in the address.

import { get, path } from "../api.js";
import { count, number, time } from "../format.js";
import { linkedPosition, sentTime, shownPosition } from "../positions.js";
import { parsePartitions, PARTITIONS_MAX, readForward, readNewest, tail } from "../reader.js";
import { parameter, setParameters } from "../router.js";
import { h, patch } from "../ui/dom.js";
import { input, select, valuesOf } from "../ui/fields.js";
import { badge, button, empty, failure, loading, muted, row, warnings as notices } from "../ui/widgets.js";
import { PRODUCED } from "./produce.js";
import { recordTable, showRecord } from "./record.js";
import { topicFrame } from "./topic.js";

/** @import {Query} from "../api.js" */
/** @import {Selection} from "../reader.js" */
/** @import {Child} from "../ui/dom.js" */
/** @import {StoredRecord} from "../views.js" */
/** @typedef {(records: StoredRecord[], warnings: string[] | undefined, ...footer: Child[]) => void} Show */

const LIMITS = ["50", "200", "500"];
/** Of a topic that has too many to read all. */
const FIRST_PARTITIONS = "0-19";

/** @type {(selection: Selection, signal: AbortSignal, show: Show) => Promise<void>} */
async function showTail(selection, signal, show) {
  /** @type {StoredRecord[]} */
  let shown = [];
  let [total, hasEverSkipped] = [0, false];
  await tail(selection, signal, ({ records, hasSkipped, warnings, error }) => {
    shown = [...records, ...shown].slice(0, selection.limit);
    total += records.length;
    hasEverSkipped ||= hasSkipped ?? false;
    const skipped = hasEverSkipped && " Some were skipped to keep up.";
    show(
      shown,
      warnings,
      row(
        error ? badge("reconnecting", "warn") : badge("live", "good"),
        muted(error?.message ?? `${count(total, "new record")}, newest first.`, skipped),
      ),
    );
  });
}

/** @type {(selection: Selection, position: Query, signal: AbortSignal, show: Show) => Promise<void>} */
async function showForward(selection, position, signal, show) {
  const { records, cursor, at_end, warnings } = await readForward(selection, position, signal);
  const next = button("Next page", () => showForward(selection, { cursor }, signal, show), {
    kind: "small",
    disabled: at_end,
  });
  show(
    records,
    warnings,
    muted(`${count(records.length, "record")}, in the order of each partition.`, at_end && " This is the end."),
    next,
  );
  if (parameter("open")) {
    setParameters({ open: null });
    if (String(records[0]?.offset) === parameter("offset")) showRecord(selection.topic, records[0]);
  }
}

/** @type {(selection: Selection, signal: AbortSignal, show: Show) => Promise<void>} */
async function showSelection(selection, signal, show) {
  if (parameter("tail")) return showTail(selection, signal, show);
  const start = parameter("start");
  if (start === "oldest") return showForward(selection, { from: "earliest" }, signal, show);
  if (start === "offset") return showForward(selection, { from: parameter(start) }, signal, show);
  if (start === "time") return showForward(selection, { from: sentTime(parameter(start)) }, signal, show);
  const { records, back, warnings } = await readNewest(selection, signal);
  const depth = back !== selection.limit && ` From the last ${number(back)} offsets of each partition.`;
  return show(records, warnings, muted(`${count(records.length, "record")}, newest first.`, depth));
}

/** @param {() => void} onsubmit */
function filterForm(onsubmit) {
  const positions = {
    offset: input("Offset", "offset", { type: "number", min: 0, required: true, value: parameter("offset") || 0 }),
    time: input("Time", "time", {
      size: 30,
      required: true,
      value: shownPosition(parameter("time")) || time(Date.now() - 600_000),
    }),
  };
  const showPosition = () => {
    for (const [name, field] of Object.entries(positions)) {
      field.hidden = valuesOf(form).start !== name;
      field.control?.toggleAttribute("disabled", field.hidden);
    }
  };
  /** @param {SubmitEvent} event */
  const submit = (event) => {
    event.preventDefault();
    const { time, offset, ...rest } = valuesOf(form);
    setParameters({ ...rest, offset, time: time && linkedPosition(time) });
    onsubmit();
  };
  /** @type {HTMLFormElement} */
  const form = h(
    "form",
    { class: "filters", oninput: showPosition, onsubmit: submit },
    select(
      "Start",
      "start",
      [
        ["", "Newest"],
        ["oldest", "Oldest"],
        ["offset", "At an offset"],
        ["time", "At a time"],
      ],
      parameter("start"),
    ),
    Object.values(positions),
    input("Partitions", "partitions", { placeholder: "All, or 0, 4-7", size: 12, value: parameter("partitions") }),
    input("Key", "key", { type: "search", placeholder: "Exact key", value: parameter("key") }),
    select("Rows", "limit", LIMITS, parameter("limit")),
    h("button", { type: "submit", class: "primary" }, "Read"),
  );
  showPosition();
  return form;
}

/**
 * @param {AbortSignal} pageSignal
 * @param {string} topic
 */
export function recordsPage(pageSignal, topic) {
  const [results, actions] = [h("div"), row()];
  let reading = new AbortController();
  pageSignal.addEventListener("abort", () => reading.abort());

  /** @type {Show} */
  const show = (records, warnings = [], ...footer) => {
    const nothing = parameter("tail") ? "Waiting for new records…" : "No records here.";
    patch(
      results,
      h("div", { class: "summary" }, footer),
      warnings.length > 0 && h("div", { class: "stack" }, notices(warnings)),
      records.length > 0 ? recordTable(topic, records) : warnings.length === 0 && empty(nothing),
    );
  };

  /**
   * @param {AbortSignal} signal
   * @returns {Promise<Selection>}
   */
  async function currentSelection(signal) {
    const { total } = await get(path`v1/topics/${topic}/partitions`, signal, { limit: 1 });
    if (total > PARTITIONS_MAX && parsePartitions(parameter("partitions")).length === 0) {
      setParameters({ partitions: FIRST_PARTITIONS });
      form.partitions.value = FIRST_PARTITIONS;
    }
    const partitions = parsePartitions(parameter("partitions"));
    const limit = Number(LIMITS.find((it) => it === parameter("limit")) ?? LIMITS[0]);
    return { topic, partitions, partitionCount: partitions.length || total, key: parameter("key"), limit };
  }

  async function read() {
    reading.abort();
    const { signal } = (reading = new AbortController());
    drawActions();
    patch(results, loading());
    try {
      await showSelection(await currentSelection(signal), signal, show);
    } catch (error) {
      if (!signal.aborted) patch(results, h("div", { class: "stack" }, failure(error)));
    }
  }

  function stopTail() {
    reading.abort();
    setParameters({ tail: null });
    drawActions();
    patch(results.querySelector(".summary") ?? results, muted("The tail is stopped."));
  }

  function startTail() {
    setParameters({ tail: true });
    form.requestSubmit();
  }

  function drawActions() {
    patch(
      actions,
      parameter("tail")
        ? button("Stop tail", stopTail, { symbol: "stop" })
        : button("Live tail", startTail, { symbol: "play" }),
    );
  }

  const form = filterForm(read);
  document.addEventListener(PRODUCED, () => parameter("tail") || read(), { signal: pageSignal });
  read();
  return [
    topicFrame(pageSignal, topic),
    h(
      "section",
      { class: "card", "aria-label": "Records" },
      h("header", { class: "baseline" }, form, actions),
      results,
    ),
  ];
}
