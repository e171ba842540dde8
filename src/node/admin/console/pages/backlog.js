// How far a group is behind: its lag, the age of that, the time until records are lost, and those that are.

import { count, duration, number } from "../format.js";
import { h } from "../ui/dom.js";
import { minor } from "../ui/table.js";
import { muted, notice } from "../ui/widgets.js";

/** @import {Column} from "../ui/table.js" */
/** @import {Backlog, Behind} from "../views.js" */

/**
 * The lag without the lost records, which the field `lag` includes.
 * @param {Behind} behind
 */
export const unread = ({ lag, backlog }) => (typeof lag === "number" ? Math.max(lag - (backlog?.lost ?? 0), 0) : null);

/**
 * The line below a lag.
 * @param {Backlog | null} [backlog]
 */
export function lossNote(backlog) {
  if (backlog?.lost) return h("small", { class: "bad" }, `${number(backlog.lost)} deleted unread`);
  return backlog?.is_near_loss && h("small", { class: "warn" }, "near a loss");
}

/** @param {number} lost */
export const lossNotice = (lost) =>
  lost > 0 && notice("bad", `${count(lost, "record")} ${lost === 1 ? "was" : "were"} deleted unread.`);

/** @param {Backlog | null} [backlog] */
export function age(backlog) {
  if (typeof backlog?.age_ms !== "number") return muted("unknown");
  return `${backlog.is_age_approximate ? "~" : ""}${duration(backlog.age_ms)}`;
}

/** @param {Backlog | null} [backlog] */
export function lossIn(backlog) {
  if (typeof backlog?.age_ms !== "number") return muted("unknown");
  const { loss_in_ms: ms, loss_cause: cause } = backlog;
  if (ms === null) return muted("no risk");
  const left = ms === 0 ? "now" : `${cause === "retention.bytes" ? "~" : ""}${duration(ms)}`;
  return [left, cause === "delete.retention.ms" && h("small", {}, "only deletions")];
}

/**
 * Sorts the largest loss first, then the nearest.
 * @param {Backlog | null} [backlog]
 */
const urgency = (backlog) => (backlog?.lost ? -backlog.lost : (backlog?.loss_in_ms ?? Number.MAX_VALUE));

/**
 * @template T
 * @param {(item: T) => Behind} of
 * @returns {Column<T>[]}
 */
export function backlogColumns(of) {
  /** @type {(show: typeof lossIn | typeof age) => Column<T>["cell"]} */
  const cell = (show) => (it) => (of(it).backlog || unread(of(it)) !== null ? show(of(it).backlog) : number(null));
  return [
    minor({ title: "Age", kind: "number", cell: cell(age), order: (it) => of(it).backlog?.age_ms ?? -1 }),
    minor({ title: "Loss in", kind: "deadline", cell: cell(lossIn), order: (it) => urgency(of(it).backlog) }),
  ];
}
