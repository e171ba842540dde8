// The configs of a topic or broker, and the dialog that changes one.

import { get, request } from "../api.js";
import { parameter } from "../router.js";
import { confirmChange } from "../ui/dialog.js";
import { h } from "../ui/dom.js";
import { checkbox, input, toggle } from "../ui/fields.js";
import { listing } from "../ui/table.js";
import { badge, button, code, muted, prose } from "../ui/widgets.js";
import { isInternal } from "./topics.js";

/** @import {Column} from "../ui/table.js" */
/** @import {Config} from "../views.js" */

/**
 * @param {string} resource
 * @param {Config} config
 */
function edit(resource, { name, value, documentation }) {
  const isRisky = name === "cleanup.policy" && isInternal(resource.replace("v1/topics/", ""));
  const risk = "This internal topic needs `compact`. With `delete` or the default, groups or transactions are lost.";
  confirmChange({
    title: `Change ${name}`,
    verb: "Save",
    about: prose(isRisky ? risk : documentation),
    fields: [
      input("Value", "value", { value }),
      checkbox("Remove the override, so that the default applies", { name: "reset" }),
    ],
    apply: async (values) => {
      await request("PATCH", resource, { body: { configs: { [name]: values.reset ? null : values.value } } });
      return `Changed ${name}.`;
    },
  });
}

/**
 * @param {AbortSignal} signal
 * @param {string} resource Its route.
 */
export function configsCard(signal, resource) {
  /** @type {Column<Config>[]} */
  const columns = [
    { title: "Name", kind: "wide", cell: (it) => [code(it.name), h("small", {}, prose(it.documentation))] },
    { title: "Value", kind: "name", cell: (it) => (it.value === null ? muted("unset or secret") : code(it.value)) },
    { title: "Source", cell: (it) => (it.source === "default" ? muted(it.source) : badge(it.source, "info")) },
    {
      title: "Actions",
      kind: "actions",
      cell: (it) =>
        !it.read_only && button("Edit", () => edit(resource, it), { kind: "small", label: `Edit ${it.name}` }),
    },
  ];
  return listing(signal, {
    noun: "configs",
    columns,
    key: (it) => it.name,
    filters: toggle("Only changed", "changed"),
    intervalMs: 10_000,
    load: async () => (await get(`${resource}/configs`, signal, { changed: parameter("changed") })).configs,
  });
}
