// What the pages of one topic share: its heading, figures, tabs and changes. Also the tab of its configs.

import { get, path, request } from "../api.js";
import { byteRate, bytes, count, number } from "../format.js";
import { may } from "../permissions.js";
import { supplement } from "../poll.js";
import { exampleTime, sentPosition } from "../positions.js";
import { navigate } from "../router.js";
import { confirmChange } from "../ui/dialog.js";
import { h, patch } from "../ui/dom.js";
import { input } from "../ui/fields.js";
import { numberColumn } from "../ui/table.js";
import { button, code, heading, live, notice, row, stats, tabs, warnings } from "../ui/widgets.js";
import { conditionNotice, watchTopicConditions } from "./conditions.js";
import { configsCard } from "./configs.js";
import { undoNote } from "./deleted.js";
import { limitsNotice, loadLimits } from "./limits.js";
import { mirrorNotice, watchMirror } from "./mirrors.js";
import { confirmPlan } from "./plan.js";
import { positionPreview } from "./preview.js";
import { produceRecord } from "./produce.js";
import { isInternal, recordCount, replicationFactor, topicHealth } from "./topics.js";

/** @import {Column} from "../ui/table.js" */
/** @import {Topic} from "../views.js" */
/** @typedef {{partition: number, from: number, start: number, end: number}} Trimmed */

/**
 * @param {number | null | undefined} size Null unless the topic is tiered.
 * @returns {[string, string][]}
 */
const inBucket = (size) => (typeof size === "number" ? [["In the bucket", bytes(size)]] : []);

/**
 * The list has the summary without the partitions, which can be megabytes.
 * @param {string} name
 * @param {AbortSignal} signal
 * @param {boolean} [contents]
 * @returns {Promise<Topic>}
 */
async function findTopic(name, signal, contents) {
  /** @type {{topics: Topic[]}} */
  const { topics } = await get("v1/topics", signal, { name, contents });
  return topics.find((topic) => topic.name === name) ?? get(path`v1/topics/${name}`, signal);
}

/** @param {{topic?: string, prefix?: string}} protection */
const protectionNotice = ({ topic, prefix }) =>
  notice("info", [
    prefix ? `The prefix ${prefix} protects this topic` : "This topic is protected",
    " against deletion, trims and a shorter retention. To lift that, run ",
    code(`kontiki topic unprotect ${prefix ? `--prefix ${prefix}` : topic}`),
    ".",
  ]);

/** @param {Topic} topic */
function addPartitions({ name, partition_count }) {
  confirmChange({
    title: `Add partitions to ${name}`,
    verb: "Add partitions",
    about: "Keys will map to other partitions than before, and partitions cannot be removed.",
    fields: input("New total", "total", {
      type: "number",
      min: partition_count + 1,
      value: partition_count + 1,
      required: true,
    }),
    apply: async ({ total }) => {
      await request("POST", path`v1/topics/${name}/partitions`, { body: { partition_count: Number(total) } });
      return `${name} has ${count(Number(total), "partition")}.`;
    },
  });
}

/** @param {Topic} topic */
function changeReplication({ name, replication_factor, max_replication_factor }) {
  const fields = input("Replication factor", "factor", {
    type: "number",
    min: 1,
    value: max_replication_factor ?? replication_factor,
    required: true,
  });
  const change = { title: `Change the replication factor of ${name}`, verb: "Change", fields };
  confirmPlan(change, "PUT", path`v1/topics/${name}/replication-factor`, ({ factor }) => ({
    replication_factor: Number(factor),
  }));
}

/** @param {Topic} topic */
function trim({ name }) {
  /**
   * The new start of each partition in the last request. Records that arrive after the preview are not deleted.
   * @type {number[]}
   */
  let starts = [];
  /** @type {(to: string, dry_run: boolean) => Promise<{deleted: number, partitions: Trimmed[], warnings?: string[]}>} */
  const send = async (to, dry_run) => {
    const body = { to: sentPosition(to), at_most: dry_run ? undefined : starts };
    /** @type {{partitions: Trimmed[], warnings?: string[]}} */
    const { partitions, warnings } = await request("POST", path`v1/topics/${name}/trim`, { query: { dry_run }, body });
    starts = partitions.map((it) => it.start);
    return { deleted: partitions.reduce((sum, { from, start }) => sum + start - from, 0), partitions, warnings };
  };
  /** @type {Column<Trimmed>[]} */
  const columns = [
    numberColumn("Start", (it) => it.from),
    numberColumn("New start", (it) => it.start),
    numberColumn("End", (it) => it.end),
  ];
  confirmChange({
    title: `Trim ${name}`,
    verb: "Delete records",
    about: "Deletes the records before a position in every partition. This cannot be undone.",
    fields: input(
      "Delete before",
      "to",
      { required: true },
      `An age (7d), a time (${exampleTime()}), an offset, or latest for all records.`,
    ),
    isDestructive: true,
    typed: name,
    preview: async ({ to }) => {
      const plan = await send(to, true);
      return [
        notice("warn", `Up to ${count(plan.deleted, "record")} will be deleted.`),
        warnings(plan.warnings),
        positionPreview(to, columns, plan.partitions),
      ];
    },
    apply: async ({ to }) => `Trimmed ${count((await send(to, false)).deleted, "offset")} from ${name}.`,
  });
}

/** @param {Topic} topic */
function remove({ name, partition_count }) {
  confirmChange({
    title: `Delete ${name}`,
    verb: "Delete topic",
    about: `Deletes ${count(partition_count, "partition")} with all records.`,
    isDestructive: true,
    typed: name,
    preview: async () => {
      const query = { dry_run: true, warnings: true };
      const review = await request("DELETE", path`v1/topics/${name}`, { query });
      return [warnings(review.warnings), h("p", {}, await undoNote(isInternal(name) || name === "_schemas"))];
    },
    apply: async () => {
      await request("DELETE", path`v1/topics/${name}`, { query: { force: true } });
      navigate("/topics");
      return `Deleted ${name}.`;
    },
  });
}

/**
 * @param {AbortSignal} signal
 * @param {string} name
 */
export function topicFrame(signal, name) {
  const [actions, id] = [row(), code("…")];
  const more = supplement(signal, async () => (await findTopic(name, signal, true)).contents);
  const conditionsOf = watchTopicConditions(signal, () => more.onchange());
  const mirror = watchMirror(signal, name, () => more.onchange());
  const limits = supplement(signal, () => loadLimits(signal, name));
  limits.onchange = () => more.onchange();
  /** @param {Topic} topic */
  const offerActions = (topic) => {
    const isWritable = !isInternal(name) && !mirror.value;
    patch(
      actions,
      isWritable && may("Write", "topic") && button("Produce record", () => produceRecord(name), { symbol: "plus" }),
      may("Alter", "cluster") && button("Change replication", () => changeReplication(topic)),
      isWritable && [
        may("Alter", "topic") && button("Add partitions", () => addPartitions(topic)),
        may("Delete", "topic") && button("Trim", () => trim(topic), { kind: "danger" }),
      ],
      !isInternal(name) && may("Delete", "topic") && button("Delete", () => remove(topic), { kind: "danger" }),
    );
  };
  const summary = async () => {
    const topic = await findTopic(name, signal);
    patch(id, topic.topic_id);
    return () => {
      offerActions(topic);
      return [
        stats([
          ["Health", topicHealth(topic, conditionsOf(name))],
          ["Partitions", number(topic.partition_count)],
          ["Replication factor", replicationFactor(topic)],
          ["Records", recordCount(more.value)],
          ["Size of one copy", bytes(more.value?.size_bytes)],
          ...inBucket(more.value?.remote_bytes),
          ["Produced", byteRate(more.value?.produced_bytes_per_second)],
          ["Fetched", byteRate(more.value?.fetched_bytes_per_second)],
        ]),
        conditionsOf(name).map(conditionNotice),
        topic.protected_by?.map(protectionNotice),
        h("div", { class: "stack limits" }, limits.value?.map(limitsNotice)),
        mirror.value && mirrorNotice(mirror.value),
        more.value?.unknown && warnings([more.value.unknown]),
      ];
    };
  };
  const route = path`/topics/${name}`;
  return [
    heading(name, { parents: [["/topics", "Topics"]], about: ["Topic id ", id], actions }),
    live(signal, 2000, summary, more),
    tabs([
      [route, "Partitions"],
      may("Read", "topic") && [`${route}/records`, "Records"],
      may("Read", "topic") && [`${route}/search`, "Search"],
      [`${route}/groups`, "Consumer groups"],
      [`${route}/users`, "Users"],
      may("DescribeConfigs", "topic") && [`${route}/configs`, "Configs"],
    ]),
  ];
}

/**
 * @param {AbortSignal} signal
 * @param {string} name
 */
export const topicConfigsPage = (signal, name) => [
  topicFrame(signal, name),
  configsCard(signal, path`v1/topics/${name}`, "topic"),
];
