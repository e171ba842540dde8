// The list of consumer groups, with the lag of those that are shown.

import { get, path } from "../api.js";
import { number } from "../format.js";
import { parameter } from "../router.js";
import { listing, minor } from "../ui/table.js";
import { badge, heading, link, muted } from "../ui/widgets.js";
import { backlogColumns, lossNote, unread } from "./backlog.js";

/** @import {Column} from "../ui/table.js" */
/** @import {Group, GroupSummary} from "../views.js" */

/**
 * A lower bound is marked as one: a partition without a leader or a commit, or of a hidden topic, has no known lag.
 * @param {Group} group
 */
export function totalLag({ offsets, omitted_offsets }) {
  if (offsets.every((it) => it.lag === null)) return number(null);
  const lag = number(offsets.reduce((sum, it) => sum + (unread(it) ?? 0), 0));
  const isPartial = omitted_offsets > 0 || offsets.some((it) => it.lag === null && it.end !== 0);
  return isPartial ? `at least ${lag}` : lag;
}

/** @param {Group} group */
export const topicsOf = (group) => [...new Set(group.offsets.map(({ topic }) => topic))];

/** @type {Column<GroupSummary>[]} */
export const GROUP_COLUMNS = [
  { title: "Group", kind: "wide", cell: (it) => link(path`/groups/${it.name}`, it.name), order: (it) => it.name },
  { title: "State", cell: (it) => badge(it.state), order: (it) => it.state },
  minor({ title: "Protocol", cell: (it) => it.type, order: (it) => it.type }),
];

const isByLag = () => /^-?(Lag|Age|Loss in)$/.test(parameter("sort"));

/** @param {AbortSignal} signal */
export function groupsPage(signal) {
  /**
   * Null for a group that could not be described; its page gives the reason.
   * @type {Map<string, Group | null>}
   */
  const details = new Map();
  /** @type {(title: string, kind: string, text: (group: Group) => string) => Column<GroupSummary>} */
  const detail = (title, kind, text) => ({
    title,
    kind,
    cell: ({ name }) => {
      const group = details.get(name);
      return group ? text(group) : muted(group === null ? "unknown" : "…");
    },
  });
  const lag = detail("Lag", "number", totalLag);
  /** @param {GroupSummary} it */
  const measured = (it) => (typeof it.lag === "number" ? it : (details.get(it.name) ?? it));
  /** @type {Column<GroupSummary>[]} */
  const columns = [
    ...GROUP_COLUMNS,
    minor(detail("Topics", "number", (it) => number(topicsOf(it).length))),
    minor(detail("Members", "number", (it) => number(it.members.length))),
    {
      ...lag,
      cell: (it) => [typeof it.lag === "number" ? number(unread(it)) : lag.cell(it), lossNote(measured(it).backlog)],
      order: (it) => unread(it) ?? -1,
    },
    ...backlogColumns(measured),
  ];
  /** @type {(shown: GroupSummary[], draw: () => void) => Promise<void>} */
  const enrich = async (shown, draw) => {
    // One at a time: a node has four broker connections for all its callers.
    for (const { name } of shown) {
      if (signal.aborted || (isByLag() && shown[0].lag === undefined)) return;
      details.set(name, await get(path`v1/groups/${name}`, signal).catch(() => null));
      draw();
    }
  };
  return [
    heading("Consumer groups"),
    listing(signal, {
      noun: "groups",
      columns,
      key: (it) => it.name,
      // The lag of all groups makes the brokers measure every offset, so only sorting asks for it.
      load: async () => (await get("v1/groups", signal, { lag: isByLag() })).groups,
      enrich,
      hint: "A group appears when a consumer joins it or commits an offset.",
    }),
  ];
}
