// The configs of a topic or broker, and the dialog that changes one.

import { get, request } from "../api.js";
import { may } from "../permissions.js";
import { parameter } from "../router.js";
import { confirmChange } from "../ui/dialog.js";
import { h } from "../ui/dom.js";
import { checkbox, input, toggle } from "../ui/fields.js";
import { listing, minor } from "../ui/table.js";
import { badge, button, code, muted, prose } from "../ui/widgets.js";

/** @import {Values} from "../ui/dialog.js" */
/** @import {Column} from "../ui/table.js" */
/** @import {Config} from "../views.js" */

/**
 * @param {string} resource
 * @param {Config} config
 */
function edit(resource, { name, value, display, secret, documentation }) {
  const units = /\.ms$/.test(name)
    ? "Milliseconds, or with a unit, such as 30s or 7d."
    : /\.bytes$/.test(name)
      ? "Bytes, or with a unit, such as 500MB or 1GiB."
      : "";
  /** @type {(values: Values, dry_run: boolean) => Promise<{warnings?: string[]}>} */
  const send = (values, dry_run) => {
    // The dialog has shown the findings of the dry run. Group configs delete no records.
    const force = resource.startsWith("v1/groups/") ? undefined : true;
    const query = { dry_run, force, warnings: resource.startsWith("v1/brokers/") };
    return request("PATCH", resource, { query, body: { configs: { [name]: values.reset ? null : values.value } } });
  };
  confirmChange({
    title: `Change ${name}`,
    verb: "Save",
    about: prose(documentation),
    fields: [
      input("Value", "value", { value: display ?? value, type: secret && "password" }, units),
      checkbox("Remove the override, so that the default applies", { name: "reset" }),
    ],
    check: (values) => send(values, true),
    apply: async (values) => {
      await send(values, false);
      return `Changed ${name}.`;
    },
  });
}

/** @param {Config} config */
const isChanged = ({ source }) => source !== "default";

/** @param {Config} config */
function valueOf(config) {
  const { value, display, secret } = config;
  if (value === null) return muted(secret && isChanged(config) ? "hidden" : "not set");
  return value === "" ? muted("empty") : [code(display ?? value), display && h("small", {}, value)];
}

/**
 * Changed configs come first. Those without a value, and then those without an effect, come last.
 * @param {Config} config
 */
function rank(config) {
  if (isChanged(config)) return 0;
  if (config.documentation.includes("No effect:")) return 3;
  return config.value === null ? 2 : 1;
}

/**
 * @param {AbortSignal} signal
 * @param {string} resource Its route.
 * @param {"cluster" | "topic"} kind
 */
export function configsCard(signal, resource, kind) {
  /** @type {Column<Config>[]} */
  const columns = [
    { title: "Name", kind: "wide", cell: (it) => [code(it.name), h("small", {}, prose(it.documentation))] },
    { title: "Value", kind: "name", cell: valueOf },
    minor({ title: "Source", cell: (it) => (it.source === "default" ? muted(it.source) : badge(it.source, "info")) }),
    {
      title: "Actions",
      kind: "actions",
      cell: (it) =>
        !it.read_only &&
        may("AlterConfigs", kind) &&
        button("Edit", () => edit(resource, it), { kind: "small", label: `Edit ${it.name}` }),
    },
  ];
  return listing(signal, {
    noun: "configs",
    columns,
    key: (it) => it.name,
    filters: toggle("Only changed", "changed"),
    intervalMs: 10_000,
    load: async () => {
      /** @type {{configs: Config[]}} */
      const { configs } = await get(`${resource}/configs`, signal, { changed: parameter("changed") });
      return configs.sort((left, right) => rank(left) - rank(right));
    },
  });
}
