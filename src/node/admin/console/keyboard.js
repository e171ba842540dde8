// Keyboard shortcuts, and the dialog that lists them.

import { navigate } from "./router.js";
import { SECTIONS } from "./sections.js";
import { toggleTheme } from "./theme.js";
import { openDialog } from "./ui/dialog.js";
import { h } from "./ui/dom.js";

/** @type {Record<string, [meaning: string, run: () => void]>} */
const SHORTCUTS = {
  "/": ["Search", focusSearch],
  j: ["Next row; Enter opens it", () => focusRow(1)],
  k: ["Previous row", () => focusRow(-1)],
  d: ["Light or dark", toggleTheme],
  "?": ["This list", showShortcuts],
};

function focusSearch() {
  const search = document.querySelector("main input[type=search]");
  if (search instanceof HTMLElement) search.focus();
}

/** @param {number} step */
function focusRow(step) {
  const rows = [...document.querySelectorAll("main tbody tr:has(a, button)")];
  const current = rows.findIndex((row) => row.contains(document.activeElement));
  const target = rows[current === -1 ? 0 : current + step]?.querySelector("a, button");
  if (target instanceof HTMLElement) target.focus();
}

export function showShortcuts() {
  const entries = [
    ...SECTIONS.map(({ key, name }) => ({ keys: ["g", key], meaning: name })),
    ...Object.entries(SHORTCUTS).map(([key, [meaning]]) => ({ keys: [key], meaning })),
    { keys: ["Esc"], meaning: "Close a dialog, or leave a field" },
  ];
  const rows = entries.map(({ keys, meaning }) => [
    h(
      "dt",
      {},
      keys.map((key) => h("kbd", {}, key)),
    ),
    h("dd", {}, meaning),
  ]);
  openDialog("Keyboard shortcuts", h("dl", { class: "facts" }, rows));
}

/** @param {AbortSignal} signal */
export function listenForShortcuts(signal) {
  let isAfterG = false;
  /** @param {KeyboardEvent} event */
  const onKey = (event) => {
    if (event.ctrlKey || event.metaKey || event.altKey || document.querySelector("dialog[open]")) return;
    if (event.target instanceof HTMLElement && event.target.matches("input:not([type=checkbox]), select, textarea")) {
      if (event.key === "Escape") event.target.blur();
      return;
    }
    const section = isAfterG && SECTIONS.find(({ key }) => key === event.key);
    isAfterG = !isAfterG && event.key === "g";
    if (section) navigate(section.route);
    else if (Object.hasOwn(SHORTCUTS, event.key)) SHORTCUTS[event.key][1]();
    else return;
    event.preventDefault();
  };
  document.addEventListener("keydown", onKey, { signal });
}
