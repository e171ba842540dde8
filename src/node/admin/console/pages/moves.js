// Operations that move replicas, and the partitions that are moving now.

import { get, path, request } from "../api.js";
import { byteRate, bytes, count, duration, number, sentence, time } from "../format.js";
import { may } from "../permissions.js";
import { refresh } from "../poll.js";
import { confirmChange } from "../ui/dialog.js";
import { h } from "../ui/dom.js";
import { minor, PAGE_SIZE, pager, pageStart, table } from "../ui/table.js";
import { badge, button, card, empty, heading, live, meter, partitionLink, row } from "../ui/widgets.js";
import { balance, throttleField, throttleOf } from "./plan.js";

/** @import {Column} from "../ui/table.js" */
/** @import {Operation, Reassignment} from "../views.js" */

/** @param {Operation} operation */
function cancelOperation({ id, description }) {
  confirmChange({
    title: `Cancel operation ${id}`,
    verb: "Cancel operation",
    about: `${sentence(description)}. Moves that are complete stay in place.`,
    isDestructive: true,
    apply: async () => {
      await request("DELETE", `v1/operations/${id}`);
      return `Cancelled operation ${id}.`;
    },
  });
}

/** @param {Operation} operation */
function changeThrottle({ id, throttle }) {
  confirmChange({
    title: `Throttle operation ${id}`,
    verb: "Save",
    fields: throttleField(throttle),
    apply: async (values) => {
      await request("PATCH", `v1/operations/${id}`, { body: { throttle: throttleOf(values) ?? null } });
      return `Changed the throttle of operation ${id}.`;
    },
  });
}

/** @param {Reassignment} move */
function cancelMove({ topic, partition }) {
  confirmChange({
    title: `Cancel the move of ${topic}-${partition}`,
    verb: "Cancel move",
    about: "The partition keeps its former replicas, and what was copied is deleted.",
    isDestructive: true,
    apply: async () => {
      await request("DELETE", path`v1/reassignments/${topic}/${partition}`);
      return `Cancelled the move of ${topic}-${partition}.`;
    },
  });
}

function electPreferred() {
  confirmChange({
    title: "Elect preferred leaders",
    verb: "Elect",
    about: "Each partition is led by its first replica again, if that replica is in sync.",
    apply: async () => {
      const { moved, refused } = await request("POST", "v1/elections/preferred");
      return `Moved ${count(moved, "leader")}${refused.length > 0 ? `; ${number(refused.length)} could not move: ${refused[0]}` : ""}.`;
    },
  });
}

/** @param {Operation} it */
function progress(it) {
  const skipped = it.moves_skipped > 0 ? `, ${number(it.moves_skipped)} skipped` : "";
  const left = it.state === "running" ? `, ${bytes(it.bytes_left)} of ${bytes(it.bytes_total)} left` : "";
  return [
    meter(it.moves_done + it.moves_skipped, it.moves_total, `Progress of operation ${it.id}`),
    h("small", {}, `${number(it.moves_done)} of ${count(it.moves_total, "move")}${skipped}${left}`),
  ];
}

/** @type {Column<Operation>[]} */
const OPERATIONS = [
  minor({ title: "Id", kind: "number", cell: (it) => it.id }),
  {
    title: "Operation",
    kind: "wide",
    cell: (it) => [sentence(it.description), it.detail && h("small", {}, sentence(it.detail))],
  },
  { title: "State", cell: (it) => badge(it.state) },
  { title: "Progress", cell: progress },
  minor({ title: "Throttle", cell: (it) => (it.throttle === null ? "none" : byteRate(it.throttle)) }),
  minor({
    title: "Started",
    cell: (it) => [
      time(it.started_ms),
      h("small", {}, `by ${it.principal}`, it.ended_ms !== null && `, took ${duration(it.ended_ms - it.started_ms)}`),
    ],
  }),
  {
    title: "Actions",
    kind: "actions",
    cell: (it) =>
      it.state === "running" &&
      may("Alter", "cluster") &&
      row(
        button("Throttle", () => changeThrottle(it), { kind: "small", label: `Throttle operation ${it.id}` }),
        button("Cancel", () => cancelOperation(it), { kind: "small danger", label: `Cancel operation ${it.id}` }),
      ),
  },
];

/** @type {Column<Reassignment>[]} */
const REASSIGNMENTS = [
  { title: "Partition", kind: "wide", cell: (it) => partitionLink(it.topic, it.partition) },
  { title: "Adding", cell: (it) => it.adding.join(", ") },
  minor({ title: "Removing", cell: (it) => it.removing.join(", ") }),
  minor({ title: "Waits for", cell: (it) => it.waits_for.join(", ") }),
  { title: "Left to copy", kind: "number", cell: (it) => bytes(it.bytes_left) },
  {
    title: "Actions",
    kind: "actions",
    cell: (it) =>
      may("Alter", "cluster") &&
      button("Cancel", () => cancelMove(it), {
        kind: "small danger",
        label: `Cancel the move of ${it.topic}-${it.partition}`,
      }),
  },
];

/** @param {AbortSignal} signal */
export function movesPage(signal) {
  const operations = async () => {
    /** @type {Operation[]} */
    const all = (await get("v1/operations", signal)).operations;
    if (all.length === 0)
      return empty(
        h("strong", {}, "No operations"),
        "Balancing, decommissioning a broker and changing a replication factor appear here.",
      );
    return table(OPERATIONS, all, (it) => it.id);
  };
  const reassignments = async () => {
    /** @type {{moving: Reassignment[]}} */
    const { moving } = await get("v1/reassignments", signal);
    if (moving.length === 0) return empty("No partition is moving.");
    const start = pageStart(moving.length);
    return h(
      "div",
      {},
      table(REASSIGNMENTS, moving.slice(start, start + PAGE_SIZE), (it) => `${it.topic}-${it.partition}`),
      pager(moving.length, refresh),
    );
  };
  return [
    heading("Moves", {
      actions: may("Alter", "cluster") && [
        button("Elect preferred leaders", electPreferred),
        button("Balance cluster", balance, { kind: "primary" }),
      ],
    }),
    card("Operations", null, live(signal, 1500, operations)),
    card("Moving partitions", null, live(signal, 3000, reassignments)),
  ];
}
