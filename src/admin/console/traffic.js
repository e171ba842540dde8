// The history of throughput and latency. It is kept in the browser; nodes keep only counters.

import { connection, request } from "./api.js";
import { notify, state } from "./cluster.js";
import { addToBucket, parseCounters, quantile } from "./metrics.js";
import { poll } from "./poll.js";
import { currentRoute } from "./router.js";

/** @import {Counters} from "./metrics.js" */
/** @typedef {{time: number, produced: number | null, fetched: number | null, p50: number | null, p99: number | null}} Sample */
/** @typedef {Counters & {time: number}} Reading */

export const HISTORY_MS = 900_000;
const SCRAPE_TIMEOUT_MS = 3000;
/** A longer time between two readings, as in a hidden tab, is a gap in the charts. */
const GAP_MS = 20_000;
/** A refresh can repeat a poll at once, and a rate over a moment is noise. */
const WINDOW_MIN_MS = 500;

export const traffic = {
  /** @type {Sample[]} */
  samples: [],
  /**
   * The nodes that the latest sample covers.
   * @type {number[]}
   */
  nodes: [],
};

/** The gateway of `kontiki dev` reaches every node. A node has only its own metrics. */
function sources() {
  if (!connection.isDev) return [{ id: state.summary?.node_id ?? state.identity?.node_id ?? 0, route: "metrics" }];
  const running = state.processes.filter((node) => node.state === "running");
  return running.map(({ id }) => ({ id, route: `dev/nodes/${id}/metrics` }));
}

/**
 * @param {Map<number, Reading>} before
 * @param {Map<number, Reading>} after
 * @returns {Sample}
 */
function difference(before, after) {
  /** @type {Sample} */
  const sample = { time: Date.now(), produced: null, fetched: null, p50: null, p99: null };
  const latency = new Map();
  for (const [id, now] of after) {
    const old = before.get(id);
    // Counters begin again when a node restarts.
    if (!old || now.produced < old.produced || now.fetched < old.fetched || GAP_MS < now.time - old.time) continue;
    const seconds = (now.time - old.time) / 1000;
    sample.produced = (sample.produced ?? 0) + (now.produced - old.produced) / seconds;
    sample.fetched = (sample.fetched ?? 0) + (now.fetched - old.fetched) / seconds;
    for (const [bound, count] of now.latency) addToBucket(latency, bound, count - (old.latency.get(bound) ?? 0));
  }
  return { ...sample, p50: quantile(latency, 0.5), p99: quantile(latency, 0.99) };
}

/** @param {AbortSignal} signal */
export function watchTraffic(signal) {
  /** @type {Map<number, Reading>} */
  let before = new Map();
  const step = async () => {
    if (!state.identity?.may_describe_cluster || (connection.isDev && state.processes.length === 0)) return;
    if (Date.now() - (traffic.samples.at(-1)?.time ?? 0) < WINDOW_MIN_MS) return;
    /** @type {Map<number, Reading>} */
    const after = new Map();
    // A node that does not answer is left out of the sample.
    await Promise.allSettled(
      sources().map(async ({ id, route }) => {
        const text = await request("GET", route, { signal, timeoutMs: SCRAPE_TIMEOUT_MS });
        after.set(id, { ...parseCounters(text), time: Date.now() });
      }),
    );
    const kept = traffic.samples.filter(({ time }) => Date.now() - time < HISTORY_MS);
    traffic.samples = [...kept, difference(before, after)];
    traffic.nodes = [...after.keys()].sort((left, right) => left - right);
    before = after;
    notify();
  };
  // Each scrape makes the node measure sizes and lag.
  const intervalMs = () => (currentRoute() !== "/" ? 5000 : connection.isDev ? 1000 : 2000);
  poll(signal, intervalMs, step, reportError);
}
