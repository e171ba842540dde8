// Every page fits the width of a phone, and that of a laptop.

import assert from "node:assert/strict";

import { cluster, eventually, fill, screenshot, see } from "./harness.mjs";

/** The part of the screen that a phone's browser leaves to the page. */
const PHONE = { width: 390, height: 664 };
const LAPTOP = { width: 1280, height: 800 };
const TOPIC = "payments.settlements.v2";
const GROUP = "settlement-reconciliation";

const site = cluster(["--secure", "--tiered", "--set", "usage.sample.interval.ms=200"], async ({ api }) => {
  const configs = { "remote.storage.enable": "true" };
  for (const name of [TOPIC, "gone"]) await api("POST", "v1/topics", { name, partition_count: 1, configs });
  const record = { key: "customer-1234567", value: JSON.stringify({ id: 1, note: "x".repeat(80) }) };
  await api("POST", `v1/topics/${TOPIC}/records`, { records: Array(1500).fill(record) });
  await eventually(() => api("POST", `v1/groups/${GROUP}/reset-offsets`, { topic: TOPIC, to: "earliest" }));
  await api("POST", `v1/topics/${TOPIC}/trim`, { to: "1000" });
  await api("PATCH", "v1/brokers", { configs: { "topic.undelete.window.ms": "1d" } });
  await api("DELETE", "v1/topics/gone?force=true");
  await api("POST", "v1/users", { name: "payments-service", credential: { password: "secret" } });
  const resource = { resource_type: "Topic", resource_name: "payments.", pattern_type: "Prefixed" };
  const access = { principal: "User:payments-service", host: "10.0.3.7", operation: "Write", permission: "Allow" };
  await api("POST", "v1/acls", { acls: [{ ...resource, ...access }] });
  const members = ["Group:/engineering/teams/payments-and-settlements", "User:payments-service"];
  await api("POST", "v1/roles", { name: "payments", template: "owner", prefix: "payments.", members });
  const limits = { max_partitions: 200, min_replication_factor: 3, max_retention_ms: 86_400_000 };
  await api("POST", "v1/limits", { prefix: "payments.", ...limits });
  await api("PATCH", "v1/quotas", { entity: { user: "payments-service" }, quotas: { producer_byte_rate: "10MB" } });
});

/** The address of each page, and a text that must be visible on it. */
const PAGES = {
  "": "Whole cluster",
  brokers: /free$/,
  "brokers/1": /^online$/,
  topics: "1,000 deleted unread",
  [`topics/${TOPIC}`]: /^[\d.]+ kB$/,
  [`topics/${TOPIC}/records`]: "customer-",
  [`topics/${TOPIC}/search`]: "Partitions",
  [`topics/${TOPIC}/groups`]: "1,000 deleted unread",
  [`topics/${TOPIC}/users`]: "User:admin",
  [`topics/${TOPIC}/configs`]: "retention.ms",
  [`topics/${TOPIC}/partitions/0`]: "May lead",
  "deleted-topics": "Purge",
  limits: "1 of 200",
  groups: "1,000 deleted unread",
  [`groups/${GROUP}`]: "Unread records",
  clients: "User:admin",
  schemas: "No subjects",
  moves: "No operations",
  links: "No links",
  tiers: `${TOPIC}-0`,
  security: "Set password",
  "security/roles": "payments-and-settlements",
  "security/roles/payments": "Add members",
  "security/acls": "as a prefix from 10.0.3.7",
  quotas: "10MB/s",
  history: "by User:admin",
};

async function open(page, route) {
  await page.setViewportSize(PHONE);
  await page.goto(`/#/${route}`);
  await fill(page, { User: "admin", Password: site.password });
  await page.keyboard.press("Enter");
  await page.locator("aside").waitFor();
}

/** Runs in the page. */
const overflowing = () =>
  [...document.querySelectorAll("html, .table")]
    .filter((it) => it.scrollWidth > it.clientWidth)
    .map((it) => it.innerText.slice(0, 80));

site.test("no page or table scrolls sideways", async (page) => {
  await open(page, "");
  const found = [];
  for (const [route, text] of Object.entries(PAGES)) {
    const name = route.replace(TOPIC, "one").replace(GROUP, "one").replaceAll("/", "-") || "overview";
    await page.setViewportSize(PHONE);
    await page.goto("about:blank");
    await page.goto(`/#/${route}`);
    await page.locator("main").getByText(text).filter({ visible: true }).first().waitFor();
    for (const size of [PHONE, LAPTOP]) {
      await page.setViewportSize(size);
      found.push(...(await page.evaluate(overflowing)).map((it) => `${name} at ${size.width}: ${it}`));
      await screenshot(page, `${size.width}-${name}`, { fullPage: true });
    }
  }
  assert.deepEqual(found, []);
});

site.test("a record is on the first screen", async (page) => {
  await open(page, `topics/${TOPIC}/records`);
  await see(page.locator(".heading"), "Trim");
  const { y, height } = await page.locator("td.value").first().boundingBox();
  assert.ok(y + height <= PHONE.height, `it ends at ${y + height}`);
});
