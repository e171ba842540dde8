// Client quotas: the list, setting and removing one, and those that apply to a client.

import { get, request } from "../api.js";
import { may } from "../permissions.js";
import { confirmChange, openQuestion } from "../ui/dialog.js";
import { h } from "../ui/dom.js";
import { amount, input, options, select, valuesOf } from "../ui/fields.js";
import { listing, table } from "../ui/table.js";
import { button, code, heading, muted, notice, row } from "../ui/widgets.js";

/** @import {Change, Values} from "../ui/dialog.js" */
/** @import {Column} from "../ui/table.js" */
/** @import {Quota} from "../views.js" */

/** @type {Record<string, string>} */
const ENTITIES = { user: "User", "client-id": "Client id", ip: "IP address" };

/** @type {Record<string, string>} */
const MEANINGS = {
  producer_byte_rate: "Bytes produced per second",
  consumer_byte_rate: "Bytes fetched per second",
  request_percentage: "Percent of one thread's time",
  controller_mutation_rate: "Partitions created or deleted per second",
  connection_creation_rate: "New connections per second",
};

/** @param {boolean} isAddress */
const keysOf = (isAddress) =>
  Object.entries(MEANINGS).filter(([key]) => (key === "connection_creation_rate") === isAddress);

/** @param {Quota["entity"]} entity */
const kindsOf = (entity) => Object.keys(ENTITIES).filter((kind) => kind in entity);

/** @param {Pick<Quota, "entity" | "key">} quota */
function describe({ entity, key }) {
  const parts = kindsOf(entity).map((kind) =>
    entity[kind] === null ? `the default ${kind}` : `${kind} ${entity[kind]}`,
  );
  return `${key} of ${parts.join(" with ")}`;
}

/** @param {string | number} [value] */
const limitField = (value) =>
  input("Limit", "limit", { required: true, value }, "Byte rates take a unit, such as 10MB.");

/**
 * @param {(values: Values) => Pick<Quota, "entity" | "key">} target
 * @returns {Pick<Change, "verb" | "check" | "apply">}
 */
function saving(target) {
  /** @type {(values: Values, dry_run: boolean) => Promise<{warnings?: string[]}>} */
  const send = (values, dry_run) => {
    const { entity, key } = target(values);
    return request("PATCH", "v1/quotas", {
      query: { dry_run },
      body: { entity, quotas: { [key]: amount(values.limit) } },
    });
  };
  return {
    verb: "Save",
    check: (values) => send(values, true),
    apply: async (values) => {
      await send(values, false);
      return `Set ${describe(target(values))}.`;
    },
  };
}

function setQuota() {
  /** @param {string} kinds */
  const nameFields = (kinds) =>
    kinds.split(" ").map((kind) => input(ENTITIES[kind], kind, { placeholder: "Empty for the default" }));
  const names = h("div", { class: "stack" }, nameFields("user"));
  const scope = select("Applies to", "kinds", [...Object.entries(ENTITIES), ["user client-id", "User and client id"]]);
  scope.onchange = () => {
    const form = /** @type {HTMLFormElement} */ (scope.closest("form"));
    const { kinds, key } = valuesOf(form);
    names.replaceChildren(...nameFields(kinds));
    form.key.replaceChildren(...options(keysOf(kinds === "ip"), key));
  };
  confirmChange({
    title: "Set a quota",
    fields: [scope, names, select("Quota", "key", keysOf(false)), limitField()],
    ...saving((values) => ({
      entity: Object.fromEntries(values.kinds.split(" ").map((kind) => [kind, values[kind] || null])),
      key: values.key,
    })),
  });
}

/** @param {Quota} quota */
const edit = (quota) =>
  confirmChange({
    title: `Change ${describe(quota)}`,
    fields: limitField(quota.display ?? quota.value),
    ...saving(() => quota),
  });

/** @param {Quota} quota */
function remove(quota) {
  // An empty client id is a name. `queryString` would drop it, and so name another entity.
  const query = new URLSearchParams({ key: quota.key });
  for (const [kind, name] of Object.entries(quota.entity)) {
    if (name === null) query.append("default", kind);
    else query.append(kind.replace("-", "_"), name);
  }
  confirmChange({
    title: "Remove a quota",
    verb: "Remove",
    about: `Removes ${describe(quota)}. A more general quota then applies, if there is one.`,
    isDestructive: true,
    apply: async () => {
      await request("DELETE", `v1/quotas?${query}`);
      return "Removed the quota.";
    },
  });
}

/** @type {Column<Quota>[]} */
const COLUMNS = [
  {
    title: "Applies to",
    kind: "wide",
    cell: ({ entity }) =>
      kindsOf(entity).map((kind) =>
        h("div", {}, muted(`${ENTITIES[kind]} `), entity[kind] === null ? "(default)" : code(entity[kind] || '""')),
      ),
    order: (it) => JSON.stringify(it.entity),
  },
  {
    title: "Quota",
    kind: "name",
    cell: (it) => [code(it.key), h("small", {}, MEANINGS[it.key])],
    order: (it) => it.key,
  },
  { title: "Limit", kind: "number", cell: (it) => it.display ?? it.value, order: (it) => it.value },
];

/** @type {Column<Quota>} */
const ACTIONS = {
  title: "Actions",
  kind: "actions",
  cell: (it) =>
    may("AlterConfigs", "cluster") &&
    row(
      button("Edit", () => edit(it), { kind: "small", label: `Edit ${describe(it)}` }),
      button("Remove", () => remove(it), { kind: "small danger", label: `Remove ${describe(it)}` }),
    ),
};

function checkClient() {
  const fields = [
    input("User", "user", { placeholder: "ANONYMOUS" }),
    input("Client id", "client_id"),
    input("IP address", "ip"),
  ];
  openQuestion("The quotas of a client", fields, async (client) => {
    const { quotas } = await get("v1/quotas/explain", undefined, client);
    if (quotas.length === 0) return notice("info", "No quota applies to this client.");
    return h("div", { class: "card" }, table(COLUMNS, quotas, describe));
  });
}

/** @param {AbortSignal} signal */
export const quotasPage = (signal) => [
  heading("Quotas", {
    about: "A client that exceeds a quota is slowed down. Byte rates count on each broker.",
    actions: [
      may("DescribeConfigs", "cluster") && button("Check client", checkClient),
      may("AlterConfigs", "cluster") && button("Set quota", setQuota, { kind: "primary", symbol: "plus" }),
    ],
  }),
  listing(signal, {
    noun: "quotas",
    columns: [...COLUMNS, ACTIONS],
    key: describe,
    load: async () => (await get("v1/quotas", signal)).quotas,
    hint: "No client is limited.",
  }),
];
