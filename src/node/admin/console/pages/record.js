// Records as a table, and one record in full.

import { path } from "../api.js";
import { preciseTime } from "../format.js";
import { openDialog } from "../ui/dialog.js";
import { h } from "../ui/dom.js";
import { preview, viewer } from "../ui/payload.js";
import { minor, table } from "../ui/table.js";
import { button, link, muted, row } from "../ui/widgets.js";
import { sendAgain } from "./produce.js";

/** @import {Column} from "../ui/table.js" */
/** @import {StoredRecord} from "../views.js" */

const HEADERS_SHOWN = 100;

/**
 * @param {StoredRecord} record
 * @param {"key" | "value"} part
 */
const payloadOf = (record, part) => ({
  text: record[part],
  base64: record[`${part}_base64`],
  decoded: record[`${part}_decoded`],
  error: record[`${part}_error`],
});

/**
 * @param {string} topic
 * @param {StoredRecord} record
 */
export function showRecord(topic, record) {
  const { partition, offset, timestamp_ms, headers } = record;
  const name = `${topic}-${partition}-${offset}`;
  const address = path`/topics/${topic}/records?partitions=${partition}&start=offset&offset=${offset}&open=true`;
  const content = h(
    "div",
    { class: "stack" },
    h(
      "dl",
      { class: "facts" },
      [h("dt", {}, "Timestamp"), h("dd", {}, preciseTime(timestamp_ms))],
      [h("dt", {}, "In milliseconds"), h("dd", {}, `@${timestamp_ms}`)],
      [h("dt", {}, "Link"), h("dd", {}, link(address, "This record"))],
    ),
    row(button("Send again", () => sendAgain(topic, record), { kind: "small" })),
    viewer("Key", payloadOf(record, "key"), `${name}.key`),
    viewer("Value", payloadOf(record, "value"), `${name}.value`),
    headers
      .slice(0, HEADERS_SHOWN)
      .map((it) => viewer(`Header ${it.name}`, { text: it.value, base64: it.value_base64 }, `${name}.header`)),
    headers.length > HEADERS_SHOWN && muted(`Only the first ${HEADERS_SHOWN} of ${headers.length} headers are shown.`),
  );
  openDialog(`Partition ${partition}, offset ${offset}`, content, "drawer");
}

/**
 * A click anywhere in a row opens its record, unless it ends a selection of text.
 * @param {MouseEvent} event
 */
function openRow({ target }) {
  if (target instanceof Element && !target.closest("button") && getSelection()?.isCollapsed)
    target.closest("tbody tr")?.querySelector("button")?.click();
}

/**
 * @param {string} topic
 * @param {StoredRecord[]} records
 */
export function recordTable(topic, records) {
  /** @param {StoredRecord} it */
  const open = (it) =>
    button(String(it.offset), () => showRecord(topic, it), {
      kind: "link",
      label: `Open offset ${it.offset} of partition ${it.partition}`,
    });
  /** @type {Column<StoredRecord>[]} */
  const columns = [
    { title: "Offset", kind: "number", cell: open },
    minor({ title: "Partition", kind: "number", cell: (it) => it.partition }),
    minor({ title: "Timestamp", cell: (it) => preciseTime(it.timestamp_ms) }),
    { title: "Key", kind: "key", cell: (it) => preview(payloadOf(it, "key")) },
    { title: "Value", kind: "value", cell: (it) => preview(payloadOf(it, "value")) },
  ];
  return h(
    "div",
    { class: "records", onclick: openRow },
    table(columns, records, (it) => `${it.partition}-${it.offset}`),
  );
}
