// Cluster links: their list, and one link with its mirror topics and its changes.

import { get, path, request } from "../api.js";
import { count, duration, number } from "../format.js";
import { may } from "../permissions.js";
import { refresh } from "../poll.js";
import { confirmChange } from "../ui/dialog.js";
import { h, patch } from "../ui/dom.js";
import { checkbox } from "../ui/fields.js";
import { listing, minor, numberColumn, PAGE_SIZE, pager, pageStart, sorted, table } from "../ui/table.js";
import { badge, button, card, empty, heading, link, list, live, notice, prose, row, stats } from "../ui/widgets.js";
import { follows, mirrorTopics, progress, stateBadge, urgency } from "./mirrors.js";

/** @import {Values} from "../ui/dialog.js" */
/** @import {Column} from "../ui/table.js" */
/** @import {Tone} from "../ui/widgets.js" */
/** @import {CutOver, Link} from "../views.js" */
/** @import {MirrorTopic} from "./mirrors.js" */
/** @typedef {(name: string, topic?: string) => void} Action Without a topic, it is for the whole link. */

const NOTES_SHOWN = 20;

/**
 * @param {Tone} tone
 * @param {string} title
 * @param {string[]} texts
 */
function notes(tone, title, texts) {
  const rest = texts.length - NOTES_SHOWN;
  const items = [...texts.slice(0, NOTES_SHOWN).map(prose), ...(rest > 0 ? [`And ${number(rest)} more.`] : [])];
  return texts.length > 0 && notice(tone, h("strong", {}, title), list(items));
}

/** @type {(name: string, topic?: string) => {subject: string, topics: string[]}} */
const scope = (name, topic) => (topic ? { subject: topic, topics: [topic] } : { subject: `link ${name}`, topics: [] });

/** @type {Action} */
function pause(name, topic) {
  const { subject, topics } = scope(name, topic);
  confirmChange({
    title: `Pause ${subject}`,
    verb: "Pause",
    about: "Copying stops until you resume it. Records that the source deletes meanwhile are never copied.",
    apply: async () => {
      await request("POST", path`v1/links/${name}/pause`, { body: { topics } });
      return `Paused ${subject}.`;
    },
  });
}

/** @type {Action} */
function resume(name, topic) {
  const { subject, topics } = scope(name, topic);
  confirmChange({
    title: `Resume ${subject}`,
    verb: "Resume",
    about: "Paused mirrors copy again, and failed ones are retried.",
    apply: async () => {
      await request("POST", path`v1/links/${name}/resume`, { body: { topics } });
      return `Resumed ${subject}.`;
    },
  });
}

/** @type {Action} */
function promote(name, topic) {
  const { subject, topics } = scope(name, topic);
  /** @type {(values: Values, dry_run: boolean) => Promise<CutOver>} */
  const send = ({ stopped }, dry_run) =>
    request("POST", path`v1/links/${name}/promote`, {
      query: { dry_run },
      body: { topics, producers_stopped: Boolean(stopped) },
    });
  confirmChange({
    title: `Promote ${subject}`,
    verb: "Promote",
    about:
      "An ACL denies writes at the source, copying ends, and clients can write here. Stop the clients at the source first.",
    fields: checkbox("The producers have stopped; add no ACL", { name: "stopped" }),
    isDestructive: true,
    typed: topic ?? name,
    preview: async (values) => {
      const { topics, problems, warnings } = await send(values, true);
      return [
        notes("bad", "Nothing is promoted while these remain", problems) ||
          notice("good", `Ready to promote ${count(topics.length, "topic")}.`),
        notes("warn", "Warnings", warnings),
      ];
    },
    apply: async (values) => `Promoted ${count((await send(values, false)).topics.length, "topic")}.`,
  });
}

/** @type {Column<Link>[]} */
const LINKS = [
  {
    title: "Link",
    kind: "wide",
    cell: (it) => [link(path`/links/${it.name}`, it.name), h("small", {}, it.source)],
    order: (it) => it.name,
  },
  { title: "State", cell: (it) => stateBadge(it.state), order: (it) => urgency(it.state) },
  minor(numberColumn("Topics", (it) => it.topic_count)),
  numberColumn("Lag", (it) => it.lag),
  minor({ title: "Progress", cell: progress }),
  {
    title: "Problems",
    kind: "number",
    cell: ({ problems }) => (problems.length > 0 ? badge(number(problems.length), "bad") : "0"),
    order: (it) => it.problems.length,
  },
];

/** @param {AbortSignal} signal */
export const linksPage = (signal) => [
  heading("Cluster links"),
  listing(signal, {
    noun: "links",
    columns: LINKS,
    key: (it) => it.name,
    text: (it) => `${it.name} ${it.source}`,
    load: async () => (await get("v1/links", signal)).links,
    hint: "A link mirrors another cluster with the same offsets. Create one with kontiki link create.",
  }),
];

/**
 * @param {string} name
 * @param {MirrorTopic[]} topics
 */
function topicsTable(name, topics) {
  if (topics.length === 0) return empty("No mirror topics.");
  /** @type {(verb: string, action: Action, topic: string) => HTMLElement} */
  const act = (verb, action, topic) =>
    button(verb, () => action(name, topic), { kind: "small", label: `${verb} ${topic}` });
  /** @type {Column<MirrorTopic>[]} */
  const columns = [
    { title: "Topic", kind: "wide", cell: (it) => link(path`/topics/${it.name}`, it.name), order: (it) => it.name },
    { title: "State", cell: (it) => stateBadge(it.state), order: (it) => urgency(it.state) },
    minor(numberColumn("Partitions", (it) => it.partitions)),
    numberColumn("Lag", (it) => it.lag),
    minor({ title: "Progress", cell: progress }),
    {
      title: "Actions",
      kind: "actions",
      cell: (it) =>
        follows(it) &&
        may("Alter", "cluster") &&
        row(
          it.state === "ACTIVE"
            ? [act("Pause", pause, it.name), act("Promote", promote, it.name)]
            : act("Resume", resume, it.name),
        ),
    },
  ];
  const start = pageStart(topics.length);
  const shown = sorted(columns, topics).slice(start, start + PAGE_SIZE);
  return [table(columns, shown, (it) => it.name, refresh), pager(topics.length, refresh)];
}

/** @param {Link} it */
function settingsTable(it) {
  const settings = Object.entries({
    Topics: it.topics.join(", ") || "all",
    "Excluded topics": it.exclude_topics.join(", ") || "none",
    "Excluded groups": it.exclude_groups.join(", ") || "none",
    "Fenced at the source": it.fenced_topics.join(", ") || "none",
    Groups: it.groups.join(", ") || "all",
    ...it.configs,
  });
  /** @type {Column<[string, string]>[]} */
  const columns = [
    { title: "Setting", cell: ([key]) => key },
    { title: "Value", kind: "wide", cell: ([, value]) => value },
  ];
  return table(columns, settings, ([key]) => key);
}

/**
 * @param {AbortSignal} signal
 * @param {string} name
 */
export function linkPage(signal, name) {
  const [actions, source] = [row(), h("span")];
  const show = async () => {
    /** @type {Link} */
    const it = await get(path`v1/links/${name}`, signal);
    const topics = mirrorTopics(it.mirrors);
    const states = [it, ...topics].map(({ state }) => state);
    patch(source, `Source ${it.source} (${it.security_protocol}, cluster ${it.source_cluster_id})`);
    patch(
      actions,
      may("Alter", "cluster") && [
        states.includes("ACTIVE") && button("Pause", () => pause(name), { symbol: "pause" }),
        (states.includes("PAUSED") || states.includes("FAILED")) &&
          button("Resume", () => resume(name), { symbol: "play" }),
        follows(it) && button("Promote", () => promote(name), { kind: "primary" }),
      ],
    );
    const held = it.group_offsets_held_by && `Newer group offsets wait: ${it.group_offsets_held_by}`;
    return [
      stats([
        ["State", stateBadge(it.state)],
        ["Progress", progress(it)],
        ["Lag in offsets", number(it.lag)],
        ["Lag in time", duration(it.state === "ACTIVE" ? it.lag_ms : null)],
        ["Groups", number(it.group_count)],
        ["Age of group offsets", duration(follows(it) ? it.group_offsets_age_ms : null)],
      ]),
      notes("bad", "Problems", it.problems),
      notes("warn", "Warnings", held ? [held, ...it.warnings] : it.warnings),
      card("Mirror topics", null, topicsTable(name, topics)),
      card("Settings", null, settingsTable(it)),
    ];
  };
  return [heading(name, { parents: [["/links", "Cluster links"]], about: source, actions }), live(signal, 2000, show)];
}
