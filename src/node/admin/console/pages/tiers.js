// Tiered storage, as `kontiki tier describe` shows it: the bucket, upload lag and scheduled backups.

import { get, path } from "../api.js";
import { bytes, duration, number, time } from "../format.js";
import { h, patch } from "../ui/dom.js";
import { listing, minor, numberColumn, table } from "../ui/table.js";
import { badge, card, heading, link, muted, partitionLink, prose, stats } from "../ui/widgets.js";

/** @import {Column} from "../ui/table.js" */
/** @import {BrokerBucket, ScheduledBackups, TieredPartition, TieredStorage} from "../views.js" */

/** @param {{problem: string | null}} it */
const stateOf = ({ problem }) => (problem ? [badge("problem", "bad"), " ", prose(problem)] : badge("healthy"));

/** @type {Column<BrokerBucket>[]} */
const BROKERS = [
  { title: "Broker", cell: (it) => link(path`/brokers/${it.node_id}`, `Broker ${it.node_id}`) },
  { title: "Bucket", kind: "name", cell: (it) => it.url ?? muted("None") },
  { title: "State", kind: "wide", cell: (it) => (it.url || it.problem) && stateOf(it) },
];

/** @type {Column<ScheduledBackups>[]} */
const BACKUPS = [
  { title: "Newest complete", cell: (it) => (it.generation ? `Generation ${it.generation}` : muted("None yet")) },
  minor({ title: "Taken by broker", cell: (it) => link(path`/brokers/${it.node_id}`, String(it.node_id)) }),
  { title: "Last attempt", kind: "wide", cell: (it) => (it.generation || it.problem) && stateOf(it) },
];

/** @type {Column<TieredPartition>[]} */
const PARTITIONS = [
  { title: "Partition", kind: "name", cell: (it) => partitionLink(it.topic, it.partition), order: (it) => it.topic },
  numberColumn("In the bucket", (it) => it.remote_bytes, bytes),
  minor(numberColumn("Local", (it) => it.local_bytes, bytes)),
  numberColumn("Upload lag", (it) => it.lag_bytes, bytes),
  minor(numberColumn("Objects", (it) => it.objects)),
  { title: "State", kind: "wide", cell: stateOf, order: (it) => Number(!it.problem) },
];

/** @param {TieredStorage} storage */
function summary({ brokers, partitions, backups }) {
  /** @param {"remote_bytes" | "lag_bytes"} field */
  const total = (field) => {
    const sum = partitions.reduce((sum, it) => sum + (it[field] ?? NaN), 0);
    return bytes(Number.isNaN(sum) ? null : sum);
  };
  return [
    stats([
      ["Tiered partitions", number(partitions.length)],
      ["In the bucket", total("remote_bytes")],
      ["Upload lag", total("lag_bytes")],
      ["Scheduled backups", backups ? `Every ${duration(backups.interval_ms)}` : "None"],
      ["Newest complete backup", backups?.taken_ms ? time(backups.taken_ms) : "None"],
    ]),
    backups &&
      card(
        "Scheduled backups",
        null,
        table(BACKUPS, [backups], (it) => it.node_id),
      ),
    card(
      "Brokers",
      null,
      table(BROKERS, brokers, (it) => it.node_id),
    ),
  ];
}

/** @param {AbortSignal} signal */
export function tiersPage(signal) {
  const figures = h("div", { class: "stack" });
  const load = async () => {
    /** @type {TieredStorage} */
    const storage = await get("v1/tiered-storage", signal);
    patch(figures, summary(storage));
    // A partition has no error of its own until it next needs the bucket.
    const failing = storage.brokers.filter((it) => it.problem).map((it) => it.node_id);
    for (const it of storage.partitions) {
      if (it.leader !== null && failing.includes(it.leader)) it.problem ??= "its leader cannot use the bucket";
    }
    return storage.partitions;
  };
  return [
    heading("Tiered storage"),
    figures,
    listing(signal, {
      noun: "tiered partitions",
      columns: PARTITIONS,
      key: (it) => `${it.topic}-${it.partition}`,
      load,
      hint: "Give the brokers remote.storage.url, and a topic remote.storage.enable=true.",
    }),
  ];
}
