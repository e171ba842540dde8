// The dialog of an operation that moves replicas: its plan is shown before it starts.

import { request } from "../api.js";
import { bytes, count, number } from "../format.js";
import { may } from "../permissions.js";
import { navigate } from "../router.js";
import { confirmChange } from "../ui/dialog.js";
import { h } from "../ui/dom.js";
import { amount, input } from "../ui/fields.js";
import { table } from "../ui/table.js";
import { muted, notice, warnings } from "../ui/widgets.js";

/** @import {Change, Values} from "../ui/dialog.js" */
/** @import {Column} from "../ui/table.js" */
/** @import {Load, Plan, PlannedMove} from "../views.js" */

const MOVES_SHOWN = 20;
/** A small number without a unit is a slip, and would stall the move. */
const RATE = "\\d{4,}|.*[A-Za-z].*";

/** @param {number | null} [current] Bytes per second. */
export const throttleField = (current) =>
  input(
    "Throttle",
    "throttle",
    { placeholder: "No limit", pattern: RATE, value: current },
    "Bytes per second, such as 50MB.",
  );

/** @param {Values} values */
export const throttleOf = ({ throttle }) => (throttle ? amount(throttle) : undefined);

/** @param {Plan} plan */
function planView(plan) {
  if (plan.moves.length === 0) return [notice("good", "No replica needs to move."), warnings(plan.warnings)];
  /** @type {(title: string, field: keyof Load, format: (value: number) => string) => Column<Plan["brokers"][number]>} */
  const change = (title, field, format) => ({
    title,
    kind: "number",
    cell: ({ before, after }) => [
      before[field] !== after[field] && muted(`${format(before[field])} → `),
      format(after[field]),
    ],
  });
  /** @type {Column<Plan["brokers"][number]>[]} */
  const brokers = [
    { title: "Broker", kind: "wide", cell: (it) => [it.id, it.rack && muted(` ${it.rack}`)] },
    change("Replicas", "replicas", number),
    change("Leaders", "leaders", number),
    change("Size", "bytes", bytes),
  ];
  /** @type {Column<PlannedMove>[]} */
  const moves = [
    { title: "Partition", kind: "wide", cell: (it) => `${it.topic}-${it.partition}` },
    { title: "From", cell: (it) => it.from.join(", ") },
    { title: "To", cell: (it) => it.to.join(", ") },
    { title: "To copy", kind: "number", cell: (it) => bytes(it.bytes) },
  ];
  return [
    notice("info", `${count(plan.moves.length, "partition")} to move, ${bytes(plan.bytes)} to copy.`),
    warnings(plan.warnings),
    h(
      "div",
      { class: "card" },
      table(brokers, plan.brokers, (it) => it.id),
    ),
    h(
      "div",
      { class: "card" },
      table(moves, plan.moves.slice(0, MOVES_SHOWN), (it) => `${it.topic}-${it.partition}`),
    ),
    plan.moves.length > MOVES_SHOWN && muted(`and ${count(plan.moves.length - MOVES_SHOWN, "more move")}`),
  ];
}

/**
 * @param {Omit<Change, "preview" | "apply">} change
 * @param {string} method
 * @param {string} route
 * @param {(values: Values) => object} [body] Its fields besides the throttle.
 */
export function confirmPlan(change, method, route, body = () => ({})) {
  /** @type {(values: Values, dry_run: boolean) => Promise<Plan & {operation_id: number | null}>} */
  const send = (values, dry_run) =>
    request(method, route, { query: { dry_run }, body: { ...body(values), throttle: throttleOf(values) } });
  confirmChange({
    ...change,
    fields: [change.fields, may("AlterConfigs", "cluster") && throttleField()],
    preview: async (values) => planView(await send(values, true)),
    apply: async (values) => {
      const { operation_id } = await send(values, false);
      if (operation_id === null) return "Done; no replica had to be copied.";
      navigate("/moves");
      return `Started operation ${operation_id}.`;
    },
  });
}

export const balance = () =>
  confirmPlan(
    {
      title: "Balance the cluster",
      verb: "Start balancing",
      about: "Moves replicas and leaders until racks, bytes, replicas and leaders are even.",
    },
    "POST",
    "v1/cluster/balance",
  );
