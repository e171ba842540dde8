// The list of topics, and the dialog that creates one.

import { get, path, request } from "../api.js";
import { number } from "../format.js";
import { navigate, parameter } from "../router.js";
import { confirmChange } from "../ui/dialog.js";
import { h, patch } from "../ui/dom.js";
import { input, optionalNumber, select, toggle } from "../ui/fields.js";
import { listing, numberColumn } from "../ui/table.js";
import { badge, button, heading, link, stats } from "../ui/widgets.js";

/** @import {Column} from "../ui/table.js" */
/** @import {Topic} from "../views.js" */

/** @param {string} name */
export const isInternal = (name) => name === "__consumer_offsets" || name === "__transaction_state";

/** @param {Topic} topic */
export function topicHealth({ leaderless_partitions: offline, under_replicated_partitions: behind }) {
  if (offline > 0) return badge(`${number(offline)} offline`, "bad");
  return behind > 0 ? badge(`${number(behind)} under-replicated`, "warn") : badge("healthy");
}

/** @type {Column<Topic>[]} */
const COLUMNS = [
  {
    title: "Name",
    kind: "wide",
    cell: (it) => [link(path`/topics/${it.name}`, it.name), isInternal(it.name) && [" ", badge("internal")]],
    order: (it) => it.name,
  },
  {
    title: "Health",
    cell: topicHealth,
    order: (it) => -(it.leaderless_partitions * 1e6 + it.under_replicated_partitions),
  },
  numberColumn("Partitions", (it) => it.partition_count),
  numberColumn("Replication factor", (it) => it.replication_factor),
  { title: "Actions", kind: "actions", cell: (it) => link(path`/topics/${it.name}/records`, "Records") },
];

/** @param {Topic[]} topics */
function totals(topics) {
  /** @param {(topic: Topic) => number} value */
  const sum = (value) => topics.reduce((total, topic) => total + value(topic), 0);
  const [behind, offline] = [sum((it) => it.under_replicated_partitions), sum((it) => it.leaderless_partitions)];
  return stats([
    ["Topics", number(topics.length)],
    ["Partitions", number(sum((it) => it.partition_count))],
    ["Replicas", number(sum((it) => it.partition_count * it.replication_factor))],
    ["Under-replicated", number(behind), behind > 0 && "warn"],
    ["Offline", number(offline), offline > 0 && "bad"],
  ]);
}

function createTopic() {
  const optional = { type: "number", min: 1, placeholder: "The cluster's default" };
  confirmChange({
    title: "Create a topic",
    verb: "Create",
    fields: [
      input("Name", "name", { required: true }),
      input("Partitions", "partitions", optional),
      input("Replication factor", "replicas", optional),
      select("Cleanup policy", "policy", [["", "The cluster's default"], "delete", "compact", "compact,delete"]),
    ],
    apply: async ({ name, partitions, replicas, policy }) => {
      const configs = policy ? { "cleanup.policy": policy } : {};
      const body = {
        name,
        partition_count: optionalNumber(partitions),
        replication_factor: optionalNumber(replicas),
        configs,
      };
      await request("POST", "v1/topics", { body });
      navigate(path`/topics/${name}`);
      return `Created ${name}.`;
    },
  });
}

/** @param {AbortSignal} signal */
export function topicsPage(signal) {
  const figures = h("div", { class: "stack" });
  const load = async () => {
    /** @type {{topics: Topic[]}} */
    const { topics } = await get("v1/topics", signal, { under_replicated: parameter("problems") });
    const shown = topics.filter(({ name }) => parameter("internal") || !isInternal(name));
    patch(figures, totals(shown));
    return shown;
  };
  return [
    heading("Topics", { actions: button("Create topic", createTopic, { kind: "primary", symbol: "plus" }) }),
    figures,
    listing(signal, {
      noun: "topics",
      columns: COLUMNS,
      key: (it) => it.name,
      load,
      filters: [toggle("Only with problems", "problems"), toggle("Internal topics", "internal")],
      hint: "Create one, or change the filters.",
    }),
  ];
}
