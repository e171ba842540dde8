// Typed positions in a partition. A time without an offset is in the browser's time zone, but the nodes read it as UTC,
// so every typed time is resolved here.

import { preciseTime, time } from "./format.js";

const TIME = /^(\d{4}-\d\d-\d\d)(?:[T\s]+(\d\d:\d\d)(:\d\d)?(?:\.(\d+))?\s*(Z|[+-]\d\d(?::?\d\d)?)?)?$/i;
const UNITS_MS = new Map(Object.entries({ s: 1000, m: 60_000, h: 3_600_000, d: 86_400_000 }));

/** A time to show in the hint of a field. */
export const exampleTime = () => time(Date.UTC(2026, 2, 14, 15, 9, 26));

/**
 * The instant of a time or of `@MILLISECONDS`, and NaN for any other text. An hour that the clocks repeat is its first
 * occurrence.
 * @param {string} text
 */
function instantOf(text) {
  if (/^@-?\d+$/.test(text)) return Number(text.slice(1));
  const [, date, minutes = "00:00", seconds = ":00", fraction = "", zone] = TIME.exec(text) ?? [];
  const wall = `${date}T${minutes}${seconds}.${fraction.padEnd(3, "0").slice(0, 3)}`;
  const offset = zone?.toUpperCase().replace(/(\d\d):?(\d\d)?/, (_, hours, rest = "00") => `${hours}:${rest}`) ?? "";
  // The browser would move 30 February, or an hour that the clocks skip, to a later time.
  const read = new Date(offset ? `${wall}Z` : wall);
  const again = new Date(read.getTime() - (offset ? 0 : read.getTimezoneOffset() * 60_000));
  return again.toJSON() === `${wall}Z` ? Date.parse(wall + offset) : NaN;
}

/**
 * A position that means the same in every time zone, for a link. Text that is no time stays.
 * @param {string} text
 */
export function linkedPosition(text) {
  const ms = TIME.test(text.trim()) ? instantOf(text.trim()) : NaN;
  return Number.isNaN(ms) ? text.trim() : new Date(ms).toISOString().replace(".000", "");
}

/**
 * The position of a link, for a field.
 * @param {string} text
 */
export const shownPosition = (text) => (TIME.test(text) && instantOf(text) >= 0 ? preciseTime(instantOf(text)) : text);

/**
 * A time for a request. Throws for any other text.
 * @param {string} text
 */
export function sentTime(text) {
  if (!Number.isNaN(instantOf(text.trim()))) return linkedPosition(text);
  throw new Error(`"${text}" is not a time that exists. Write one like ${exampleTime()}.`);
}

/**
 * A position for a request. Throws for text that begins like a date and is no time.
 * @param {string} text
 */
export const sentPosition = (text) => (/^\s*[+-]?\d+[-T]/i.test(text) ? sentTime(text) : text.trim());

/**
 * The instant that a time or an age stands for, for a preview. Undefined for other positions.
 * @param {string} text
 */
export function resolvedTime(text) {
  const [, amount, unit] = /^(\d+)([smhd])$/.exec(text.trim()) ?? [];
  const [ageMs, ms] = [Number(amount) * (UNITS_MS.get(unit) ?? NaN), instantOf(text.trim())];
  // A node measures an age from its own clock.
  if (ageMs >= 0) return `about ${time(Date.now() - ageMs)}`;
  return Number.isNaN(ms) ? undefined : preciseTime(ms);
}
