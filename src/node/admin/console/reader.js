// Reads a topic's records through the HTTP API: the newest ones, pages from a position, or a live tail.

import { ApiError, get, path } from "./api.js";
import { rest } from "./poll.js";

/** @import {Query} from "./api.js" */
/** @import {RecordPage, StoredRecord} from "./views.js" */
/**
 * @typedef {object} Selection
 * @property {string} topic
 * @property {number[]} partitions Empty for all.
 * @property {number} partitionCount Of those selected.
 * @property {string} key Empty for any.
 * @property {number} limit
 */

/** A cursor names every partition, and must fit into an address. */
export const PARTITIONS_MAX = 500;
/** Records that are read to find the newest ones. */
const NEWEST_BUDGET = 1000;
/** Offsets of each partition in which the newest records of a key are looked for. */
const KEY_DEPTH = 100_000;
/** A waiting request holds one of the node's few broker connections, also after the browser has left. */
const TAIL_WAIT_MS = 2000;
const TAIL_REST_MS = 300;
const TAIL_RETRY_MS = 1000;

/**
 * @param {string} text As in `0, 4-7`.
 * @returns {number[]}
 */
export function parsePartitions(text) {
  /** @type {Set<number>} */
  const partitions = new Set();
  for (const part of text.split(",").filter((it) => it.trim())) {
    const [, first, last = first] = /^\s*(\d{1,9})(?:\s*-\s*(\d{1,9}))?\s*$/.exec(part) ?? [];
    if (!(Number(first) <= Number(last)))
      throw new Error(`"${part.trim()}" is not a partition or a range such as 4-7.`);
    for (let partition = Number(first); partition <= Number(last); partition += 1) {
      if (partitions.add(partition).size > PARTITIONS_MAX)
        throw new Error(`Choose at most ${PARTITIONS_MAX} partitions.`);
    }
  }
  return [...partitions];
}

/** @type {(selection: Selection, query: Query, signal: AbortSignal) => Promise<RecordPage>} */
const readPage = ({ topic, partitions, key }, query, signal) =>
  get(path`v1/topics/${topic}/records`, signal, { partition: partitions, key, decode: true, ...query });

/**
 * Such a page has all that the other partitions hold, and the next would fail alike.
 * @param {RecordPage} page
 */
const hasReadError = (page) => page.unreadable_partition !== undefined;

/**
 * One partition keeps the order of its offsets, whatever its timestamps are.
 * @param {Selection} selection
 * @param {StoredRecord[]} records
 */
const newestFirst = ({ partitionCount }, records) =>
  records.sort(
    (left, right) => (partitionCount > 1 && right.timestamp_ms - left.timestamp_ms) || right.offset - left.offset,
  );

/**
 * @param {Selection} selection
 * @param {AbortSignal} signal
 * @returns {Promise<{records: StoredRecord[], back: number, warnings: string[]}>} `back` is how many offsets of each partition were read.
 */
export async function readNewest(selection, signal) {
  const { key, limit, partitionCount } = selection;
  const back = key ? KEY_DEPTH : Math.min(limit, Math.ceil(NEWEST_BUDGET / partitionCount));
  /** @type {StoredRecord[]} */
  let records = [];
  /** @type {Query} */
  let position = { from: "latest", back };
  /** @type {Set<string>} */
  const warnings = new Set();
  for (let read = 0; ;) {
    const page = await readPage(selection, { ...position, limit: 2 * NEWEST_BUDGET }, signal);
    records = newestFirst(selection, [...records, ...page.records]).slice(0, limit);
    page.warnings?.forEach((it) => warnings.add(it));
    read += page.records.length;
    // A busy topic has no end to reach.
    if (page.at_end || read >= back * partitionCount || hasReadError(page))
      return { records, back, warnings: [...warnings] };
    position = { cursor: page.cursor };
  }
}

/**
 * Reads until it has a full page or is at the end; a search for a rare key takes several requests.
 * @param {Selection} selection
 * @param {Query} position `from` or `cursor`.
 * @param {AbortSignal} signal
 * @returns {Promise<RecordPage>}
 */
export async function readForward(selection, position, signal) {
  for (;;) {
    const page = await readPage(selection, { ...position, limit: selection.limit }, signal);
    if (page.at_end || page.records.length > 0 || page.warnings?.length) return page;
    position = { cursor: page.cursor };
  }
}

/**
 * Follows the end of the topic until the signal aborts, also across a failover.
 * @param {Selection} selection
 * @param {AbortSignal} signal
 * @param {(news: {records: StoredRecord[], hasSkipped?: boolean, warnings?: string[], error?: ApiError}) => void} onNews Newest first.
 */
export async function tail(selection, signal, onNews) {
  /** @type {Query} */
  let position = { from: "latest" };
  while (!signal.aborted) {
    try {
      const page = await readPage(selection, { ...position, limit: NEWEST_BUDGET }, signal);
      // A browser cannot keep up with a busy topic, and should show the present.
      const hasSkipped = !page.at_end && page.records.length === NEWEST_BUDGET;
      position = hasSkipped ? { from: "latest" } : { cursor: page.cursor, wait_ms: TAIL_WAIT_MS };
      onNews({ records: newestFirst(selection, page.records), hasSkipped, warnings: page.warnings });
      await rest(TAIL_REST_MS, signal);
    } catch (error) {
      if (!(error instanceof ApiError) || (400 <= error.status && error.status < 500)) throw error;
      onNews({ records: [], error });
      await rest(TAIL_RETRY_MS, signal);
    }
  }
}
