// The metadata log: each change with its time, principal and request.

import { get } from "../api.js";
import { count, number, sentence, time } from "../format.js";
import { refresh } from "../poll.js";
import { parameter, setParameters } from "../router.js";
import { h } from "../ui/dom.js";
import { search } from "../ui/fields.js";
import { minor, PAGE_SIZE, table } from "../ui/table.js";
import { button, code, empty, heading, live, muted, row } from "../ui/widgets.js";

/** @import {Column} from "../ui/table.js" */
/** @import {LogEntry, LogPage} from "../views.js" */

const CHANGES_SHOWN = 4;

/**
 * @param {LogEntry[]} entries
 * @param {number} changesMax For each entry; the rest is folded.
 */
export function historyTable(entries, changesMax) {
  /** @param {LogEntry} entry */
  const changes = (entry) => {
    const lines = entry.changes.map((it) => h("div", {}, code(it)));
    const hidden = entry.more_changes + Math.max(lines.length - changesMax, 0);
    const omitted = entry.more_changes > 0 && muted(`${number(entry.more_changes)} more are not listed.`);
    const summary = h("summary", {}, count(hidden, "more change"));
    return [lines.slice(0, changesMax), hidden > 0 && h("details", {}, summary, lines.slice(changesMax), omitted)];
  };
  /** @type {Column<LogEntry>[]} */
  const columns = [
    minor({ title: "Index", kind: "number", cell: (it) => muted(it.index) }),
    { title: "Time", cell: (it) => time(it.time_ms) },
    { title: "Request", kind: "request", cell: (it) => [sentence(it.request), h("small", {}, `by ${it.principal}`)] },
    { title: "Changes", kind: "wide", cell: changes },
  ];
  // The requests of one batch share its index.
  /** @param {LogEntry} entry */
  const key = (entry) => `${entry.index} ${entries.filter(({ index }) => index === entry.index).indexOf(entry)}`;
  return table(columns, entries, key);
}

/** @param {AbortSignal} signal */
export function historyPage(signal) {
  /** @param {number | null} from */
  const turn = (from) => () => {
    setParameters({ from });
    refresh();
  };
  const load = async () => {
    const from = parameter("from");
    /** @type {LogPage} */
    const { entries, next } = await get("v1/metadata/log", signal, {
      limit: PAGE_SIZE,
      from,
      contains: parameter("q"),
    });
    return h(
      "div",
      {},
      entries.length > 0
        ? historyTable(entries, CHANGES_SHOWN)
        : empty(next === null ? "No changes match." : "No changes match in this part of the log; older ones may."),
      h(
        "footer",
        {},
        muted(next === null ? "This is the start of the retained log." : "Newest first."),
        row(
          button("Newest", turn(null), { kind: "small", disabled: !from }),
          button("Older", turn(next), { kind: "small", disabled: next === null }),
        ),
      ),
    );
  };
  return [
    heading("Metadata history", { about: "Every change to brokers, topics, leaders, configs, users and ACLs." }),
    h(
      "section",
      { class: "card" },
      h("header", {}, search("Search the history", turn(null))),
      live(signal, 3000, load),
    ),
  ];
}
