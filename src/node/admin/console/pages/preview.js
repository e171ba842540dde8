// The preview of a change that moves partitions to a typed position.

import { count } from "../format.js";
import { resolvedTime } from "../positions.js";
import { h } from "../ui/dom.js";
import { PAGE_SIZE, table } from "../ui/table.js";
import { muted } from "../ui/widgets.js";

/** @import {Column} from "../ui/table.js" */

/**
 * The instant that `position` stands for, and the offsets in the first partitions.
 * @template {{partition: number}} Row
 * @param {string} position
 * @param {Column<Row>[]} offsets
 * @param {Row[]} partitions
 */
export function positionPreview(position, offsets, partitions) {
  const [instant, hidden] = [resolvedTime(position), partitions.length - PAGE_SIZE];
  /** @type {Column<Row>[]} */
  const columns = [{ title: "Partition", kind: "wide", cell: (it) => it.partition }, ...offsets];
  return [
    instant && h("p", {}, `The position is the first record at or after ${instant}.`),
    h(
      "div",
      { class: "card" },
      table(columns, partitions.slice(0, PAGE_SIZE), (it) => it.partition),
    ),
    hidden > 0 && muted(`and ${count(hidden, "more partition")}`),
  ];
}
