// The login form. It offers the kinds of credentials that the admin port accepts.

import { connection, credentials, get } from "../api.js";
import { sentence } from "../format.js";
import { h, patch } from "../ui/dom.js";
import { input, valuesOf } from "../ui/fields.js";
import { code, failure, muted, notice } from "../ui/widgets.js";

/** @import {ApiError} from "../api.js" */
/** @import {Identity} from "../views.js" */

/** @param {Record<string, string>} values */
function authorization({ user, password, token }) {
  if (token) return `Bearer ${token.trim()}`;
  return `Basic ${btoa(String.fromCharCode(...new TextEncoder().encode(`${user}:${password}`)))}`;
}

/**
 * Resolves when the port has accepted the user's credentials.
 * @param {ApiError} refusal
 * @returns {Promise<Identity>}
 */
export function logIn(refusal) {
  const [takesPassword, takesToken] = ["Basic", "Bearer"].map((scheme) => refusal.challenge.includes(scheme));
  const problem = h("div", { class: "stack" });
  if (!takesPassword && !takesToken) patch(problem, notice("warn", sentence(refusal.message)));
  else if (credentials.get()) patch(problem, notice("warn", "Your credentials are no longer accepted."));
  credentials.clear();
  document.title = "Log in · Kontiki";

  return new Promise((resolve) => {
    const submit = h("button", { type: "submit", class: "primary" }, "Log in");
    /** @param {SubmitEvent} event */
    const onsubmit = async (event) => {
      event.preventDefault();
      submit.disabled = true;
      credentials.set(authorization(valuesOf(form)));
      try {
        resolve(await get("v1/whoami"));
      } catch (error) {
        credentials.clear();
        patch(problem, failure(error));
        submit.disabled = false;
      }
    };
    /** @type {HTMLFormElement} */
    const form = h(
      "form",
      { class: "card stack", onsubmit },
      h("div", { class: "brand" }, h("h1", {}, "Log in to Kontiki")),
      takesPassword && [
        input("User", "user", { autocomplete: "username", required: !takesToken }),
        input("Password", "password", { type: "password", autocomplete: "current-password", required: !takesToken }),
      ],
      takesToken &&
        input(takesPassword ? "Or an OAuth token" : "OAuth token", "token", {
          type: "password",
          required: !takesPassword,
        }),
      problem,
      (takesPassword || takesToken) && submit,
      connection.isDev && muted(code("kontiki dev --secure"), " prints the user and the file with its password."),
    );
    document.body.replaceChildren(h("main", { class: "login" }, form));
    form.querySelector("input")?.focus();
  });
}
