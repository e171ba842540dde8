// Clients, the users of a topic, lag as an age, lost records and growing disks.

import assert from "node:assert/strict";

import {
  cluster,
  column,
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
} from "./harness.mjs";
import { joinGroup } from "./member.mjs";

const HOUR_MS = 3_600_000;

const produce = (topic, length, record = { value: "v" }) =>
  site.api("POST", `v1/topics/${topic}/records`, { records: Array(length).fill(record) });

const site = cluster(["--set", "usage.sample.interval.ms=200"], async ({ api }) => {
  for (const [name, retention] of Object.entries({ orders: "10h", trimmed: "7d", endless: "-1" })) {
    await api("POST", "v1/topics", { name, partition_count: 1, configs: { "retention.ms": retention } });
  }
  await produce("orders", 30, { value: "v", timestamp_ms: Date.now() - 9 * HOUR_MS });
  await produce("trimmed", 1000);
  for (const [group, topic, to] of [
    ["slow", "orders", "0"],
    ["current", "orders", "latest"],
    ["late", "trimmed", "0"],
  ]) {
    await eventually(() => api("POST", `v1/groups/${group}/reset-offsets`, { topic, to }));
  }
});

/** A client whose only request is refused. */
const refused = (client) => assert.rejects(joinGroup(site.nodes[0].kafka, { group: "", client, topic: "orders" }));

site.test("a trim names the group that it hits, whose records are then lost and not lag", async (page) => {
  await page.goto("/#/topics/trimmed");
  await press(page, "Trim");
  await fill(page, { "Delete before": "latest" });
  await press(page, "Preview");
  await see(page.getByRole("dialog"), /deletes records of trimmed; .*late/);
  await confirm(page, { "Type trimmed to confirm": "trimmed" }, "Delete records");
  await page.getByRole("link", { name: "Consumer groups" }).click();
  await see(rowWith(page, "late"), "1,000 deleted unread");

  await page.getByRole("link", { name: "late", exact: true }).click();
  await see(page, "1,000 records were deleted unread.");
  await see(page.locator(".stats"), /^Total lag0$/);
  assert.equal(await page.getByRole("link", { name: "Unread records" }).count(), 0);
  await produce("trimmed", 2, { value: "survivor" });
  await see(page.getByLabel("Lag", { exact: true }).locator("figcaption"), /^2$/);
  await page.locator('.chart .line[d*="L"]').waitFor({ state: "attached" });
  await screenshot(page, "lost");
  await page.getByRole("link", { name: "Unread records" }).click();
  await seeColumn(page, "Offset", ["1000", "1001"]);
});

site.test("groups are sorted by the time to loss, and topics show their worst lag", async (page) => {
  await page.goto("/#/groups");
  await see(rowWith(page, "slow"), "near a loss");
  await press(page, "Loss in");
  await seeColumn(page, "Group", ["late", "slow", "current"]);
  await eventually(async () => assert.match((await column(page, "Loss in")).join(), /^7 d,\d\d min,no risk$/));
  assert.equal((await column(page, "Age"))[1], "9 h");
  await page.goto("/#/topics?sort=-Lag");
  await seeColumn(page, "Lag", ["30near a loss", "21,000 deleted unread", "no group"]);
});

site.test("a topic's users lead to its clients, and a client to its details", async (page) => {
  await page.goto("/#/topics/orders/users");
  await page.getByRole("link", { name: "User:ANONYMOUS" }).click();
  await see(page, "In and Out count only the topic orders.");
  await press(rowWith(page, "kontiki-http"), "kontiki");
  await see(page.getByRole("dialog"), "Latest client id");
  await seeColumn(page.getByRole("dialog"), "Topic", ["orders"]);
  await screenshot(page, "client");
  await page.goto("/#/topics/endless/users");
  await see(page, "No use has been observed");
});

site.test("clients are sorted, filtered and paged, and markup in their ids stays text", async (page) => {
  for (let id = 0; id < 55; id++) await refused(`app-${id}-eu`);
  for (let round = 0; round < 30; round++) await refused(hostile("a"));
  await page.goto("/#/clients?page=9");
  await see(page, /^51–\d\d of \d\d$/);
  await fill(page, { "Sort by": "Errors" });
  await see(page.locator("tbody tr").first(), escaped("a"));
  await screenshot(page, "clients");
  await press(page, escaped("a"));
  await see(page.getByRole("dialog"), /^JoinGroup v0: (INVALID_GROUP_ID|NOT_COORDINATOR)/);
  await page.keyboard.press("Escape");
  await fill(page, { Client: "app-7-eu" });
  await press(page, "Filter");
  await page.reload();
  await see(page, "app-7-eu");
  assert.equal(await page.locator("tbody tr").count(), 1);
});

site.test("a broker shows when its disk will be full, and the topic that fills it", async (page) => {
  await page.goto("/#/brokers");
  await eventually(async () => {
    await produce("endless", 1, { value: "x".repeat(50_000) });
    assert.ok((await rowWith(page.getByLabel("Growing disks"), "endless").count()) > 0);
    assert.match((await column(page, "Full in"))[0], /^\d/);
  });
  await screenshot(page, "growth");
});

site.test("what a silent broker knows is unknown, and not 0", async (page) => {
  await site.api("POST", "dev/nodes/3/kill");
  await page.goto("/#/clients");
  await see(page, /clients of some brokers are missing/i);
  await page.goto("/#/topics/endless/users");
  await see(page, "Users may be missing");
  await page.goto("/#/brokers");
  await see(rowWith(page.getByLabel("brokers"), "Broker 1"), /free$/);
  assert.equal((await column(page, "Full in"))[2], "unknown");
});
