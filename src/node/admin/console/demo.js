// Demo traffic under `kontiki dev`: the browser writes records and reads them as a consumer group, so that a failover
// has something to interrupt.

import { ApiError, get, request } from "./api.js";
import { notify } from "./cluster.js";
import { rest } from "./poll.js";

/** @import {Group, Produced, RecordPage} from "./views.js" */

export const DEMO_TOPIC = "console-demo";
export const DEMO_GROUP = "console-demo-readers";
const PARTITIONS = 6;
const BATCH_SIZE = 30;
const INTERVAL_MS = 250;
const READ_INTERVAL_MS = 1000;
const READ_MAX = 500;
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
  hasGroup: false,
};

export async function startDemo() {
  const running = new AbortController();
  Object.assign(demo, { running, acknowledged: 0, retried: 0, slowestMs: 0, isWaiting: false, hasGroup: false });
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
  consume(running.signal).catch(reportError);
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

/**
 * Reads one partition at a time, so the lag of each rises and falls.
 * @param {AbortSignal} signal
 */
async function consume(signal) {
  for (let turn = 0; !signal.aborted; turn += 1) {
    try {
      await readPartition(turn, signal);
    } catch (error) {
      // The next turn retries, as after a failover.
      if (!signal.aborted && !(error instanceof ApiError)) throw error;
      if (error instanceof ApiError && error.status === 404) demo.hasGroup = false;
    }
    await rest(READ_INTERVAL_MS, signal);
  }
}

/**
 * Commits without joining the group, as a consumer that assigns partitions to itself does.
 * @param {number} turn
 * @param {AbortSignal} signal
 */
async function readPartition(turn, signal) {
  /** @type {(to: string, partitions?: number[]) => Promise<unknown>} */
  const commit = (to, partitions) =>
    request("POST", `v1/groups/${DEMO_GROUP}/reset-offsets`, { body: { topic: DEMO_TOPIC, to, partitions }, signal });
  if (!demo.hasGroup) await commit("latest");
  demo.hasGroup = true;
  /** @type {Group} */
  const { members, offsets } = await get(`v1/groups/${DEMO_GROUP}`, signal);
  const own = offsets.filter(({ topic }) => topic === DEMO_TOPIC);
  // A consumer that joins the group takes over.
  if (members.length > 0 || own.length === 0) return;
  const { partition, offset } = own[turn % own.length];
  /** @type {RecordPage} */
  const { records } = await get(`v1/topics/${DEMO_TOPIC}/records`, signal, {
    partition,
    from: offset,
    limit: READ_MAX,
  });
  const last = records.at(-1);
  if (last) await commit(String(last.offset + 1), [partition]);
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
