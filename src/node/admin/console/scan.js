// A search through a topic. The node filters, and each request does a bounded part of the work.

import { ApiError, get, path } from "./api.js";
import { rest } from "./poll.js";

/** @import {Query} from "./api.js" */
/** @import {RecordPage, StoredRecord} from "./views.js" */

/** A cursor names each partition with its range, and must fit into an address. */
const BATCH_PARTITIONS = 200;
const MATCHES_MAX = 200;
const RETRY_MS = 1000;

export class Scan {
  /** @type {StoredRecord[]} */
  matches = [];
  /** Matches of earlier pages, which are no longer kept. */
  earlier = 0;
  scanned = { records: 0, bytes: 0, undecoded: 0 };
  /** @type {Set<string>} */
  warnings = new Set();
  /** @type {ApiError | undefined} The failure that is being retried. */
  failure;
  /** The instants that the range stands for, as text. */
  period = "";
  /** The partitions that are being read: the index of the first, and the offsets read and left. */
  #batch = { start: 0, cursor: "", done: 0, left: 0 };

  /**
   * @param {string} topic
   * @param {number[]} partitions
   * @param {{from: string, until: string}} range
   * @param {Query} filter
   */
  constructor(topic, partitions, range, filter) {
    this.topic = topic;
    this.partitions = partitions;
    this.range = range;
    this.filter = filter;
  }

  get isComplete() {
    return this.#batch.start >= this.partitions.length;
  }

  get isFull() {
    return this.matches.length >= MATCHES_MAX;
  }

  /** From 0 to 1. */
  get fraction() {
    const { start, done, left } = this.#batch;
    const size = Math.min(BATCH_PARTITIONS, this.partitions.length - start);
    return (start + (size * done) / Math.max(done + left, 1)) / this.partitions.length;
  }

  /**
   * Continues until the end or a full page of matches. After an abort it can be run again.
   * @param {AbortSignal} signal
   * @param {() => void} onProgress
   */
  async run(signal, onProgress) {
    if (this.isFull) this.earlier += this.matches.splice(0).length;
    while (!this.isComplete && !this.isFull) {
      signal.throwIfAborted();
      onProgress();
      try {
        await this.#step(signal);
        this.failure = undefined;
      } catch (error) {
        if (!(error instanceof ApiError && [0, 503, 504].includes(error.status))) throw error;
        this.failure = error;
        await rest(RETRY_MS, signal);
      }
    }
  }

  /** @param {AbortSignal} signal */
  async #step(signal) {
    const { start, cursor, done } = this.#batch;
    const partition = this.partitions.slice(start, start + BATCH_PARTITIONS);
    const limit = MATCHES_MAX - this.matches.length;
    const query = { ...this.filter, ...(cursor ? { cursor } : this.range), partition, limit, decode: true };
    /** @type {RecordPage} */
    const { progress, ...page } = await get(path`v1/topics/${this.topic}/records`, signal, query);
    this.matches.push(...page.records);
    this.scanned.records += progress.scanned_records;
    this.scanned.bytes += progress.scanned_bytes;
    this.scanned.undecoded += progress.undecoded_records;
    for (const warning of page.warnings ?? []) this.warnings.add(warning);
    this.#batch = page.at_end
      ? { start: start + partition.length, cursor: "", done: 0, left: 0 }
      : { start, cursor: page.cursor, done: done + progress.scanned_offsets, left: progress.remaining_offsets };
  }
}
