// The list of brokers, and the metadata quorum.

import { get, path, request } from "../api.js";
import { bytes, count, number } from "../format.js";
import { may } from "../permissions.js";
import { supplement } from "../poll.js";
import { confirmChange } from "../ui/dialog.js";
import { h } from "../ui/dom.js";
import { listing, numberColumn, table } from "../ui/table.js";
import { badge, button, card, code, heading, link, live, meter, muted, row, stats } from "../ui/widgets.js";
import { balance } from "./plan.js";

/** @import {Column} from "../ui/table.js" */
/** @import {Broker, DiskUse, Quorum, QuorumMember} from "../views.js" */

/** @type {Column<Broker>[]} */
const COLUMNS = [
  {
    title: "Broker",
    cell: (it) => link(path`/brokers/${it.node_id}`, `Broker ${it.node_id}`),
    order: (it) => it.node_id,
  },
  {
    title: "State",
    cell: (it) =>
      row(
        badge(it.status),
        it.offline_replicas > 0 && badge(`${count(it.offline_replicas, "replica")} offline`, "bad"),
      ),
    order: (it) => it.status,
  },
  { title: "Rack", kind: "name", cell: (it) => it.rack ?? muted("none"), order: (it) => it.rack ?? "" },
  { title: "Address", kind: "wide", cell: (it) => code(it.client) },
  numberColumn("Leaders", (it) => it.leaders),
  numberColumn("Replicas", (it) => it.replicas),
];

/**
 * @param {(broker: Broker) => DiskUse | undefined} diskOf
 * @returns {Column<Broker>[]}
 */
function diskColumns(diskOf) {
  /** @param {Broker} broker */
  const usage = (broker) => {
    const { free_bytes: free = null, total_bytes: total, unknown } = diskOf(broker) ?? {};
    if (free === null || !total) return h("span", { title: unknown }, bytes(null));
    return [
      meter(total - free, total, `Disk use of broker ${broker.node_id}`),
      h("small", {}, `${bytes(free)} of ${bytes(total)} free`),
    ];
  };
  return [
    numberColumn("Log size", (it) => diskOf(it)?.log_bytes, bytes),
    { title: "Disk", cell: usage, order: (it) => diskOf(it)?.free_bytes ?? -1 },
  ];
}

/** @param {AbortSignal} signal */
function brokerList(signal) {
  /** @type {(disk: boolean) => Promise<Broker[]>} */
  const load = async (disk) => (await get("v1/brokers", signal, { disk })).brokers;
  const more = supplement(signal, () => load(true));
  return listing(signal, {
    noun: "brokers",
    columns: [...COLUMNS, ...diskColumns(({ node_id }) => more.value?.find((it) => it.node_id === node_id)?.disk)],
    key: (it) => String(it.node_id),
    text: (it) => `${it.node_id} ${it.status} ${it.rack ?? ""} ${it.client}`,
    intervalMs: 1500,
    load: () => load(false),
    more,
  });
}

/** @param {number} id */
function transfer(id) {
  confirmChange({
    title: `Make node ${id} the active controller`,
    verb: "Transfer",
    about: "Metadata changes pause for a moment. Producing and consuming continue.",
    apply: async () => {
      await request("POST", "v1/quorum/transfer", { body: { node_id: id } });
      return `Node ${id} is the active controller.`;
    },
  });
}

/** @param {Quorum} quorum */
function quorumView(quorum) {
  /** @param {QuorumMember} member */
  const role = (member) =>
    member.node_id === quorum.leader_id ? "active controller" : quorum.voters.includes(member) ? "voter" : "learner";
  /** @type {Column<QuorumMember>[]} */
  const columns = [
    { title: "Node", cell: (it) => `Node ${it.node_id}` },
    { title: "Role", cell: (it) => badge(role(it), it.node_id === quorum.leader_id ? "info" : undefined) },
    { title: "Peer address", kind: "wide", cell: (it) => code(it.peer) },
    numberColumn("Entries behind", (it) => it.lag),
    {
      title: "Actions",
      kind: "actions",
      cell: (it) =>
        role(it) === "voter" &&
        may("Alter", "cluster") &&
        button("Make active", () => transfer(it.node_id), { kind: "small", label: `Make node ${it.node_id} active` }),
    },
  ];
  return h(
    "div",
    {},
    stats([
      [
        "Active controller",
        quorum.leader_id === null ? "None" : `Node ${quorum.leader_id}`,
        quorum.leader_id === null && "bad",
      ],
      ["Term", number(quorum.term)],
      ["Last log index", number(quorum.last_log_index)],
      ["Applied index", number(quorum.applied_index)],
    ]),
    table(
      columns,
      [...quorum.voters, ...quorum.learners].sort((left, right) => left.node_id - right.node_id),
      (it) => it.node_id,
    ),
    h(
      "footer",
      {},
      muted(
        `As node ${quorum.node_id} sees it.`,
        quorum.node_id !== quorum.leader_id && " Only the active controller knows how far members are behind.",
      ),
    ),
  );
}

/** @param {AbortSignal} signal */
export const brokersPage = (signal) => [
  heading("Brokers", { actions: may("Alter", "cluster") && button("Balance cluster", balance) }),
  brokerList(signal),
  card(
    "Metadata quorum",
    null,
    live(signal, 1500, async () => quorumView(await get("v1/quorum", signal))),
  ),
];
