// A Keycloak on loopback, with its database in memory.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { createInterface } from "node:readline";

import { eventually } from "../console/harness.mjs";

export class Keycloak {
  #process;
  #password = randomUUID();

  constructor(port) {
    this.port = port;
    this.url = `http://127.0.0.1:${port}`;
  }

  /** A local cache opens no cluster port. Without health checks and metrics, there is no management port either. */
  async start() {
    const flags = ["--optimized", "--cache=local", "--http-enabled=true", `--hostname=${this.url}`];
    const addresses = ["--http-host=127.0.0.1", `--http-port=${this.port}`, "--http-management-host=127.0.0.1"];
    const env = { ...process.env, KC_BOOTSTRAP_ADMIN_USERNAME: "admin", KC_BOOTSTRAP_ADMIN_PASSWORD: this.#password };
    // The script keeps Java as a child, so `stop` signals the process group.
    const options = { env, detached: true, stdio: ["ignore", "pipe", "inherit"] };
    const child = spawn(`${process.env.KEYCLOAK}/bin/kc.sh`, ["start", ...flags, ...addresses], options);
    this.#process = child;
    process.once("exit", () => this.#signal());
    for (const name of ["SIGINT", "SIGTERM"]) process.once(name, () => process.exit(1));
    const log = [];
    await new Promise((resolve, reject) => {
      child.once("close", () => reject(new Error(`Keycloak did not start:\n${log.join("\n")}`)));
      createInterface(child.stdout).on("line", (line) => {
        log.push(line);
        if (line.includes("Listening on:")) resolve();
      });
    });
    await eventually(() => this.admin("GET", ""));
  }

  #signal() {
    const isRunning = this.#process?.exitCode === null && this.#process.signalCode === null;
    if (isRunning) process.kill(-this.#process.pid, "SIGKILL");
    return isRunning;
  }

  async stop() {
    if (this.#signal()) await once(this.#process, "close");
  }

  issuer = (realm) => `${this.url}/realms/${realm}`;

  /** The answer of the realm's token endpoint. */
  async tokens(realm, form) {
    const body = new URLSearchParams(form);
    const response = await fetch(`${this.issuer(realm)}/protocol/openid-connect/token`, { method: "POST", body });
    assert.equal(response.status, 200, await response.clone().text());
    return response.json();
  }

  /** A request below /admin/realms that must succeed. */
  async admin(method, path, body) {
    const login = { grant_type: "password", client_id: "admin-cli", username: "admin", password: this.#password };
    const { access_token } = await this.tokens("master", login);
    const headers = { authorization: `Bearer ${access_token}`, "content-type": "application/json" };
    const response = await fetch(`${this.url}/admin/realms${path}`, { method, headers, body: JSON.stringify(body) });
    const text = await response.text();
    assert.ok(response.ok, `${method} ${path}: ${text}`);
    return text && JSON.parse(text);
  }
}
