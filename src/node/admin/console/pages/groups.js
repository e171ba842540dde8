// The list of consumer groups, with the lag of those that are shown.

import { get, path } from "../api.js";
import { number } from "../format.js";
import { parameter } from "../router.js";
import { listing } from "../ui/table.js";
import { badge, heading, link, muted } from "../ui/widgets.js";

/** @import {Column} from "../ui/table.js" */
/** @import {Group, GroupSummary} from "../views.js" */

/**
 * A lower bound is marked as one: a partition without a leader or a commit, or of a hidden topic, has no known lag.
 * @param {Group} group
 */
export function totalLag({ offsets, omitted_offsets }) {
  if (offsets.every((it) => it.offset === null && it.lag === null)) return number(null);
  const lag = number(offsets.reduce((sum, it) => sum + (it.lag ?? 0), 0));
  const isPartial = omitted_offsets > 0 || offsets.some((it) => it.lag === null && it.end !== 0);
  return isPartial ? `at least ${lag}` : lag;
}

/** @param {Group} group */
export const topicsOf = (group) => [...new Set(group.offsets.map(({ topic }) => topic))];

/** @type {Column<GroupSummary>[]} */
export const GROUP_COLUMNS = [
  { title: "Group", kind: "wide", cell: (it) => link(path`/groups/${it.name}`, it.name), order: (it) => it.name },
  { title: "State", cell: (it) => badge(it.state), order: (it) => it.state },
  { title: "Protocol", cell: (it) => it.type, order: (it) => it.type },
];

const isByLag = () => parameter("sort").endsWith("Lag");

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
  /** @type {Column<GroupSummary>[]} */
  const columns = [
    ...GROUP_COLUMNS,
    detail("Topics", "number", (it) => number(topicsOf(it).length)),
    detail("Members", "number", (it) => number(it.members.length)),
    { ...lag, cell: (it) => (typeof it.lag === "number" ? number(it.lag) : lag.cell(it)), order: (it) => it.lag ?? -1 },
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
      // The lag of all groups costs the node a request for each, so only sorting asks for it.
      load: async () => (await get("v1/groups", signal, { lag: isByLag() })).groups,
      enrich,
      hint: "A group appears when a consumer joins it or commits an offset.",
    }),
  ];
}
