// The history of the cluster's throughput and latency. It is kept in the tab; nodes keep only counters.

import { connection, request } from "./api.js";
import { notify, state } from "./cluster.js";
import { poll } from "./poll.js";
import { currentRoute } from "./router.js";

/** @import {BrokerTraffic, ClusterTraffic} from "./views.js" */
/** @typedef {{time: number, produced: number | null, fetched: number | null, p50: number | null, p99: number | null}} Sample */

export const HISTORY_MS = 900_000;
const STORAGE_KEY = "kontiki.traffic.1";
const READ_TIMEOUT_MS = 3000;
/** A longer time between two readings, as in a hidden tab, is a gap in the charts. */
const GAP_MS = 20_000;
/** A refresh can repeat a poll at once, and a rate over a moment is noise. */
const WINDOW_MIN_MS = 500;

export const traffic = {
  clusterId: "",
  /** @type {Sample[]} */
  samples: [],
  /** @type {ClusterTraffic} */
  latest: { brokers: [], missing: [] },
};

/**
 * Interpolates within the bucket. Returns milliseconds, or null without requests.
 * @param {Map<number | null, number>} histogram Requests by upper bound in microseconds, fastest first.
 * @param {number} fraction
 */
function quantile(histogram, fraction) {
  let rank = fraction * [...histogram.values()].reduce((sum, requests) => sum + requests, 0);
  if (rank <= 0) return null;
  let lower = 0;
  for (const [bound, requests] of histogram) {
    if (bound === null) break;
    if (rank <= requests) return (lower + ((bound - lower) * rank) / requests) / 1000;
    [lower, rank] = [bound, rank - requests];
  }
  return lower / 1000;
}

/**
 * @param {BrokerTraffic[]} before
 * @param {BrokerTraffic[]} after
 * @returns {Sample}
 */
function difference(before, after) {
  /** @type {Sample} */
  const sample = { time: Date.now(), produced: null, fetched: null, p50: null, p99: null };
  const latency = new Map();
  for (const now of after) {
    const old = before.find((it) => it.node_id === now.node_id && it.incarnation === now.incarnation);
    // Counters begin again with a restart, a moment before the incarnation changes.
    if (!old || now.produced_bytes < old.produced_bytes || now.fetched_bytes < old.fetched_bytes) continue;
    const ms = now.clock_ms - old.clock_ms;
    if (ms <= 0 || GAP_MS < ms) continue;
    sample.produced = (sample.produced ?? 0) + (1000 * (now.produced_bytes - old.produced_bytes)) / ms;
    sample.fetched = (sample.fetched ?? 0) + (1000 * (now.fetched_bytes - old.fetched_bytes)) / ms;
    for (const [index, { max_us, requests }] of now.produce_latency.entries()) {
      latency.set(max_us, (latency.get(max_us) ?? 0) + requests - (old.produce_latency[index]?.requests ?? 0));
    }
  }
  return { ...sample, p50: quantile(latency, 0.5), p99: quantile(latency, 0.99) };
}

function restore() {
  const stored = JSON.parse(sessionStorage.getItem(STORAGE_KEY) ?? "{}");
  Object.assign(traffic, stored.traffic);
  state.events = stored.events ?? [];
}

/** @param {AbortSignal} signal */
export function watchTraffic(signal) {
  restore();
  const step = async () => {
    if (!state.identity?.may_describe_cluster) return;
    if (Math.abs(Date.now() - (traffic.samples.at(-1)?.time ?? 0)) < WINDOW_MIN_MS) return;
    // A failure is a gap in the charts, and the banner has the reason.
    const nothing = () => ({ brokers: [], missing: [] });
    const latest = await request("GET", "v1/cluster/traffic", { signal, timeoutMs: READ_TIMEOUT_MS }).catch(nothing);
    signal.throwIfAborted();
    // `kontiki dev` starts new clusters at the same address.
    const clusterId = state.summary?.cluster_id ?? traffic.clusterId;
    if (traffic.clusterId && clusterId !== traffic.clusterId) [traffic.samples, state.events] = [[], []];
    const kept = traffic.samples.filter(({ time }) => Date.now() - time < HISTORY_MS);
    const samples = [...kept, difference(traffic.latest.brokers, latest.brokers)];
    Object.assign(traffic, { clusterId, samples, latest });
    notify();
    sessionStorage.setItem(STORAGE_KEY, JSON.stringify({ traffic, events: state.events }));
  };
  const intervalMs = () => (currentRoute() !== "/" ? 5000 : connection.isDev ? 1000 : 2000);
  poll(signal, intervalMs, step, reportError);
}
