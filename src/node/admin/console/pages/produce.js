// The dialog that produces one record.

import { path, request } from "../api.js";
import { closeDialogs, confirmChange } from "../ui/dialog.js";
import { h } from "../ui/dom.js";
import { checkbox, input, optionalNumber, select, textarea } from "../ui/fields.js";
import { button, row } from "../ui/widgets.js";

/** @import {Produced, StoredRecord} from "../views.js" */

/** Fired at the document after a record is written. */
export const PRODUCED = "kontiki-produced";

/** @param {HTMLElement} headers */
function addHeader(headers) {
  /** @param {string} label */
  const field = (label) => h("input", { "aria-label": label, placeholder: label, spellcheck: "false" });
  const name = Object.assign(field("Header name"), { required: true });
  const line = h("div", { class: "header-fields" }, name, field("Header value"));
  line.append(button("", () => line.remove(), { kind: "plain", symbol: "close", label: "Remove header" }));
  headers.append(line);
  name.focus();
}

/** @param {string} topic */
export function produceRecord(topic) {
  const headers = h("div", { class: "stack headers" });
  confirmChange({
    title: `Produce to ${topic}`,
    verb: "Produce",
    fields: [
      input("Key", "key", { placeholder: "None" }),
      textarea("Value", "value"),
      input(
        "Value schema",
        "schema",
        { placeholder: "None" },
        "An Avro or Protobuf subject or id in the registry. The value is then JSON.",
      ),
      h(
        "div",
        { class: "field" },
        h("span", {}, "Headers"),
        headers,
        row(button("Add header", () => addHeader(headers), { kind: "small", symbol: "plus" })),
      ),
      select("Encoding of the key, value and header values", "suffix", [
        ["", "Text"],
        ["_base64", "Base64"],
      ]),
      input("Partition", "partition", { type: "number", min: 0, placeholder: "By the key" }),
      checkbox("Tombstone: a null value", { name: "tombstone" }),
    ],
    apply: async ({ key, value, schema, suffix, partition, tombstone }) => {
      const record = {
        partition: optionalNumber(partition),
        [`key${suffix}`]: key || undefined,
        [`value${suffix}`]: tombstone ? undefined : value,
        headers: [...headers.children].map((line) => {
          const [name, text] = line.querySelectorAll("input");
          return { name: name.value, [`value${suffix}`]: text.value };
        }),
      };
      const body = { records: [record], value_schema: schema ? { schema } : undefined };
      /** @type {Produced} */
      const { records } = await request("POST", path`v1/topics/${topic}/records`, { body });
      document.dispatchEvent(new Event(PRODUCED));
      return `Wrote offset ${records[0].offset} of partition ${records[0].partition}.`;
    },
  });
}

/**
 * Writes the same key, value and headers as a new record.
 * @param {string} origin
 * @param {StoredRecord} record
 */
export function sendAgain(origin, { key, key_base64, value, value_base64, headers, partition }) {
  closeDialogs();
  confirmChange({
    title: "Send this record again",
    verb: "Send",
    fields: [input("Topic", "topic", { value: origin, required: true })],
    apply: async ({ topic }) => {
      const place = topic === origin ? { partition } : {};
      const body = { records: [{ key, key_base64, value, value_base64, headers, ...place }] };
      /** @type {Produced} */
      const { records } = await request("POST", path`v1/topics/${topic}/records`, { body });
      document.dispatchEvent(new Event(PRODUCED));
      return `Wrote offset ${records[0].offset} of ${topic}-${records[0].partition}.`;
    },
  });
}
