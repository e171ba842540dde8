// Searching records, and decoding them through a mock schema registry.

import { once } from "node:events";
import { readFile } from "node:fs/promises";
import { createServer } from "node:http";

import { cluster, confirm, eventually, fill, markup, press, rowWith, screenshot, see, seeColumn } from "./harness.mjs";

const fixtures = JSON.parse(await readFile(new URL("../data/schemas/fixtures.json", import.meta.url)));
const registry = createServer((request, response) => {
  const body = fixtures.routes[request.url.split("?")[0]];
  response.writeHead(body ? 200 : 404, { "content-type": "application/json" });
  response.end(JSON.stringify(body ?? { error_code: 40403, message: markup("registry") }));
});
await once(registry.listen(0, "127.0.0.1").unref(), "listening");

const ORDERS = ["avro-order", "protobuf-order", "json-order"];
const NOTE = '"<b>bold</b> \\u202egnp.exe"';

const fromHex = (key, hex) => ({ key, value_base64: Buffer.from(hex, "hex").toString("base64") });

const site = cluster(["--set", `schema.registry.url=http://127.0.0.1:${registry.address().port}`], async ({ api }) => {
  await api("POST", "v1/topics", { name: "orders", partition_count: 1 });
  const orders = ORDERS.map((key) => fromHex(key, fixtures.records.find(({ name }) => name === key).hex));
  await api("POST", "v1/topics/orders/records", { records: [...orders, fromHex("unknown-schema", "00000003e702")] });
  await api("POST", "v1/topics", { name: "events", partition_count: 1 });
  const records = Array.from({ length: 500 }, (_, id) => ({
    key: `event-${id}`,
    value: JSON.stringify({ id, user: { name: `user-${id % 100}` } }),
    headers: id === 42 ? [{ name: "trace", value: markup("Event") }] : [],
  }));
  await api("POST", "v1/topics/events/records", { records });
});

async function search(page, criteria) {
  await fill(page, criteria);
  await press(page, "Search");
}

site.test("records are found by text, expression and field, and a link repeats the search", async (page) => {
  await page.goto("/#/topics/events/search");
  await search(page, { Text: "event-499" });
  await see(page, "1 match in 500 records");
  await search(page, { Text: "event", In: "headers" });
  await see(page, "No records match");
  await page.getByLabel("Ignore case").check();
  await press(page, "Search");
  await seeColumn(page, "Offset", ["42"]);
  await page.getByLabel("Regular expression").check();
  await search(page, { Text: "-(1|2)3$", In: "key" });
  await seeColumn(page, "Offset", ["13", "23"]);
  await search(page, { Text: `(${markup("pattern")}` });
  await page.getByRole("alert").waitFor();
  await search(page, { Text: "", "JSON field": "user.name=user-7", From: "100", Until: "407" });
  await page.reload();
  await seeColumn(page, "Offset", ["107", "207", "307"]);
  await screenshot(page, "search");
});

site.test("a search shows its progress, and continues where it was cancelled", async (page) => {
  await page.goto("/#/topics/events/search?grep=event");
  await see(page, "200 matches");
  await see(page, "40%");
  // The next request gets no answer, so the search runs until it is cancelled.
  let holds = 1;
  await page.route(/records\?/, (route) => holds-- > 0 || route.continue());
  await press(page, "Next matches");
  await see(page, "searching");
  await screenshot(page, "searching");
  await Promise.all([page.waitForEvent("requestfailed"), press(page, "Cancel")]);
  await see(page, "cancelled");
  await press(page, "Continue");
  await seeColumn(
    page,
    "Offset",
    Array.from({ length: 200 }, (_, index) => String(200 + index)),
  );
  await press(page, "Next matches");
  await see(page, "500 matches in 500 records");
});

site.test("a search covers more partitions than one request reads", async (page) => {
  await site.api("POST", "v1/topics", { name: "wide", partition_count: 201, replication_factor: 1 });
  await site.api("POST", "v1/topics/wide/records", {
    records: [199, 200].map((partition) => ({ partition, value: "found" })),
  });
  await page.goto("/#/topics/wide/search?grep=found");
  await seeColumn(page, "Partition", ["199", "200"]);
});

site.test("records are decoded, and markup and direction overrides in their fields stay text", async (page) => {
  const value = page.getByRole("dialog").getByLabel("Value");
  await page.goto("/#/topics/orders/records");
  await see(rowWith(page, "unknown-schema"), "not decoded");
  await screenshot(page, "decoded");
  for (const key of ORDERS) {
    await rowWith(page, key).getByText(NOTE).click();
    await see(value, `"note": ${NOTE}`);
    await screenshot(page, "decoded-record");
    await press(value, "Hex");
    await see(value, /^000000 +00 00 00 00/);
    await page.keyboard.press("Escape");
  }
  await rowWith(page, "unknown-schema").click();
  await see(value, /Not decoded: .*999/);
  await screenshot(page, "not-decoded");
});

site.test("a record is produced with a schema, and found by a decoded field", async (page) => {
  const order = { id: 8, customer: { name: "Ada", city: "Oslo" }, note: `${markup("note")}\u202e` };
  await page.goto("/#/topics/orders/search");
  await press(page, "Produce record");
  await confirm(page, { Key: "new", Value: JSON.stringify(order), "Value schema": "avro-order-value" }, "Produce");
  await search(page, { "JSON field": "customer.name=Ada" });
  await seeColumn(page, "Key", [...ORDERS, "new"]);
  await see(page, "1 record could not be decoded");
  await see(page, "Matches may be missing");
  await screenshot(page, "decoded-search");
  await rowWith(page, "Oslo").click();
  await see(page.getByRole("dialog"), "avro, schema 2");
  await see(page.getByRole("dialog"), "&amp;note\\u202e");
});

site.test("an internal topic is decoded", async (page) => {
  const group = encodeURIComponent(`billing\u202e${markup("group")}`);
  await eventually(() => site.api("POST", `v1/groups/${group}/reset-offsets`, { topic: "events", to: "321" }));
  await page.goto("/#/topics/__consumer_offsets/records");
  await see(rowWith(page, "billing\\u202e"), '"offset":321');
});
