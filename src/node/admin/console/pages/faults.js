// The overview's card of the faults that `kontiki dev` injects into the requests of clients.

import { connection, get, request } from "../api.js";
import { may } from "../permissions.js";
import { poll } from "../poll.js";
import { confirmChange } from "../ui/dialog.js";
import { h, patch } from "../ui/dom.js";
import { input, optionalNumber, select } from "../ui/fields.js";
import { minor, table } from "../ui/table.js";
import { button, card, muted } from "../ui/widgets.js";

/** @import {Column} from "../ui/table.js" */
/** @typedef {Record<string, string | number | null>} Fault */

const OPTIONS = ["code", "delay", "topic", "group", "client_id", "times", "probability"];

function addFault() {
  confirmChange({
    title: "Inject a fault",
    verb: "Inject",
    fields: [
      select("Fault", "kind", [
        ["lose-ack", "Lose the acknowledgement"],
        ["error", "Answer with an error"],
        ["delay", "Answer late"],
        ["disconnect", "Close the connection"],
        ["rebalance", "Remove a member from its group"],
        ["leader-change", "Move the leaders of a topic"],
      ]),
      input("Error", "code", { placeholder: "For an error, such as NOT_ENOUGH_REPLICAS" }),
      input("Delay", "delay", { placeholder: "For a late answer, such as 2s" }),
      input("Kafka API", "api", { placeholder: "The fault's default" }),
      input("Topic", "topic", { placeholder: "Any" }),
      input("Group", "group", { placeholder: "Any" }),
      input("Client id", "client_id", { placeholder: "Any" }),
      input("Times", "times", { type: "number", min: 1, value: 1 }),
      input("Probability", "probability", { type: "number", min: 0, max: 1, step: "any", placeholder: "1" }),
    ],
    apply: async ({ times, probability, ...texts }) => {
      const given = Object.fromEntries(Object.entries(texts).filter(([, text]) => text !== ""));
      const body = { ...given, times: optionalNumber(times), probability: optionalNumber(probability) };
      await request("POST", "dev/faults", { body });
      return "The fault is active.";
    },
  });
}

/** @param {Fault} fault */
const optionsOf = (fault) => OPTIONS.filter((key) => fault[key] !== null).map((key) => `${key}=${fault[key]}`);

/** @param {Fault} fault */
const clearButton = ({ id }) =>
  button("Clear", () => request("DELETE", `dev/faults/${id}`), { kind: "small", label: `Clear fault ${id}` });

/** @param {AbortSignal} signal */
export function faultsCard(signal) {
  if (!connection.isDev || !may("Alter", "cluster")) return undefined;
  const content = h("div");
  /** @type {Column<Fault>[]} */
  const columns = [
    { title: "Fault", cell: (it) => it.kind },
    minor({ title: "Requests", cell: (it) => it.apis }),
    { title: "Options", cell: (it) => optionsOf(it).join(" ") },
    { title: "Hits", kind: "number", cell: (it) => it.hits },
    { title: "Action", cell: clearButton },
  ];
  const step = async () => {
    const { faults } = await get("dev/faults", signal);
    patch(content, faults.length > 0 && table(columns, faults, (it) => String(it.id)));
  };
  poll(signal, 1000, step, () => patch(content, muted("The faults cannot be read.")));
  return card("Faults for clients", button("Inject a fault", addFault, { kind: "small" }), content);
}
