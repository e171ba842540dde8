// SCRAM users: the list, new users, passwords and deletion. Also the end of any user's console logins.

import { get, path, request } from "../api.js";
import { state } from "../cluster.js";
import { count } from "../format.js";
import { may } from "../permissions.js";
import { supplement } from "../poll.js";
import { confirmChange } from "../ui/dialog.js";
import { input } from "../ui/fields.js";
import { listing, minor } from "../ui/table.js";
import { badge, button, heading, link, notice, row, tabs, warnings } from "../ui/widgets.js";

/** @import {Values} from "../ui/dialog.js" */
/** @import {Child} from "../ui/dom.js" */
/** @import {Column} from "../ui/table.js" */
/** @import {Role, User} from "../views.js" */

/** @param {Child} actions */
export const securityFrame = (actions) => [
  heading("Users and ACLs", { actions }),
  tabs([
    ["/security", "Users"],
    ["/security/roles", "Roles"],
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
    about: "The user can no longer log in, and leaves its roles. Its ACLs and quotas stay.",
    isDestructive: true,
    typed: isOwn ? name : undefined,
    preview: async () => warnings((await send(true)).warnings),
    apply: async () => {
      await send(false);
      return `Deleted ${name}.`;
    },
  });
}

function endLogins() {
  /** @type {(values: Values, dry_run: boolean) => Promise<{user: string, ended: number}>} */
  const send = ({ name }, dry_run) => request("DELETE", path`v1/users/${name}/logins`, { query: { dry_run } });
  confirmChange({
    title: "End the logins of a user",
    verb: "End logins",
    about: "Ends the console logins that came through single sign-on. Only the provider can prevent a new one.",
    isDestructive: true,
    fields: input("Name", "name", { required: true }, "The principal without User:."),
    preview: async (values) => {
      const { user, ended } = await send(values, true);
      return notice("info", `${user} has ${count(ended, "login")}.`);
    },
    apply: async (values) => `Ended ${count((await send(values, false)).ended, "login")}.`,
  });
}

/** @type {(roles: {value?: Role[]}) => Column<User>[]} */
const columns = (roles) => [
  { title: "User", kind: "wide", cell: (it) => it.name, order: (it) => it.name },
  minor({
    title: "Roles",
    kind: "name",
    cell: (it) =>
      roles.value
        ?.filter(({ members }) => members.includes(it.principal))
        .map(({ name }, at) => [at > 0 && ", ", link(path`/security/roles/${name}`, name)]),
  }),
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
export function usersPage(signal) {
  const roles = supplement(signal, async () => (await get("v1/roles", signal)).roles);
  return [
    securityFrame(
      may("Alter", "cluster") && [
        button("End logins", endLogins),
        button("Create user", createUser, { kind: "primary", symbol: "plus" }),
      ],
    ),
    listing(signal, {
      noun: "users",
      columns: columns(roles),
      key: (it) => it.name,
      load: async () => (await get("v1/users", signal)).users,
      more: roles,
      hint: "Only SCRAM users are listed. PLAIN users are in the nodes' settings.",
    }),
  ];
}
