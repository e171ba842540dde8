// ACLs: the list, adding and removing one, and why an access is allowed or denied.

import { get, path, request } from "../api.js";
import { count, sentence } from "../format.js";
import { may } from "../permissions.js";
import { refresh } from "../poll.js";
import { parameter, setParameters } from "../router.js";
import { confirmChange, openQuestion } from "../ui/dialog.js";
import { h } from "../ui/dom.js";
import { input, linesOf, options, select, textarea, valuesOf } from "../ui/fields.js";
import { listing, minor } from "../ui/table.js";
import { badge, button, code, link, list, muted, notice, warnings } from "../ui/widgets.js";
import { securityFrame } from "./users.js";

/** @import {Choice} from "../ui/fields.js" */
/** @import {Column} from "../ui/table.js" */
/** @import {Acl} from "../views.js" */

const CLUSTER_NAME = "kafka-cluster";

/** @type {Record<string, string[]>} */
const OPERATIONS = {
  Topic: ["Read", "Write", "Create", "Delete", "Alter", "Describe", "DescribeConfigs", "AlterConfigs"],
  Group: ["Read", "Delete", "Describe", "DescribeConfigs", "AlterConfigs"],
  Cluster: ["Describe", "Alter", "Create", "ClusterAction", "DescribeConfigs", "AlterConfigs", "IdempotentWrite"],
  TransactionalId: ["Write", "Describe", "TwoPhaseCommit"],
  DelegationToken: ["Describe"],
  User: ["CreateTokens", "DescribeTokens"],
};

/** @type {Record<string, string>} */
const REASONS = {
  no_authorizer: "The cluster has no authorizer.",
  super_user: "The principal is a super user.",
  allow_acl: "An ACL allows it.",
  allowed_by_default: "The resource has no ACL, and allow.everyone.if.no.acl.found is set.",
  deny_acl: "An ACL denies it.",
  no_matching_acl: "No ACL allows it.",
};

/** @param {Acl} acl */
export const describeAcl = (acl) =>
  `${acl.permission} ${acl.principal} to ${acl.operation} ${acl.resource_type} ${acl.resource_name}` +
  ` (${acl.pattern_type.toLowerCase()}) from ${acl.host === "*" ? "any host" : acl.host}`;

/**
 * The operations follow the resource type.
 * @param {HTMLElement} principal
 * @param {string[]} more Operations of every type.
 */
function accessFields(principal, more) {
  const type = select("Resource type", "resource_type", Object.keys(OPERATIONS));
  type.onchange = () => {
    const form = /** @type {HTMLFormElement} */ (type.closest("form"));
    const { resource_type, resource_name } = valuesOf(form);
    form.operation.replaceChildren(...options([...OPERATIONS[resource_type], ...more]));
    form.resource_name.value = resource_type === "Cluster" ? CLUSTER_NAME : resource_name.replace(CLUSTER_NAME, "");
  };
  return [
    principal,
    select("Operation", "operation", [...OPERATIONS.Topic, ...more]),
    type,
    input("Resource name", "resource_name", { required: true }),
  ];
}

/** @param {string} [principal] */
export function addAcl(principal) {
  const hint = "User:NAME, Group:NAME or Role:NAME.";
  confirmChange({
    title: "Add an ACL",
    verb: "Add",
    fields: h(
      "div",
      { class: "pairs" },
      accessFields(input("Principal", "principal", { required: true, value: principal }, hint), ["All"]),
      select("Pattern", "pattern_type", ["Literal", "Prefixed"]),
      select("Permission", "permission", ["Allow", "Deny"]),
      input("Host", "host", { required: true, value: "*" }),
    ),
    preview: async (acl) => {
      const plan = await request("POST", "v1/acls", { query: { dry_run: true }, body: { acls: [acl] } });
      return [notice("info", describeAcl(/** @type {Acl} */ (acl))), warnings(plan.warnings)];
    },
    apply: async (acl) => {
      await request("POST", "v1/acls", { body: { acls: [acl] } });
      return "Added the ACL.";
    },
  });
}

/** @param {Acl} acl */
function removeAcl(acl) {
  confirmChange({
    title: "Remove an ACL",
    verb: "Remove",
    isDestructive: true,
    preview: async () => {
      /** @type {{acls: Acl[], warnings: string[]}} */
      const plan = await request("DELETE", "v1/acls", { query: { ...acl, dry_run: true } });
      return [list(plan.acls.map(describeAcl)), warnings(plan.warnings)];
    },
    // The user has seen the warnings that `force` overrides.
    apply: async () =>
      `Removed ${count((await request("DELETE", "v1/acls", { query: { ...acl, force: true } })).acls.length, "ACL")}.`,
  });
}

function checkAccess() {
  const fields = [
    accessFields(input("Principal", "principal", { required: true, placeholder: "User:alice" }), []),
    input("Client address", "host", { placeholder: "Any" }),
    textarea("Member of", "groups", "The groups in the user's token, one for each line."),
  ];
  openQuestion("Check an access", fields, async ({ groups, ...fields }) => {
    const access = { ...fields, member_of: linesOf(groups) };
    /** @type {{allowed: boolean, reason: string, acls: Acl[], chains?: string[][], notes: string[]}} */
    const { allowed, reason, acls, chains = [], notes } = await get("v1/acls/explain", undefined, access);
    const verdict = h("strong", {}, allowed ? "Allowed. " : "Denied. ");
    const details = list([...acls.map(describeAcl), ...chains.map((it) => it.join(" → ")), ...notes.map(sentence)]);
    return notice(allowed ? "good" : "bad", verdict, REASONS[reason], details);
  });
}

/**
 * What a phone shows in place of the columns Pattern and Host.
 * @param {Acl} acl
 */
const scope = (acl) => [acl.pattern_type !== "Literal" && "as a prefix ", acl.host !== "*" && `from ${acl.host}`];

/** @param {Acl} acl */
const principalLink = ({ principal }) =>
  principal.startsWith("Role:") ? link(path`/security/roles/${principal.slice("Role:".length)}`, principal) : principal;

/** @type {Column<Acl>[]} */
export const ACL_COLUMNS = [
  {
    title: "Principal",
    kind: "name",
    cell: (it) => [principalLink(it), h("div", { class: "phone" }, badge(it.permission), " ", it.operation)],
    order: (it) => it.principal,
  },
  minor({ title: "Permission", cell: (it) => badge(it.permission), order: (it) => it.permission }),
  minor({ title: "Operation", cell: (it) => it.operation, order: (it) => it.operation }),
  {
    title: "Resource",
    kind: "wide",
    cell: (it) => [muted(`${it.resource_type} `), code(it.resource_name), h("small", { class: "phone" }, scope(it))],
    order: (it) => `${it.resource_type} ${it.resource_name}`,
  },
  minor({ title: "Pattern", cell: (it) => it.pattern_type }),
  minor({ title: "Host", cell: (it) => it.host }),
  {
    title: "Actions",
    kind: "actions",
    cell: (it) =>
      may("Alter", "cluster") &&
      button("Remove", () => removeAcl(it), { kind: "small danger", label: `Remove: ${describeAcl(it)}` }),
  },
];

function principalFilter() {
  /** @param {{target: HTMLSelectElement}} event */
  const onchange = ({ target }) => {
    setParameters({ type: target.value, page: null });
    refresh();
  };
  const types = ["User", "Group", "Role"].map((it) => /** @type {Choice} */ ([it, `${it}s`]));
  const choices = options([["", "All principals"], ...types], parameter("type"));
  return h("select", { "aria-label": "Type of principal", onchange }, choices);
}

/** @param {Acl} acl */
const isOfType = (acl) => !parameter("type") || acl.principal.startsWith(`${parameter("type")}:`);

/** @param {AbortSignal} signal */
export const aclsPage = (signal) => [
  securityFrame([
    may("Describe", "cluster") && may("DescribeConfigs", "cluster") && button("Check access", checkAccess),
    may("Alter", "cluster") && button("Add ACL", () => addAcl(), { kind: "primary", symbol: "plus" }),
  ]),
  listing(signal, {
    noun: "ACLs",
    columns: ACL_COLUMNS,
    key: describeAcl,
    load: async () => (await get("v1/acls", signal)).acls.filter(isOfType),
    filters: principalFilter(),
    hint: "Super users need none.",
  }),
];
