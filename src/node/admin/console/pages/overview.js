// The first page: health, counts, nodes, live charts and the latest changes.

import { get } from "../api.js";
import { activeController, state, subscribe } from "../cluster.js";
import { byteRate, count, duration, number } from "../format.js";
import { poll } from "../poll.js";
import { parameter, setParameters } from "../router.js";
import { HISTORY_MS, traffic } from "../traffic.js";
import { chart } from "../ui/chart.js";
import { h, patch } from "../ui/dom.js";
import { options } from "../ui/fields.js";
import { card, failure, heading, link, list, live, loading, muted, notice, prose, stats } from "../ui/widgets.js";
import { conditionText } from "./conditions.js";
import { historyTable } from "./history.js";
import { faultsCard } from "./faults.js";
import { nodesCard } from "./nodes.js";
import { teamPage } from "./team.js";

/** @import {Child} from "../ui/dom.js" */
/** @import {Condition, Health, LogPage} from "../views.js" */

const SPANS_MIN = [1, 5, HISTORY_MS / 60_000].map(String);
const RECENT_CHANGES = 6;

/**
 * The summary is newer than the health check, which waits for a controller.
 * @param {Health} health
 */
function verdict({ healthy, conditions, remark }) {
  const { summary, error } = state;
  if (!summary || error) return null;
  if (summary.stale)
    return healthy
      ? null
      : notice("bad", h("strong", {}, "Unhealthy. "), list(conditions.map((it) => prose(it.message))));
  const isDown = summary.leaderless_partitions + summary.under_min_isr_partitions > 0;
  const isWell = conditions.length === 0 && !isDown && summary.under_replicated_partitions === 0;
  // A faulty node, or one that cannot be reached, is the cause of the other problems.
  const isCause = (/** @type {Condition} */ it) =>
    Number(it.code === "probe-failed" || (it.severity === "error" && it.nodes.length > 0 && it.topics.length === 0));
  /** @type {Child[]} */
  const notes = conditions.toSorted((left, right) => isCause(right) - isCause(left)).map(conditionText);
  if (remark) notes.push([prose(remark), "."]);
  if (isWell && notes.length === 0) notes.push(["Every broker is active and every replica is in sync."]);
  const lesser = healthy && conditions.length > 0 ? "Needs attention. " : "Degraded. ";
  const title = h("strong", {}, isWell ? "Healthy. " : isDown ? "Unhealthy. " : lesser);
  return notice(isWell ? "good" : isDown ? "bad" : "warn", title, notes.length > 2 ? list(notes) : notes);
}

/** @param {AbortSignal} signal */
function healthNotice(signal) {
  const element = h("div", { class: "stack" });
  /** @type {() => Child} */
  let view = loading;
  const draw = () => patch(element, !state.error && view());
  const step = async () => {
    const health = await get("v1/health", signal);
    view = () => verdict(health);
    draw();
  };
  poll(signal, 2000, step, (error) => {
    view = () => failure(error);
    draw();
  });
  subscribe(signal, draw);
  return element;
}

function counts() {
  if (!state.summary) return null;
  const { brokers, topics, internal_topics: internal, partitions, stale } = state.summary;
  const controller = activeController();
  const {
    under_replicated_partitions: behind,
    under_min_isr_partitions: refusing,
    leaderless_partitions: offline,
  } = state.summary;
  /** @param {number} value */
  const troubled = (value) => {
    if (stale) return "Unknown";
    return value > 0 ? link("/topics?problems=true&internal=true", number(value)) : "0";
  };
  const active = stale ? "Unknown" : `${brokers.active} of ${brokers.registered}`;
  return stats([
    ["Active brokers", active, brokers.active < brokers.registered && "warn"],
    ["Controller", controller === null ? "None" : `Node ${controller}`, controller === null && "bad"],
    ["Topics", [number(topics - internal), internal > 0 && muted(` + ${internal} internal`)]],
    ["Partitions", number(partitions)],
    ["Under-replicated", troubled(behind), behind > 0 && "warn"],
    ["Below min. ISR", troubled(refusing), refusing > 0 && "bad"],
    ["Offline", troubled(offline), offline > 0 && "bad"],
  ]);
}

function scope() {
  const { brokers, missing } = traffic.latest;
  if (missing.length === 0) return brokers.length > 0 && `Whole cluster, ${count(brokers.length, "broker")}`;
  const title = missing.map(({ node_id, reason }) => `Broker ${node_id}: ${reason}`).join("\n");
  return h("span", { title }, `${brokers.length} of ${count(brokers.length + missing.length, "broker")} reporting`);
}

const spanMin = () => SPANS_MIN.find((it) => it === parameter("minutes")) ?? SPANS_MIN[0];

/**
 * @param {AbortSignal} signal
 * @param {string} title
 * @param {(value: number | null | undefined) => string} format
 * @param {Record<string, "produced" | "fetched" | "p50" | "p99">} lines
 */
function chartCard(signal, title, format, lines) {
  const { element, draw } = chart(signal, `${title} over time`, format, () => {
    const spanMs = Number(spanMin()) * 60_000;
    const end = traffic.samples.at(-1)?.time ?? 0;
    const samples = traffic.samples.filter(({ time }) => end - spanMs <= time);
    const series = Object.entries(lines).map(([name, field]) => ({ name, values: samples.map((it) => it[field]) }));
    return { times: samples.map(({ time }) => time), series, marks: state.events, spanMs };
  });
  const whose = h("span", { class: "muted" });
  subscribe(signal, () => {
    patch(whose, scope());
    draw();
  });
  return card(title, whose, element);
}

/** @param {AbortSignal} signal */
export function overviewPage(signal) {
  if (state.identity?.may_describe_cluster === false) return teamPage(signal);
  const figures = h("div", { class: "stack" });
  subscribe(signal, () => {
    patch(figures, counts());
    figures.classList.toggle("outdated", Boolean(state.error || state.summary?.stale));
  });
  const span = h(
    "select",
    { "aria-label": "Time span of the charts", onchange: (event) => setParameters({ minutes: event.target.value }) },
    options(
      SPANS_MIN.map((it) => [it, it === "1" ? "Last minute" : `Last ${it} minutes`]),
      spanMin(),
    ),
  );
  const changes = async () => {
    /** @type {LogPage} */
    const { entries } = await get("v1/metadata/log", signal, { limit: RECENT_CHANGES });
    return historyTable(entries.slice(0, RECENT_CHANGES), 2);
  };
  return [
    heading("Overview", { actions: span }),
    healthNotice(signal),
    figures,
    nodesCard(signal),
    faultsCard(signal),
    h(
      "div",
      { class: "columns" },
      chartCard(signal, "Throughput", byteRate, { Produced: "produced", Fetched: "fetched" }),
      chartCard(signal, "Produce latency", duration, { p50: "p50", p99: "p99" }),
    ),
    state.identity?.may_alter_cluster &&
      card("Latest changes", link("/history", "All history"), live(signal, 2000, changes)),
  ];
}
