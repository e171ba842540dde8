// Limits for topics and prefixes: the list with what each one has used, and the dialogs that set and lift them.

import { get, path, request } from "../api.js";
import { count, number, period } from "../format.js";
import { may } from "../permissions.js";
import { confirmChange } from "../ui/dialog.js";
import { h } from "../ui/dom.js";
import { amount, input, optionalNumber, select } from "../ui/fields.js";
import { listing, minor, numberColumn } from "../ui/table.js";
import { button, code, heading, link, muted, notice, prose, row, warnings } from "../ui/widgets.js";

/** @import {Values} from "../ui/dialog.js" */
/** @import {Column} from "../ui/table.js" */
/** @import {Limits, LimitsUpdate, ListedLimits} from "../views.js" */

/**
 * @param {AbortSignal} signal
 * @param {string} [topic] Only those that cover it.
 * @returns {Promise<ListedLimits[]>}
 */
export const loadLimits = async (signal, topic) => (await get("v1/limits", signal, { topic })).limits;

/** @param {Pick<ListedLimits, "scope">} it */
export const scopeName = ({ scope: { topic, prefix } }) => (prefix ? `the prefix ${prefix}` : `the topic ${topic}`);

/**
 * The limits that are set, each as its name and in words.
 * @param {Limits} limits
 * @returns {[name: string, text: string][]}
 */
function phrases(limits) {
  /** @type {[keyof Limits, (value: number) => string][]} */
  const all = [
    ["max_partitions", (it) => `at most ${count(it, "partition")}`],
    ["min_replication_factor", (it) => `at least ${count(it, "replica")}`],
    ["max_retention_ms", (it) => `retention of at most ${period(it)}`],
  ];
  return all.flatMap(([name, text]) => (typeof limits[name] === "number" ? [[name, text(limits[name])]] : []));
}

/** @param {Limits} limits */
const inWords = (limits) =>
  phrases(limits)
    .map(([, text]) => text)
    .join(", ") || "none";

/** @param {ListedLimits} it */
export const limitsNotice = (it) =>
  notice(
    it.exceeded.length > 0 ? "warn" : "info",
    `Limits of ${scopeName(it)}: ${inWords(it.limits)}. `,
    it.limits.max_partitions !== null && `Partitions in use: ${number(it.partition_count)}.`,
    it.exceeded.map((text) => h("div", {}, prose(text), ".")),
  );

/** @param {LimitsUpdate} update */
const effect = (update) => [
  notice(
    "info",
    `Limits of ${scopeName(update)}: ${inWords(update.limits)}.`,
    h("div", {}, `Before: ${inWords(update.previous)}.`),
    h("div", {}, `In use: ${count(update.topic_count, "topic")} with ${count(update.partition_count, "partition")}.`),
  ),
  warnings(update.warnings),
];

/** @param {ListedLimits} [listed] */
function setLimits(listed) {
  /** @type {(values: Values, dry_run: boolean) => Promise<LimitsUpdate>} */
  const send = ({ kind, name, partitions, replicas, retention }, dry_run) => {
    const body = {
      ...(listed?.scope ?? { [kind]: name }),
      max_partitions: optionalNumber(partitions),
      min_replication_factor: optionalNumber(replicas),
      max_retention_ms: retention ? amount(retention) : undefined,
    };
    return request("POST", "v1/limits", { query: { dry_run }, body });
  };
  const { max_partitions, min_replication_factor, max_retention_ms } = listed?.limits ?? {};
  const retention = { placeholder: max_retention_ms && period(max_retention_ms) };
  confirmChange({
    title: listed ? `Change the limits of ${scopeName(listed)}` : "Set limits",
    verb: "Set limits",
    about: "An empty field leaves its limit as it is. A limit never deletes anything.",
    fields: h(
      "div",
      { class: "pairs" },
      !listed && [
        input("Name", "name", { required: true }),
        select("Applies to", "kind", [
          ["prefix", "A prefix"],
          ["topic", "One topic"],
        ]),
      ],
      input("Most partitions", "partitions", { type: "number", placeholder: max_partitions }, "Of all its topics."),
      input("Least replication factor", "replicas", { type: "number", placeholder: min_replication_factor }),
      input("Longest retention", "retention", retention, "Such as 30d."),
    ),
    preview: async (values) => effect(await send(values, true)),
    apply: async (values) => `Limits now: ${inWords((await send(values, false)).limits)}.`,
  });
}

/** @param {ListedLimits} listed */
function liftLimits(listed) {
  /** @type {(values: Values, dry_run: boolean) => Promise<LimitsUpdate>} */
  const send = ({ limit }, dry_run) => request("DELETE", "v1/limits", { query: { ...listed.scope, limit, dry_run } });
  confirmChange({
    title: `Lift limits of ${scopeName(listed)}`,
    verb: "Lift",
    isDestructive: true,
    fields: select("Limit", "limit", [["", "All"], ...phrases(listed.limits)]),
    preview: async (values) => effect(await send(values, true)),
    apply: async (values) => `Limits now: ${inWords((await send(values, false)).limits)}.`,
  });
}

/** @type {Column<ListedLimits>[]} */
export const LIMIT_COLUMNS = [
  {
    title: "Applies to",
    kind: "wide",
    cell: ({ scope: { topic, prefix }, limits, exceeded }) => [
      muted(prefix ? "Prefix " : "Topic "),
      link(path`/topics?q=${prefix ?? topic ?? ""}`, code(prefix ?? topic)),
      h("small", { class: "phone" }, inWords({ ...limits, max_partitions: null }).replace(/^none$/, "")),
      exceeded.map((text) => h("small", { class: "warn" }, prose(text))),
    ],
    order: scopeName,
  },
  minor(numberColumn("Topics", (it) => it.topic_count)),
  {
    ...numberColumn("Partitions", (it) => it.partition_count),
    cell: ({ partition_count: used, limits: { max_partitions: most } }) =>
      most === null ? number(used) : `${number(used)} of ${number(most)}`,
  },
  minor(numberColumn("Least replication factor", (it) => it.limits.min_replication_factor)),
  minor(numberColumn("Longest retention", (it) => it.limits.max_retention_ms, period)),
];

/** @type {Column<ListedLimits>} */
const ACTIONS = {
  title: "Actions",
  kind: "actions",
  cell: (it) =>
    may("Alter", "cluster") &&
    row(
      button("Change", () => setLimits(it), { kind: "small", label: `Change the limits of ${scopeName(it)}` }),
      button("Lift", () => liftLimits(it), { kind: "small danger", label: `Lift limits of ${scopeName(it)}` }),
    ),
};

/** @param {AbortSignal} signal */
export const limitsPage = (signal) => [
  heading("Limits", {
    parents: [["/topics", "Topics"]],
    actions: may("Alter", "cluster") && button("Set limits", () => setLimits(), { kind: "primary", symbol: "plus" }),
  }),
  listing(signal, {
    noun: "limits",
    columns: [...LIMIT_COLUMNS, ACTIONS],
    key: scopeName,
    text: ({ scope }) => scope.prefix ?? scope.topic ?? "",
    load: () => loadLimits(signal),
    hint: "A limit bounds the partitions, replicas and retention of a topic, or of all topics with a prefix.",
  }),
];
