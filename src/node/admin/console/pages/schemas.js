// The subjects of the built-in schema registry, their versions, and the difference between two of them.

import { connection, get, path } from "../api.js";
import { number } from "../format.js";
import { refresh } from "../poll.js";
import { parameter, setParameters } from "../router.js";
import { difference, numbered } from "../ui/diff.js";
import { h, patch } from "../ui/dom.js";
import { select } from "../ui/fields.js";
import { download, indentedText } from "../ui/payload.js";
import { listing, table } from "../ui/table.js";
import { button, card, code, empty, heading, link, live, muted, stats } from "../ui/widgets.js";

/** @import {Column} from "../ui/table.js" */
/** @import {SchemaReference, Subject, SubjectVersion} from "../views.js" */

const EXTENSIONS = { AVRO: "avsc", PROTOBUF: "proto", JSON: "json" };

const howToEnable = () =>
  empty(
    h("strong", {}, "The schema registry is off"),
    h(
      "p",
      {},
      connection.isDev
        ? ["Start ", code("kontiki dev"), " with ", code("--set schema.registry.listeners=http://127.0.0.1:8081"), "."]
        : ["Set ", code("schema.registry.listeners=http://HOST:8081"), " on the brokers, and restart them."],
      " The subjects of an outside registry are not shown here.",
    ),
  );

/** @param {AbortSignal} signal */
export function schemasPage(signal) {
  /** @type {Map<string, Subject | null>} */
  const details = new Map();
  /** @type {(title: string, kind: string, text: (subject: Subject) => string) => Column<{name: string}>} */
  const detail = (title, kind, text) => ({
    title,
    kind,
    cell: ({ name }) => {
      const subject = details.get(name);
      return subject ? text(subject) : muted(subject === null ? "unknown" : "…");
    },
  });
  const off = h("section", { class: "card", hidden: true });
  /** @type {HTMLElement} */
  const list = listing(signal, {
    noun: "subjects",
    columns: [
      {
        title: "Subject",
        kind: "wide",
        cell: (it) => link(path`/schemas/${it.name}`, it.name),
        order: (it) => it.name,
      },
      detail("Compatibility", "", (it) => it.compatibility),
      detail("Versions", "number", (it) => number(it.versions.length)),
    ],
    key: (it) => it.name,
    load: async () => {
      const { enabled, subjects } = await get("v1/subjects", signal);
      [off.hidden, list.hidden] = [enabled, !enabled];
      patch(off, !enabled && howToEnable());
      return subjects;
    },
    enrich: async (shown, draw) => {
      for (const { name } of shown) {
        if (signal.aborted) return;
        details.set(name, await get(path`v1/subjects/${name}`, signal).catch(() => null));
        draw();
      }
    },
    hint: "A subject appears when a producer or “kontiki schema register” registers a schema.",
  });
  return [heading("Schemas"), off, list];
}

/** @type {Column<SchemaReference>[]} */
const REFERENCE_COLUMNS = [
  { title: "Name", kind: "wide", cell: (it) => code(it.name) },
  { title: "Subject", cell: (it) => link(path`/schemas/${it.subject}?version=${it.version}`, it.subject) },
  { title: "Version", kind: "number", cell: (it) => it.version },
];

/** @param {SubjectVersion} version */
const linesOf = ({ schema_type, schema }) =>
  (schema_type === "PROTOBUF" ? schema.trimEnd() : indentedText(schema)).split("\n");

/**
 * Two versions may differ in their references alone.
 * @param {SubjectVersion} version
 */
const comparedLines = (version) =>
  linesOf(version).concat(version.references.map((it) => `// ${it.name} is version ${it.version} of ${it.subject}`));

/** @type {(label: string, name: string, versions: number[], chosen: number) => HTMLElement} */
const chooser = (label, name, versions, chosen) =>
  h(
    "div",
    {
      class: "chooser",
      onchange: (event) => {
        setParameters({ against: null, [name]: event.target.value });
        refresh();
      },
    },
    select(label, name, versions.toReversed().map(String), String(chosen)),
  );

/**
 * @param {Subject} subject
 * @param {SubjectVersion} shown
 * @param {SubjectVersion} [other]
 */
function subjectView({ name, compatibility, mode, versions }, shown, other) {
  const others = versions.filter((it) => it !== shown.version);
  const file = `${name}-${shown.version}.${EXTENSIONS[shown.schema_type]}`;
  return [
    stats([
      ["Type", shown.schema_type],
      ["Schema id", shown.id],
      ["Versions", number(versions.length)],
      ["Compatibility", code(compatibility)],
      ["Mode", code(mode)],
    ]),
    chooser("Version", "version", versions, shown.version),
    other &&
      card(
        `Changes from version ${other.version} to ${shown.version}`,
        h("div", { "data-key": shown.version }, chooser("Compare with", "against", others, other.version)),
        difference(comparedLines(other), comparedLines(shown)),
      ),
    shown.references.length > 0 &&
      card(
        "References",
        null,
        table(REFERENCE_COLUMNS, shown.references, (it) => it.name),
      ),
    card(
      "Schema",
      button("Download", () => download(new TextEncoder().encode(shown.schema), file), { kind: "small" }),
      numbered(linesOf(shown)),
    ),
  ];
}

/**
 * @param {AbortSignal} signal
 * @param {string} name
 */
export function subjectPage(signal, name) {
  /** @type {(version: string | number) => Promise<SubjectVersion>} */
  const read = (version) => get(path`v1/subjects/${name}/versions/${version}`, signal);
  const load = async () => {
    const shown = await read(parameter("version") || "latest");
    /** @type {Subject} */
    const subject = await get(path`v1/subjects/${name}`, signal);
    const against = parameter("against") || subject.versions.findLast((it) => it < shown.version);
    return subjectView(subject, shown, against ? await read(against) : undefined);
  };
  return [heading(name, { parents: [["/schemas", "Schemas"]] }), live(signal, 10_000, load)];
}
