// What a developer does in the console: inject a fault, and send a record again.

import assert from "node:assert/strict";

import { cluster, confirm, eventually, markup, press, rowWith } from "./harness.mjs";

const RECORD = { key_base64: "/w==", value: null, headers: [{ name: "h" }, { name: "h", value: "" }] };

const site = cluster([], async ({ api }) => {
  for (const name of ["dead", "orders"]) await api("POST", "v1/topics", { name, partition_count: 1 });
  await api("POST", "v1/topics/dead/records", { records: [RECORD] });
});

site.test("a fault is injected, listed and cleared", async (page) => {
  await page.goto("/");
  await press(page, "Inject a fault");
  await confirm(page, { "Client id": markup("client") }, "Inject");
  await rowWith(page, `client_id=${markup("client")} times=1`).waitFor();
  await press(page, "Clear fault 1");
  await eventually(async () => assert.deepEqual(await site.api("GET", "dev/faults"), { faults: [] }));
});

site.test("a record is sent again with its nulls and bytes", async (page) => {
  await page.goto("/#/topics/dead/records");
  await press(page, "Open offset 0 of partition 0");
  await press(page, "Send again");
  await confirm(page, { Topic: "orders" }, "Send");
  const [{ key_base64, value, headers }] = (await site.api("GET", "v1/topics/orders/records?from=earliest")).records;
  assert.deepEqual({ key_base64, value, headers }, RECORD);
});
