// Login through an OpenID Connect provider. The tab keeps the attempt, so any node can complete it.

import { connection, credentials, messageOf, request } from "./api.js";

/** @typedef {{state: string, verifier: string, redirect_url: string, view: string}} Attempt */
/** @typedef {{providerUrl?: string | null, problem?: string}} Logout */

const [ATTEMPT, EXPIRY, LOGOUT] = ["kontiki.attempt", "kontiki.expiry", "kontiki.logout"];
/** How far the clock of one node may be ahead of another's. */
const SKEW_MS = 30_000;

/**
 * Reads a stored value, and removes it.
 * @param {string} key
 */
function take(key) {
  const text = sessionStorage.getItem(key);
  sessionStorage.removeItem(key);
  return text === null ? undefined : JSON.parse(text);
}

export const hasProviderLogin = () => credentials.get()?.startsWith("Bearer ktl_") ?? false;

/** A node refuses an expired login and an ended one alike. Only the first may be renewed without the user. */
export const hasExpired = () => Date.now() >= Number(sessionStorage.getItem(EXPIRY) ?? Infinity);

/** Leaves the page. */
export async function goToProvider() {
  const body = { redirect_url: location.origin + location.pathname };
  const { url, state, verifier, redirect_url } = await request("POST", "v1/logins/begin", { body });
  sessionStorage.setItem(ATTEMPT, JSON.stringify({ state, verifier, redirect_url, view: location.hash }));
  location.assign(url);
}

/**
 * If the address holds the provider's answer, exchanges it for credentials and restores the view.
 * @returns {Promise<boolean>} Whether it did.
 */
export async function returnFromProvider() {
  const { code, state, iss, error, error_description } = Object.fromEntries(new URLSearchParams(location.search));
  if (code === undefined && error === undefined) return false;
  /** @type {Attempt | undefined} */
  const attempt = take(ATTEMPT);
  history.replaceState(null, "", location.pathname + (attempt?.view ?? location.hash));
  if (!attempt || attempt.state !== state) {
    throw new Error("The provider's answer belongs to no login that this tab began. Log in again.");
  }
  if (error !== undefined) {
    throw new Error(`The provider refused the login: ${error}${error_description ? ` (${error_description})` : ""}.`);
  }
  const [{ verifier, redirect_url }, began] = [attempt, Date.now()];
  const body = { code, state, iss, verifier, redirect_url };
  const { token, expires_in_ms: lifetime } = await request("POST", "v1/logins", { body });
  credentials.set(`Bearer ${token}`);
  sessionStorage.setItem(EXPIRY, String(began + lifetime - Math.min(SKEW_MS, lifetime / 10)));
  return true;
}

/** Ends a provider's login on every node, forgets the credentials, and loads the page again. */
export async function logOut() {
  // The polls are refused from now on, and must not reload the page before the answer is stored.
  connection.onUnauthorized = () => {};
  /** @type {Logout | false} */
  const outcome =
    hasProviderLogin() &&
    (await request("DELETE", "v1/logins/current").then(
      (answer) => ({ providerUrl: answer.provider_logout_url }),
      // A node that knows no provider also answers 401, and the others still accept the login.
      (error) => (error.status === 401 && error.challenge.includes("OIDC") ? {} : { problem: messageOf(error) }),
    ));
  credentials.clear();
  if (outcome) sessionStorage.setItem(LOGOUT, JSON.stringify(outcome));
  location.reload();
}

/** @returns {Logout | undefined} The outcome of the logout that loaded this page. */
export const lastLogout = () => take(LOGOUT);
