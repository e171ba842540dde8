// Repeats requests while the tab is visible.

/** A slow request is repeated less often: polling takes at most a third of the time. */
const REST_FACTOR = 2;
const REST_MAX_MS = 5000;
const SUPPLEMENT_INTERVAL_MS = 4000;

const wakeUps = new EventTarget();
let refreshes = 0;

/** Repeats all polls now, as after a change. */
export function refresh() {
  refreshes += 1;
  wakeUps.dispatchEvent(new Event("wake"));
}

document.addEventListener("visibilitychange", refresh);

/**
 * Ends early on `refresh()`, and when the signal aborts.
 * @param {number} ms
 * @param {AbortSignal} signal
 * @returns {Promise<void>}
 */
export function rest(ms, signal) {
  return new Promise((resolve) => {
    const end = () => {
      clearTimeout(timer);
      wakeUps.removeEventListener("wake", end);
      signal.removeEventListener("abort", end);
      resolve();
    };
    const timer = setTimeout(end, ms);
    wakeUps.addEventListener("wake", end);
    signal.addEventListener("abort", end);
  });
}

/**
 * Runs `step` until the signal aborts, never twice at a time.
 * @param {AbortSignal} signal
 * @param {number | (() => number)} intervalMs
 * @param {() => Promise<void>} step
 * @param {(error: unknown) => void} onError
 */
export async function poll(signal, intervalMs, step, onError) {
  for (let isFirst = true; !signal.aborted; isFirst = false) {
    const [began, seen] = [performance.now(), refreshes];
    try {
      if (isFirst || !document.hidden) await step();
    } catch (error) {
      if (!signal.aborted) onError(error);
    }
    // What was read may be older than the change that asked for a refresh.
    if (refreshes !== seen) continue;
    const took = performance.now() - began;
    const interval = typeof intervalMs === "number" ? intervalMs : intervalMs();
    await rest(Math.max(interval - took, Math.min(took * REST_FACTOR, REST_MAX_MS)), signal);
  }
}

/**
 * Polls figures that need an answer from every broker, so that the rest of a page does not wait for them.
 * @template T
 * @param {AbortSignal} signal
 * @param {() => Promise<T>} load
 */
export function supplement(signal, load) {
  /** @type {{value?: T, onchange: () => void}} */
  const latest = { onchange: () => {} };
  /** @param {T} [value] */
  const set = (value) => {
    latest.value = value;
    latest.onchange();
  };
  // The page's main request reports a failure.
  poll(
    signal,
    SUPPLEMENT_INTERVAL_MS,
    () => load().then(set),
    () => set(),
  );
  return latest;
}
