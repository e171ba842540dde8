// Shows the bytes of a key, value or header decoded, or as JSON, text or a hex dump.

import { bytes as size } from "../format.js";
import { h, patch } from "./dom.js";
import { button, muted, notice, row, toast } from "./widgets.js";

/** @import {Child} from "./dom.js" */
/** @import {Decoded} from "../views.js" */
/** @typedef {{text?: string | null, base64?: string, decoded?: Decoded, error?: string}} Payload */

const PREVIEW_MAX = 160;
/** Characters or bytes that are shown. A download has all. */
const SHOWN_MAX = 65_536;
const INDENT_MAX = 32;
const JSON_TOKEN = /"(?:[^"\\]|\\.)*"|\{\s*\}|\[\s*\]|[{}[\],:]|[^\s{}[\],:"]+/g;

/** @param {Payload} payload */
const bytesOf = ({ text, base64 }) =>
  base64 === undefined ? new TextEncoder().encode(text ?? "") : Uint8Array.from(atob(base64), (it) => it.charCodeAt(0));

/** @param {Uint8Array} bytes */
const hex = (bytes) => Array.from(bytes, (byte) => byte.toString(16).padStart(2, "0")).join(" ");

/**
 * Small binary numbers are valid UTF-8 too.
 * @param {Payload} payload
 */
const isBinary = ({ text, base64 }) =>
  base64 !== undefined || /[^\P{Cc}\t\n\r]/u.test(text?.slice(0, PREVIEW_MAX) ?? "");

/** @param {string} text */
function isJson(text, lengthMax = SHOWN_MAX) {
  if (text.length > lengthMax || !/^\s*[{[]/.test(text)) return false;
  try {
    JSON.parse(text);
    return true;
  } catch {
    return false;
  }
}

/**
 * One line for a table.
 * @param {Payload} payload
 * @returns {Child}
 */
export function preview(payload) {
  const { base64, decoded, error } = payload;
  const text = decoded?.json ?? payload.text;
  /** @type {(format: string | undefined, ...content: Child[]) => Child} */
  const line = (format, ...content) => {
    const tag = error
      ? h("span", { class: "tag warn", title: error }, "not decoded")
      : format && h("span", { class: "tag" }, format);
    return h("code", { class: "clip" }, tag, content);
  };
  if (!decoded && isBinary(payload)) {
    return line("binary", hex(bytesOf({ text: text?.slice(0, PREVIEW_MAX), base64: base64?.slice(0, PREVIEW_MAX) })));
  }
  if (!text) return muted(text === "" ? "empty" : "null");
  return line(decoded?.format, text.slice(0, PREVIEW_MAX), text.length > PREVIEW_MAX && "…");
}

/**
 * Indents the tokens as they are. Parsing would round large numbers and drop repeated keys.
 * @param {string} text Valid JSON.
 * @param {(kind: string, token: string) => Child} [paint]
 */
function indented(text, paint = (kind, token) => h("span", { class: `json-${kind}` }, token)) {
  const tokens = text.match(JSON_TOKEN) ?? [];
  let depth = 0;
  const newLine = () => `\n${"  ".repeat(Math.min(depth, INDENT_MAX))}`;
  return tokens.map((token, index) => {
    if (token === "{" || token === "[") {
      depth += 1;
      return token + newLine();
    }
    if (token === "}" || token === "]") {
      depth -= 1;
      return newLine() + token;
    }
    if (token === ",") return token + newLine();
    if (token === ":") return ": ";
    const kind = tokens[index + 1] === ":" ? "name" : token.startsWith('"') ? "string" : "literal";
    return paint(kind, token);
  });
}

/** @param {string} text Stays as it is unless it is JSON. */
export const indentedText = (text) => (isJson(text, Infinity) ? indented(text, (_, token) => token).join("") : text);

/** @param {Uint8Array} bytes */
function hexDump(bytes) {
  const lines = [];
  for (let at = 0; at < Math.min(bytes.length, SHOWN_MAX); at += 16) {
    const line = bytes.subarray(at, at + 16);
    const ascii = String.fromCharCode(...line).replace(/[^ -~]/g, ".");
    lines.push(`${at.toString(16).padStart(6, "0")}  ${hex(line).padEnd(47)}  ${ascii}`);
  }
  return lines.join("\n");
}

/**
 * @param {Uint8Array<ArrayBuffer>} bytes
 * @param {string} name
 */
export function download(bytes, name) {
  const href = URL.createObjectURL(new Blob([bytes], { type: "application/octet-stream" }));
  h("a", { href, download: name }).click();
  URL.revokeObjectURL(href);
}

/** @param {Payload} payload */
async function copy({ text, base64 }) {
  await navigator.clipboard.writeText(base64 ?? text ?? "");
  toast(base64 === undefined ? "Copied." : "Copied as base64.");
}

/**
 * The whole payload, with a choice of formats.
 * @param {string} title
 * @param {Payload} payload
 * @param {string} fileName
 */
export function viewer(title, payload, fileName) {
  const element = h("section", { class: "payload", "aria-label": title });
  if (typeof payload.text !== "string" && payload.base64 === undefined) {
    patch(element, h("header", {}, h("h3", {}, title, muted("null"))));
    return element;
  }
  const { decoded, error } = payload;
  const schema = decoded && `, ${decoded.format}${decoded.schema_id === null ? "" : `, schema ${decoded.schema_id}`}`;
  const bytes = bytesOf(payload);
  const text = payload.text ?? new TextDecoder().decode(bytes);
  /** @type {Record<string, () => Child>} */
  const formats = {
    ...(decoded && {
      Decoded: () => (isJson(decoded.json) ? indented(decoded.json) : decoded.json.slice(0, SHOWN_MAX)),
    }),
    ...(isJson(text) && { JSON: () => indented(text) }),
    Text: () => text.slice(0, SHOWN_MAX),
    Hex: () => hexDump(bytes),
  };
  /** @param {string} chosen */
  const show = (chosen) => {
    const [shown, name] = chosen === "Decoded" ? [{ text: decoded?.json }, `${fileName}.json`] : [payload, fileName];
    const content = bytesOf(shown);
    const choices = Object.keys(formats).map((name) =>
      h(
        "button",
        { type: "button", class: "small", "aria-pressed": String(name === chosen), onclick: () => show(name) },
        name,
      ),
    );
    const tools = row(
      h("div", { class: "segments" }, choices),
      isSecureContext && button("Copy", () => copy(shown), { kind: "small" }),
      button("Download", () => download(content, name), { kind: "small" }),
    );
    patch(
      element,
      h("header", {}, h("h3", {}, title, muted(size(bytes.length), schema)), tools),
      error && notice("warn", `Not decoded: ${error}`),
      h("pre", { tabindex: 0 }, formats[chosen]()),
      content.length > SHOWN_MAX && muted("Only the beginning is shown; the download has all of it."),
    );
  };
  show(!decoded && isBinary(payload) ? "Hex" : Object.keys(formats)[0]);
  return element;
}
