// Deleted topics: the list, and the dialogs that undo a deletion or make it final.

import { get, path, request } from "../api.js";
import { bytes, duration, time } from "../format.js";
import { navigate } from "../router.js";
import { confirmChange } from "../ui/dialog.js";
import { checkbox, input } from "../ui/fields.js";
import { listing, minor, numberColumn } from "../ui/table.js";
import { button, code, heading, row } from "../ui/widgets.js";

/** @import {Values} from "../ui/dialog.js" */
/** @import {Column} from "../ui/table.js" */
/**
 * @typedef {object} DeletedTopic
 * @property {string} name
 * @property {string} topic_id
 * @property {number} partition_count
 * @property {string} deleted_by
 * @property {number} deleted_ms
 * @property {number | null} purge_ms
 * @property {number | null} size_bytes
 */

/**
 * Says whether the deletion of a topic can be undone.
 * @param {boolean} isInternal
 */
export async function undoNote(isInternal) {
  const { window_ms } = await request("GET", "v1/deleted-topics");
  return window_ms > 0 && !isInternal
    ? `For ${duration(window_ms)}, you can undo this under Deleted topics, unless the disks run short.`
    : "This cannot be undone.";
}

/** @param {DeletedTopic} topic */
function undo({ name, topic_id }) {
  /** @type {(values: Values, dry_run: boolean) => Promise<{warnings?: string[]}>} */
  const send = (values, dry_run) =>
    request("POST", path`v1/deleted-topics/${topic_id}/undelete`, {
      query: { dry_run, force: true },
      body: { name: values.name, replace: Boolean(values.replace) },
    });
  confirmChange({
    title: `Undo the deletion of ${name}`,
    verb: "Undelete",
    about: "The topic returns with its records, configs and group offsets.",
    fields: [
      input("Name", "name", { required: true, value: name }),
      checkbox("Delete the topic that has this name now", { name: "replace" }),
    ],
    check: (values) => send(values, true),
    apply: async (values) => {
      await send(values, false);
      navigate(path`/topics/${values.name}`);
      return `Undeleted ${values.name}.`;
    },
  });
}

/** @param {DeletedTopic} topic */
function purge({ name, topic_id }) {
  confirmChange({
    title: `Purge ${name}`,
    verb: "Purge topic",
    about: "Removes the records of this deleted topic now. This cannot be undone.",
    isDestructive: true,
    typed: name,
    apply: async () => {
      await request("DELETE", path`v1/deleted-topics/${topic_id}`, { query: { force: true } });
      return `Purged ${name}.`;
    },
  });
}

/** @type {Column<DeletedTopic>[]} */
const COLUMNS = [
  { title: "Name", kind: "wide", cell: (it) => it.name, order: (it) => it.name },
  minor({ title: "Id", kind: "name", cell: (it) => code(it.topic_id) }),
  minor(numberColumn("Size", (it) => it.size_bytes, bytes)),
  minor({ title: "Deleted", kind: "time", cell: (it) => time(it.deleted_ms), order: (it) => it.deleted_ms }),
  minor({ title: "By", cell: (it) => it.deleted_by, order: (it) => it.deleted_by }),
  {
    title: "Kept until",
    kind: "time",
    cell: (it) => (it.purge_ms === null ? "its protection is lifted" : time(it.purge_ms)),
    order: (it) => it.purge_ms ?? Infinity,
  },
  {
    title: "Actions",
    kind: "actions",
    cell: (it) =>
      row(
        button("Undo", () => undo(it), { kind: "small", label: `Undo the deletion of ${it.name}` }),
        button("Purge", () => purge(it), { kind: "small danger", label: `Purge ${it.name}` }),
      ),
  },
];

/** @param {AbortSignal} signal */
export const deletedTopicsPage = (signal) => [
  heading("Deleted topics", { parents: [["/topics", "Topics"]] }),
  listing(signal, {
    noun: "deleted topics",
    columns: COLUMNS,
    key: (it) => it.topic_id,
    text: (it) => `${it.name} ${it.topic_id}`,
    load: async () => (await get("v1/deleted-topics", signal, { sizes: true })).topics.reverse(),
    hint: "A deleted topic is listed here until topic.undelete.window.ms has passed.",
  }),
];
