// Demo traffic under `kontiki dev`: the browser writes records, so that a failover has something to interrupt.

import { ApiError, request } from "./api.js";
import { notify } from "./cluster.js";
import { rest } from "./poll.js";

/** @import {Produced} from "./views.js" */

export const DEMO_TOPIC = "console-demo";
const PARTITIONS = 6;
const BATCH_SIZE = 30;
const INTERVAL_MS = 250;
const PORTS = ["Callao", "Raroia", "Papeete", "Angatau", "Puka-Puka"];

export const demo = {
  /** @type {AbortController | undefined} */
  running: undefined,
  acknowledged: 0,
  retried: 0,
  /** From the first attempt to write a batch until all of it was acknowledged. */
  slowestMs: 0,
  /** Whether the last attempt failed. */
  isWaiting: false,
};

export async function startDemo() {
  const running = new AbortController();
  Object.assign(demo, { running, acknowledged: 0, retried: 0, slowestMs: 0, isWaiting: false });
  notify();
  const configs = { "retention.ms": "600000", "segment.ms": "600000" };
  try {
    await request("POST", "v1/topics", { body: { name: DEMO_TOPIC, partition_count: PARTITIONS, configs } });
  } catch (error) {
    if (!(error instanceof ApiError && error.code === "TOPIC_ALREADY_EXISTS")) {
      stopDemo();
      throw error;
    }
  }
  try {
    while (!running.signal.aborted) await writeBatch(running.signal);
  } catch (error) {
    if (running.signal.aborted) return;
    stopDemo();
    throw error;
  }
}

export function stopDemo() {
  demo.running?.abort();
  demo.running = undefined;
  notify();
}

/**
 * Retries like a Kafka producer, as the HTTP API does not.
 * @param {AbortSignal} signal
 */
async function writeBatch(signal) {
  let records = Array.from({ length: BATCH_SIZE }, (_, index) => shipment(demo.acknowledged + index));
  const began = performance.now();
  while (records.length > 0 && !signal.aborted) {
    const sent = records.length;
    try {
      /** @type {Produced} */
      const results = await request("POST", `v1/topics/${DEMO_TOPIC}/records`, { body: { records }, signal });
      records = records.filter((_, index) => results.records[index].error !== null);
    } catch (error) {
      if (!(error instanceof ApiError) || (400 <= error.status && error.status < 500)) throw error;
    }
    demo.acknowledged += sent - records.length;
    demo.retried += records.length;
    demo.slowestMs = Math.max(demo.slowestMs, performance.now() - began);
    demo.isWaiting = records.length > 0;
    notify();
    await rest(INTERVAL_MS, signal);
  }
}

/** @param {number} id */
function shipment(id) {
  const value = {
    id,
    port: PORTS[id % PORTS.length],
    crates: 1 + Math.floor(Math.random() * 40),
    insured: id % 3 === 0,
  };
  return { key: `shipment-${id}`, value: JSON.stringify(value) };
}
