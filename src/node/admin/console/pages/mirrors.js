// Mirror topics: their state and progress, and the notice on the page of one.

import { get, path } from "../api.js";
import { count } from "../format.js";
import { may } from "../permissions.js";
import { poll } from "../poll.js";
import { h } from "../ui/dom.js";
import { badge, link, meter, muted, notice, prose } from "../ui/widgets.js";

/** @import {Tone} from "../ui/widgets.js" */
/** @import {Link, Mirror, MirrorState} from "../views.js" */
/** @typedef {{name: string, partitions: number, state: MirrorState, lag: number | null, copied: number, problem: string | null}} MirrorTopic */
/** @typedef {{link: Link, topic: MirrorTopic}} Mirrored */

/** A link comes with all its partitions, so a topic's page asks rarely. */
const NOTICE_INTERVAL_MS = 10_000;

/**
 * Those that most need attention come first.
 * @type {Record<MirrorState, Tone | undefined>}
 */
const TONES = {
  FAILED: "bad",
  PENDING_STOPPED: "warn",
  PAUSED: "warn",
  ACTIVE: "good",
  ROLLED_BACK: "info",
  STOPPED: undefined,
};

/** @param {MirrorState} state */
export const urgency = (state) => Object.keys(TONES).indexOf(state);

/** @param {MirrorState} state */
export const stateBadge = (state) => badge(state, TONES[state]);

/**
 * Whether the link, and no client, writes the topic.
 * @param {{state: MirrorState}} mirror
 */
export const follows = ({ state }) => ["FAILED", "PAUSED", "ACTIVE"].includes(state);

/**
 * It shows 100% only without lag.
 * @param {{name: string, copied: number, lag: number | null}} it
 */
export function progress({ name, copied, lag }) {
  if (lag === null) return muted("unknown");
  const percent = lag === 0 ? 100 : Math.min(Math.floor((100 * copied) / (copied + lag)), 99);
  return [meter(percent, 100, `Progress of ${name}`), h("small", {}, `${percent}%`)];
}

/**
 * @param {Mirror[]} mirrors
 * @returns {MirrorTopic[]}
 */
export function mirrorTopics(mirrors) {
  /** @type {Map<string, MirrorTopic>} */
  const topics = new Map();
  for (const it of mirrors) {
    const { topic: name, state } = it;
    const topic = topics.get(name) ?? { name, partitions: 0, state, lag: 0, copied: 0, problem: null };
    const end = it.cut_over_offset ?? it.end_offset;
    topic.partitions += 1;
    topic.lag = topic.lag === null || it.lag === null ? null : topic.lag + it.lag;
    topic.problem ??= it.problem;
    if (urgency(state) < urgency(topic.state)) topic.state = state;
    if (end !== null && it.start_offset !== null) topic.copied += Math.max(end - it.start_offset, 0);
    topics.set(name, topic);
  }
  return [...topics.values()];
}

/**
 * @param {string} name
 * @param {AbortSignal} signal
 * @returns {Promise<Mirrored | undefined>}
 */
async function findMirror(name, signal) {
  for (const listed of (await get("v1/links", signal)).links) {
    /** @type {Link} */
    const link = await get(path`v1/links/${listed.name}`, signal);
    const [topic] = mirrorTopics(link.mirrors.filter((it) => it.topic === name));
    if (topic) return topic.state === "STOPPED" ? undefined : { link, topic };
  }
  return undefined;
}

/**
 * Follows whether a link keeps clients from writing to the topic.
 * @param {AbortSignal} signal
 * @param {string} name
 * @param {() => void} onchange
 */
export function watchMirror(signal, name, onchange) {
  /** @type {{value?: Mirrored}} */
  const latest = {};
  const step = async () => {
    latest.value = await findMirror(name, signal);
    onchange();
  };
  // The page's main request reports a failure.
  if (may("Describe", "cluster")) poll(signal, NOTICE_INTERVAL_MS, step, () => {});
  return latest;
}

/** @param {Mirrored} mirrored */
export function mirrorNotice({ link: { name, source }, topic }) {
  const to = link(path`/links/${name}`, name);
  if (topic.state === "ROLLED_BACK") {
    return notice("info", `This topic is read-only: its clients went back to ${source}, the source of link `, to, ".");
  }
  const lag = topic.lag ? ` It is ${count(topic.lag, "offset")} behind. ` : " ";
  return notice(
    topic.state === "ACTIVE" && !topic.problem ? "info" : "warn",
    [`This topic is a read-only mirror of ${source}, through link `, to, ".", lag, stateBadge(topic.state)],
    topic.problem && h("p", {}, prose(topic.problem)),
  );
}
