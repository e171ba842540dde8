// What all pages know of the cluster: the caller, the summary, the brokers and, under `kontiki dev`, the processes.

import { connection, get, request } from "./api.js";
import { poll, refresh } from "./poll.js";

/** @import {Broker, Cluster, DevNode, Identity} from "./views.js" */

/** A node that is frozen keeps its connections open. */
const ANSWER_TIMEOUT_MS = 5000;
const EVENTS_MAX = 50;

export const state = {
  /** @type {Identity | undefined} */
  identity: undefined,
  /** @type {Cluster | undefined} */
  summary: undefined,
  /** @type {Broker[]} */
  brokers: [],
  /** @type {DevNode[]} */
  processes: [],
  /**
   * Nodes that went down or came back while the console was open.
   * @type {{time: number, text: string}[]}
   */
  events: [],
  /**
   * Why the fields above are out of date.
   * @type {unknown}
   */
  error: undefined,
};

/** Old metadata still names one after the quorum is lost. */
export const activeController = () =>
  state.summary && !state.summary.stale && !state.error ? state.summary.controller_id : null;

const changes = new EventTarget();

export const notify = () => void changes.dispatchEvent(new Event("change"));

/**
 * Calls `listener` now and after each change.
 * @param {AbortSignal} signal
 * @param {() => void} listener
 */
export function subscribe(signal, listener) {
  changes.addEventListener("change", listener, { signal });
  listener();
}

/**
 * @param {DevNode[]} before
 * @param {DevNode[]} after
 * @returns {boolean} Whether a state changed.
 */
function recordEvents(before, after) {
  const changed = after.filter((node) => before.some((old) => old.id === node.id && old.state !== node.state));
  for (const node of changed.filter((it) => it.state !== "starting" && it.state !== "stopping")) {
    state.events = [...state.events.slice(1 - EVENTS_MAX), { time: Date.now(), text: `node ${node.id} ${node.state}` }];
  }
  return changed.length > 0;
}

/** @param {DevNode[]} processes */
export function setProcesses(processes) {
  const hasChanged = recordEvents(state.processes, processes);
  state.processes = processes;
  notify();
  if (hasChanged) refresh();
}

/**
 * When this changes, pages should not wait for their next poll.
 * @param {Cluster} summary
 */
const troubles = ({ stale, brokers, leaderless_partitions, under_replicated_partitions }) =>
  [stale, brokers.active, leaderless_partitions > 0, under_replicated_partitions > 0].join();

/** @param {AbortSignal} signal */
export function watchCluster(signal) {
  const options = { signal, timeoutMs: ANSWER_TIMEOUT_MS };
  /** @param {Broker[]} brokers */
  const states = (brokers) => brokers.map((broker) => ({ id: broker.node_id, state: broker.status }));
  const step = async () => {
    if (state.identity?.may_describe_cluster) {
      const [summary, { brokers }] = await Promise.all([
        request("GET", "v1/cluster", options),
        request("GET", "v1/brokers", options),
      ]);
      if (!connection.isDev) recordEvents(states(state.brokers), states(brokers));
      const hasChanged = state.summary && troubles(state.summary) !== troubles(summary);
      if (hasChanged) refresh();
      Object.assign(state, { summary, brokers });
    } else {
      state.identity = await request("GET", "v1/whoami", options);
    }
    state.error = undefined;
    notify();
  };
  poll(signal, connection.isDev ? 700 : 2000, step, (error) => {
    state.error = error;
    notify();
  });
  if (connection.isDev) {
    // The poll above reports a lost connection.
    poll(
      signal,
      1000,
      async () => setProcesses((await get("dev/nodes", signal)).nodes),
      () => {},
    );
  }
}
