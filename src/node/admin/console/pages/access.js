// The user's own groups and roles.

import { get } from "../api.js";
import { notify, state } from "../cluster.js";
import { count } from "../format.js";
import { openDialog } from "../ui/dialog.js";
import { h } from "../ui/dom.js";
import { code, muted } from "../ui/widgets.js";

/** @import {Child} from "../ui/dom.js" */
/** @import {Identity} from "../views.js" */

/** A token can have hundreds. */
const GROUPS_SHOWN = 8;

/** @param {Identity | undefined} identity */
export const roleNames = (identity) => identity?.roles?.map(({ name }) => name).join(", ");

/** @param {Child[]} items */
const lines = (items) => (items.length > 0 ? items.map((it) => h("div", {}, it)) : muted("None"));

export async function showAccess() {
  /** @type {Identity} */
  const identity = (state.identity = await get("v1/whoami"));
  notify();
  const { principal, groups = [], roles = [] } = identity;
  const names = lines(groups.map((it) => code(`Group:${it}`)));
  const facts = {
    User: code(principal),
    Roles: lines(roles.map(({ name, through }) => [name, h("small", {}, `through ${through.join(", ")}`)])),
    Groups:
      groups.length > GROUPS_SHOWN ? h("details", {}, h("summary", {}, count(groups.length, "group")), names) : names,
  };
  const rows = Object.entries(facts).map(([name, value]) => [h("dt", {}, name), h("dd", {}, value)]);
  openDialog("Your access", h("dl", { class: "facts" }, rows));
}
