// Reads the counters for the charts from the OpenMetrics text of a node.

/**
 * @typedef {object} Counters
 * @property {number} produced Bytes.
 * @property {number} fetched Bytes.
 * @property {Map<number, number>} latency Produce requests that took at most this many seconds.
 */

const BYTES = /^kontiki_broker_(produced|fetched)_bytes_total (\S+)$/gm;
const BUCKET = /^kontiki_clients_request_duration_seconds_bucket\{(.*api="Produce".*)\} (\S+)$/gm;

/**
 * @param {Map<number, number>} histogram
 * @param {number} bound
 * @param {number} count
 */
export function addToBucket(histogram, bound, count) {
  histogram.set(bound, (histogram.get(bound) ?? 0) + count);
}

/**
 * @param {string} text
 * @returns {Counters}
 */
export function parseCounters(text) {
  const counters = { produced: 0, fetched: 0, latency: new Map() };
  for (const [, name, value] of text.matchAll(BYTES))
    counters[name === "produced" ? "produced" : "fetched"] = Number(value);
  for (const [, labels, value] of text.matchAll(BUCKET)) {
    const bound = /\ble="([^"]+)"/.exec(labels)?.[1];
    addToBucket(counters.latency, bound === "+Inf" ? Infinity : Number(bound), Number(value));
  }
  return counters;
}

/**
 * Interpolates within the bucket. Returns milliseconds, or null without requests.
 * @param {Map<number, number>} histogram Cumulative.
 * @param {number} fraction
 */
export function quantile(histogram, fraction) {
  const rank = fraction * (histogram.get(Infinity) ?? 0);
  if (rank <= 0) return null;
  let [lower, below] = [0, 0];
  for (const [bound, count] of [...histogram].sort(([left], [right]) => left - right)) {
    if (bound === Infinity) break;
    if (rank <= count) return 1000 * (lower + ((bound - lower) * (rank - below)) / (count - below));
    [lower, below] = [bound, count];
  }
  return 1000 * lower;
}
