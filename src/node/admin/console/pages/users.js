// SCRAM users: the list, new users, passwords and deletion.

import { get, path, request } from "../api.js";
import { state } from "../cluster.js";
import { may } from "../permissions.js";
import { confirmChange } from "../ui/dialog.js";
import { input } from "../ui/fields.js";
import { listing, minor } from "../ui/table.js";
import { badge, button, heading, link, row, tabs, warnings } from "../ui/widgets.js";

/** @import {Values} from "../ui/dialog.js" */
/** @import {Child} from "../ui/dom.js" */
/** @import {Column} from "../ui/table.js" */
/** @import {User} from "../views.js" */

/** @param {Child} actions */
export const securityFrame = (actions) => [
  heading("Users and ACLs", { actions }),
  tabs([
    ["/security", "Users"],
    ["/security/acls", "ACLs"],
  ]),
];

const passwordField = () =>
  input("Password", "password", { type: "password", autocomplete: "new-password", required: true });

function createUser() {
  /** @type {(values: Values, dry_run: boolean) => Promise<{warnings?: string[]}>} */
  const send = ({ name, password }, dry_run) =>
    request("POST", "v1/users", { query: { dry_run }, body: { name, credential: { password } } });
  confirmChange({
    title: "Create a user",
    verb: "Create",
    about: "The user can log in with SCRAM-SHA-256 and SCRAM-SHA-512.",
    fields: [input("Name", "name", { required: true }), passwordField()],
    check: (values) => send(values, true),
    apply: async (values) => {
      await send(values, false);
      return `Created ${values.name}.`;
    },
  });
}

/** @param {User} user */
function setPassword({ name }) {
  confirmChange({
    title: `Set the password of ${name}`,
    verb: "Set password",
    about: "The old password stops working at once.",
    fields: passwordField(),
    apply: async ({ password }) => {
      await request("PATCH", path`v1/users/${name}`, { body: { password } });
      return `Changed the password of ${name}.`;
    },
  });
}

/** @param {User} user */
function remove({ name, principal }) {
  const isOwn = principal === state.identity?.principal;
  /** @type {(dry_run: boolean) => Promise<{warnings?: string[]}>} */
  const send = (dry_run) => request("DELETE", path`v1/users/${name}`, { query: { dry_run, force: isOwn } });
  confirmChange({
    title: `Delete ${name}`,
    verb: "Delete user",
    about: "The user can no longer log in. Its ACLs and quotas stay.",
    isDestructive: true,
    typed: isOwn ? name : undefined,
    preview: async () => warnings((await send(true)).warnings),
    apply: async () => {
      await send(false);
      return `Deleted ${name}.`;
    },
  });
}

/** @type {Column<User>[]} */
const COLUMNS = [
  { title: "User", kind: "wide", cell: (it) => it.name, order: (it) => it.name },
  minor({ title: "Mechanisms", cell: (it) => row(it.credentials.map(({ mechanism }) => badge(mechanism))) }),
  {
    title: "Actions",
    kind: "actions",
    cell: (it) =>
      row(
        link(path`/security/acls?q=${it.principal}`, "ACLs"),
        may("Alter", "cluster") &&
          button("Set password", () => setPassword(it), { kind: "small", label: `Set the password of ${it.name}` }),
        may("Alter", "cluster") &&
          button("Delete", () => remove(it), { kind: "small danger", label: `Delete ${it.name}` }),
      ),
  },
];

/** @param {AbortSignal} signal */
export const usersPage = (signal) => [
  securityFrame(may("Alter", "cluster") && button("Create user", createUser, { kind: "primary", symbol: "plus" })),
  listing(signal, {
    noun: "users",
    columns: COLUMNS,
    key: (it) => it.name,
    load: async () => (await get("v1/users", signal)).users,
    hint: "Only SCRAM users are listed. PLAIN users are in the nodes' settings.",
  }),
];
