// A `kontiki dev` cluster and a browser for the tests of one file, and the steps that tests share.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { readFile } from "node:fs/promises";
import { createRequire } from "node:module";
import { createInterface } from "node:readline";
import { after, before, test } from "node:test";
import { setTimeout as delay } from "node:timers/promises";
import { fileURLToPath } from "node:url";

const { BIN, CHROMIUM, TOOLS, SCREENSHOTS, FROM_SOURCE, BASE_PORT = "18700" } = process.env;
const { chromium } = createRequire(`${TOOLS}/`)("playwright-core");

export const DEADLINE_MS = 60_000;
const BROWSER_FLAGS = [
  "--disable-gpu",
  "--disable-quic",
  "--disable-background-networking",
  "--disable-component-update",
  "--disable-sync",
  "--no-proxy-server",
  "--host-resolver-rules=MAP *.test 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1, EXCLUDE localhost",
];

/** Text that creates an element with the class `injected` wherever it is taken for markup. */
export const markup = (name) => `"'></code><img class=injected src=x onerror=alert(1)>&amp;${name}`;

/** Markup with a direction override and a control character, and how the console must show it. */
export const hostile = (name) => `${markup(name)}\u202egnp.exe\u0007`;
export const escaped = (name) => `${markup(name)}\\u202egnp.exe\\u0007`;

/** Repeats `check` until it passes. */
export async function eventually(check) {
  for (const deadline = Date.now() + DEADLINE_MS; ; await delay(100)) {
    try {
      return await check();
    } catch (error) {
      if (Date.now() > deadline) throw error;
    }
  }
}

class Site {
  #dev;
  #browser;

  async startCluster(flags, basePort = BASE_PORT) {
    const args = ["dev", "--ephemeral", "--exit-with-parent", "--output", "json", "--base-port", basePort, ...flags];
    const dev = (this.#dev = spawn(BIN, args, { stdio: ["pipe", "pipe", "inherit"] }));
    const failed = once(dev, "exit").then(() => assert.fail("`kontiki dev` did not start"));
    const [line] = await Promise.race([once(createInterface(dev.stdout), "line"), failed]);
    const { console: url, schema_registry: registry, bootstrap, nodes, secure } = JSON.parse(line);
    Object.assign(this, { url, registry, bootstrap, nodes, secure });
    if (secure) this.password = (await readFile(secure.password_file, "utf8")).trim();
  }

  async startBrowser() {
    this.#browser = await chromium.launch({ executablePath: CHROMIUM, args: BROWSER_FLAGS });
  }

  async stop() {
    await this.#browser?.close();
    if (this.#dev?.kill()) await once(this.#dev, "exit");
  }

  /** A request to the gateway. `login` is `USER:PASSWORD`, by default that of the admin. */
  send(method, path, { body, login = this.password && `admin:${this.password}`, headers } = {}) {
    const authorization = login ? { authorization: `Basic ${Buffer.from(login).toString("base64")}` } : {};
    return fetch(this.url + path, {
      method,
      body: JSON.stringify(body),
      headers: { "content-type": "application/json", ...authorization, ...headers },
    });
  }

  /** The JSON of a request that must succeed. */
  api = async (method, path, body) => {
    const response = await this.send(method, path, { body });
    const text = await response.text();
    assert.ok(response.ok && response.status !== 207, `${method} ${path}: ${text}`);
    return text && JSON.parse(text);
  };

  healthy() {
    return eventually(async () => assert.deepEqual((await this.api("GET", "v1/health")).problems, []));
  }

  /**
   * A test in a new browser context. It also fails on an exception in the page, a violation of the content security
   * policy, a request to another origin, text that became markup, and a direction override in the page.
   */
  test(name, body) {
    test(name, async (t) => {
      const context = await this.#browser.newContext({
        viewport: { width: 1360, height: 900 },
        baseURL: this.url,
        timezoneId: "Pacific/Tahiti",
        // The browser does not know the CA of `kontiki dev --secure`.
        ignoreHTTPSErrors: true,
      });
      context.setDefaultTimeout(DEADLINE_MS);
      if (FROM_SOURCE) await context.route(/\/console\/.+\.(js|css)$/, serveFromSource);
      const page = await context.newPage();
      const problems = watch(page);
      try {
        await body(page, t);
        assert.equal(await page.locator(".injected").count(), 0);
        assert.doesNotMatch(await page.locator("html").textContent(), /\p{Bidi_Control}/u);
      } catch (error) {
        t.diagnostic([...problems, await page.locator("body").innerText()].join("\n").slice(0, 3000));
        throw error;
      } finally {
        await context.close();
      }
      assert.deepEqual(problems, []);
    });
  }
}

function serveFromSource(route) {
  const name = route
    .request()
    .url()
    .replace(/^.*?\/console\/\w+\//, "");
  const path = fileURLToPath(new URL(`../../src/node/admin/console/${name}`, import.meta.url));
  return route.fulfill({ path });
}

function watch(page) {
  const problems = [];
  page.on("pageerror", (error) => problems.push(error.stack));
  page.on("console", (message) => {
    if (message.type() === "error" && !message.text().startsWith("Failed to load resource"))
      problems.push(message.text());
  });
  page.on("request", (request) => {
    const url = new URL(request.url());
    const isOwn = request.isNavigationRequest() || url.origin === new URL(page.url()).origin;
    if (!isOwn || url.pathname === "/x") problems.push(`unexpected request to ${url}`);
  });
  return problems;
}

/** Starts a cluster before the file's tests, runs `prepare` on it, and stops it after them. */
export function cluster(flags = [], prepare = async () => {}) {
  const site = new Site();
  before(async () => {
    await site.startCluster(flags);
    await site.startBrowser();
    await prepare(site);
  });
  after(() => site.stop());
  return site;
}

/** The address of the gateway of `sourceCluster`. */
export const SOURCE_URL = `http://127.0.0.1:${Number(BASE_PORT) + 50}/`;

/** A further cluster of one node, without a browser. It stops after the test `t`. */
export async function sourceCluster(t, flags = []) {
  const source = new Site();
  t.after(() => source.stop());
  await source.startCluster(["--nodes", "1", ...flags], new URL(SOURCE_URL).port);
  await source.healthy();
  return source;
}

// A string would also match "Unhealthy.".
export const HEALTHY = /\bHealthy\./;

/** Waits until the text is visible. */
export const see = (within, text) => within.getByText(text).first().waitFor();

export const press = (within, name) => within.getByRole("button", { name, exact: true }).click();

export const rowWith = (within, hasText) => within.locator("tbody tr").filter({ hasText });

/** The texts of the column with this title, in the first table. */
export const column = (within, title) =>
  within
    .locator("table")
    .first()
    .evaluate(({ rows: [head, ...rows] }, title) => {
      const index = [...head.cells].findIndex((cell) => cell.textContent === title);
      return rows.map((row) => row.cells[index].textContent);
    }, title);

export const seeColumn = (within, title, texts) =>
  eventually(async () => assert.deepEqual(await column(within, title), texts));

/** Fills fields by their labels. */
export async function fill(within, values) {
  for (const [label, value] of Object.entries(values)) {
    const field = within.getByLabel(label, { exact: true });
    const isSelect = await field.evaluate((element) => element.tagName === "SELECT");
    await (isSelect ? field.selectOption({ label: value }) : field.fill(value));
  }
}

/** Fills the open dialog, presses its buttons in turn, and waits until it has closed. */
export async function confirm(page, values, ...buttons) {
  const dialog = page.getByRole("dialog");
  await fill(dialog, values);
  for (const name of buttons) await press(dialog, name);
  await dialog.waitFor({ state: "detached" });
}

/** Fills and sends the login form. */
export async function logInAs(page, user, password) {
  await fill(page, { User: user, Password: password });
  await page.keyboard.press("Enter");
}

export async function screenshot(page, name, options) {
  if (!SCREENSHOTS) return;
  await page.locator(".loading").first().waitFor({ state: "detached" });
  await page.screenshot({ path: `${SCREENSHOTS}/${name}.png`, ...options });
}
