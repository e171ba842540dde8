// Tiered storage, and what every page says when its bucket is gone.

import assert from "node:assert/strict";
import { rename } from "node:fs/promises";
import { fileURLToPath } from "node:url";

import { cluster, confirm, eventually, press, rowWith, screenshot, see } from "./harness.mjs";

const flags = ["--tiered", "--nodes", "1", "--set", "remote.log.manager.task.interval.ms=50"];
const site = cluster([...flags, "--set", "remote.backup.interval.ms=1000"], (site) => site.healthy());

const produce = (partition, value) => site.api("POST", "v1/topics/cold/records", { records: [{ partition, value }] });

site.test("no page is green or keeps loading while a tiered topic cannot be read", async (page) => {
  await page.goto("/#/topics");
  await press(page, "Create topic");
  await confirm(page, { Name: "cold", Partitions: "2", "Tiered storage": "On" }, "Create");
  await site.api("PATCH", "v1/topics/cold", { configs: { "local.retention.ms": "0" } });
  await produce(0, "evicted");
  const bucket = await eventually(async () => {
    const { brokers, partitions } = await site.api("GET", "v1/tiered-storage");
    assert.equal(partitions[0].local_start_offset, 1);
    return fileURLToPath(brokers[0].url).replace(/\/$/, "");
  });
  await page.goto("/#/tiers");
  await see(rowWith(page, "cold-0"), "healthy");
  await see(rowWith(page, "Generation"), "healthy");

  await rename(bucket, `${bucket}.away`);
  await produce(1, "still local");
  await see(rowWith(page, "Broker 1"), "problem");
  await see(rowWith(page, "cold-0"), "problem");
  await see(rowWith(page, "Generation"), "problem");
  await screenshot(page, "tiers");
  for (const route of ["", "topics", "topics/cold", "topics/cold/partitions/0"]) {
    await page.goto(`/#/${route}`);
    await page.reload();
    await see(page, "tier-failing");
  }
  for (const start of ["", "oldest"]) {
    await page.goto(`/#/topics/cold/records?start=${start}`);
    await page.reload();
    await see(page, "Partition 0 cannot be read now");
    await see(page, "still local");
  }
  await screenshot(page, "read-error");
});
