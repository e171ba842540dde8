// Logins through oidc-provider: newer standards, wrong answers, expiry and an outage.

import assert from "node:assert/strict";
import { after, beforeEach } from "node:test";

import {
  cluster,
  confirm,
  escaped,
  eventually,
  fill,
  hostile,
  logInAs,
  markup,
  press,
  screenshot,
  see,
  seeColumn,
  SOURCE_URL,
  sourceCluster,
} from "../console/harness.mjs";
import { freePort } from "../console/nginx.mjs";
import { SECRET, TestProvider } from "./provider.mjs";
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

const port = await freePort();
const CONSOLE = publicUrl(port);
const provider = new TestProvider(await freePort(), [CONSOLE, SOURCE_URL]);
await provider.start();
after(() => provider.stop());
beforeEach(() => void (provider.outcome = { user: "alice" }));

const settings = (url) => [
  `admin.oidc.issuer=${provider.issuer}`,
  "admin.oidc.client.id=console",
  `admin.oidc.client.secret=${SECRET}`,
  `admin.oidc.redirect.urls=${url}`,
  "sasl.oauthbearer.groups.claim.name=groups",
  "sasl.oauthbearer.principal.prefix=",
];
const LISTENER = [
  "sasl.enabled.mechanisms=PLAIN,OAUTHBEARER",
  `sasl.oauthbearer.jwks.endpoint.url=${provider.issuer}/jwks`,
  `sasl.oauthbearer.expected.issuer=${provider.issuer}`,
  // With the console's audience, only the type tells an ID token from an access token.
  "sasl.oauthbearer.expected.audience=kafka,console",
  "sasl.oauthbearer.expected.type=at+jwt",
];

async function createTeam(site) {
  await createTopics(site);
  const role = { name: "payments", template: "owner", prefix: "payments.", members: ["Group:team-payments"] };
  await site.api("POST", "v1/roles", role);
}

let balancer;
after(() => balancer?.stop());
const site = cluster(secureWith([...settings(CONSOLE), ...LISTENER]), async () => {
  balancer = await startBalancer(site, port);
  await createTeam(site);
});

const seeTeam = (page) => seeColumn(page.getByLabel("Your topics"), "Topic", ["payments.in"]);

async function logIn(page) {
  await page.goto(CONSOLE);
  await goToProvider(page);
  await seeTeam(page);
}

/** Begins a login, and returns the address to which the provider sends the browser. The page does not get there. */
async function answerOfProvider(page) {
  await page.goto(CONSOLE);
  const pattern = `${provider.issuer}/auth?*`;
  // A page stays where it is when a navigation gets no content.
  await page.route(pattern, (route) => route.fulfill({ status: 204 }));
  const asked = page.waitForRequest((it) => it.url().startsWith(provider.issuer));
  await goToProvider(page);
  const answer = await page.request.get((await asked).url());
  await page.unroute(pattern);
  return new URL(answer.url());
}

async function seeRefusal(page, reason) {
  await see(page.getByRole("alert"), reason);
  assert.equal(await credentialsOf(page), null);
  assert.equal(new URL(page.url()).search, "");
}

const headerOf = (token) => JSON.parse(Buffer.from(token.split(".")[0], "base64url"));

site.test("a login works with Ed25519 and a secret that needs encoding", async (page) => {
  provider.outcome = { user: markup("alice") };
  await page.goto(CONSOLE);
  await see(page, "Log in with single sign-on");
  await screenshot(page, "sso-login");
  await logIn(page);
  assert.equal(headerOf(provider.lastIdToken).alg, "Ed25519");
  await see(page.locator("aside"), `User:${markup("alice")}`);
});

site.test("an access token of the type at+jwt is accepted, and an ID token in its place is not", async (page) => {
  const client = [
    ...oauthClient(`${provider.issuer}/token`, "billing", SECRET),
    "sasl.oauthbearer.header.urlencode=true",
  ];
  assert.match(await kontiki(site, ["topic", "list"], client), /payments\.in/);
  await logIn(page);
  assert.deepEqual(await statuses(page, site, `Bearer ${provider.lastIdToken}`), [401, 401, 401]);
});

site.test("an answer with a foreign or missing issuer is refused (RFC 9207)", async (page) => {
  for (const change of [(query) => query.set("iss", CONSOLE), (query) => query.delete("iss")]) {
    const answer = await answerOfProvider(page);
    assert.equal(answer.searchParams.get("iss"), provider.issuer);
    change(answer.searchParams);
    await page.goto(answer.href);
    await seeRefusal(page, /\biss/);
  }
});

site.test("a forged state sends nothing to a node, and does not end a login", async (page) => {
  const posted = [];
  page.on("request", (it) => it.url().endsWith("/v1/logins") && posted.push(it));
  const answer = await answerOfProvider(page);
  const forged = new URL(answer);
  forged.searchParams.set("state", "forged");
  // The first answer uses the attempt up, so the true one is refused too.
  for (const url of [forged.href, answer.href, `${CONSOLE}?error=${encodeURIComponent("call 555-0100")}`]) {
    await page.goto(url);
    await seeRefusal(page, "no login that this tab began");
  }
  assert.equal(posted.length, 0);
  await screenshot(page, "sso-forged");
  await logIn(page);
  await page.goto(forged.href);
  await see(page, "no login that this tab began");
  await seeTeam(page);
});

site.test("a code is refused in another attempt, and when it is used again", async (page) => {
  const [other, own] = [await answerOfProvider(page), await answerOfProvider(page)];
  own.searchParams.set("code", other.searchParams.get("code"));
  await page.goto(own.href);
  await seeRefusal(page, /\bcode\b/);

  const posted = page.waitForRequest("**/v1/logins");
  await logIn(page);
  const again = await page.request.post(`${CONSOLE}v1/logins`, { data: (await posted).postDataJSON() });
  assert.equal(again.status(), 403);
});

site.test("the page says why the provider or a node refused a user", async (page) => {
  await page.goto(`${CONSOLE}#/groups`);
  provider.outcome = { error: "access_denied", error_description: hostile("not assigned") };
  await goToProvider(page);
  await seeRefusal(page, `access_denied (${escaped("not assigned")})`);
  provider.outcome = { user: "admin" };
  await goToProvider(page);
  await seeRefusal(page, "that of a super user");
  assert.equal(page.url(), `${CONSOLE}#/groups`);
  await screenshot(page, "sso-refused");
});

site.test("an operator ends a user's logins, and the tab does not renew them", async (page) => {
  const user = markup("erin");
  provider.outcome = { user };
  await logIn(page);
  const [credentials, decisions] = [await credentialsOf(page), provider.decisions];
  const operator = await page.context().newPage();
  await operator.goto(`${site.url}#/security`);
  await logInAs(operator, "admin", site.password);
  await press(operator, "End logins");
  await fill(operator.getByRole("dialog"), { Name: user });
  await press(operator, "Preview");
  await see(operator, `${user} has 1 login.`);
  assert.deepEqual(await statuses(page, site, credentials), [200, 200, 200]);
  await confirm(operator.locator("body"), {}, "End logins");
  assert.deepEqual(await statuses(page, site, credentials), [401, 401, 401]);
  await see(page, "Your login was ended");
  assert.equal(provider.decisions, decisions);
});

site.test("an expired login is renewed in the same view, and a refused renewal is not repeated", async (page, t) => {
  const other = await sourceCluster(t, secureWith([...settings(SOURCE_URL), "admin.oidc.login.lifetime.ms=8000"]));
  await createTeam(other);
  const view = `${SOURCE_URL}#/topics?q=pay`;
  await page.goto(view);
  await goToProvider(page);
  await seeColumn(page, "Name", ["payments.in"]);
  const first = await credentialsOf(page);
  await eventually(async () => assert.ok(![null, first].includes(await credentialsOf(page))));
  await seeColumn(page, "Name", ["payments.in"]);
  assert.equal(page.url(), view);

  provider.outcome = { error: "access_denied" };
  const decisions = provider.decisions;
  await seeRefusal(page, "access_denied");
  assert.equal(page.url(), view);
  await logInAs(page, "admin", other.password);
  await seeColumn(page, "Name", ["payments.in"]);
  assert.equal(provider.decisions, decisions + 1);
});

site.test("while the provider is down, logins and passwords go on, and a condition names it", async (page) => {
  await logIn(page);
  const credentials = await credentialsOf(page);
  await page.evaluate(() => sessionStorage.clear());
  const answer = await answerOfProvider(page);
  await provider.stop();
  await page.goto(answer.href);
  await seeRefusal(page, /provider/);
  await screenshot(page, "sso-down");
  assert.deepEqual(await statuses(page, site, credentials), [200, 200, 200]);
  await logInAs(page, "admin", site.password);
  await see(page, "oidc-failing");
  // A failure of the token endpoint alone is reported for five minutes, or until that node's next login.
  await see(page, "/.well-known/openid-configuration");
  await screenshot(page, "sso-condition");

  await provider.start();
  await eventually(async () => assert.doesNotMatch(JSON.stringify(await site.api("GET", "v1/health")), /oidc-failing/));
  await press(page, "Log out");
  await goToProvider(page);
  await seeTeam(page);
});

site.test("a tab whose login cannot be checked can change to a password", async (page) => {
  await logIn(page);
  await page.route("**/v1/whoami", (route) => route.fulfill({ status: 503, json: { detail: "not caught up" } }));
  await page.reload();
  await see(page, "Not caught up");
  const forgotten = page.waitForEvent("load");
  await press(page, "Log in another way");
  await forgotten;
  await page.unroute("**/v1/whoami");
  await see(page, "Log in to Kontiki");
  assert.equal(await credentialsOf(page), null);
});

site.test("without a quorum a login goes on, and a logout says that it failed", async (page) => {
  await logIn(page);
  for (const id of [1, 2]) await site.api("POST", `dev/nodes/${id}/kill`);
  await page.reload();
  await see(page.locator("aside"), "User:alice");
  await press(page, "Log out");
  await see(page, "the cluster may accept it until it expires");
  assert.equal(await credentialsOf(page), null);
});
