// The clients of all brokers, and one client in full. The node filters, sorts and pages them.

import { get, path } from "../api.js";
import { byteRate, bytes, duration, number, rate, time } from "../format.js";
import { refresh } from "../poll.js";
import { parameter, setParameters } from "../router.js";
import { openDialog } from "../ui/dialog.js";
import { h } from "../ui/dom.js";
import { input, select, valuesOf } from "../ui/fields.js";
import { minor, numberColumn, PAGE_SIZE, pager, pageStart, table } from "../ui/table.js";
import { button, card, empty, heading, link, live, muted, warnings } from "../ui/widgets.js";
import { LAST_USE_COLUMNS } from "./consumers.js";

/** @import {Child} from "../ui/dom.js" */
/** @import {Column} from "../ui/table.js" */
/** @import {Client, ClientCount, ClientTopic} from "../views.js" */

/** @type {{title: string, field: ClientCount, isBytes?: boolean}[]} */
const COUNTS = [
  { title: "In", field: "bytes_in", isBytes: true },
  { title: "Out", field: "bytes_out", isBytes: true },
  { title: "Requests", field: "requests" },
  { title: "Errors", field: "errors" },
  { title: "New producers", field: "new_producers" },
  { title: "New connections", field: "new_connections" },
];

/** @type {Column<ClientTopic>[]} */
const TOPIC_COLUMNS = [
  { title: "Topic", kind: "name", cell: (it) => link(path`/topics/${it.name}`, it.name) },
  numberColumn("In", (it) => it.bytes_in.per_second, byteRate),
  numberColumn("Out", (it) => it.bytes_out.per_second, byteRate),
  ...LAST_USE_COLUMNS.map(minor),
];

/** @param {ClientCount} field */
const sortOf = (field) => field.replace("_", "-");

/** @param {Client} client */
const nameOf = (client) => client.client_id || "(no client id)";

/** @param {Client} client */
const softwareOf = (client) => `${client.software} ${client.software_version}`;

/** @param {Client} client */
function showClient(client) {
  const { last_error: error, throttled_ms: throttled, topics } = client;
  /** @type {(request: string, version: number | null) => string} */
  const versioned = (request, version) => (version === null ? request : `${request} v${version}`);
  const oldest = Object.entries({ Produce: client.oldest_produce_version, Fetch: client.oldest_fetch_version });
  /** @type {Record<string, Child>} */
  const facts = {
    Principal: client.principal,
    "Latest client id": client.latest_client_id,
    Address: `${client.address}, on the listener ${client.listener}`,
    Software: softwareOf(client),
    Brokers: client.brokers.join(", "),
    Connections: `${number(client.connections)} open`,
    "Last seen": time(client.last_seen_ms),
    ...Object.fromEntries(
      COUNTS.map(({ title, field, isBytes }) => {
        const { per_second, total } = client[field];
        return [
          title,
          [(isBytes ? byteRate : rate)(per_second), muted(`, ${(isBytes ? bytes : number)(total)} in all`)],
        ];
      }),
    ),
    Throttled: throttled.total > 0 && [
      `${duration(throttled.per_second)}/s`,
      muted(`, ${duration(throttled.total)} in all`),
    ],
    "Last error": error && `${versioned(error.request, error.version)}: ${error.error}, at ${time(error.time_ms)}`,
    Acks: client.acks.map((it) => (it === -1 ? "all" : it)).join(", "),
    "Oldest versions": oldest
      .flatMap(([name, version]) => (version === null ? [] : versioned(name, version)))
      .join(", "),
    Groups: client.groups.length > 0 && client.groups.map((it) => h("div", {}, link(path`/groups/${it}`, it))),
    "Transactional ids": client.transactional_ids.join(", "),
  };
  const rows = Object.entries(facts).map(([name, value]) => value && [h("dt", {}, name), h("dd", {}, value)]);
  const content = h(
    "div",
    { class: "stack" },
    h("dl", { class: "facts" }, rows),
    topics.length > 0 &&
      card(
        "Topics",
        (client.has_more_topics || topics.length > PAGE_SIZE) && muted("It uses further topics."),
        table(TOPIC_COLUMNS, topics.slice(0, PAGE_SIZE), (it) => it.name),
      ),
  );
  openDialog(nameOf(client), content, "drawer");
}

/** @returns {Column<Client>[]} A phone shows the rates by which the list is sorted. */
const columns = () => [
  {
    title: "Client",
    kind: "name",
    cell: (it) => [
      button(nameOf(it), () => showClient(it), { kind: "link" }),
      h("small", {}, it.principal),
      h("small", { class: "phone" }, `${it.address}, ${it.software}`),
    ],
  },
  minor({ title: "From", kind: "name", cell: (it) => [it.address, h("small", {}, softwareOf(it))] }),
  minor(numberColumn("Open", (it) => it.connections)),
  ...COUNTS.map(({ title, field, isBytes }) => ({
    ...numberColumn(title, (/** @type {Client} */ it) => it[field].per_second, isBytes ? byteRate : rate),
    isMinor: !sortOf(field).startsWith(parameter("sort") || "bytes"),
  })),
];

function filterForm() {
  /** @param {Event} event */
  const apply = (event) => {
    event.preventDefault();
    setParameters({ ...valuesOf(form), page: null });
    refresh();
  };
  /** @type {[string, string][]} */
  const orders = COUNTS.map(({ title, field }) => [sortOf(field), title]);
  /** @type {HTMLFormElement} */
  const form = h(
    "form",
    { class: "filters", onchange: apply, onsubmit: apply },
    select("Sort by", "sort", [["", "In and out"], ...orders], parameter("sort")),
    input("Client", "name", { type: "search", placeholder: "Exact id or address", value: parameter("name") }),
    input("User", "user", { placeholder: "All", size: 14, value: parameter("user") }),
    input("Topic", "topic", { placeholder: "All", size: 14, value: parameter("topic") }),
    h("button", { type: "submit" }, "Filter"),
  );
  return form;
}

/** @param {AbortSignal} signal */
export function clientsPage(signal) {
  const load = async () => {
    const filter = Object.fromEntries(["sort", "name", "user", "topic"].map((name) => [name, parameter(name)]));
    /** @type {{clients: Client[], total: number, unknown: string | null}} */
    const { clients, total, unknown } = await get("v1/clients", signal, {
      ...filter,
      limit: PAGE_SIZE,
      offset: pageStart(),
    });
    if (clients.length === 0 && total > 0) {
      setParameters({ page: Math.ceil(total / PAGE_SIZE) });
      refresh();
    }
    /** @param {Client} it */
    const key = (it) => JSON.stringify([it.principal, it.client_id, it.address, it.listener, softwareOf(it)]);
    return h(
      "div",
      {},
      unknown && warnings([unknown]),
      filter.topic && h("div", { class: "summary" }, muted(`In and Out count only the topic ${filter.topic}.`)),
      total > 0 ? table(columns(), clients, key) : empty("No clients match."),
      pager(total, refresh),
    );
  };
  return [
    heading("Clients", { about: "The rates are averages of the last minute, over all brokers." }),
    h("section", { class: "card", "aria-label": "clients" }, h("header", {}, filterForm()), live(signal, 3000, load)),
  ];
}
