// The part of the address after `#`: the page, and its filters as a query. Every view has a link.

import { queryString } from "./api.js";

/** @import {Query} from "./api.js" */
/** @import {Child} from "./ui/dom.js" */
/**
 * A page gets the names in its address, and a signal that aborts when the user leaves it.
 * @typedef {(signal: AbortSignal, ...names: string[]) => Child} Page
 */

function split() {
  const [, route, query] = /^#?([^?]*)\??(.*)$/s.exec(location.hash) ?? [];
  return { route: route || "/", query: new URLSearchParams(query) };
}

export const currentRoute = () => split().route;

/** @param {string} name */
export const parameter = (name) => split().query.get(name) ?? "";

/**
 * Changes the address without opening the page again. An empty value removes its parameter.
 * @param {Query} changes
 */
export function setParameters(changes) {
  const { route, query } = split();
  history.replaceState(null, "", `#${route}${queryString({ ...Object.fromEntries(query), ...changes })}`);
}

/** @param {string} route */
export function navigate(route) {
  location.hash = route;
}

/**
 * @param {Record<string, Page>} pages By pattern, in which `*` stands for one name.
 * @returns {{page: Page, names: string[]} | undefined}
 */
export function match(pages) {
  for (const [pattern, page] of Object.entries(pages)) {
    const found = new RegExp(`^${pattern.replaceAll("*", "([^/]+)")}$`).exec(currentRoute());
    try {
      if (found) return { page, names: found.slice(1).map(decodeURIComponent) };
    } catch {
      return undefined;
    }
  }
  return undefined;
}
