// Roles: the list, one role with its members and ACLs, and the dialogs that change them.

import { get, path, request } from "../api.js";
import { count } from "../format.js";
import { may } from "../permissions.js";
import { refresh } from "../poll.js";
import { navigate } from "../router.js";
import { confirmChange } from "../ui/dialog.js";
import { h } from "../ui/dom.js";
import { input, linesOf, select, textarea } from "../ui/fields.js";
import { listing, numberColumn, pageStart, pager, PAGE_SIZE, table } from "../ui/table.js";
import { button, card, empty, heading, link, list, live, muted, notice, warnings } from "../ui/widgets.js";
import { ACL_COLUMNS, addAcl, describeAcl } from "./acls.js";
import { securityFrame } from "./users.js";

/** @import {Query} from "../api.js" */
/** @import {Change, Values} from "../ui/dialog.js" */
/** @import {Choice} from "../ui/fields.js" */
/** @import {Column} from "../ui/table.js" */
/** @import {Acl, Role, RoleUpdate} from "../views.js" */

const MEMBERS_SHOWN = 3;

/** @type {Choice[]} */
const TEMPLATES = [
  ["", "None"],
  ["viewer", "viewer: reads no records"],
  ["producer", "producer: creates and writes"],
  ["consumer", "consumer: reads"],
  ["owner", "owner: all under the prefix"],
  ["admin", "admin: the whole cluster"],
];

/** @param {RoleUpdate} update */
function effect(update) {
  /** @type {(verb: string, noun: string, items: string[]) => HTMLElement | false} */
  const part = (verb, noun, items) =>
    items.length > 0 && h("div", {}, h("strong", {}, `${verb} ${count(items.length, noun)}`), list(items));
  const parts = [
    part("Adds", "member", update.added_members),
    part("Removes", "member", update.removed_members),
    part("Adds", "ACL", update.added_acls.map(describeAcl)),
    part("Removes", "ACL", update.removed_acls.map(describeAcl)),
  ];
  return [
    warnings(update.warnings),
    parts.some(Boolean) ? parts : notice("info", "No member or ACL is added or removed."),
  ];
}

/**
 * @param {Omit<Change, "preview" | "apply">} dialog
 * @param {(values: Values, query: Query) => Promise<RoleUpdate>} send
 * @param {(update: RoleUpdate) => string} done Returns the message of success.
 */
function changeRole(dialog, send, done) {
  // The user has seen the warnings that `force` overrides.
  let force = false;
  confirmChange({
    ...dialog,
    preview: async (values) => {
      const update = await send(values, { dry_run: true });
      force = Boolean(update.warnings?.length);
      return effect(update);
    },
    apply: async (values) => done(await send(values, { force })),
  });
}

const membersField = () => textarea("Members", "members", "One for each line: User:NAME or Group:NAME.");

function createRole() {
  const fields = [
    input("Name", "name", { required: true }),
    select("Template", "template", TEMPLATES),
    input("Prefix", "prefix", {}, "The beginning of the names of topics, groups and transactional ids."),
    membersField(),
  ];
  changeRole(
    { title: "Create a role", verb: "Create", about: "A template becomes ordinary ACLs of the role.", fields },
    ({ name, template, prefix, members }, query) => {
      const body = { name, template: template || undefined, prefix: prefix || undefined, members: linesOf(members) };
      return request("POST", "v1/roles", { query, body });
    },
    ({ name }) => {
      navigate(path`/security/roles/${name}`);
      return `Created ${name}.`;
    },
  );
}

/** @param {string} name */
const addMembers = (name) =>
  changeRole(
    { title: `Add members to ${name}`, verb: "Add", fields: membersField() },
    ({ members }, query) =>
      request("POST", path`v1/roles/${name}/members`, { query, body: { members: linesOf(members) } }),
    (update) => `Added ${count(update.added_members.length, "member")}.`,
  );

/**
 * @param {string} name
 * @param {string} member
 */
const removeMember = (name, member) =>
  changeRole(
    { title: `Remove a member of ${name}`, verb: "Remove", isDestructive: true },
    (_, query) => request("DELETE", path`v1/roles/${name}/members`, { query: { ...query, member } }),
    () => `Removed ${member}.`,
  );

/** @param {string} name */
const deleteRole = (name) =>
  changeRole(
    { title: `Delete ${name}`, verb: "Delete role", isDestructive: true, typed: name },
    (_, query) => request("DELETE", path`v1/roles/${name}`, { query }),
    () => {
      navigate("/security/roles");
      return `Deleted ${name}.`;
    },
  );

/** @type {Column<Role>[]} */
const COLUMNS = [
  {
    title: "Role",
    kind: "name",
    cell: (it) => link(path`/security/roles/${it.name}`, it.name),
    order: (it) => it.name,
  },
  {
    title: "Members",
    kind: "wide",
    cell: ({ members }) => [
      members.slice(0, MEMBERS_SHOWN).map((it) => h("div", {}, it)),
      members.length > MEMBERS_SHOWN && muted(`and ${count(members.length - MEMBERS_SHOWN, "other")}`),
      members.length === 0 && muted("None"),
    ],
  },
  numberColumn("ACLs", (it) => it.acl_count),
];

/** @param {AbortSignal} signal */
export const rolesPage = (signal) => [
  securityFrame(may("Alter", "cluster") && button("Create role", createRole, { kind: "primary", symbol: "plus" })),
  listing(signal, {
    noun: "roles",
    columns: COLUMNS,
    key: (it) => it.name,
    text: (it) => [it.name, ...it.members].join("\n"),
    load: async () => (await get("v1/roles", signal)).roles,
    hint: "A role gives its ACLs to users, and to the groups of an identity provider.",
  }),
];

/**
 * One page of a table.
 * @template T
 * @param {"members" | "ACLs"} noun Also the parameter of the page.
 * @param {Column<T>[]} columns
 * @param {T[]} items
 * @param {(item: T) => string} key
 */
function paged(noun, columns, items, key) {
  if (items.length === 0) return empty(`No ${noun}`);
  const start = pageStart(items.length, noun);
  return [table(columns, items.slice(start, start + PAGE_SIZE), key), pager(items.length, refresh, noun)];
}

/**
 * @param {AbortSignal} signal
 * @param {string} name
 */
export function rolePage(signal, name) {
  /** @type {(text: string, run: () => void, options: {kind: string, label?: string}) => HTMLElement | false} */
  const action = (text, run, options) => may("Alter", "cluster") && button(text, run, options);
  /** @type {Column<string>[]} */
  const memberColumns = [
    { title: "Member", kind: "wide", cell: (it) => it },
    {
      title: "Actions",
      kind: "actions",
      cell: (it) => action("Remove", () => removeMember(name, it), { kind: "small danger", label: `Remove ${it}` }),
    },
  ];
  const load = async () => {
    /** @type {{members: string[], acls: Acl[]}} */
    const { members, acls } = await get(path`v1/roles/${name}`, signal);
    return [
      card(
        "Members",
        action("Add members", () => addMembers(name), { kind: "small" }),
        paged("members", memberColumns, members, (it) => it),
      ),
      card(
        "ACLs",
        action("Add ACL", () => addAcl(`Role:${name}`), { kind: "small" }),
        paged("ACLs", ACL_COLUMNS, acls, describeAcl),
      ),
    ];
  };
  return [
    heading(name, {
      parents: [["/security/roles", "Roles"]],
      actions: action("Delete", () => deleteRole(name), { kind: "danger" }),
    }),
    live(signal, 3000, load),
  ];
}
