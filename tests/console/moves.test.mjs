// Brokers, the quorum, and the operations that move replicas.

import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";

import { cluster, confirm, eventually, fill, markup, press, rowWith, screenshot, see } from "./harness.mjs";

const RACK = markup("rack");

const site = cluster(["--set", `broker.rack=${RACK}`], async ({ api }) => {
  await api("POST", "v1/topics", { name: "orders", partition_count: 6 });
  await api("POST", "v1/topics", { name: "skewed", assignments: { 0: [1], 1: [1], 2: [1], 3: [1], 4: [1], 5: [1] } });
  await api("POST", "v1/topics", { name: "large", assignments: { 0: [1] } });
  // A throttled move of this partition does not end during a test.
  for (let batch = 0; batch < 20; batch += 1) {
    await api("POST", "v1/topics/large/records", {
      records: [{ value_base64: randomBytes(500_000).toString("base64") }],
    });
  }
});

const replicasOf = async (topic) =>
  (await site.api("GET", `v1/topics/${topic}/partitions`)).partitions.map((it) => it.replicas);

site.test("brokers and the quorum are listed, and the controller is transferred", async (page) => {
  await page.goto("/#/brokers");
  await see(rowWith(page, "Broker 2"), RACK);
  await see(rowWith(page, "Broker 1"), /^10 MB$/);
  await see(rowWith(page, "Broker 1"), /B of .*B free/);
  const next = ((await site.api("GET", "v1/quorum")).leader_id % 3) + 1;
  await press(page, `Make node ${next} active`);
  await confirm(page, {}, "Transfer");
  await see(rowWith(page, `Node ${next}`), "active controller");
  await screenshot(page, "brokers");
});

site.test("a broker is drained and undrained", async (page) => {
  await page.goto("/#/brokers/1");
  await see(page, "Stopping it causes an outage");
  await see(page.getByLabel("Log directories"), /\d MB/);
  await page.goto("/#/brokers/3");
  await see(page, /^Safe to stop/);
  const configs = page.getByLabel("configs", { exact: true });
  await see(configs, "broker.rack");
  assert.equal(await configs.getByText("No effect").count(), 0);
  await press(page, "Drain");
  await confirm(page, {}, "Drain");
  await see(page, "draining");
  await screenshot(page, "broker");
  await page.goto("/#/brokers/2");
  await see(page, "Not safe to stop");
  await page.goBack();
  await press(page, "Undrain");
  await confirm(page, {}, "Undrain");
  await see(page.locator(".stats"), "active");
  await site.healthy();
});

site.test("a partition's move is shown and cancelled", async (page) => {
  await page.goto("/#/topics/large/partitions/0");
  await press(page, "Move");
  await confirm(page, { Replicas: "2", Throttle: "10kB" }, "Preview", "Start move");
  await press(page, "Cancel the move of large-0");
  await confirm(page, {}, "Cancel move");
  await see(page, "No partition is moving");
  assert.deepEqual(await replicasOf("large"), [[1]]);
});

site.test("a change of the replication factor is throttled and cancelled", async (page) => {
  await page.goto("/#/topics/large");
  await press(page, "Change replication");
  await confirm(page, { "Replication factor": "2", Throttle: "10kB" }, "Preview", "Change");
  await see(rowWith(page, "running"), "10 kB/s");
  await page.getByRole("button", { name: /^Throttle operation/ }).click();
  await confirm(page, { Throttle: "20000" }, "Save");
  await see(rowWith(page, "running"), "20 kB/s");
  await screenshot(page, "moves");
  await page.getByRole("button", { name: /^Cancel operation/ }).click();
  await confirm(page, {}, "Cancel operation");
  await rowWith(page, "cancelled").first().waitFor();
  await eventually(async () => assert.deepEqual(await replicasOf("large"), [[1]]));
});

site.test("balancing shows its plan, and then runs to its end", async (page) => {
  await page.goto("/#/moves");
  await press(page, "Balance cluster");
  await press(page, "Preview");
  await see(page, /\d partitions to move/);
  await screenshot(page, "plan");
  assert.deepEqual(new Set((await replicasOf("skewed")).flat()), new Set([1]));
  await confirm(page, {}, "Start balancing");
  await page.locator("tbody tr:first-child .badge.good").waitFor();
  assert.deepEqual(new Set((await replicasOf("skewed")).flat()), new Set([1, 2, 3]));
  await press(page, "Elect preferred leaders");
  await confirm(page, {}, "Elect");
});

site.test("a broker is decommissioned once the others can take its replicas", async (page) => {
  await page.goto("/#/brokers/3");
  await press(page, "Decommission");
  await press(page, "Preview");
  await see(page.getByRole("dialog").getByRole("alert"), "has 3 replicas per partition");
  await site.api("DELETE", "v1/topics/orders?force=true");
  await fill(page, { "Type 3 to confirm": "3" });
  await confirm(page, {}, "Preview", "Decommission");
  await see(rowWith(page, /decommission/i), /^done$/);
  assert.ok(!(await replicasOf("skewed")).flat().includes(3));
});
