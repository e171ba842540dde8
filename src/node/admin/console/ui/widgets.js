// The small parts that pages are made of.

import { ApiError, messageOf, path } from "../api.js";
import { sentence, visible } from "../format.js";
import { poll } from "../poll.js";
import { currentRoute } from "../router.js";
import { h, patch } from "./dom.js";
import { icon } from "./icons.js";

/** @import {Child} from "./dom.js" */
/** @import {IconName} from "./icons.js" */
/** @typedef {"good" | "warn" | "bad" | "info"} Tone */

const TOAST_MS = 6000;
const TOASTS_MAX = 3;

/** @type {Record<Tone, string[]>} */
const STATES = {
  good: ["active", "healthy", "done", "Stable", "Allow"],
  warn: [
    "draining",
    "unknown",
    "paused",
    "starting",
    "stopping",
    "degraded",
    "NotReady",
    "PreparingRebalance",
    "CompletingRebalance",
  ],
  bad: ["fenced", "killed", "died", "stopped", "failed", "read-only", "unavailable", "Dead", "Deny"],
  info: ["running", "Assigning", "Reconciling"],
};

/** @param {string} state */
export const toneOf = (state) =>
  /** @type {Tone | undefined} */ (Object.entries(STATES).find(([, states]) => states.includes(state))?.[0]);

/**
 * @param {string} text
 * @param {Tone} [tone] Default: that of the state with this name.
 */
export const badge = (text, tone = toneOf(text)) => h("span", { class: `badge ${tone ?? ""}` }, text);

/** @param {Child[]} content */
export const muted = (...content) => h("span", { class: "muted" }, content);

/** @param {Child[]} content */
export const code = (...content) => h("code", {}, content);

/** @param {Child[]} content */
export const row = (...content) => h("div", { class: "row" }, content);

/**
 * A message of the server, which puts commands and settings in backticks.
 * @param {string} text
 */
export const prose = (text) =>
  sentence(text)
    .split("`")
    .map((part, index) => (index % 2 === 1 ? code(part) : part));

/** @param {Child[]} items */
export const list = (items) =>
  items.length > 0 &&
  h(
    "ul",
    {},
    items.map((item) => h("li", {}, item)),
  );

/**
 * @param {string} route
 * @param {Child[]} content
 */
export const link = (route, ...content) => h("a", { href: `#${route}` }, content);

/**
 * @param {string} topic
 * @param {number} partition
 */
export const partitionLink = (topic, partition) =>
  link(path`/topics/${topic}/partitions/${partition}`, `${topic}-${partition}`);

/**
 * @param {string} text
 * @param {() => unknown} onclick A failure is shown as a toast.
 * @param {{kind?: string, symbol?: IconName, label?: string, disabled?: boolean}} [options] `label` is the accessible name.
 */
export function button(text, onclick, { kind = "", symbol, label, disabled } = {}) {
  const run = async () => {
    try {
      await onclick();
    } catch (error) {
      toast(sentence(messageOf(error)), "bad");
    }
  };
  const attributes = { type: "button", class: kind, "aria-label": label, disabled, onclick: run };
  return h("button", attributes, symbol && icon(symbol), text);
}

/**
 * @param {Tone} tone
 * @param {Child[]} content
 */
export const notice = (tone, ...content) =>
  h("div", { class: `notice ${tone}`, role: tone === "bad" ? "alert" : "status" }, icon(tone), h("div", {}, content));

/**
 * A cluster without security settings is not at fault.
 * @param {unknown} error
 */
export const failure = (error) =>
  notice(error instanceof ApiError && error.code === "SECURITY_DISABLED" ? "info" : "bad", prose(messageOf(error)));

/** @param {string[] | undefined} texts */
export const warnings = (texts) => texts?.map((text) => notice("warn", prose(text)));

/** @param {Child[]} content */
export const empty = (...content) => h("div", { class: "empty" }, content);

export const loading = () => h("div", { class: "empty loading", "aria-busy": "true" }, "Loading…");

export const toasts = h("div", { class: "toasts", "aria-live": "polite" });

/**
 * @param {string} text
 * @param {Tone} [tone]
 */
export function toast(text, tone = "good") {
  const element = toasts.appendChild(notice(tone, text));
  if (toasts.childElementCount > TOASTS_MAX) toasts.firstChild?.remove();
  setTimeout(() => element.remove(), TOAST_MS);
}

/**
 * The head of a page. It also sets the title of the tab.
 * @param {string} title
 * @param {{parents?: [route: string, name: string][], about?: Child, actions?: Child}} [options]
 */
export function heading(title, { parents = [], about, actions } = {}) {
  document.title = `${visible(title)} · Kontiki`;
  const trail = parents.map(([route, name]) => link(route, name));
  return h(
    "header",
    { class: "heading" },
    h(
      "div",
      {},
      trail.length > 0 && h("nav", { class: "trail", "aria-label": "Breadcrumb" }, trail),
      h("h1", {}, title),
      about && h("p", { class: "muted" }, about),
    ),
    row(actions),
  );
}

/**
 * @param {string} title
 * @param {Child} aside Beside the title.
 * @param {Child[]} content
 */
export const card = (title, aside, ...content) =>
  h("section", { class: "card", "aria-label": title }, h("header", {}, h("h2", {}, title), row(aside)), content);

/** @param {[name: string, value: Child, tone?: Tone | false][]} figures */
export const stats = (figures) =>
  h(
    "dl",
    { class: "stats" },
    figures.map(([name, value, tone]) => h("div", {}, h("dt", {}, name), h("dd", { class: tone }, value))),
  );

/** @param {([route: string, name: string] | false)[]} pages */
export const tabs = (pages) =>
  h(
    "nav",
    { class: "tabs", "aria-label": "Sections" },
    pages
      .filter((page) => page !== false)
      .map(([route, name]) => h("a", { href: `#${route}`, "aria-current": route === currentRoute() && "page" }, name)),
  );

/**
 * @param {number} value
 * @param {number} max
 * @param {string} label
 */
export const meter = (value, max, label) => h("progress", { value, max: Math.max(max, 1), "aria-label": label });

/**
 * A region that shows what `load` returns, again and again. After a failure it keeps the last content, dimmed.
 * @param {AbortSignal} signal
 * @param {number} intervalMs
 * @param {() => Promise<Child | (() => Child)>} load
 * @param {{onchange: () => void}} [more] A `supplement`, which the function that `load` returns reads.
 */
export function live(signal, intervalMs, load, more) {
  const [problem, content] = [h("div", { class: "stack problem" }), h("div", { class: "stack" }, loading())];
  const show = async () => {
    const view = await load();
    const draw = () => patch(content, typeof view === "function" ? view() : view);
    if (more) more.onchange = draw;
    draw();
    patch(problem);
    content.classList.remove("outdated");
  };
  poll(signal, intervalMs, show, (error) => {
    patch(problem, failure(error));
    content.querySelector(".loading")?.remove();
    content.classList.add("outdated");
  });
  return h("div", { class: "stack" }, problem, content);
}
