// One consumer group: lag over time and by partition, members, resetting offsets and deleting it.

import { get, path, request } from "../api.js";
import { count, number } from "../format.js";
import { may } from "../permissions.js";
import { refresh } from "../poll.js";
import { exampleTime, sentPosition } from "../positions.js";
import { navigate } from "../router.js";
import { HISTORY_MS } from "../traffic.js";
import { chart } from "../ui/chart.js";
import { confirmChange } from "../ui/dialog.js";
import { h, patch } from "../ui/dom.js";
import { input, options } from "../ui/fields.js";
import { minor, numberColumn, PAGE_SIZE, pager, pageStart, sorted, table } from "../ui/table.js";
import {
  badge,
  button,
  card,
  code,
  empty,
  heading,
  link,
  list,
  live,
  meter,
  muted,
  notice,
  prose,
  row,
  stats,
  warnings,
} from "../ui/widgets.js";
import { parsePartitions } from "../reader.js";
import { age, backlogColumns, lossIn, lossNote, lossNotice, unread } from "./backlog.js";
import { topicsOf, totalLag } from "./groups.js";
import { positionPreview } from "./preview.js";

/** @import {Values} from "../ui/dialog.js" */
/** @import {Column} from "../ui/table.js" */
/** @import {Group, Member, PartitionLag} from "../views.js" */
/** @typedef {{partition: number, offset: number}} NewOffset */

const ASSIGNED_SHOWN = 8;
const SPAN_MIN_MS = 60_000;
/** A longer time between two answers, as in a hidden tab, is a gap in the chart. */
const GAP_MS = 10_000;

/** @param {Group} group */
function resetOffsets(group) {
  /** @type {(values: Values, dry_run: boolean) => Promise<{offsets: NewOffset[], warnings: string[]}>} */
  const send = ({ topic, to, partitions }, dry_run) => {
    const body = {
      topic,
      to: sentPosition(to),
      partitions: partitions.trim() ? parsePartitions(partitions) : undefined,
    };
    return request("POST", path`v1/groups/${group.name}/reset-offsets`, { query: { dry_run }, body });
  };
  /** @param {Values} values */
  const preview = async (values) => {
    const plan = await send(values, true);
    /** @type {Column<NewOffset>[]} */
    const columns = [
      numberColumn(
        "Committed",
        (it) =>
          group.offsets.find(({ topic, partition }) => topic === values.topic && partition === it.partition)?.offset,
      ),
      numberColumn("New offset", (it) => it.offset),
    ];
    return [warnings(plan.warnings), positionPreview(values.to, columns, plan.offsets)];
  };
  confirmChange({
    title: `Reset the offsets of ${group.name}`,
    verb: "Reset offsets",
    about: "Its consumers will read records again, or skip them. The group must have no members.",
    fields: [
      input("Topic", "topic", { required: true, list: "group-topics", value: topicsOf(group)[0] }),
      h("datalist", { id: "group-topics" }, options(topicsOf(group))),
      input(
        "Position",
        "to",
        { required: true, value: "earliest" },
        `earliest, latest, an offset, an age (10m) or a time (${exampleTime()}).`,
      ),
      input("Partitions", "partitions", { placeholder: "All, or 0, 4-7" }),
    ],
    isDestructive: true,
    preview,
    apply: async (values) => `Reset the offsets of ${count((await send(values, false)).offsets.length, "partition")}.`,
  });
}

/** @param {string} name */
function remove(name) {
  confirmChange({
    title: `Delete ${name}`,
    verb: "Delete group",
    about: "Deletes the group and its committed offsets. This cannot be undone.",
    isDestructive: true,
    apply: async () => {
      await request("DELETE", path`v1/groups/${name}`);
      navigate("/groups");
      return `Deleted ${name}.`;
    },
  });
}

/** @param {Group} group */
function lagTable({ offsets, members, type }) {
  if (offsets.length === 0) return empty("The group has no offsets and no assignment.");
  /**
   * The members of a share group read a partition together.
   * @type {Map<string, Member[]>}
   */
  const owners = new Map();
  for (const member of members) {
    for (const partition of member.assigned) owners.set(partition, [...(owners.get(partition) ?? []), member]);
  }
  /** @type {(readers?: Member[]) => string | undefined} */
  const clients = (readers = []) => (readers.length > 1 ? count(readers.length, "member") : readers[0]?.client);
  const lagMax = offsets.reduce((max, it) => Math.max(max, unread(it) ?? 0), 0);
  /** @param {PartitionLag} it */
  const key = (it) => `${it.topic}-${it.partition}`;
  /** @param {PartitionLag} it */
  const records = (it) => {
    const offset = (it.offset ?? 0) + (it.backlog?.lost ?? 0);
    const route = path`/topics/${it.topic}/records?partitions=${it.partition}&start=offset&offset=${offset}`;
    return unread(it) !== 0 && may("Read", "topic") && link(route, "Unread records");
  };
  /** @type {Column<PartitionLag>[]} */
  const columns = [
    { title: "Topic", kind: "wide", cell: (it) => link(path`/topics/${it.topic}`, it.topic), order: key },
    numberColumn("Partition", (it) => it.partition),
    minor({ title: "Client", kind: "name", cell: (it) => clients(owners.get(key(it))) ?? muted("none") }),
    minor(numberColumn(type === "Share" ? "Start offset" : "Committed", (it) => it.offset)),
    minor(numberColumn("End", (it) => it.end)),
    {
      title: "Lag",
      kind: "number",
      cell: (it) => [
        row(number(unread(it)), meter(unread(it) ?? 0, lagMax, "Lag, relative to the largest")),
        lossNote(it.backlog),
      ],
      order: (it) => unread(it) ?? -1,
    },
    ...backlogColumns((/** @type {PartitionLag} */ it) => it),
    { title: "Actions", kind: "actions", cell: records },
  ];
  const start = pageStart(offsets.length);
  const shown = sorted(columns, offsets).slice(start, start + PAGE_SIZE);
  return [table(columns, shown, key, refresh), pager(offsets.length, refresh)];
}

/** @param {Member[]} members */
function memberTable(members) {
  if (members.length === 0) return empty("The group has no members.");
  /** @param {Member} member */
  const assignment = ({ assigned }) => [
    assigned.slice(0, ASSIGNED_SHOWN).join(", "),
    assigned.length > ASSIGNED_SHOWN && muted(` and ${number(assigned.length - ASSIGNED_SHOWN)} more`),
  ];
  /** @type {Column<Member>[]} */
  const columns = [
    minor({
      title: "Member",
      kind: "name",
      cell: (it) => [code(it.id), it.instance && h("small", {}, `Instance ${it.instance}`)],
    }),
    { title: "Client", kind: "name", cell: (it) => it.client },
    minor({ title: "Host", cell: (it) => it.host }),
    { title: "Assignment", kind: "wide", cell: assignment },
  ];
  const start = pageStart(members.length, "members");
  return [
    table(columns, members.slice(start, start + PAGE_SIZE), (it) => it.id),
    pager(members.length, refresh, "members"),
  ];
}

/**
 * Returns a function that adds a group's lag to the chart, and returns the chart's card.
 * @param {AbortSignal} signal
 */
function lagChart(signal) {
  /** @type {{time: number, lag: number | null}[]} */
  let samples = [];
  const { element, draw } = chart(signal, "Lag over time", number, () => {
    const times = samples.map(({ time }) => time);
    const spanMs = Math.max((times.at(-1) ?? 0) - (times[0] ?? 0), SPAN_MIN_MS);
    return { times, series: [{ name: "Lag", values: samples.map(({ lag }) => lag) }], marks: [], spanMs };
  });
  const frame = h("div", { "data-key": "chart" }, card("Lag", muted("While this page is open"), element));
  return (/** @type {Group} */ { offsets }) => {
    const time = Date.now();
    // A partition without a leader must not look like progress.
    const lags = offsets.filter((it) => it.offset !== null || it.lag !== null).map(unread);
    const lag = lags.length === 0 ? null : lags.reduce((sum, it) => (sum === null || it === null ? null : sum + it));
    samples = samples.filter((it) => time - it.time < HISTORY_MS);
    if (time - (samples.at(-1)?.time ?? time) > GAP_MS) samples.push({ time, lag: null });
    samples.push({ time, lag });
    draw();
    return frame;
  };
}

/**
 * @param {AbortSignal} signal
 * @param {string} name
 */
export function groupPage(signal, name) {
  const [actions, plot] = [row(), lagChart(signal)];
  const load = async () => {
    /** @type {Group} */
    const group = await get(path`v1/groups/${name}`, signal);
    patch(
      actions,
      may("Read", "group") && may("Read", "topic") && button("Reset offsets", () => resetOffsets(group)),
      may("Delete", "group") && button("Delete", () => remove(name), { kind: "danger" }),
    );
    return [
      group.not_ready &&
        notice(
          "warn",
          h("strong", {}, "Not ready. "),
          list([group.not_ready.detail, group.not_ready.remedy].map(prose)),
        ),
      lossNotice(group.offsets.reduce((sum, it) => sum + (it.backlog?.lost ?? 0), 0)),
      stats([
        ["State", badge(group.state)],
        ["Total lag", totalLag(group)],
        ["Age", age(group.backlog)],
        ["Loss in", lossIn(group.backlog), group.backlog?.is_near_loss && "warn"],
        ["Members", number(group.members.length)],
        ["Protocol", group.type],
        ["Assignor", group.protocol || "None"],
      ]),
      plot(group),
      card("Offsets", null, lagTable(group)),
      card("Members", null, memberTable(group.members)),
    ];
  };
  return [heading(name, { parents: [["/groups", "Consumer groups"]], actions }), live(signal, 2000, load)];
}
