// Requests to the admin API, and the credentials that they carry.

/** @typedef {Record<string, string | number | boolean | number[] | string[] | null | undefined>} Query */
/** @typedef {{query?: Query, body?: unknown, signal?: AbortSignal, timeoutMs?: number}} Options */

const CREDENTIALS = "kontiki.authorization";
/** Longer than the server's own limit. */
const TIMEOUT_MS = 40_000;

export class ApiError extends Error {
  /**
   * @param {number} status 0 if no response arrived.
   * @param {string} detail
   * @param {{code?: string, challenge?: string}} [more] Kafka's error name, and the `WWW-Authenticate` header.
   */
  constructor(status, detail, { code = "", challenge = "" } = {}) {
    super(detail);
    this.status = status;
    this.code = code;
    this.challenge = challenge;
  }
}

export const connection = {
  /** Whether the gateway of `kontiki dev` answers, and not a node. */
  isDev: false,
  /** @type {(error: ApiError) => void} */
  onUnauthorized: () => {},
};

/** The credentials last as long as the tab, so that a reload needs no new login. */
export const credentials = {
  get: () => sessionStorage.getItem(CREDENTIALS),
  /** @param {string} header */
  set: (header) => sessionStorage.setItem(CREDENTIALS, header),
  /** Also removes what was read with them. */
  clear: () => sessionStorage.clear(),
};

/**
 * A template tag that percent-encodes its arguments.
 * @param {TemplateStringsArray} parts
 * @param {(string | number)[]} names
 */
export function path(parts, ...names) {
  return String.raw({ raw: parts }, ...names.map(encodeURIComponent));
}

/**
 * Leaves out empty values, and repeats the name of a list.
 * @param {Query} query
 */
export function queryString(query) {
  const parameters = new URLSearchParams();
  for (const [name, value] of Object.entries(query)) {
    for (const item of [value ?? []].flat()) {
      if (item !== "" && item !== false) parameters.append(name, String(item));
    }
  }
  return parameters.size ? `?${parameters}` : "";
}

/**
 * @param {string} method
 * @param {string} route Relative to the page, so that a proxy can serve the console below a prefix.
 * @param {Options} [options]
 * @returns {Promise<any>} The parsed JSON, or the text of any other response.
 */
export async function request(method, route, options = {}) {
  const { query = {}, body, signal, timeoutMs = TIMEOUT_MS } = options;
  // The browser would resolve such a segment, and so ask for another resource.
  if (/\/\.\.?(\/|$)/.test(route)) {
    throw new ApiError(400, 'A browser cannot address the names "." and ".."; use the command line.');
  }
  const headers = new Headers({ "X-Requested-With": "kontiki-console" });
  const authorization = credentials.get();
  if (authorization) headers.set("Authorization", authorization);
  if (body !== undefined) headers.set("Content-Type", "application/json");
  const timeout = AbortSignal.timeout(timeoutMs);
  let response, text;
  try {
    response = await fetch(route + queryString(query), {
      method,
      headers,
      body: JSON.stringify(body),
      cache: "no-store",
      signal: signal ? AbortSignal.any([signal, timeout]) : timeout,
    });
    text = await response.text();
  } catch {
    signal?.throwIfAborted();
    const doubt = method === "GET" ? "" : " The change may have been applied.";
    throw new ApiError(0, `No answer from ${location.host}.${doubt}`);
  }
  signal?.throwIfAborted();
  connection.isDev = response.headers.has("Kontiki-Dev");
  const content = response.headers.get("Content-Type")?.includes("json") ? JSON.parse(text) : text;
  if (response.ok) return content;
  const error = new ApiError(response.status, content.detail ?? `HTTP status ${response.status}`, {
    code: content.code,
    challenge: response.headers.get("WWW-Authenticate") ?? "",
  });
  if (response.status === 401) connection.onUnauthorized(error);
  throw error;
}

/**
 * @param {string} route
 * @param {AbortSignal} [signal]
 * @param {Query} [query]
 */
export const get = (route, signal, query) => request("GET", route, { signal, query });

/** @param {unknown} error */
export const messageOf = (error) => (error instanceof Error ? error.message : String(error));
