// What the user may do on the open page. This only hides actions: the nodes authorize every request.

import { request } from "./api.js";

/** @typedef {"cluster" | "topic" | "group"} Resource */

/** A frozen node must not stop the navigation. */
const TIMEOUT_MS = 3000;

/** @type {Partial<Record<Resource, string[] | null>>} */
let allowed = {};

/**
 * @param {{topic?: string, group?: string}} names Those that the page is about.
 * @param {AbortSignal} signal
 */
export async function loadPermissions(names, signal) {
  try {
    allowed = await request("GET", "v1/permissions", { query: names, signal, timeoutMs: TIMEOUT_MS });
  } catch {
    // The page's own requests report the failure.
    if (!signal.aborted) allowed = { cluster: allowed.cluster };
  }
}

/**
 * True also while the answer is unknown. On a page without a topic, `topic` means at least one.
 * @param {"Read" | "Write" | "Create" | "Delete" | "Alter" | "Describe" | "DescribeConfigs" | "AlterConfigs"} operation
 * @param {Resource} resource
 */
export const may = (operation, resource) => allowed[resource]?.includes(operation) ?? true;
