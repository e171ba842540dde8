// One partition, as `kontiki explain partition` describes it, and the dialog that moves it.

import { get, path, request } from "../api.js";
import { time } from "../format.js";
import { may } from "../permissions.js";
import { navigate } from "../router.js";
import { confirmChange } from "../ui/dialog.js";
import { h } from "../ui/dom.js";
import { input } from "../ui/fields.js";
import { table } from "../ui/table.js";
import {
  badge,
  button,
  card,
  prose,
  heading,
  link,
  list,
  live,
  muted,
  notice,
  toneOf,
  warnings,
} from "../ui/widgets.js";
import { conditionNotice } from "./conditions.js";
import { throttleField, throttleOf } from "./plan.js";

/** @import {Values} from "../ui/dialog.js" */
/** @import {Column} from "../ui/table.js" */
/** @import {Explanation, ReplicaVerdict} from "../views.js" */

/** @type {Column<ReplicaVerdict>[]} */
const COLUMNS = [
  { title: "Broker", cell: (it) => link(path`/brokers/${it.node_id}`, `Broker ${it.node_id}`) },
  {
    title: "Role",
    cell: (it) =>
      it.is_leader ? badge("leader", "info") : it.in_sync ? badge("in sync", "good") : badge("out of sync", "bad"),
  },
  { title: "May lead", cell: (it) => (it.may_lead ? "Yes" : "No") },
  {
    title: "Why",
    kind: "wide",
    cell: (it) => [
      it.reasons.map((reason) => h("div", {}, prose(reason))),
      it.away_since_ms !== null && muted(`Away since ${time(it.away_since_ms)}`),
    ],
  },
];

/** @param {Explanation} explanation */
const explanationView = ({ state, summary, replicas, waits_for, advice, conditions }) => [
  notice(toneOf(state) ?? "warn", h("strong", {}, `${state[0].toUpperCase()}${state.slice(1)}. `), prose(summary)),
  conditions.map(conditionNotice),
  card(
    "Replicas",
    null,
    table(COLUMNS, replicas, (it) => it.node_id),
  ),
  waits_for.length > 0 && card("What it waits for", null, list(waits_for.map(prose))),
  advice.length > 0 && card("What you can do", null, list(advice.map(prose))),
];

/**
 * @param {string} topic
 * @param {string} partition
 */
function move(topic, partition) {
  /** @type {(values: Values, dry_run: boolean) => Promise<{moves: {adding: number[], removing: number[]}[], warnings: string[]}>} */
  const send = (values, dry_run) => {
    const body = { replicas: values.replicas.split(",").map(Number), throttle: throttleOf(values) };
    return request("PUT", path`v1/reassignments/${topic}/${partition}`, { query: { dry_run }, body });
  };
  /** @param {number[]} ids */
  const brokers = (ids) => ids.join(", ") || "none";
  confirmChange({
    title: `Move ${topic}-${partition}`,
    verb: "Start move",
    fields: [
      input(
        "Replicas",
        "replicas",
        { required: true, pattern: " *\\d+ *(, *\\d+ *)*" },
        "Broker ids with commas, the preferred leader first.",
      ),
      may("AlterConfigs", "cluster") && throttleField(),
    ],
    preview: async (values) => {
      const plan = await send(values, true);
      const effects = plan.moves.map(
        ({ adding, removing }) => `Replicas to add: ${brokers(adding)}. To remove: ${brokers(removing)}.`,
      );
      return [
        notice("info", effects.length > 0 ? effects : "The partition has these replicas already."),
        warnings(plan.warnings),
      ];
    },
    apply: async (values) => {
      await send(values, false);
      navigate("/moves");
      return `Started the move of ${topic}-${partition}.`;
    },
  });
}

/**
 * @param {AbortSignal} signal
 * @param {string} topic
 * @param {string} partition
 */
export const partitionPage = (signal, topic, partition) => [
  heading(`Partition ${partition}`, {
    parents: [
      ["/topics", "Topics"],
      [path`/topics/${topic}`, topic],
    ],
    actions: [
      may("Read", "topic") &&
        button("Browse records", () => navigate(path`/topics/${topic}/records?partitions=${partition}`)),
      may("Alter", "cluster") && button("Move", () => move(topic, partition)),
    ],
  }),
  live(signal, 1500, async () =>
    explanationView(await get(path`v1/topics/${topic}/partitions/${partition}/explain`, signal)),
  ),
];
