// The cluster's conditions, as the overview, the topics and a partition show them.

import { get } from "../api.js";
import { may } from "../permissions.js";
import { supplement } from "../poll.js";
import { h } from "../ui/dom.js";
import { code, notice, prose } from "../ui/widgets.js";

/** @import {Condition} from "../views.js" */

/** A topic's own counts show these, and are newer. */
const COUNTED = ["partition-offline", "below-min-isr", "under-replicated"];

/** @param {Condition} condition */
export const conditionTone = ({ severity }) => (severity === "error" ? "bad" : "warn");

/** @param {Condition} it */
export const conditionText = (it) => [
  prose(it.message),
  ". ",
  h("div", { class: "muted" }, code(it.code), " ", prose(it.remedy), "."),
];

/** @param {Condition} it */
export const conditionNotice = (it) => notice(conditionTone(it), conditionText(it));

/**
 * Follows the conditions of all topics, and returns the function that gives those of one.
 * @param {AbortSignal} signal
 * @param {() => void} onchange
 * @returns {(topic: string) => Condition[]}
 */
export function watchTopicConditions(signal, onchange) {
  if (!may("Describe", "cluster")) return () => [];
  const latest = supplement(signal, async () => {
    /** @type {Map<string, Condition[]>} */
    const byTopic = new Map();
    for (const it of (await get("v1/health", signal)).conditions) {
      if (COUNTED.includes(it.code)) continue;
      for (const topic of it.topics) byTopic.set(topic, [...(byTopic.get(topic) ?? []), it]);
    }
    return byTopic;
  });
  latest.onchange = onchange;
  return (topic) => latest.value?.get(topic) ?? [];
}
