// One broker: its state, whether it can be stopped, its configs, and draining and decommissioning.

import { get, path, request } from "../api.js";
import { bytes, number } from "../format.js";
import { may } from "../permissions.js";
import { confirmChange } from "../ui/dialog.js";
import { h, patch } from "../ui/dom.js";
import { checkbox } from "../ui/fields.js";
import { minor, numberColumn, table } from "../ui/table.js";
import { badge, button, card, code, heading, list, live, notice, prose, row, stats } from "../ui/widgets.js";
import { configsCard } from "./configs.js";
import { confirmPlan } from "./plan.js";

/** @import {Column} from "../ui/table.js" */
/** @import {Broker, LogDirectory} from "../views.js" */

/** @type {Column<LogDirectory>[]} */
const DIRECTORIES = [
  { title: "Path", kind: "wide", cell: (it) => code(it.path) },
  { title: "State", cell: (it) => (it.offline ? badge("offline", "bad") : badge("online", "good")) },
  minor(numberColumn("Replicas", (it) => it.replicas)),
  minor({ title: "Size", kind: "number", cell: (it) => bytes(it.bytes) }),
  { title: "Free", kind: "number", cell: (it) => bytes(it.free_bytes) },
];

/** @param {string} id */
function drain(id) {
  confirmChange({
    title: `Drain broker ${id}`,
    verb: "Drain",
    about: "Its leaderships move to other brokers, and it leaves every ISR. It keeps its data.",
    fields: checkbox("Drain even if partitions then refuse writes", { name: "force" }),
    isDestructive: true,
    apply: async ({ force }) => {
      await request("POST", path`v1/brokers/${id}/drain`, { query: { force: Boolean(force) } });
      return `Drained broker ${id}.`;
    },
  });
}

/** @param {string} id */
function undrain(id) {
  confirmChange({
    title: `Undrain broker ${id}`,
    verb: "Undrain",
    about: "It catches up, joins the ISRs and can lead again.",
    apply: async () => {
      await request("DELETE", path`v1/brokers/${id}/drain`);
      return `Broker ${id} is back in service.`;
    },
  });
}

/** @param {string} id */
function decommission(id) {
  const about = "All its replicas move to other brokers, and it is removed from the cluster.";
  const change = { title: `Decommission broker ${id}`, verb: "Decommission", about, isDestructive: true, typed: id };
  confirmPlan(change, "POST", path`v1/brokers/${id}/decommission`);
}

/**
 * @param {AbortSignal} signal
 * @param {string} id
 */
export function brokerPage(signal, id) {
  const actions = row();
  const summary = async () => {
    /** @type {Broker} */
    const broker = await get(path`v1/brokers/${id}`, signal);
    patch(
      actions,
      may("Alter", "cluster") && [
        broker.status === "draining"
          ? button("Undrain", () => undrain(id))
          : button("Drain", () => drain(id), { disabled: broker.status !== "active" }),
        button("Decommission", () => decommission(id), { kind: "danger" }),
      ],
    );
    return [
      stats([
        ["State", badge(broker.status)],
        ["Leaders", number(broker.leaders)],
        ["Replicas", number(broker.replicas)],
        ["Offline replicas", number(broker.offline_replicas), broker.offline_replicas > 0 && "bad"],
        ["Rack", broker.rack ?? "None"],
        ["Clients", code(broker.client)],
        ["Admin", code(broker.admin)],
      ]),
      Object.entries(broker.offline_directories).map(([directory, reason]) =>
        notice("bad", code(directory), ` is offline: ${reason}`),
      ),
    ];
  };
  const safety = async () => {
    /** @type {{safe: boolean, reasons: string[], warnings: string[]}} */
    const { safe, reasons, warnings } = await get(path`v1/brokers/${id}/safe-to-stop`, signal);
    const title = !safe
      ? "Not safe to stop."
      : warnings.length > 0
        ? "Stopping it causes an outage that waiting cannot prevent."
        : "Safe to stop.";
    const notes = [...reasons, ...warnings].map(prose);
    return notice(notes.length === 0 && safe ? "good" : "warn", h("strong", {}, title), list(notes));
  };
  const directories = async () =>
    table(DIRECTORIES, (await get(path`v1/brokers/${id}/log-dirs`, signal)).directories, (it) => it.path);
  return [
    heading(`Broker ${id}`, { parents: [["/brokers", "Brokers"]], actions }),
    live(signal, 1500, summary),
    live(signal, 3000, safety),
    card("Log directories", null, live(signal, 10_000, directories)),
    may("DescribeConfigs", "cluster") && configsCard(signal, path`v1/brokers/${id}`, "cluster"),
  ];
}
