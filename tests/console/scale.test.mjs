// With 10,000 partitions, a page holds one page of rows. The time until each is usable is printed, not asserted.

import assert from "node:assert/strict";

import { cluster, press, rowWith, see } from "./harness.mjs";

const PARTITIONS = 10_000;
const LOADS = 5;

const site = cluster([], async ({ api }) => {
  await api("POST", "v1/topics", { name: "wide", partition_count: PARTITIONS / 2 });
  // One request cannot create them all.
  await api("POST", "v1/topics/wide/partitions", { partition_count: PARTITIONS });
  await site.healthy();
  await api("POST", "v1/topics/wide/records", { records: [{ partition: 3, value: "found" }] });
});

/** The address of each page, and the element that makes it usable. */
const PAGES = {
  "/": "main:has(.notice.good):has(.stats):has(.node.good)",
  "/brokers": "tbody a",
  "/topics": "tbody data",
  "/topics/wide": "main:has(.stats):has(tbody .chip.leader)",
  "/topics/wide?page=200": "main:has(.stats):has(tbody .chip.leader)",
  "/topics/wide/partitions/9999": "tbody a",
  "/topics/wide/records": "td.value",
  "/history": "tbody code",
};

/** Runs in the page. Notes the time from the start of the navigation to the first frame after the element appears. */
function startStopwatch(pages) {
  const selector = pages[location.hash.slice(1)];
  const check = () => {
    if (selector && document.querySelector(selector)) setTimeout(() => (window.usableMs = performance.now()));
    else requestAnimationFrame(check);
  };
  check();
}

site.test("every page loads, and keeps its document small", async (page, t) => {
  await page.addInitScript(startStopwatch, PAGES);
  const load = async (route) => {
    await page.goto("about:blank");
    await page.goto(`/#${route}`);
    return Math.round(await (await page.waitForFunction(() => window.usableMs)).jsonValue());
  };
  t.diagnostic(`first visit, with an empty cache: usable after ${await load("/")} ms`);
  for (const route of Object.keys(PAGES)) {
    const times = [];
    while (times.length < LOADS) times.push(await load(route));
    assert.ok((await page.locator("*").count()) < 3000, route);
    times.sort((left, right) => left - right);
    t.diagnostic(`${route}: usable after ${times[LOADS >> 1]} ms (median of ${LOADS}; at most ${times.at(-1)} ms)`);
  }
});

site.test("the replica map is paged", async (page) => {
  await page.goto("/#/topics/wide");
  await see(page, "1–50 of 10,000");
  await press(page, "Last");
  await rowWith(page, "9999").waitFor();
  await page.getByLabel("Only with problems").check();
  await see(page, "No partition matches");
});
