// The list of brokers, the growth of their disks, and the metadata quorum.

import { get, path, request } from "../api.js";
import { byteRate, bytes, count, duration, number } from "../format.js";
import { may } from "../permissions.js";
import { supplement } from "../poll.js";
import { confirmChange } from "../ui/dialog.js";
import { h, patch } from "../ui/dom.js";
import { listing, minor, numberColumn, table } from "../ui/table.js";
import { badge, button, card, code, heading, link, live, meter, muted, row, stats } from "../ui/widgets.js";
import { balance } from "./plan.js";

/** @import {Column} from "../ui/table.js" */
/** @import {Broker, DiskGrowth, DiskUse, Quorum, QuorumMember} from "../views.js" */

const DAY_MS = 86_400_000;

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
  minor({ title: "Rack", kind: "name", cell: (it) => it.rack ?? muted("none"), order: (it) => it.rack ?? "" }),
  minor({ title: "Address", kind: "wide", cell: (it) => code(it.client) }),
  minor(numberColumn("Leaders", (it) => it.leaders)),
  minor(numberColumn("Replicas", (it) => it.replicas)),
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
  /** @param {Broker} broker */
  const fullIn = (broker) => {
    const ms = diskOf(broker)?.growth?.full_in_ms;
    if (typeof ms !== "number") return muted(ms === null ? "not filling" : "unknown");
    return ms < DAY_MS ? badge(ms === 0 ? "now" : duration(ms), "warn") : duration(ms);
  };
  return [
    minor(numberColumn("Log size", (it) => diskOf(it)?.log_bytes, bytes)),
    { title: "Disk", cell: usage, order: (it) => diskOf(it)?.free_bytes ?? -1 },
    {
      title: "Full in",
      kind: "deadline",
      cell: fullIn,
      order: (it) => diskOf(it)?.growth?.full_in_ms ?? Number.MAX_VALUE,
    },
  ];
}

/** @type {Column<DiskGrowth & {id: number}>[]} */
const GROWTH_COLUMNS = [
  { title: "Broker", cell: (it) => it.id },
  minor({ title: "Directory", kind: "name", cell: (it) => code(it.path) }),
  numberColumn("Growth", (it) => it.bytes_per_second, byteRate),
  {
    title: "Topics that grow most",
    kind: "wide",
    cell: ({ topics }) =>
      topics.map((it) =>
        h("div", {}, link(path`/topics/${it.name}`, it.name), " ", muted(byteRate(it.bytes_per_second))),
      ),
  },
];

/** @param {Broker[]} brokers */
function growthCard(brokers) {
  const disks = brokers.flatMap(({ node_id: id, disk }) =>
    disk?.growth?.bytes_per_second ? { ...disk.growth, id } : [],
  );
  return (
    disks.length > 0 &&
    card(
      "Growing disks",
      null,
      table(GROWTH_COLUMNS, disks, (it) => it.id),
    )
  );
}

/** @param {AbortSignal} signal */
function brokerList(signal) {
  /** @type {(disk: boolean) => Promise<Broker[]>} */
  const load = async (disk) => (await get("v1/brokers", signal, { disk })).brokers;
  const more = supplement(signal, () => load(true));
  const growth = h("div", { class: "stack" });
  const list = listing(signal, {
    noun: "brokers",
    columns: [...COLUMNS, ...diskColumns(({ node_id }) => more.value?.find((it) => it.node_id === node_id)?.disk)],
    key: (it) => String(it.node_id),
    text: (it) => `${it.node_id} ${it.status} ${it.rack ?? ""} ${it.client}`,
    intervalMs: 1500,
    load: () => load(false),
    more,
    ondraw: () => patch(growth, growthCard(more.value ?? [])),
  });
  return [list, growth];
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
    minor({ title: "Peer address", kind: "wide", cell: (it) => code(it.peer) }),
    minor(numberColumn("Entries behind", (it) => it.lag)),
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
