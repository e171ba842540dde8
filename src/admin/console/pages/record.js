// The dialogs of the record browser: one record in full, and producing one.

import { path, request } from "../api.js";
import { preciseTime } from "../format.js";
import { confirmChange, openDialog } from "../ui/dialog.js";
import { h } from "../ui/dom.js";
import { checkbox, input, optionalNumber, select, textarea } from "../ui/fields.js";
import { viewer } from "../ui/payload.js";
import { link, muted } from "../ui/widgets.js";

/** @import {Produced, StoredRecord} from "../views.js" */

const HEADERS_SHOWN = 100;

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
      [h("dt", {}, "Timestamp"), h("dd", {}, preciseTime(timestamp_ms), muted(` (${timestamp_ms})`))],
      [h("dt", {}, "Link"), h("dd", {}, link(address, "This record"))],
    ),
    viewer("Key", { text: record.key, base64: record.key_base64 }, `${name}.key`),
    viewer("Value", { text: record.value, base64: record.value_base64 }, `${name}.value`),
    headers
      .slice(0, HEADERS_SHOWN)
      .map((it) => viewer(`Header ${it.name}`, { text: it.value, base64: it.value_base64 }, `${name}.header`)),
    headers.length > HEADERS_SHOWN && muted(`Only the first ${HEADERS_SHOWN} of ${headers.length} headers are shown.`),
  );
  openDialog(`Partition ${partition}, offset ${offset}`, content, "drawer");
}

/**
 * @param {string} topic
 * @param {() => void} onProduced
 */
export function produceRecord(topic, onProduced) {
  confirmChange({
    title: `Produce to ${topic}`,
    verb: "Produce",
    fields: [
      input("Key", "key", { placeholder: "None" }),
      textarea("Value", "value"),
      select("Encoding of key and value", "suffix", [
        ["", "Text"],
        ["_base64", "Base64"],
      ]),
      input("Partition", "partition", { type: "number", min: 0, placeholder: "By the key" }),
      checkbox("Tombstone: a null value", { name: "tombstone" }),
    ],
    apply: async ({ key, value, suffix, partition, tombstone }) => {
      const record = {
        partition: optionalNumber(partition),
        [`key${suffix}`]: key || undefined,
        [`value${suffix}`]: tombstone ? undefined : value,
      };
      /** @type {Produced} */
      const { records } = await request("POST", path`v1/topics/${topic}/records`, { body: { records: [record] } });
      onProduced();
      return `Wrote offset ${records[0].offset} of partition ${records[0].partition}.`;
    },
  });
}
