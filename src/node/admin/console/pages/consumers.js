// The groups that read a topic, with their lag in it.

import { get, path } from "../api.js";
import { h, patch } from "../ui/dom.js";
import { listing, numberColumn } from "../ui/table.js";
import { warnings } from "../ui/widgets.js";
import { GROUP_COLUMNS } from "./groups.js";
import { topicFrame } from "./topic.js";

/** @import {GroupSummary} from "../views.js" */

/**
 * @param {AbortSignal} signal
 * @param {string} topic
 */
export function consumersPage(signal, topic) {
  const doubt = h("div", { class: "stack" });
  const load = async () => {
    /** @type {{groups: GroupSummary[], unknown: string | null}} */
    const { groups, unknown } = (await get(path`v1/topics/${topic}`, signal, { contents: true })).consumers;
    patch(doubt, unknown && warnings([unknown]));
    return groups;
  };
  return [
    topicFrame(signal, topic),
    doubt,
    listing(signal, {
      noun: "groups",
      columns: [...GROUP_COLUMNS, numberColumn("Lag in this topic", (it) => it.lag)],
      key: (it) => it.name,
      load,
      hint: "A group appears when it commits an offset of this topic.",
    }),
  ];
}
