// Modal dialogs. Every change to the cluster is confirmed in one.

import { messageOf } from "../api.js";
import { visible } from "../format.js";
import { refresh } from "../poll.js";
import { h, patch } from "./dom.js";
import { input, valuesOf } from "./fields.js";
import { button, failure, toast, warnings } from "./widgets.js";

/** @import {Child} from "./dom.js" */
/** @typedef {Record<string, string>} Values */

// A held Enter would open a dialog and confirm it.
document.addEventListener("keydown", (event) => {
  if (event.key === "Enter" && event.repeat && !(event.target instanceof HTMLTextAreaElement)) event.preventDefault();
});

/**
 * @param {string} title
 * @param {Child} content
 * @param {string} [kind] A class: `wide` or `drawer`.
 */
export function openDialog(title, content, kind) {
  const close = button("", () => dialog.close(), { kind: "plain", symbol: "close", label: "Close" });
  /** @type {HTMLDialogElement} */
  const dialog = h(
    "dialog",
    { class: kind, "aria-label": title, onclose: () => dialog.remove() },
    h("header", {}, h("h2", {}, title), close),
    content,
  );
  document.body.append(dialog);
  dialog.showModal();
  return dialog;
}

export function closeDialogs() {
  for (const dialog of document.querySelectorAll("dialog")) dialog.remove();
}

/**
 * A form that changes nothing, with its answer below it.
 * @param {string} title
 * @param {Child} fields
 * @param {(values: Values) => Promise<Child>} answer
 */
export function openQuestion(title, fields, answer) {
  const result = h("div", { class: "stack" });
  /** @param {SubmitEvent} event */
  const onsubmit = async (event) => {
    event.preventDefault();
    patch(result, await answer(valuesOf(form)).catch(failure));
  };
  /** @type {HTMLFormElement} */
  const form = h(
    "form",
    { class: "stack", onsubmit, oninput: () => patch(result) },
    h("div", { class: "pairs" }, fields),
    result,
    h("footer", {}, h("button", { type: "submit", class: "primary" }, "Check")),
  );
  openDialog(title, form, "wide");
  form.querySelector("input")?.focus();
}

/**
 * @typedef {object} Change
 * @property {string} title
 * @property {string} verb The text of the button that applies it.
 * @property {Child} [about]
 * @property {Child} [fields]
 * @property {boolean} [isDestructive]
 * @property {string} [typed] A name that the user must type first.
 * @property {(values: Values) => Promise<Child>} [preview] A dry run. It must succeed for these values before `apply`.
 * @property {(values: Values) => Promise<{warnings?: string[]}>} [check] A dry run. Its warnings need a second confirmation.
 * @property {(values: Values) => Promise<string>} apply Returns the message of success.
 */

/** @param {Change} change */
export function confirmChange({ title, verb, about, fields, isDestructive, typed, preview, check, apply }) {
  const [effect, problem] = [h("div", { class: "stack" }), h("div", { class: "stack" })];
  const submit = h("button", { type: "submit" });
  const cancel = button("Cancel", () => dialog.close());
  /** @type {string | undefined} */
  let previewed;
  let isBusy = false;
  const fingerprint = () => JSON.stringify({ ...valuesOf(form), typed: "" });
  const isPreviewed = () => previewed === fingerprint();
  const needsPreview = () => preview !== undefined && !isPreviewed();
  const update = () => {
    if (!isPreviewed()) patch(effect);
    submit.textContent = needsPreview() ? "Preview" : check && isPreviewed() ? `${verb} anyway` : verb;
    submit.className = isDestructive && !needsPreview() ? "destructive" : "primary";
    submit.disabled = isBusy || (!needsPreview() && typed !== undefined && valuesOf(form).typed !== visible(typed));
  };
  const proceed = async () => {
    const [values, asked] = [valuesOf(form), fingerprint()];
    isBusy = true;
    update();
    patch(problem);
    try {
      const doubts = (check && !isPreviewed() && (await check(values)).warnings) || [];
      // The user may have cancelled during the dry run.
      if (!dialog.open || !dialog.isConnected) return;
      if (needsPreview() || doubts.length > 0) {
        patch(effect, warnings(doubts), await preview?.(values));
        previewed = asked;
      } else {
        toast(await apply(values));
        dialog.close();
        refresh();
      }
    } catch (error) {
      if (dialog.isConnected) patch(problem, failure(error));
      else toast(`${title}: ${messageOf(error)}`, "bad");
    }
    isBusy = false;
    update();
    // A button loses the focus while it is disabled.
    if ([document.body, submit].some((it) => it === document.activeElement)) {
      (isDestructive || preview || isPreviewed() ? cancel : submit).focus();
    }
  };
  /** @type {HTMLFormElement} */
  const form = h(
    "form",
    {
      class: "stack",
      oninput: update,
      // Enter in a field asks for the preview, and never applies it.
      onkeydown: (/** @type {KeyboardEvent} */ event) => {
        const isInField = event.target instanceof HTMLInputElement || event.target instanceof HTMLSelectElement;
        if (event.key === "Enter" && isInField && isPreviewed()) event.preventDefault();
      },
      onsubmit: (event) => {
        event.preventDefault();
        proceed();
      },
    },
    about && h("p", {}, about),
    fields,
    effect,
    typed !== undefined && input(`Type ${typed} to confirm`, "typed"),
    problem,
    h("footer", {}, cancel, submit),
  );
  const dialog = openDialog(title, form, preview && "wide");
  update();
  // Enter alone must not destroy anything.
  const first = form.querySelector("input, select, textarea") ?? (isDestructive ? cancel : submit);
  if (first instanceof HTMLElement) first.focus();
  if (preview && !fields) proceed();
}
