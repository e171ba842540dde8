// The first page of a user without Describe on the cluster: the topics, groups and limits that this user may see.

import { get, path } from "../api.js";
import { state, subscribe } from "../cluster.js";
import { count, number } from "../format.js";
import { supplement } from "../poll.js";
import { h, patch } from "../ui/dom.js";
import { minor, numberColumn, table } from "../ui/table.js";
import { button, card, empty, heading, link, live } from "../ui/widgets.js";
import { roleNames, showAccess } from "./access.js";
import { lossNote, unread } from "./backlog.js";
import { GROUP_COLUMNS } from "./groups.js";
import { LIMIT_COLUMNS, loadLimits, scopeName } from "./limits.js";
import { createTopicButton, isInternal, topicHealth, worstLag } from "./topics.js";

/** @import {Child} from "../ui/dom.js" */
/** @import {Column} from "../ui/table.js" */
/** @import {GroupSummary, Topic} from "../views.js" */

const ROWS_MAX = 10;
const INTERVAL_MS = 3000;

/**
 * The first rows of `v1/NOUNs`. The lag needs an answer from every broker, so the rows do not wait for it.
 * @template {{name: string}} T
 * @param {AbortSignal} signal
 * @param {"topic" | "group"} noun
 * @param {(withLag: (item: T) => T) => Column<T>[]} columns
 * @param {() => Child} hint
 */
function firstRows(signal, noun, columns, hint) {
  /** @type {(lag: boolean) => Promise<T[]>} */
  const list = async (lag) => (await get(`v1/${noun}s`, signal, { lag }))[`${noun}s`];
  const lags = supplement(signal, async () => new Map((await list(true)).map((it) => [it.name, it])));
  const shown = columns((it) => lags.value?.get(it.name) ?? it);
  const load = async () => {
    const items = (await list(false)).filter(({ name }) => noun === "group" || !isInternal(name));
    if (items.length === 0) return () => empty(h("strong", {}, `No ${noun}s`), hint());
    return () =>
      h(
        "div",
        {},
        table(shown, items.slice(0, ROWS_MAX), (it) => it.name),
        items.length > ROWS_MAX && h("footer", {}, `${ROWS_MAX} of ${count(items.length, noun)}`),
      );
  };
  return card(`Your ${noun}s`, link(`/${noun}s`, `All ${noun}s`), live(signal, INTERVAL_MS, load, lags));
}

/** @type {(withLag: (topic: Topic) => Topic) => Column<Topic>[]} */
const topicColumns = (withLag) => [
  { title: "Topic", kind: "wide", cell: (it) => link(path`/topics/${it.name}`, it.name) },
  { title: "Health", cell: (it) => topicHealth(it, []) },
  minor(numberColumn("Partitions", (it) => it.partition_count)),
  { title: "Lag", kind: "number", cell: (it) => worstLag(withLag(it).lag) },
];

/** @type {(withLag: (group: GroupSummary) => GroupSummary) => Column<GroupSummary>[]} */
const groupColumns = (withLag) => [
  ...GROUP_COLUMNS,
  { title: "Lag", kind: "number", cell: (it) => [number(unread(withLag(it))), lossNote(withLag(it).backlog)] },
];

/** @param {AbortSignal} signal */
export function teamPage(signal) {
  const [who, limits] = [h("span"), h("div", { class: "stack" })];
  subscribe(signal, () => {
    const roles = roleNames(state.identity);
    patch(who, state.identity?.principal, roles ? ` · Roles: ${roles}` : " · No role");
  });
  const latest = supplement(signal, () => loadLimits(signal));
  latest.onchange = () => {
    const rows = latest.value ?? [];
    patch(limits, rows.length > 0 && card("Your limits", null, table(LIMIT_COLUMNS, rows, scopeName)));
  };
  const noTopics = () =>
    h(
      "span",
      {},
      "You may describe none. If you expect some, tell an operator ",
      button("your user and groups", showAccess, { kind: "link" }),
      ".",
    );
  return [
    heading("Overview", { about: who, actions: createTopicButton() }),
    firstRows(signal, "topic", topicColumns, noTopics),
    firstRows(signal, "group", groupColumns, () => "A group appears when a consumer joins it or commits an offset."),
    limits,
  ];
}
