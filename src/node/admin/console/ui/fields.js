// Labelled inputs, for forms and for the filters of a page.

import { refresh } from "../poll.js";
import { parameter, setParameters } from "../router.js";
import { h } from "./dom.js";

/** @import {Attributes} from "./dom.js" */

/**
 * @param {string} label
 * @param {HTMLElement} control
 * @param {string} [hint]
 */
function labelled(label, control, hint) {
  control.ariaLabel = label;
  if (hint) control.ariaDescription = hint;
  return h("label", { class: "field" }, h("span", {}, label), control, hint && h("small", {}, hint));
}

/**
 * @param {string} label
 * @param {string} name
 * @param {Attributes} [attributes]
 * @param {string} [hint]
 */
export const input = (label, name, attributes = {}, hint) =>
  labelled(label, h("input", { name, autocomplete: "off", spellcheck: "false", ...attributes }), hint);

/**
 * @param {string} label
 * @param {string} name
 * @param {string} [hint]
 */
export const textarea = (label, name, hint) =>
  labelled(label, h("textarea", { name, rows: 4, spellcheck: "false" }), hint);

/** @typedef {string | [value: string, text: string]} Choice */

/**
 * @param {Choice[]} choices
 * @param {string} [selected]
 */
export const options = (choices, selected) =>
  choices.map((choice) => {
    const [value, text] = typeof choice === "string" ? [choice, choice] : choice;
    return h("option", { "data-key": value, value, selected: value === selected }, text);
  });

/**
 * @param {string} label
 * @param {string} name
 * @param {Choice[]} choices
 * @param {string} [selected]
 */
export const select = (label, name, choices, selected) =>
  labelled(label, h("select", { name }, options(choices, selected)));

/**
 * @param {string} label
 * @param {Attributes} attributes
 */
export const checkbox = (label, attributes) =>
  h("label", { class: "check" }, h("input", { type: "checkbox", ...attributes }), label);

/**
 * A checkbox whose state is a parameter of the address.
 * @param {string} label
 * @param {string} name
 * @param {() => void} [onchange]
 */
export const toggle = (label, name, onchange = refresh) =>
  checkbox(label, {
    checked: parameter(name) === "true",
    onchange: (event) => {
      setParameters({ [name]: event.target.checked, page: null });
      onchange();
    },
  });

/**
 * A search box whose text is the parameter `q` of the address.
 * @param {string} label
 * @param {() => void} oninput
 */
export const search = (label, oninput) =>
  h("input", {
    type: "search",
    placeholder: label,
    "aria-label": label,
    value: parameter("q"),
    oninput: (event) => {
      setParameters({ q: event.target.value, page: null });
      oninput();
    },
  });

/** @param {HTMLFormElement} form */
export const valuesOf = (form) => /** @type {Record<string, string>} */ (Object.fromEntries(new FormData(form)));

/**
 * The lines of a text area that are not empty. Spaces stay, because they can be part of a name.
 * @param {string} text
 */
export const linesOf = (text) => text.split(/\r?\n/).filter((line) => line.trim() !== "");

/** @param {string} text */
export const optionalNumber = (text) => (text === "" ? undefined : Number(text));

/**
 * A number, or text with a unit, which the node parses.
 * @param {string} text
 */
export const amount = (text) => (/^\s*-?\d+(\.\d+)?\s*$/.test(text) ? Number(text) : text.trim());
