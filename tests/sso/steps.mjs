// What the tests of both providers share.

import { execFile } from "node:child_process";
import { mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { promisify } from "node:util";

import { press } from "../console/harness.mjs";
import { startNginx } from "../console/nginx.mjs";

/** The flags of a secure `kontiki dev` with these settings. */
export const secureWith = (settings) => ["--secure", ...settings.flatMap((it) => ["--set", it])];

/** The console's public address. The providers are on 127.0.0.1, which a browser takes for another site. */
export const publicUrl = (port) => `http://localhost:${port}/kontiki/`;

/** Sends each request to the next node. The header `X-Node` ends with the address of the one that answered. */
export function startBalancer(site, port) {
  const servers = site.nodes.map(({ admin }) => `server ${admin} max_fails=0;`);
  const rules = "proxy_pass https://nodes/; proxy_set_header Host $http_host; add_header X-Node $upstream_addr always;";
  // A killed node would cause a line for each request.
  const location = `error_log stderr crit; location /kontiki/ { ${rules} }`;
  return startNginx(port, location, `upstream nodes { ${servers.join(" ")} }`);
}

export const goToProvider = (page) => press(page, "Log in with single sign-on");

/** The tab's `Authorization` header. */
export const credentialsOf = (page) => page.evaluate(() => sessionStorage.getItem("kontiki.authorization"));

/** The status with which each node answers these credentials. */
export function statuses(page, site, authorization) {
  const ask = ({ admin }) => page.request.get(`https://${admin}/v1/whoami`, { headers: { authorization } });
  return Promise.all(site.nodes.map(async (node) => (await ask(node)).status()));
}

/** Runs the command line as the admin, or with the client settings `login` in place of the admin's. */
export async function kontiki(site, args, login = []) {
  const directory = await mkdtemp(`${tmpdir()}/kontiki-sso-`);
  const admin = (await readFile(site.secure.command_config, "utf8")).split("\n");
  const kept = login.length > 0 ? admin.filter((line) => !line.startsWith("sasl.")) : admin;
  await writeFile(`${directory}/client.properties`, [...kept, ...login].join("\n"));
  const env = {
    ...process.env,
    KONTIKI_BOOTSTRAP: site.bootstrap,
    KONTIKI_COMMAND_CONFIG: `${directory}/client.properties`,
  };
  try {
    return (await promisify(execFile)(process.env.BIN, args, { env })).stdout;
  } finally {
    await rm(directory, { recursive: true });
  }
}

/** The settings of a client that gets its token with an id and a secret. */
export const oauthClient = (url, id, secret) => [
  "sasl.mechanism=OAUTHBEARER",
  `sasl.oauthbearer.token.endpoint.url=${url}`,
  `sasl.oauthbearer.client.credentials.client.id=${id}`,
  `sasl.oauthbearer.client.credentials.client.secret=${secret}`,
];

export async function createTopics(site) {
  for (const name of ["payments.in", "search.in"]) await site.api("POST", "v1/topics", { name, partition_count: 1 });
}
