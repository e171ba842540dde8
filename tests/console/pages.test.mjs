// Topics, records, groups, history and navigation, on a healthy cluster.

import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";

import {
  cluster,
  confirm,
  escaped,
  eventually,
  fill,
  HEALTHY,
  hostile,
  markup,
  press,
  rowWith,
  screenshot,
  see,
  seeColumn,
} from "./harness.mjs";
import { joinGroup } from "./member.mjs";

const START_MS = Math.floor(Date.now() / 60_000) * 60_000 - 3_600_000;
const GROUP = markup("billing/eu?#%41");
const BINARY = Buffer.from([0xff, 0x00, 0x4b, 0x54]);

/** Order N is in partition N % 3 at offset N / 3, and was placed N seconds after the start. */
const order = (id) => ({
  partition: id % 3,
  key: `order-${id}`,
  value: JSON.stringify({ id, customer: `customer-${id % 17}`, total: 12.5 + id, paid: id % 4 > 0 }),
  timestamp_ms: START_MS + id * 1000,
});

const site = cluster([], async ({ api }) => {
  await api("POST", "v1/topics", { name: "orders", partition_count: 3 });
  await api("POST", "v1/topics/orders/records", { records: Array.from({ length: 300 }, (_, id) => order(id)) });
  await api("POST", "v1/topics", { name: "odd", partition_count: 1 });
  const records = [
    { key: markup("key"), value: markup("value"), headers: [{ name: markup("name"), value: markup("header") }] },
    { key: "json", value: `{"big":12345678901234567890,"list":[1,{}],${JSON.stringify(markup("field"))}:null}` },
    { key: "binary", value_base64: BINARY.toString("base64") },
    { key: "tombstone" },
  ];
  await api("POST", "v1/topics/odd/records", { records });
  await eventually(() =>
    api("POST", `v1/groups/${encodeURIComponent(GROUP)}/reset-offsets`, { topic: "orders", to: "40" }),
  );
});

const keys = (page) => page.locator("td.key").allInnerTexts();

site.test("the overview shows health and links to the other pages", async (page) => {
  await page.goto("/");
  await see(page, HEALTHY);
  await see(page, "3 of 3 brokers active");
  await see(page, "Whole cluster, 3 brokers");
  await see(page.locator(".stats"), /^2 \+ \d internal$/);
  await page.getByRole("link", { name: "Node 2", exact: true }).click();
  await page.getByRole("heading", { name: "Broker 2" }).waitFor();
  await page.goto("/#/security/acls");
  await see(page, "have no authorizer");
  await screenshot(page, "no-authorizer");
  await page.goto("/#/absent/%zz");
  await see(page, "Page not found");
});

site.test("a topic is created, configured, grown and deleted", async (page) => {
  await page.goto("/#/topics");
  await press(page, "Create topic");
  await fill(page.getByRole("dialog"), { Name: markup("topic") });
  await press(page, "Create");
  await page.getByRole("dialog").getByRole("alert").waitFor();
  await confirm(
    page,
    { Name: "payments", Partitions: "4", "Cleanup policy": "compact,delete", "Retention size": "10GB" },
    "Create",
  );
  await eventually(async () => assert.equal(await page.locator("tbody .chip.leader").count(), 4));
  await press(page, "Add partitions");
  await confirm(page, { "New total": "8" }, "Add partitions");
  await eventually(async () => assert.equal(await page.locator("tbody .chip.follower").count(), 16));
  await screenshot(page, "topic");

  await page.getByRole("link", { name: "Configs" }).click();
  await press(page, "Edit retention.ms");
  assert.equal(await page.getByLabel("Value", { exact: true }).inputValue(), "7d");
  await fill(page, { Value: "7" });
  await press(page, "Save");
  await page.getByRole("button", { name: "Save anyway" }).waitFor();
  await screenshot(page, "warning");
  assert.equal((await site.api("GET", "v1/topics/payments")).configs["retention.ms"].value, "604800000");
  await confirm(page, { Value: "36h" }, "Save");
  await see(page, /^36h$/);
  await screenshot(page, "configs");
  const { configs } = await site.api("GET", "v1/topics/payments");
  assert.deepEqual(
    ["retention.ms", "retention.bytes", "cleanup.policy"].map((name) => configs[name].value),
    ["129600000", "10000000000", "compact,delete"],
  );

  await site.api("POST", "v1/groups/audit/reset-offsets", { topic: "payments", to: "earliest" });
  await press(page, "Delete");
  await see(page.getByRole("dialog"), /is in use: .*audit \(Empty/);
  await fill(page, { "Type payments to confirm": "payment" });
  await page.keyboard.press("Enter");
  assert.ok(await page.getByRole("button", { name: "Delete topic" }).isDisabled());
  await screenshot(page, "delete");
  await page.keyboard.press("Escape");
  await site.api("GET", "v1/topics/payments");
  await press(page, "Delete");
  await confirm(page, { "Type payments to confirm": "payments" }, "Delete topic");
  await rowWith(page, "orders").waitFor();
  assert.equal((await site.send("GET", "v1/topics/payments")).status, 404);
  await site.send("DELETE", "v1/groups/audit");
  await page.goto("/#/topics/payments");
  await page.getByRole("alert").first().waitFor();
});

site.test("a deletion is undone, and a deleted topic is purged", async (page) => {
  await site.api("PATCH", "v1/brokers", { configs: { "topic.undelete.window.ms": "1d" } });
  await site.api("POST", "v1/topics", { name: "slip", partition_count: 1 });
  await site.api("POST", "v1/topics/slip/records", { records: [{ value: "kept" }] });
  await page.goto("/#/topics/slip");
  await press(page, "Delete");
  await see(page.getByRole("dialog"), /you can undo this under Deleted topics/);
  await confirm(page, { "Type slip to confirm": "slip" }, "Delete topic");
  await page.getByRole("link", { name: "Deleted topics" }).click();
  await see(rowWith(page, "slip"), /^\d+ B$/);
  await screenshot(page, "deleted");
  await press(page, "Undo the deletion of slip");
  await confirm(page, { Name: "saved" }, "Undelete");
  await seeColumn(page, "End offset", ["1"]);

  await site.send("DELETE", "v1/topics/saved?force=true");
  await page.goto("/#/deleted-topics");
  await press(page, "Purge saved");
  await confirm(page, { "Type saved to confirm": "saved" }, "Purge topic");
  await see(page, "No deleted topics");
});

site.test("a topic shows its records, size, offsets and groups", async (page) => {
  await page.goto("/#/topics");
  await press(page, "Size");
  await seeColumn(page, "Records", ["300", "4"]);
  await see(rowWith(page, "orders"), /^[\d.]+ kB$/);
  await screenshot(page, "topics");
  await page.getByRole("link", { name: "orders" }).click();
  await seeColumn(page, "End offset", ["100", "100", "100"]);
  await see(page.locator(".stats"), /^300$/);
  await screenshot(page, "contents");
  await page.getByRole("link", { name: "Consumer groups" }).click();
  await see(rowWith(page, GROUP), "180");
  await screenshot(page, "consumers");
});

site.test("records are found by offset, time and key, and links keep the choice", async (page) => {
  await page.goto("/#/topics/orders/records");
  await see(page, "50 records, newest first");
  assert.deepEqual((await keys(page)).slice(0, 3), ["order-299", "order-298", "order-297"]);
  await screenshot(page, "records");

  await fill(page, { Start: "At an offset", Offset: "10", Partitions: "1" });
  await press(page, "Read");
  await eventually(async () => assert.equal((await keys(page))[0], "order-31"));
  await page.reload();
  await press(page, "Next page");
  await see(page, "This is the end");
  assert.equal((await keys(page))[0], "order-181");

  const inTahiti = new Date(START_MS + 295_000 - 10 * 3_600_000).toISOString().slice(0, 19);
  await fill(page, { Start: "At a time", Time: inTahiti, Partitions: "" });
  await press(page, "Read");
  await see(page, /^5 records/);
  assert.deepEqual(
    (await keys(page)).sort(),
    [295, 296, 297, 298, 299].map((id) => `order-${id}`),
  );

  await fill(page, { Start: "Newest", Key: "order-7" });
  await press(page, "Read");
  await see(page, "1 record, newest first");
  assert.deepEqual(await keys(page), ["order-7"]);
  await fill(page, { Partitions: "2-x" });
  await press(page, "Read");
  await see(page, "is not a partition or a range");
});

site.test("a record is shown as JSON, text and hex, and markup stays text", async (page) => {
  const dialog = page.getByRole("dialog");
  await page.goto("/#/topics/odd/records?partitions=0&start=offset&offset=0&open=true");
  await see(dialog, `Header ${markup("name")}`);
  assert.deepEqual(await dialog.locator("pre").allInnerTexts(), ["key", "value", "header"].map(markup));
  await page.keyboard.press("Escape");
  await see(rowWith(page, markup("key")), markup("value"));
  await see(rowWith(page, "tombstone"), "null");

  await see(rowWith(page, "binary"), "ff 00 4b 54");
  await press(page, "Open offset 2 of partition 0");
  await see(dialog, /000000 +ff 00 4b 54 +\.\.KT/);
  const [download] = await Promise.all([page.waitForEvent("download"), press(dialog.getByLabel("Value"), "Download")]);
  assert.deepEqual(await readFile(await download.path()), BINARY);
  await page.keyboard.press("Escape");

  await rowWith(page, "12345678901234567890").click();
  const value = dialog.getByLabel("Value").locator("pre");
  const expected = `{\n  "big": 12345678901234567890,\n  "list": [\n    1,\n    {}\n  ],\n  ${JSON.stringify(markup("field"))}: null\n}`;
  assert.equal(await value.innerText(), expected);
  await screenshot(page, "record");
  await press(dialog.getByLabel("Value"), "Hex");
  assert.match(await value.innerText(), /^000000 {2}7b 22 62 69 67/);
});

site.test("the tail shows new records, and a trim deletes only those that it previewed", async (page) => {
  await site.api("POST", "v1/topics", { name: "events", partition_count: 2 });
  await page.goto("/#/topics/events/records");
  await press(page, "Live tail");
  await see(page, "0 new records");
  await site.api("POST", "v1/topics/events/records", { records: [{ key: "first", value: "1" }] });
  await see(page, "1 new record,");
  await press(page, "Produce record");
  for (const value of ["a", "removed", "b"]) {
    await press(page, "Add header");
    await fill(page.locator(".header-fields").last(), { "Header name": "trace", "Header value": value });
  }
  await press(page.locator(".header-fields").nth(1), "Remove header");
  await screenshot(page, "produce");
  await confirm(page, { Key: "second", Value: "2" }, "Produce");
  const [{ headers }] = (await site.api("GET", "v1/topics/events/records?key=second")).records;
  assert.deepEqual(
    headers.map(({ name, value }) => `${name}=${value}`),
    ["trace=a", "trace=b"],
  );
  await see(page, "2 new records");
  assert.deepEqual(await keys(page), ["second", "first"]);
  await press(page, "Stop tail");

  await press(page, "Trim");
  await fill(page, { "Delete before": "latest" });
  await press(page, "Preview");
  await see(page, "Up to 2 records will be deleted");
  assert.equal((await site.api("GET", "v1/topics/events/records")).records.length, 2);
  await site.api("POST", "v1/topics/events/records", { records: [{ key: "after the preview", value: "3" }] });
  await fill(page, { "Type events to confirm": "events" });
  const submits = await page.evaluateHandle(() => {
    const seen = [];
    document.addEventListener("submit", (event) => seen.push(event));
    return seen;
  });
  await page.getByLabel("Type events to confirm").press("Enter");
  assert.equal(await submits.evaluate((seen) => seen.length), 0);
  await confirm(page, {}, "Delete records");
  const { records } = await site.api("GET", "v1/topics/events/records");
  assert.deepEqual(
    records.map((it) => it.key),
    ["after the preview"],
  );
});

site.test("a group shows its lag, and is reset after a preview", async (page) => {
  const lag = async () => (await site.api("GET", `v1/groups/${encodeURIComponent(GROUP)}`)).offsets.map((it) => it.lag);
  await page.goto("/#/groups");
  await see(rowWith(page, GROUP), "180");
  await screenshot(page, "groups");
  await page.getByRole("link", { name: GROUP }).click();
  await page.reload();
  await page.getByRole("heading", { name: GROUP }).waitFor();
  await press(page, "Reset offsets");
  await press(page, "Preview");
  await see(page, "New offset");
  await screenshot(page, "reset");
  assert.deepEqual(await lag(), [60, 60, 60]);
  // Other values need another preview.
  await confirm(page, { Position: "90", Partitions: "0-1" }, "Preview", "Reset offsets");
  await see(page.locator(".stats"), "80");
  assert.deepEqual(await lag(), [10, 10, 60]);
  await screenshot(page, "group");
  await press(page, "Delete");
  await confirm(page, {}, "Delete group");
  await see(page, "No groups");
});

site.test("groups and their partitions are sorted by lag, and control characters in ids are escaped", async (page) => {
  const reset = (group, to, partitions) =>
    site.api("POST", `v1/groups/${encodeURIComponent(group)}/reset-offsets`, { topic: "orders", to, partitions });
  await reset("audit", "99");
  await reset("mail", "0");
  await reset(hostile("group"), "90");
  await reset(hostile("group"), "50", [1]);
  await page.goto("/#/groups");
  await press(page, "Lag");
  await seeColumn(page, "Lag", ["300", "70", "3"]);
  await screenshot(page, "lag");
  await page.getByRole("link", { name: escaped("group") }).click();
  await press(page.getByLabel("Offsets"), "Lag");
  await seeColumn(page, "Partition", ["1", "0", "2"]);
});

site.test("quotas are set with units, explained, changed and removed", async (page) => {
  const values = async () => (await site.api("GET", "v1/quotas")).quotas.map((it) => it.value);
  await page.goto("/#/quotas");
  await press(page, "Set quota");
  await fill(page, { "Applies to": "User and client id", "Client id": markup("client"), Limit: "10 parsecs" });
  await press(page, "Save");
  await page.getByRole("dialog").getByRole("alert").waitFor();
  await screenshot(page, "set-quota");
  await confirm(page, { Limit: "10MB" }, "Save");
  await see(rowWith(page, markup("client")), "10MB/s");
  await press(page, "Set quota");
  await confirm(page, { Limit: "1GB" }, "Save", "Save anyway");
  await press(page, "Edit producer_byte_rate of the default user");
  await confirm(page, { Limit: "2GB" }, "Save", "Save anyway");
  await see(page, "2GB/s");
  await screenshot(page, "quotas");

  await press(page, "Check client");
  await fill(page, { User: "alice", "Client id": markup("client") });
  await press(page, "Check");
  await seeColumn(page.getByRole("dialog"), "Limit", ["10MB/s"]);
  await page.keyboard.press("Escape");
  await rowWith(page, markup("client")).getByText("Remove").click();
  await confirm(page, {}, "Remove");
  assert.deepEqual(await values(), [2e9]);
});

site.test("a node's charts show the traffic of another broker, also after a reload", async (page) => {
  await site.api("POST", "v1/topics", { name: "far", assignments: { 0: [3] } });
  const chart = page.getByLabel("Throughput", { exact: true });
  await page.goto(`http://${site.nodes[0].admin}/#/?minutes=15`);
  await see(chart.locator("figcaption"), "0 B/s");
  await site.api("POST", "v1/topics/far/records", { records: [{ value: "x".repeat(500_000) }] });
  // The scale of the axis follows the peak.
  await see(chart.getByRole("img"), /kB\/s/);
  await page.reload();
  await see(chart.getByRole("img"), /kB\/s/);
  await page
    .getByLabel("Produce latency", { exact: true })
    .locator('.line[d^="M"]')
    .first()
    .waitFor({ state: "attached" });
});

site.test("a group with a member shows it, and refuses a reset", async (page) => {
  const member = { group: "shipping", client: markup("client"), topic: "orders", partitions: [0, 1, 2] };
  await eventually(() => Promise.any(site.nodes.map(({ kafka }) => joinGroup(kafka, member))));
  await page.goto("/#/groups/shipping");
  await see(page.getByLabel("Members"), "orders-0, orders-1, orders-2");
  await see(page.getByLabel("Members"), member.client);
  await screenshot(page, "members");
  await press(page, "Reset offsets");
  await fill(page, { Topic: "orders" });
  await press(page, "Preview");
  await see(page, "has 1 member; stop them before the reset");
  await press(page.getByRole("dialog"), "Reset offsets");
  await page.getByRole("dialog").getByRole("alert").waitFor();
});

site.test("the history is searched, and markup in it stays text", async (page) => {
  await site.api("PATCH", `v1/groups/${encodeURIComponent(markup("tuned"))}`, {
    configs: { "consumer.session.timeout.ms": "50000" },
  });
  await page.goto("/#/history");
  await see(page, markup("tuned"));
  await screenshot(page, "history");
  await page.getByLabel("Search the history").fill("odd");
  await rowWith(page, "class=injected").first().waitFor({ state: "detached" });
  await rowWith(page, "odd").first().waitFor();
  assert.match(page.url(), /q=odd/);
});

site.test("the keyboard reaches pages, searches and rows", async (page) => {
  await page.goto("/");
  await see(page, HEALTHY);
  await page.keyboard.type("gt");
  await rowWith(page, "odd").waitFor();
  await page.keyboard.type("/ord");
  await rowWith(page, "odd").waitFor({ state: "detached" });
  await page.keyboard.press("Escape");
  await page.keyboard.type("j");
  // The focus survives a refresh of the list.
  await page.waitForResponse(/v1\/topics/);
  await page.keyboard.press("Enter");
  await rowWith(page, "Explain").first().waitFor();
  await page.keyboard.type("jjjk\n");
  await page.getByRole("heading", { name: "Partition 1" }).waitFor();
  await see(page, HEALTHY);
  await page.keyboard.type("?");
  await page.getByRole("dialog", { name: "Keyboard shortcuts" }).waitFor();
});

site.test(
  "the theme follows the system until it is chosen, and a narrow window does not scroll sideways",
  async (page) => {
    const isDark = () =>
      page.evaluate(() => Number(getComputedStyle(document.body).backgroundColor.match(/\d+/)[0]) < 128);
    await page.goto("/#/topics/orders");
    await see(page, "Leader");
    assert.equal(await isDark(), false);
    await page.emulateMedia({ colorScheme: "dark" });
    assert.equal(await isDark(), true);
    await screenshot(page, "dark");
    await press(page, "Light or dark");
    await page.reload();
    await see(page, "Leader");
    assert.equal(await isDark(), false);
    await page.setViewportSize({ width: 400, height: 800 });
    assert.equal(await page.evaluate(() => document.documentElement.scrollWidth), 400);
    await screenshot(page, "narrow");
  },
);
