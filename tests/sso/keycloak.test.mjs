// The Keycloak recipe of docs/sso-providers.md, taken from that page, on three nodes behind a balancer.

import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { after } from "node:test";

import {
  cluster,
  confirm,
  markup,
  press,
  screenshot,
  see,
  seeColumn,
  SOURCE_URL,
  sourceCluster,
} from "../console/harness.mjs";
import { freePort } from "../console/nginx.mjs";
import { Keycloak } from "./keycloak.mjs";
import {
  createTopics,
  credentialsOf,
  goToProvider,
  kontiki,
  oauthClient,
  publicUrl,
  secureWith,
  startBalancer,
  statuses,
} from "./steps.mjs";

const [PASSWORD, SECRET] = ["correct horse", "client-hunter2"];
const MANY = Array.from({ length: 198 }, (_, at) => `department-of-something-with-a-long-name-${at}`);

const keycloak = new Keycloak(await freePort());
await keycloak.start();
after(() => keycloak.stop());
const port = await freePort();
const CONSOLE = publicUrl(port);

const manual = await readFile(new URL("../../docs/sso-providers.md", import.meta.url), "utf8");
const recipe = /^## Keycloak$(.*?)^## /ms
  .exec(manual)[1]
  .replaceAll("https://kontiki.example.com/", CONSOLE)
  .replaceAll("https://login.example.com", keycloak.url)
  .replace("=SECRET", `=${SECRET}`);
const blocks = (language) =>
  [...recipe.matchAll(new RegExp(`\`\`\`${language}\\n(.*?)\\n\`\`\``, "gs"))].map(([, text]) => text);
const [consoleSettings, listenerSettings] = blocks("properties").map((text) => text.split("\n"));

function realm() {
  const client = { ...JSON.parse(blocks("json")[0]), secret: SECRET };
  client.redirectUris.push(SOURCE_URL);
  const [groups] = client.protocolMappers;
  const inAccessToken = { "access.token.claim": "true" };
  const audience = { name: "kafka", protocol: "openid-connect", protocolMapper: "oidc-audience-mapper" };
  const protocolMappers = [
    { ...groups, config: { ...groups.config, ...inAccessToken } },
    { ...audience, config: { "included.custom.audience": "kafka", ...inAccessToken } },
  ];
  const person = (username, more) => ({
    username,
    enabled: true,
    email: `${username}@example.com`,
    firstName: username,
    lastName: "Example",
    credentials: [{ type: "password", value: PASSWORD }],
    ...more,
  });
  const odd = markup("a, b").replaceAll("/", "");
  return {
    realm: "company",
    enabled: true,
    roles: { realm: [{ name: "searcher" }] },
    groups: [
      ...["teams", "sales"].map((name) => ({ name, subGroups: [{ name: "payments" }] })),
      ...[...MANY, odd].map((name) => ({ name })),
    ],
    clients: [client, { clientId: "billing", secret: SECRET, serviceAccountsEnabled: true, protocolMappers }],
    users: [
      person("alice", { groups: ["/teams/payments"], realmRoles: ["searcher"] }),
      person("bob", { groups: ["/sales/payments"] }),
      person("carol", { groups: [...MANY, odd, "teams/payments"].map((it) => `/${it}`) }),
      {
        username: "service-account-billing",
        enabled: true,
        serviceAccountClientId: "billing",
        groups: ["/teams/payments"],
      },
    ],
  };
}

await keycloak.admin("POST", "", realm());
let balancer;
after(() => balancer?.stop());
const mechanisms = "sasl.enabled.mechanisms=PLAIN,OAUTHBEARER";
const site = cluster(secureWith([...consoleSettings, ...listenerSettings, mechanisms]), async () => {
  balancer = await startBalancer(site, port);
  await createTopics(site);
  for (const line of blocks("sh")[0].split("\n")) await kontiki(site, line.split(" ").slice(1));
});

async function signIn(page, user) {
  await page.locator("#username").fill(user);
  await page.locator("#password").fill(PASSWORD);
  await page.locator("#kc-login").click();
}

async function logIn(page, user, url = CONSOLE) {
  await page.goto(url);
  await goToProvider(page);
  await signIn(page, user);
  await see(page.locator("aside"), `User:sso:${user}`);
}

const seeTopics = (page, names) => seeColumn(page.getByLabel("Your topics"), "Topic", names);

site.test("a group's path gives its role, on a deep link, whichever node answers", async (page) => {
  const answering = new Set();
  page.on("response", (it) => it.url().includes("/v1/") && it.ok() && answering.add(it.headers()["x-node"]));
  await logIn(page, "alice", `${CONSOLE}#/topics?sort=Name`);
  assert.equal(page.url(), `${CONSOLE}#/topics?sort=Name`);
  await seeColumn(page, "Name", ["payments.in"]);
  await page.getByRole("link", { name: "payments.in" }).click();
  await press(page, "Produce record");
  await confirm(page, { Value: "by group" }, "Produce");
  await press(page, "Your access");
  await see(page.getByRole("dialog"), "through Group:/teams/payments");
  assert.deepEqual(answering, new Set(site.nodes.map((it) => it.admin)));
  assert.deepEqual(await page.context().cookies(CONSOLE), []);
});

site.test("a group of the same name on another path gives nothing", async (page) => {
  await logIn(page, "bob");
  await see(page, "You may describe none");
  await press(page, "your user and groups");
  await see(page.getByRole("dialog"), "Group:/sales/payments");
  const headers = { authorization: await credentialsOf(page) };
  assert.equal((await page.request.get(`${CONSOLE}v1/topics/payments.in`, { headers })).status(), 403);
});

site.test("200 groups arrive, and pass the proxy's limits for headers", async (page) => {
  await logIn(page, "carol");
  await seeTopics(page, ["payments.in"]);
  await press(page, "Your access");
  await page.getByText("200 groups").click();
  await see(page.getByRole("dialog"), "onerror=alert(1)>&amp;a, b");
  await screenshot(page, "sso-200-groups");
});

site.test("a logout holds on every node, and offers that of Keycloak", async (page) => {
  await logIn(page, "alice");
  const credentials = await credentialsOf(page);
  assert.deepEqual(await statuses(page, site, credentials), [200, 200, 200]);
  await press(page, "Log out");
  await see(page, "You are logged out");
  assert.deepEqual(await statuses(page, site, credentials), [401, 401, 401]);
  assert.equal(await page.evaluate(() => sessionStorage.length), 0);
  await screenshot(page, "sso-logout");
  await page.getByRole("link", { name: "Also log out at the provider" }).click();
  await page.locator("#kc-logout").click();
  await see(page, "You are logged out");
  await logIn(page, "bob");
});

site.test("a login survives the kill of the controller that began it", async (page) => {
  const { controller_id: id } = await site.api("GET", "v1/cluster");
  await page.route("**/v1/logins/begin", async (route) => {
    let response;
    do response = await route.fetch();
    while (response.headers()["x-node"] !== site.nodes[id - 1].admin);
    await route.fulfill({ response });
  });
  await page.goto(CONSOLE);
  await goToProvider(page);
  await page.locator("#username").waitFor();
  await site.api("POST", `dev/nodes/${id}/kill`);
  try {
    await signIn(page, "alice");
    await see(page.locator("aside"), "User:sso:alice");
    await seeTopics(page, ["payments.in"]);
  } finally {
    await site.api("POST", `dev/nodes/${id}/start`);
    await site.healthy();
  }
  assert.deepEqual(await statuses(page, site, await credentialsOf(page)), [200, 200, 200]);
});

const billing = oauthClient(`${keycloak.issuer("company")}/protocol/openid-connect/token`, "billing", SECRET);

site.test("an access token gives the role over the Kafka protocol", async () => {
  const topics = await kontiki(site, ["topic", "list"], billing);
  assert.match(topics, /payments\.in/);
  assert.doesNotMatch(topics, /search\.in/);
  await kontiki(site, ["topic", "create", "payments.billing"], billing);
  await assert.rejects(kontiki(site, ["topic", "create", "search.billing"], billing), /authoriz/i);
  await site.api("DELETE", "v1/topics/payments.billing?force=true");
});

site.test("after a key rotation, old logins go on and every node takes the new key", async (page) => {
  await logIn(page, "alice");
  const first = await credentialsOf(page);
  const headers = { "content-type": "application/json" };
  const logInAtEachNode = async () => {
    for (const { admin } of site.nodes) {
      await page.route("**/v1/logins", async (route) => {
        await route.fulfill({ response: await route.fetch({ url: `https://${admin}/v1/logins`, headers }) });
      });
      await page.evaluate(() => sessionStorage.clear());
      await page.reload();
      await goToProvider(page);
      await seeTopics(page, ["payments.in"]);
      await page.unroute("**/v1/logins");
    }
  };
  // So that each node knows the old key.
  await logInAtEachNode();
  const { keys, active } = await keycloak.admin("GET", "/company/keys");
  const provider = { name: "next", providerId: "rsa-generated", providerType: "org.keycloak.keys.KeyProvider" };
  await keycloak.admin("POST", "/company/components", { ...provider, config: { priority: ["200"] } });
  await keycloak.admin("DELETE", `/company/components/${keys.find((it) => it.kid === active.RS256).providerId}`);
  assert.notEqual((await keycloak.admin("GET", "/company/keys")).active.RS256, active.RS256);
  await logInAtEachNode();
  assert.deepEqual(await statuses(page, site, first), [200, 200, 200]);
  assert.match(await kontiki(site, ["topic", "list"], billing), /payments\.in/);
});

site.test("realm roles serve as groups", async (page, t) => {
  const scope = (await keycloak.admin("GET", "/company/client-scopes")).find((it) => it.name === "roles");
  const mapper = scope.protocolMappers.find((it) => it.name === "realm roles");
  mapper.config["id.token.claim"] = "true";
  await keycloak.admin("PUT", `/company/client-scopes/${scope.id}/protocol-mappers/models/${mapper.id}`, mapper);
  const claim = /`(sasl\S+realm_access\S+)`/.exec(recipe)[1];
  const others = consoleSettings.filter((it) => !it.includes("groups.claim"));
  const other = await sourceCluster(t, secureWith([...others.map((it) => it.replace(CONSOLE, SOURCE_URL)), claim]));
  await createTopics(other);
  await other.api("POST", "v1/roles", {
    name: "s",
    template: "viewer",
    prefix: "search.",
    members: ["Group:searcher"],
  });
  await logIn(page, "alice", `${SOURCE_URL}#/topics`);
  await seeColumn(page, "Name", ["search.in"]);
});
