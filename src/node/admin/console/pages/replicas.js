// The replica and ISR map of a topic: a row for each partition, and a column for each broker.

import { get, path } from "../api.js";
import { state } from "../cluster.js";
import { bytes } from "../format.js";
import { refresh, supplement } from "../poll.js";
import { parameter, setParameters } from "../router.js";
import { h } from "../ui/dom.js";
import { toggle } from "../ui/fields.js";
import { minor, numberColumn, PAGE_SIZE, pager, pageStart, table } from "../ui/table.js";
import { badge, empty, link, live } from "../ui/widgets.js";
import { topicFrame } from "./topic.js";

/** @import {Column} from "../ui/table.js" */
/** @import {Partition} from "../views.js" */

const ROLES = { leader: "Leader", follower: "In sync", eligible: "Eligible", behind: "Out of sync" };

/**
 * @param {Partition} partition
 * @param {number} broker
 * @param {string} [text] Default: the role.
 */
export function replicaChip({ partition, leader, isr, elr }, broker, text) {
  const role =
    leader === broker ? "leader" : isr.includes(broker) ? "follower" : elr.includes(broker) ? "eligible" : "behind";
  const meaning = role === "eligible" ? "Out of the ISR, but eligible to lead" : ROLES[role];
  return h(
    "span",
    { class: `chip ${role}`, title: `Partition ${partition} on broker ${broker}: ${meaning}` },
    text ?? ROLES[role],
  );
}

export const replicaLegend = () =>
  h(
    "div",
    { class: "chips" },
    /** @type {const} */ (["leader", "follower", "behind"]).map((role) =>
      h("span", { class: `chip ${role}` }, ROLES[role]),
    ),
  );

/** @param {Partition} partition */
function health({ leader, isr, replicas }) {
  if (leader === null) return badge("offline", "bad");
  return badge(`${isr.length} of ${replicas.length}`, isr.length < replicas.length ? "warn" : "good");
}

/**
 * @param {string} topic
 * @param {Partition[]} partitions
 * @param {Partition[]} [measured] With their contents.
 */
function replicaMap(topic, partitions, measured) {
  const contents = new Map(measured?.map((it) => [it.partition, it.contents]));
  const brokers = [...new Set(partitions.flatMap(({ replicas }) => replicas))].sort((left, right) => left - right);
  /** @type {(id: number) => Column<Partition>} */
  const brokerColumn = (id) => {
    const condition = state.brokers.find(({ node_id }) => node_id === id)?.status ?? "active";
    const title = condition === "active" ? `Broker ${id}` : `Broker ${id} (${condition})`;
    return { title, kind: "centre", isMinor: true, cell: (it) => it.replicas.includes(id) && replicaChip(it, id) };
  };
  /** @param {Partition} it */
  const explain = (it) => path`/topics/${topic}/partitions/${it.partition}`;
  /** @type {Column<Partition>[]} */
  const columns = [
    { title: "Partition", cell: (it) => link(explain(it), it.partition) },
    { title: "In sync", cell: health },
    { title: "Led by", kind: "phone", cell: (it) => (it.leader === null ? "None" : `Broker ${it.leader}`) },
    ...brokers.map(brokerColumn),
    minor({ title: "Replica order", cell: (it) => it.replicas.join(", ") }),
    minor(numberColumn("Leader epoch", (it) => it.leader_epoch)),
    minor(numberColumn("Start offset", (it) => contents.get(it.partition)?.start_offset)),
    minor(numberColumn("End offset", (it) => contents.get(it.partition)?.end_offset)),
    numberColumn("Size", (it) => contents.get(it.partition)?.size_bytes, bytes),
    minor({ title: "Actions", kind: "actions", cell: (it) => link(explain(it), "Explain") }),
  ];
  return table(columns, partitions, (it) => it.partition);
}

/**
 * @param {AbortSignal} signal
 * @param {string} topic
 */
export function replicasPage(signal, topic) {
  /** @type {(contents: boolean) => Promise<{partitions: Partition[], total: number}>} */
  const list = (contents) =>
    get(path`v1/topics/${topic}/partitions`, signal, {
      limit: PAGE_SIZE,
      offset: pageStart(),
      under_replicated: parameter("problems"),
      broker: parameter("broker"),
      contents,
    });
  const more = supplement(signal, () => list(true));
  const load = async () => {
    const { partitions, total } = await list(false);
    if (total === 0) return empty("No partition matches the filters.");
    if (partitions.length === 0) {
      setParameters({ page: Math.ceil(total / PAGE_SIZE) });
      refresh();
    }
    return () =>
      h("div", { class: "map" }, replicaMap(topic, partitions, more.value?.partitions), pager(total, refresh));
  };
  const broker = h("input", {
    type: "number",
    min: 0,
    placeholder: "On broker",
    "aria-label": "On broker",
    value: parameter("broker"),
    oninput: (event) => {
      setParameters({ broker: event.target.value, page: null });
      refresh();
    },
  });
  const bar = h(
    "header",
    {},
    h("h2", {}, "Replica map"),
    h("div", { class: "row" }, toggle("Only with problems", "problems"), broker),
  );
  return [
    topicFrame(signal, topic),
    h("section", { class: "card", "aria-label": "Replica map" }, bar, live(signal, 1500, load, more)),
  ];
}
