// Who uses a topic: the groups with their lag in it, and the users that have written or read it.

import { get, path } from "../api.js";
import { number, time } from "../format.js";
import { may } from "../permissions.js";
import { h, patch } from "../ui/dom.js";
import { listing, table } from "../ui/table.js";
import { card, empty, link, live, muted, warnings } from "../ui/widgets.js";
import { backlogColumns, lossNote, unread } from "./backlog.js";
import { GROUP_COLUMNS } from "./groups.js";
import { topicFrame } from "./topic.js";

/** @import {Column} from "../ui/table.js" */
/** @import {GroupSummary, LastUse, TopicUser, TopicUsers} from "../views.js" */

/** @param {number | null} ms */
const seen = (ms) => (ms === null ? muted("not seen") : time(ms));

/** @type {Column<LastUse>[]} */
export const LAST_USE_COLUMNS = [
  { title: "Last write", cell: (it) => seen(it.last_write_ms) },
  { title: "Last read", cell: (it) => seen(it.last_read_ms) },
];

/**
 * @param {AbortSignal} signal
 * @param {string} topic
 */
export function consumersPage(signal, topic) {
  const doubt = h("div", { class: "stack" });
  const load = async () => {
    /** @type {{groups: GroupSummary[], unknown: string | null}} */
    const { groups, unknown } = (await get(path`v1/topics/${topic}`, signal, { contents: true })).consumers;
    patch(doubt, unknown && warnings([unknown]));
    return groups;
  };
  return [
    topicFrame(signal, topic),
    doubt,
    listing(signal, {
      noun: "groups",
      columns: [
        ...GROUP_COLUMNS,
        {
          title: "Lag in this topic",
          kind: "number",
          cell: (it) => [number(unread(it)), lossNote(it.backlog)],
          order: (it) => unread(it) ?? -1,
        },
        ...backlogColumns((/** @type {GroupSummary} */ it) => it),
      ],
      key: (it) => it.name,
      load,
      hint: "A group appears when it commits an offset of this topic.",
    }),
  ];
}

/**
 * @param {AbortSignal} signal
 * @param {string} topic
 */
export function topicUsersPage(signal, topic) {
  const [clients, mayList] = [path`/clients?topic=${topic}`, may("Describe", "cluster")];
  /** @type {Column<TopicUser>} */
  const user = {
    title: "User",
    kind: "wide",
    cell: ({ principal }) => (mayList ? link(clients + path`&user=${principal}`, principal) : principal),
  };
  const load = async () => {
    /** @type {TopicUsers} */
    const used = (await get(path`v1/topics/${topic}`, signal, { contents: true })).last_use;
    const since = used.observed_since_ms === null ? "yet" : `since ${time(used.observed_since_ms)}`;
    return h(
      "div",
      {},
      used.unknown && warnings([`users may be missing: ${used.unknown}`]),
      used.users.length > 0
        ? table([user, ...LAST_USE_COLUMNS], used.users, (it) => it.principal)
        : !used.unknown && empty(`No use has been observed ${since}.`),
      used.has_more_users && h("footer", {}, muted("It has had further users.")),
    );
  };
  return [
    topicFrame(signal, topic),
    card("Users", mayList && link(clients, "Clients of this topic"), live(signal, 3000, load)),
  ];
}
