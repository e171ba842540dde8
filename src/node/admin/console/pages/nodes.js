// The overview's card of nodes. Under `kontiki dev` it has the buttons for a failover.

import { connection, get, path, request } from "../api.js";
import { activeController, setProcesses, state, subscribe } from "../cluster.js";
import { DEMO_GROUP, DEMO_TOPIC, demo, startDemo, stopDemo } from "../demo.js";
import { count, duration, number } from "../format.js";
import { may } from "../permissions.js";
import { poll } from "../poll.js";
import { h, patch } from "../ui/dom.js";
import { badge, button, card, link, loading, muted, row, toneOf } from "../ui/widgets.js";
import { replicaChip, replicaLegend } from "./replicas.js";

/** @import {Partition} from "../views.js" */

const NODES_MAX = 12;
const CHIPS_MAX = 12;

/**
 * @param {number} id
 * @param {string} process Its state.
 */
function controls(id, process) {
  /** @type {(text: string, symbol: "kill" | "pause" | "play", kind?: string) => HTMLElement} */
  const command = (text, symbol, kind = "") => {
    const run = async () => setProcesses((await request("POST", `dev/nodes/${id}/${text.toLowerCase()}`)).nodes);
    return button(text, run, { kind: `small ${kind}`, symbol, label: `${text} node ${id}` });
  };
  if (["killed", "died", "stopped"].includes(process)) return row(command("Start", "play", "primary"));
  if (process === "decommissioned") return row();
  return row(
    command("Kill", "kill", "danger"),
    process === "paused" ? command("Resume", "play", "primary") : command("Pause", "pause"),
  );
}

/**
 * @param {number} id
 * @param {Partition[]} partitions Of the demo topic.
 */
function nodeTile(id, partitions) {
  const broker = state.brokers.find((it) => it.node_id === id);
  const process = state.processes.find((it) => it.id === id)?.state;
  const condition = process && process !== "running" ? process : (broker?.status ?? "starting");
  const chips = partitions
    .filter(({ replicas }) => replicas.includes(id))
    .map((it) => replicaChip(it, id, `P${it.partition}`));
  return h(
    "article",
    { class: `node ${toneOf(condition)}`, "data-key": id, "aria-label": `Node ${id}` },
    h(
      "header",
      {},
      h("h3", {}, link(path`/brokers/${id}`, `Node ${id}`)),
      activeController() === id && badge("controller", "info"),
      badge(condition),
    ),
    h("div", { class: "chips" }, chips.length > 0 ? chips : broker && muted(broker.client)),
    h(
      "footer",
      {},
      muted(broker && `${count(broker.leaders, "leader")}, ${count(broker.replicas, "replica")}`),
      process && may("Alter", "cluster") && controls(id, process),
    ),
  );
}

function guide() {
  if (!demo.running) {
    return [
      h(
        "p",
        {},
        h("strong", {}, "Watch a failover. "),
        "Start the demo traffic, then kill a node that leads a partition.",
      ),
      button("Start demo traffic", startDemo, { kind: "primary", symbol: "play" }),
    ];
  }
  return [
    h(
      "p",
      {},
      h(
        "strong",
        {},
        demo.isWaiting ? "Retrying writes to " : "Writing to ",
        link(`/topics/${DEMO_TOPIC}/records?tail=true`, DEMO_TOPIC),
        ". ",
      ),
      `${number(demo.acknowledged)} records acknowledged, ${number(demo.retried)} retried; the slowest write took ${duration(demo.slowestMs)}.`,
      demo.hasGroup && [" The group ", link(`/groups/${DEMO_GROUP}`, DEMO_GROUP), " reads them."],
    ),
    button("Stop demo traffic", stopDemo, { symbol: "stop" }),
  ];
}

/** @param {AbortSignal} signal */
export function nodesCard(signal) {
  const [content, aside] = [h("div"), h("div")];
  /** @type {Partition[]} */
  let partitions = [];
  subscribe(signal, () => {
    const ids = connection.isDev ? state.processes.map(({ id }) => id) : state.brokers.map(({ node_id }) => node_id);
    patch(aside, partitions.length > 0 ? replicaLegend() : link("/brokers", `All ${count(ids.length, "broker")}`));
    patch(
      content,
      connection.isDev && may("Alter", "cluster") && may("Write", "topic") && h("div", { class: "guide" }, guide()),
      ids.length === 0
        ? !state.error && loading()
        : h(
            "div",
            { class: "nodes" },
            ids.slice(0, NODES_MAX).map((id) => nodeTile(id, partitions)),
          ),
    );
  });
  const step = async () => {
    partitions = demo.running
      ? (await get(`v1/topics/${DEMO_TOPIC}/partitions`, signal, { limit: CHIPS_MAX })).partitions
      : [];
  };
  // The topic does not exist during the demo's first moment.
  if (connection.isDev) poll(signal, 500, step, () => (partitions = []));
  return card("Nodes", aside, content);
}
