// Numbers, sizes and times as text.

const INTEGER = new Intl.NumberFormat("en-US", { maximumFractionDigits: 0 });
const SHORT = new Intl.NumberFormat("en-US", { maximumSignificantDigits: 3 });
const UNKNOWN = "–";
/** Control characters other than white space, and those that change the direction of text. */
const INVISIBLE = /[^\P{Cc}\t\n\r]|\p{Bidi_Control}/gu;

/** @param {string} text */
export const visible = (text) =>
  text.replace(INVISIBLE, (it) => `\\u${it.charCodeAt(0).toString(16).padStart(4, "0")}`);

/** @param {number | null | undefined} value */
export const number = (value) => (typeof value === "number" ? INTEGER.format(value) : UNKNOWN);

/**
 * @param {number} value
 * @param {string} noun
 */
export const count = (value, noun) => `${number(value)} ${noun}${value === 1 ? "" : "s"}`;

/** @param {number | null | undefined} value */
export function bytes(value) {
  if (typeof value !== "number") return UNKNOWN;
  const units = ["B", "kB", "MB", "GB", "TB", "PB"];
  const power = Math.min(Math.floor(Math.log10(Math.max(value, 1)) / 3), units.length - 1);
  return `${SHORT.format(value / 1000 ** power)} ${units[power]}`;
}

/** @param {number | null | undefined} value */
export const byteRate = (value) => (typeof value === "number" ? `${bytes(value)}/s` : UNKNOWN);

/** @param {number | null | undefined} value */
export const rate = (value) => (typeof value === "number" ? `${SHORT.format(value)}/s` : UNKNOWN);

/** @param {number | null | undefined} ms */
export function duration(ms) {
  if (typeof ms !== "number") return UNKNOWN;
  if (ms < 1000) return `${SHORT.format(ms)} ms`;
  if (ms < 120_000) return `${SHORT.format(ms / 1000)} s`;
  if (ms < 7_200_000) return `${number(ms / 60_000)} min`;
  if (ms < 172_800_000) return `${number(ms / 3_600_000)} h`;
  return `${SHORT.format(ms / 86_400_000)} d`;
}

/**
 * Exact, unlike `duration`, and as the nodes parse it: `36h`.
 * @param {number | null | undefined} ms
 */
export function period(ms) {
  if (typeof ms !== "number") return UNKNOWN;
  const units = Object.entries({ d: 86_400_000, h: 3_600_000, m: 60_000, s: 1000 });
  const [unit, size] = units.find(([, size]) => ms % size === 0) ?? ["ms", 1];
  return `${ms / size}${unit}`;
}

/**
 * In the browser's time zone, as `2026-03-14 15:09:26.535 +01:00`, which the console and the command line read back. A
 * producer can set a timestamp that is no date; it is shown as `@MILLISECONDS`.
 * @param {number} ms
 */
export function preciseTime(ms) {
  const minutes = -Math.round(new Date(ms).getTimezoneOffset());
  const local = new Date(ms + minutes * 60_000);
  if (ms < 0 || !(local.getUTCFullYear() < 10_000)) return `@${ms}`;
  const offset = new Date(Math.abs(minutes) * 60_000).toISOString().slice(11, 16);
  return `${local.toISOString().replace("T", " ").slice(0, -1)} ${minutes < 0 ? "-" : "+"}${offset}`;
}

/** @param {number} ms */
export const time = (ms) => preciseTime(ms).replace(/\.\d+/, "");

/**
 * The time of day, for an axis.
 * @param {number} ms
 */
export const clock = (ms) => preciseTime(ms).slice(11, 19);

/**
 * The server's messages begin in lower case. One that begins with a name is left alone.
 * @param {string} text
 */
export const sentence = (text) => text.replace(/^[a-z](?=[a-z]* )/, (first) => first.toUpperCase());
