// A text with line numbers, and the difference between two texts.

import { number } from "../format.js";
import { h } from "./dom.js";
import { muted, notice } from "./widgets.js";

/** @typedef {{mark: " " | "-" | "+", text: string}} Line */

/** The search takes the square of this in memory, and at worst this many passes over the texts. */
const EDITS_MAX = 1000;
const STEPS_MAX = 10_000_000;
const ROWS_MAX = 3000;
const LINE_MAX = 2000;
/** Unchanged lines around a change. */
const CONTEXT = 8;

/** @type {(mark: Line["mark"], texts: string[]) => Line[]} */
const marked = (mark, texts) => texts.map((text) => ({ mark, text }));

/**
 * The fewest removals and additions, by Myers' algorithm. Null if finding them takes too long.
 * @param {string[]} old
 * @param {string[]} next
 */
function edits(old, next) {
  /** @typedef {{x: number, y: number, mark?: "-" | "+", before?: Path}} Path An edit, then equal lines up to x and y. */
  /** @type {Path[]} */
  let paths = [{ x: 0, y: 0 }];
  for (let steps = 0; paths.length <= EDITS_MAX && steps < STEPS_MAX;) {
    for (const path of paths) {
      for (; path.x < old.length && old[path.x] === next[path.y]; path.x++, path.y++) steps++;
      if (path.x < old.length || path.y < next.length) continue;
      const parts = [];
      let at = path;
      for (; at.before && at.mark; at = at.before) {
        const { x, y } = at.before;
        parts.push(marked(" ", old.slice(at.mark === "-" ? x + 1 : x, at.x)));
        parts.push(marked(at.mark, [at.mark === "-" ? old[x] : next[y]]));
      }
      return [marked(" ", old.slice(0, at.x)), ...parts.reverse()].flat();
    }
    paths = Array.from({ length: paths.length + 1 }, (_, index) => {
      const [left, above] = [paths[index - 1], paths[index]];
      return !left || (above && left.x < above.x)
        ? { x: above.x, y: above.y + 1, mark: "+", before: above }
        : { x: left.x + 1, y: left.y, mark: "-", before: left };
    });
  }
  return null;
}

/**
 * @param {Line[]} lines
 * @param {boolean} folds Whether lines far from a change are left out.
 */
function draw(lines, folds) {
  const rows = [];
  let [position, isInGap, isCut] = [0, false, false];
  for (const [index, { mark, text }] of lines.entries()) {
    if (mark !== "-") position++;
    if (folds && lines.slice(Math.max(index - CONTEXT, 0), index + CONTEXT + 1).every((it) => it.mark === " ")) {
      if (!isInGap) rows.push(h("span", {}, muted("  ⋯")));
      isInGap = true;
      continue;
    }
    isInGap = false;
    isCut ||= rows.length >= ROWS_MAX || text.length > LINE_MAX;
    if (rows.length >= ROWS_MAX) break;
    const tag = mark === "+" ? "ins" : mark === "-" ? "del" : "span";
    rows.push(h(tag, { "data-line": mark !== "-" && position }, folds && `${mark} `, text.slice(0, LINE_MAX)));
  }
  return [
    isCut && notice("info", `Only ${number(ROWS_MAX)} lines of ${number(LINE_MAX)} characters are shown.`),
    h("pre", { class: "lines", tabindex: 0 }, rows),
  ];
}

/** @param {string[]} lines */
export const numbered = (lines) => draw(marked(" ", lines), false);

/**
 * Line numbers are those of `next`.
 * @param {string[]} old
 * @param {string[]} next
 */
export function difference(old, next) {
  const lines = edits(old, next);
  if (!lines) return notice("info", "The texts differ in too many lines to compare them here.");
  return lines.some((it) => it.mark !== " ") ? draw(lines, true) : notice("info", "The texts are equal.");
}
