// Builds and updates elements.
//
// Invariant: strings become text nodes or attribute values, never markup. Control characters and direction overrides
// in text and labels are shown as escapes.

import { visible } from "../format.js";

/** @typedef {Node | string | number | false | null | undefined | Child[]} Child */
/** @typedef {Record<string, string | number | boolean | null | undefined | ((event: any) => unknown)>} Attributes */

const LABELS = ["title", "aria-label"];

/** @type {WeakMap<Node, Record<string, unknown>>} */
const handlers = new WeakMap();

/**
 * @param {Child} child
 * @returns {Node[]}
 */
function nodes(child) {
  if (Array.isArray(child)) return child.flatMap(nodes);
  if (child instanceof Node) return [child];
  const isAbsent = child === false || child === null || child === undefined || child === "";
  return isAbsent ? [] : [new Text(visible(String(child)))];
}

/**
 * @template {Element} E
 * @param {E} element
 * @param {Attributes} attributes A function is an event handler, such as `onclick`.
 * @param {Child[]} children
 */
function fill(element, attributes, children) {
  /** @type {Record<string, unknown>} */
  const own = {};
  for (const [name, value] of Object.entries(attributes)) {
    if (typeof value === "function") own[name] = value;
    else if (typeof value === "string" && LABELS.includes(name)) element.setAttribute(name, visible(value));
    else if (value === true) element.setAttribute(name, "");
    else if (value !== false && value !== null && value !== undefined) element.setAttribute(name, String(value));
  }
  handlers.set(element, own);
  for (const node of nodes(children)) element.append(node);
  return Object.assign(element, own);
}

/**
 * @template {keyof HTMLElementTagNameMap} Tag
 * @param {Tag} tag
 * @param {Attributes} [attributes]
 * @param {Child[]} children
 * @returns {HTMLElementTagNameMap[Tag]}
 */
export const h = (tag, attributes = {}, ...children) => fill(document.createElement(tag), attributes, children);

/**
 * @param {keyof SVGElementTagNameMap} tag
 * @param {Attributes} [attributes]
 * @param {Child[]} children
 * @returns {SVGElement}
 */
export const svg = (tag, attributes = {}, ...children) =>
  fill(document.createElementNS("http://www.w3.org/2000/svg", tag), attributes, children);

/** @param {Node} node */
const keyOf = (node) => (node instanceof Element ? node.getAttribute("data-key") : null);

/**
 * Makes the children of `parent` equal to `content`. It keeps the nodes that it can, so focus, selection and scroll
 * position survive a refresh. `content` is only a pattern: keep no reference to its nodes. `data-key` identifies an item
 * of a list. A keyed node that is passed itself, and not within a new parent, is kept as it is.
 * @param {Node} parent
 * @param {Child[]} content
 */
export function patch(parent, ...content) {
  const wanted = nodes(content);
  const old = [...parent.childNodes];
  const keyed = new Map(old.map((node) => [keyOf(node), node]));
  const unkeyed = old.filter((node) => keyOf(node) === null);
  const result = wanted.map((pattern) => {
    const key = keyOf(pattern);
    const node = key === null ? unkeyed.shift() : keyed.get(key);
    keyed.delete(key);
    if (node === pattern || node?.nodeName !== pattern.nodeName) return pattern;
    update(node, pattern);
    return node;
  });
  const kept = new Set(result);
  for (const node of old) if (!kept.has(node)) node.remove();
  let next = parent.firstChild;
  for (const node of result) {
    if (node === next) next = next.nextSibling;
    else parent.insertBefore(node, next);
  }
}

/**
 * @param {Node} node
 * @param {Node} pattern
 */
function update(node, pattern) {
  if (!(node instanceof Element && pattern instanceof Element)) {
    if (node.nodeValue !== pattern.nodeValue) node.nodeValue = pattern.nodeValue;
    return;
  }
  for (const name of node.getAttributeNames()) {
    // The user opens a `details` element, and a refresh must not close it.
    if (name !== "open" && !pattern.hasAttribute(name)) node.removeAttribute(name);
  }
  for (const { name, value } of pattern.attributes) {
    if (node.getAttribute(name) !== value) node.setAttribute(name, value);
  }
  for (const name of Object.keys(handlers.get(node) ?? {})) Object.assign(node, { [name]: null });
  Object.assign(node, handlers.get(pattern));
  handlers.set(node, handlers.get(pattern) ?? {});
  patch(node, [...pattern.childNodes]);
}
