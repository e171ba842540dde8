// Tables. Only one page of rows is in the document, however long the list is.

import { number } from "../format.js";
import { poll, refresh } from "../poll.js";
import { parameter, setParameters } from "../router.js";
import { h, patch } from "./dom.js";
import { search } from "./fields.js";
import { button, empty, failure, loading, muted, row } from "./widgets.js";

/** @import {Child} from "./dom.js" */
/**
 * @template T
 * @typedef {object} Column
 * @property {string} title
 * @property {(item: T) => Child} cell
 * @property {string} [kind] A class: `number`, `deadline`, `time`, `wide`, `name`, `centre` or `actions`.
 * @property {boolean} [isMinor] A phone does not show it.
 * @property {(item: T) => string | number} [order] Makes the column sortable.
 */

export const PAGE_SIZE = 50;
const COLLATOR = new Intl.Collator("en", { numeric: true });

/**
 * @template T
 * @param {Column<T>[]} columns
 * @param {T[]} items
 * @param {(item: T) => string | number} key
 * @param {() => void} [onsort]
 */
export function table(columns, items, key, onsort) {
  const classes = columns.map(({ kind = "", isMinor }) => (isMinor ? `${kind} minor` : kind));
  const head = columns.map(({ title, kind, order }, at) => {
    if (!order || !onsort) return h("th", { class: classes[at], scope: "col" }, h("span", {}, title));
    const direction = { [title]: "ascending", [`-${title}`]: "descending" }[parameter("sort")];
    const sort = () => {
      // Of amounts, the largest are of interest.
      const isDescending = direction ? direction === "ascending" : kind === "number";
      setParameters({ sort: isDescending ? `-${title}` : title, page: null });
      onsort();
    };
    return h(
      "th",
      { class: classes[at], scope: "col", "aria-sort": direction },
      button(title, sort, { kind: "plain" }),
    );
  });
  const rows = items.map((item) =>
    h(
      "tr",
      { "data-key": key(item) },
      columns.map(({ cell }, at) => h("td", { class: classes[at] }, cell(item))),
    ),
  );
  return h("div", { class: "table" }, h("table", {}, h("thead", {}, h("tr", {}, head)), h("tbody", {}, rows)));
}

/**
 * @template T
 * @param {string} title
 * @param {(item: T) => number | null | undefined} value
 * @param {(value: number | null | undefined) => string} [format]
 * @returns {Column<T>}
 */
export const numberColumn = (title, value, format = number) => ({
  title,
  kind: "number",
  cell: (item) => format(value(item)),
  order: (item) => value(item) ?? -1,
});

/**
 * @template T
 * @param {Column<T>} column
 * @returns {Column<T>}
 */
export const minor = (column) => ({ ...column, isMinor: true });

/**
 * The index of the first item on the page that the address names.
 * @param {number} [total]
 * @param {string} [name] The parameter.
 */
export function pageStart(total = Infinity, name = "page") {
  const page = Math.min(Number.parseInt(parameter(name)) || 1, Math.ceil(total / PAGE_SIZE));
  return Math.max(page - 1, 0) * PAGE_SIZE;
}

/**
 * @param {number} total
 * @param {() => void} onchange
 * @param {string} [name] The parameter.
 */
export function pager(total, onchange, name = "page") {
  if (total <= PAGE_SIZE) return null;
  const start = pageStart(total, name);
  const [page, last] = [start / PAGE_SIZE + 1, Math.ceil(total / PAGE_SIZE)];
  /** @type {(text: string, to: number) => Child} */
  const turn = (text, to) => {
    const go = () => {
      setParameters({ [name]: to === 1 ? null : to });
      onchange();
    };
    return button(text, go, { kind: "small", disabled: to === page || to < 1 || last < to });
  };
  return h(
    "footer",
    {},
    muted(`${number(start + 1)}–${number(Math.min(start + PAGE_SIZE, total))} of ${number(total)}`),
    row(turn("First", 1), turn("Previous", page - 1), turn("Next", page + 1), turn("Last", last)),
  );
}

/**
 * @template T
 * @typedef {object} Listing
 * @property {string} noun In the plural.
 * @property {Column<T>[]} columns
 * @property {(item: T) => string} key
 * @property {(item: T) => string} [text] What the search looks at. Default: the key.
 * @property {() => Promise<T[]>} load
 * @property {(shown: T[], draw: () => void) => Promise<void>} [enrich] Loads more about the rows that are shown.
 * @property {{onchange: () => void}} [more] A `supplement` that the columns read.
 * @property {(all: T[]) => void} [ondraw]
 * @property {Child} [filters]
 * @property {string} [hint] Shown with an empty list.
 * @property {number} [intervalMs]
 */

/**
 * A live list with search, sorting and pages, all of which are kept in the address.
 * @template T
 * @param {AbortSignal} signal
 * @param {Listing<T>} listing
 */
export function listing(signal, listing) {
  const { noun, columns, key, text = key, load, enrich, more, ondraw, filters, hint, intervalMs = 3000 } = listing;
  const [problem, content] = [h("div", { class: "stack problem" }), h("div", {}, loading())];
  /** @type {T[] | undefined} */
  let all;
  /** @type {T[]} */
  let shown = [];
  const draw = () => {
    if (!all) return;
    ondraw?.(all);
    const wanted = parameter("q").toLowerCase();
    const items = sorted(
      columns,
      all.filter((item) => text(item).toLowerCase().includes(wanted)),
    );
    const start = pageStart(items.length);
    shown = items.slice(start, start + PAGE_SIZE);
    if (items.length > 0) patch(content, table(columns, shown, key, onsort), pager(items.length, draw));
    else if (all.length > 0) patch(content, empty(`No ${noun} match the search.`));
    else patch(content, empty(h("strong", {}, `No ${noun}`), hint));
  };
  if (more) more.onchange = draw;
  const onsort = () => {
    draw();
    // What is loaded may depend on the order.
    refresh();
  };
  const step = async () => {
    all = await load();
    patch(problem);
    content.classList.remove("outdated");
    draw();
    await enrich?.(shown, draw);
  };
  poll(signal, intervalMs, step, (error) => {
    patch(problem, failure(error));
    content.querySelector(".loading")?.remove();
    content.classList.add("outdated");
  });
  const bar = h("header", {}, search(`Search ${noun}`, draw), row(filters));
  return h("section", { class: "card", "aria-label": noun }, bar, problem, content);
}

/**
 * @template T
 * @param {Column<T>[]} columns
 * @param {T[]} items
 */
export function sorted(columns, items) {
  const sort = parameter("sort");
  const order = columns.find(({ title }) => title === sort.replace(/^-/, ""))?.order;
  if (!order) return items;
  const sign = sort.startsWith("-") ? -1 : 1;
  return items.toSorted((left, right) => {
    const [a, b] = [order(left), order(right)];
    return sign * (typeof a === "number" && typeof b === "number" ? a - b : COLLATOR.compare(String(a), String(b)));
  });
}
