// The list of topics, and the dialog that creates one.

import { get, path, request } from "../api.js";
import { byteRate, bytes, number } from "../format.js";
import { may } from "../permissions.js";
import { supplement } from "../poll.js";
import { navigate, parameter } from "../router.js";
import { confirmChange } from "../ui/dialog.js";
import { h, patch } from "../ui/dom.js";
import { input, optionalNumber, select, toggle } from "../ui/fields.js";
import { listing, minor, numberColumn } from "../ui/table.js";
import { badge, button, heading, link, muted, stats } from "../ui/widgets.js";
import { lossNote } from "./backlog.js";
import { conditionTone, watchTopicConditions } from "./conditions.js";

/** @import {Values} from "../ui/dialog.js" */
/** @import {Column} from "../ui/table.js" */
/** @import {Condition, Topic, TopicContents, TopicLag} from "../views.js" */
/** @typedef {(topic: Topic) => TopicContents | undefined} ContentsOf */

/** @param {string} name */
export const isInternal = (name) => name === "__consumer_offsets" || name === "__transaction_state";

/**
 * @param {Topic} topic
 * @param {Condition[]} conditions
 */
export function topicHealth({ leaderless_partitions: offline, under_replicated_partitions: behind }, [worst]) {
  if (offline > 0) return badge(`${number(offline)} offline`, "bad");
  if (worst) return badge(worst.code, conditionTone(worst));
  return behind > 0 ? badge(`${number(behind)} under-replicated`, "warn") : badge("healthy");
}

/** @param {TopicContents} [contents] */
export function recordCount(contents) {
  const { record_count: value = null, overcounts = [], unknown } = contents ?? {};
  if (value === null) return h("span", { title: unknown }, number(value));
  const title =
    value > 0 && overcounts.length > 0 && `Some offsets hold no record, because of ${overcounts.join(" and ")}.`;
  return h("data", { value, title }, title && "≤ ", number(value));
}

/** @param {TopicContents} [contents] */
function sizes(contents) {
  const remote = contents?.remote_bytes;
  return [
    bytes(contents?.size_bytes),
    typeof remote === "number" && h("div", {}, muted(`${bytes(remote)} in the bucket`)),
  ];
}

/**
 * Records can be both local and in the bucket, so the two sizes do not add up.
 * @param {TopicContents} [contents]
 */
const largestSize = (contents) => Math.max(contents?.size_bytes ?? -1, contents?.remote_bytes ?? -1);

/** @param {TopicLag} [lag] */
export const worstLag = (lag) =>
  lag?.groups === 0 ? muted("no group") : [number(lag?.unread), lossNote(lag?.backlog)];

/** @type {(contentsOf: ContentsOf, lagOf: (topic: Topic) => TopicLag | undefined, conditionsOf: (topic: string) => Condition[]) => Column<Topic>[]} */
const columns = (contentsOf, lagOf, conditionsOf) => [
  {
    title: "Name",
    kind: "wide",
    cell: (it) => [
      link(path`/topics/${it.name}`, it.name),
      isInternal(it.name) && [" ", badge("internal")],
      it.protected_by && [" ", badge("protected", "info")],
      it.mirrored_by && [" ", badge("mirror", "info")],
    ],
    order: (it) => it.name,
  },
  {
    title: "Health",
    cell: (it) => topicHealth(it, conditionsOf(it.name)),
    order: (it) => -(it.leaderless_partitions * 1e6 + it.under_replicated_partitions + conditionsOf(it.name).length),
  },
  minor(numberColumn("Partitions", (it) => it.partition_count)),
  minor({ ...numberColumn("Replication factor", (it) => it.replication_factor), cell: replicationFactor }),
  minor({
    ...numberColumn("Records", (it) => contentsOf(it)?.record_count),
    cell: (it) => recordCount(contentsOf(it)),
  }),
  minor({
    ...numberColumn("Size", (it) => largestSize(contentsOf(it))),
    cell: (it) => sizes(contentsOf(it)),
  }),
  minor(numberColumn("Produced", (it) => contentsOf(it)?.produced_bytes_per_second, byteRate)),
  minor(numberColumn("Fetched", (it) => contentsOf(it)?.fetched_bytes_per_second, byteRate)),
  { ...numberColumn("Lag", (it) => lagOf(it)?.unread), cell: (it) => worstLag(lagOf(it)) },
  minor({
    title: "Actions",
    kind: "actions",
    cell: (it) => may("Read", "topic") && link(path`/topics/${it.name}/records`, "Browse"),
  }),
];

/**
 * The replication factor, as a range if the partitions differ.
 * @param {Topic} topic
 */
export const replicationFactor = ({ replication_factor: low, max_replication_factor: high }) =>
  high ? `${low}-${high}` : number(low);

/**
 * @param {Topic[]} topics
 * @param {ContentsOf} contentsOf
 */
function totals(topics, contentsOf) {
  /** @param {(topic: Topic) => number} value */
  const sum = (value) => topics.reduce((total, topic) => total + value(topic), 0);
  const [behind, offline] = [sum((it) => it.under_replicated_partitions), sum((it) => it.leaderless_partitions)];
  const size = sum((it) => contentsOf(it)?.size_bytes ?? NaN);
  return stats([
    ["Topics", number(topics.length)],
    ["Partitions", number(sum((it) => it.partition_count))],
    ["Replicas", number(sum((it) => it.partition_count * it.replication_factor))],
    ["Size of one copy", bytes(Number.isNaN(size) ? null : size)],
    ["Under-replicated", number(behind), behind > 0 && "warn"],
    ["Offline", number(offline), offline > 0 && "bad"],
  ]);
}

function createTopic() {
  const placeholder = "The cluster's default";
  const optional = { type: "number", min: 1, placeholder };
  /** @type {(values: Values, dry_run: boolean) => Promise<{warnings?: string[]}>} */
  const send = ({ name, partitions, replicas, ...configs }, dry_run) => {
    const body = {
      name,
      partition_count: optionalNumber(partitions),
      replication_factor: optionalNumber(replicas),
      configs: Object.fromEntries(Object.entries(configs).filter(([, value]) => value)),
    };
    return request("POST", "v1/topics", { query: { dry_run }, body });
  };
  confirmChange({
    title: "Create a topic",
    verb: "Create",
    fields: [
      input("Name", "name", { required: true }),
      h(
        "div",
        { class: "pairs" },
        input("Partitions", "partitions", optional),
        input("Replication factor", "replicas", optional),
        input("Retention time", "retention.ms", { placeholder }, "Such as 7d or 12h; -1 for no limit."),
        input("Retention size", "retention.bytes", { placeholder }, "Per partition, such as 10GB."),
        select("Tiered storage", "remote.storage.enable", [
          ["", "Off"],
          ["true", "On"],
        ]),
        input("Local retention", "local.retention.ms", { placeholder }, "With tiered storage, such as 1h."),
      ),
      select("Cleanup policy", "cleanup.policy", [["", placeholder], "delete", "compact", "compact,delete"]),
    ],
    check: (values) => send(values, true),
    apply: async (values) => {
      await send(values, false);
      navigate(path`/topics/${values.name}`);
      return `Created ${values.name}.`;
    },
  });
}

export const createTopicButton = () =>
  (may("Create", "cluster") || may("Create", "topic")) &&
  button("Create topic", createTopic, { kind: "primary", symbol: "plus" });

/** @param {AbortSignal} signal */
export function topicsPage(signal) {
  const figures = h("div", { class: "stack" });
  /** @type {(query?: {contents?: true, lag?: true}) => Promise<Topic[]>} */
  const list = async (query) => (await get("v1/topics", signal, query)).topics;
  const conditionsOf = watchTopicConditions(signal, () => more.onchange());
  /** @param {Topic} it */
  const isShown = (it) =>
    (parameter("internal") || !isInternal(it.name)) &&
    (!parameter("problems") ||
      it.leaderless_partitions + it.under_replicated_partitions + conditionsOf(it.name).length > 0);
  const load = async () => (await list()).filter(isShown);
  const more = supplement(
    signal,
    async () => new Map((await list({ contents: true })).map((it) => [it.topic_id, it.contents])),
  );
  const lags = supplement(signal, async () => new Map((await list({ lag: true })).map((it) => [it.topic_id, it.lag])));
  lags.onchange = () => more.onchange();
  /** @type {ContentsOf} */
  const contentsOf = (topic) => more.value?.get(topic.topic_id);
  return [
    heading("Topics", {
      actions: [link("/limits", "Limits"), link("/deleted-topics", "Deleted topics"), createTopicButton()],
    }),
    figures,
    listing(signal, {
      noun: "topics",
      columns: columns(contentsOf, (it) => lags.value?.get(it.topic_id), conditionsOf),
      key: (it) => it.name,
      load,
      more,
      ondraw: (topics) => patch(figures, totals(topics, contentsOf)),
      filters: [toggle("Only with problems", "problems"), toggle("Internal topics", "internal")],
      hint: "Create one, or change the filters.",
    }),
  ];
}
