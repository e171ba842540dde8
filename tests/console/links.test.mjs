// Cluster links on a secured cluster: progress, problems, changes, and the page of a mirror topic.

import assert from "node:assert/strict";

import {
  cluster,
  confirm,
  escaped,
  eventually,
  fill,
  hostile,
  press,
  rowWith,
  screenshot,
  see,
  seeColumn,
  sourceCluster,
} from "./harness.mjs";

const site = cluster(["--secure", "--nodes", "1"], (site) => site.healthy());

const actions = (page) => page.locator("main button:not(th *)").allInnerTexts();
const seeActions = (page, names) => eventually(async () => assert.deepEqual(await actions(page), names));
const states = async (name) => (await site.api("GET", `v1/links/${name}`)).mirrors.map((it) => it.state);

async function open(page, route, user = "admin", password = site.password) {
  await page.goto(`/#/${route}`);
  await fill(page, { User: user, Password: password });
  await page.keyboard.press("Enter");
}

const produce = (source, topic, length) =>
  source.api("POST", `v1/topics/${topic}/records`, { records: Array.from({ length }, () => ({ value: "v" })) });

/** Mirrors new topics of 30 records each from a new cluster, which it returns. */
async function createLink(t, name, topics, settings = {}) {
  const source = await sourceCluster(t);
  for (const topic of topics) {
    await source.api("POST", "v1/topics", { name: topic, partition_count: 1 });
    await produce(source, topic, 30);
  }
  for (const group of settings.groups ?? []) {
    const reset = { topic: topics[0], to: "latest" };
    await source.api("POST", `v1/groups/${encodeURIComponent(group)}/reset-offsets`, reset);
  }
  await site.api("POST", "v1/links", { name, source: source.nodes[0].kafka, ...settings });
  await eventually(async () => assert.equal((await site.api("GET", `v1/links/${name}`)).copied, 30 * topics.length));
  return source;
}

site.test("a link is paused, resumed and promoted, and its topics are read-only until then", async (page, t) => {
  await open(page, "links");
  await see(page, "No links");
  const source = await createLink(t, "old", ["invoices", "orders"]);
  await seeColumn(page, "Progress", ["100%"]);
  await screenshot(page, "links");

  await page.getByRole("link", { name: "old" }).click();
  await press(page, "Pause orders");
  await confirm(page, {}, "Pause");
  await seeColumn(page, "State", ["ACTIVE", "PAUSED"]);
  await produce(source, "orders", 10);
  await seeColumn(page, "Lag", ["0", "10"]);
  await seeColumn(page, "Progress", ["100%", "75%"]);
  await screenshot(page, "link");
  await press(page, "Promote");
  await page.getByLabel("The producers have stopped").check();
  await press(page.getByRole("dialog"), "Preview");
  await see(page.getByRole("dialog"), "orders-0: it is paused");
  await screenshot(page, "promote");
  await confirm(page, {}, "Cancel");

  await page.getByRole("link", { name: "orders" }).click();
  await see(page, `read-only mirror of ${source.nodes[0].kafka}, through link old. It is 10 offsets behind.`);
  await seeActions(page, ["Change replication", "Delete"]);
  await screenshot(page, "mirror");
  await page.getByRole("link", { name: "old" }).click();
  await press(page, "Resume");
  await confirm(page, {}, "Resume");
  await seeColumn(page, "Lag", ["0", "0"]);

  await press(page, "Promote orders");
  const dialog = page.getByRole("dialog");
  await press(dialog, "Preview");
  await see(dialog, "it has no authorizer");
  await dialog.getByLabel("The producers have stopped").check();
  await press(dialog, "Preview");
  await see(dialog, "Ready to promote 1 topic.");
  assert.deepEqual(await states("old"), ["ACTIVE", "ACTIVE"]);
  assert.ok(await dialog.getByRole("button", { name: "Promote" }).isDisabled());
  await confirm(page, { "Type orders to confirm": "orders" }, "Promote");
  assert.deepEqual(await states("old"), ["ACTIVE", "STOPPED"]);
  await press(page, "Promote");
  await page.getByLabel("The producers have stopped").check();
  await confirm(page, { "Type old to confirm": "old" }, "Preview", "Promote");
  await seeColumn(page, "State", ["STOPPED", "STOPPED"]);
  await seeActions(page, []);

  await page.getByRole("link", { name: "orders" }).click();
  await press(page, "Produce record");
  await confirm(page, { Value: "local" }, "Produce");
  assert.equal(await page.getByText("read-only mirror").count(), 0);
  await site.api("DELETE", "v1/links/old");
});

site.test("a failed mirror shows its remedy, markup stays text, and a viewer gets no buttons", async (page, t) => {
  const group = hostile("readers");
  const source = await createLink(t, "primary", ["events", "gone"], { groups: [group] });
  // The group commits on both sides, so the link's warning names it.
  for (const [side, to] of [
    [site, "earliest"],
    [source, "latest"],
  ]) {
    await side.api("POST", `v1/groups/${encodeURIComponent(group)}/reset-offsets`, { topic: "events", to });
  }
  await source.api("DELETE", "v1/topics/gone?force=true");
  await open(page, "links/primary");
  await seeColumn(page, "State", ["ACTIVE", "FAILED"]);
  await see(page.getByRole("alert").locator("code"), "kontiki link failover primary --topic gone");
  await see(page.getByRole("status"), "onerror=alert(1)");
  await see(rowWith(page, "Groups"), escaped("readers"));
  await seeActions(page, ["Pause", "Resume", "Promote", "Pause", "Promote", "Resume"]);
  await screenshot(page, "link-failed");

  await site.api("POST", "v1/users", { name: "viewer", credential: { password: "secret" } });
  const grant = { pattern_type: "Literal", principal: "User:viewer", host: "*", operation: "Describe" };
  const acls = Object.entries({ Cluster: "kafka-cluster", Topic: "events" }).map(([resource_type, resource_name]) => ({
    ...grant,
    resource_type,
    resource_name,
    permission: "Allow",
  }));
  await site.api("POST", "v1/acls", { acls });
  await press(page, "Log out");
  await see(page, "Log in to Kontiki");
  await open(page, "links/primary", "viewer", "secret");
  await see(page, "leaves out 1 topic");
  await seeColumn(page, "Topic", ["events"]);
  assert.deepEqual(await actions(page), []);
});
