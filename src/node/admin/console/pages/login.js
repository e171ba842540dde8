// The login form. It offers the kinds of credentials that the admin port accepts.

import { connection, credentials, get } from "../api.js";
import { sentence } from "../format.js";
import { goToProvider, hasExpired, hasProviderLogin, lastLogout } from "../provider.js";
import { h, patch } from "../ui/dom.js";
import { input, valuesOf } from "../ui/fields.js";
import { button, code, failure, muted, notice, prose } from "../ui/widgets.js";

/** @import {ApiError} from "../api.js" */
/** @import {Identity} from "../views.js" */
/** @typedef {{isNew?: boolean, error?: unknown}} Arrival Whether the provider's answer has just given a login, or why not. */

/** @param {Record<string, string>} values */
function authorization({ user, password, token }) {
  if (token) return `Bearer ${token.trim()}`;
  return `Basic ${btoa(String.fromCharCode(...new TextEncoder().encode(`${user}:${password}`)))}`;
}

/**
 * Why the form is shown, unless this is the first visit.
 * @param {ApiError} refusal
 * @param {Arrival} arrival
 */
function reason(refusal, { isNew, error }) {
  const logout = lastLogout();
  if (error) return failure(error);
  if (logout?.problem) {
    const risk = "This tab has forgotten your login, but the cluster may accept it until it expires. ";
    return notice("warn", risk, prose(logout.problem));
  }
  if (logout) {
    const { providerUrl: href } = logout;
    return notice("good", "You are logged out. ", href && h("a", { href }, "Also log out at the provider"));
  }
  if (isNew) return notice("bad", "The provider logged you in, but a node refused the login: ", refusal.message);
  if (hasProviderLogin()) return notice("warn", hasExpired() ? "Your login has expired." : "Your login was ended.");
  return credentials.get() && notice("warn", "Your credentials are no longer accepted.");
}

/**
 * Resolves when the port has accepted the user's credentials.
 * @param {ApiError} refusal
 * @param {Arrival} arrival
 * @returns {Promise<Identity>}
 */
export function logIn(refusal, arrival) {
  const [takesPassword, takesToken, hasProvider] = ["Basic", "Bearer", "OIDC"].map((scheme) =>
    refusal.challenge.includes(scheme),
  );
  const hasFields = takesPassword || takesToken;
  const problem = h("div", { class: "stack" });
  patch(problem, hasFields || hasProvider ? reason(refusal, arrival) : notice("warn", sentence(refusal.message)));
  // A page that came from the provider never returns there by itself, so logins cannot loop.
  const renews = hasProvider && hasProviderLogin() && hasExpired() && !arrival.isNew && !arrival.error;
  credentials.clear();
  const useProvider = () => goToProvider().catch((error) => patch(problem, failure(error)));
  if (renews) useProvider();
  document.title = "Log in · Kontiki";

  return new Promise((resolve) => {
    const submit = h("button", { type: "submit", class: !hasProvider && "primary" }, "Log in");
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
      hasProvider && [
        problem,
        button("Log in with single sign-on", useProvider, { kind: "primary" }),
        hasFields && h("div", { class: "divider muted" }, "or"),
      ],
      takesPassword && [
        input("User", "user", { autocomplete: "username", required: !takesToken }),
        input("Password", "password", { type: "password", autocomplete: "current-password", required: !takesToken }),
      ],
      takesToken &&
        input(takesPassword ? "Or an OAuth token" : "OAuth token", "token", {
          type: "password",
          required: !takesPassword,
        }),
      !hasProvider && problem,
      hasFields && submit,
      connection.isDev && muted(code("kontiki dev --secure"), " prints the user and the file with its password."),
    );
    document.body.replaceChildren(h("main", { class: "login" }, form));
    /** @type {HTMLElement | null} */ (form.querySelector("button, input"))?.focus();
  });
}
