// Times that the console shows mean the same when they are typed. The browser is ten hours behind UTC.

import assert from "node:assert/strict";

import { cluster, column, confirm, fill, press, rowWith, see, seeColumn } from "./harness.mjs";

const START_MS = Date.UTC(2026, 2, 14, 15, 0, 5, 123);
const HOUR_MS = 3_600_000;
const SHOWN = "2026-03-14 17:00:05.123 -10:00";
/** The time of the record at offset 12, in other spellings. */
const SPELLINGS = [
  "2026-03-14 17:00:05.123",
  " 2026-03-14 17:00 ",
  "2026-03-15T03:00:05Z",
  "2026-03-15 08:30:05.123 +0530",
  `@${START_MS + 12 * HOUR_MS}`,
];

// One record an hour.
const site = cluster(["--nodes", "1"], async ({ api }) => {
  const records = Array.from({ length: 24 }, (_, id) => ({ value: "v", timestamp_ms: START_MS + id * HOUR_MS }));
  for (const name of ["read", "trimmed"]) {
    await api("POST", "v1/topics", { name, partition_count: 1, configs: { "retention.ms": "-1" } });
    await api("POST", `v1/topics/${name}/records`, { records });
  }
  await api("POST", "v1/groups/readers/reset-offsets", { topic: "read", to: "earliest" });
});

/** The time that the record browser shows for offset 12. */
async function copyTime(page, topic) {
  await page.goto(`/#/topics/${topic}/records?start=offset&offset=12`);
  await see(page, "12 records");
  return (await column(page, "Timestamp"))[0];
}

const offsetsFrom = (first, end = 24) => Array.from({ length: end - first }, (_, at) => String(first + at));

site.test("a trim before a copied time keeps that record, and its preview shows what it resolved", async (page) => {
  const time = await copyTime(page, "trimmed");
  await press(page, "Trim");
  const dialog = page.getByRole("dialog");
  await fill(dialog, { "Delete before": time });
  await press(dialog, "Preview");
  assert.match(await dialog.getByText("will be deleted").textContent(), /Up to 12 records/);
  await see(dialog, `The position is the first record at or after ${SHOWN}.`);
  await seeColumn(dialog, "New start", ["12"]);
  await confirm(page, { "Type trimmed to confirm": "trimmed" }, "Delete records");
  const { records } = await site.api("GET", "v1/topics/trimmed/records?from=earliest&limit=1");
  assert.equal(records[0].offset, 12);
});

site.test("offsets are reset to a copied time, in any spelling", async (page) => {
  const time = await copyTime(page, "read");
  await page.goto("/#/groups/readers");
  await press(page, "Reset offsets");
  const dialog = page.getByRole("dialog");
  const preview = async (Position) => {
    await fill(dialog, { Position });
    await press(dialog, "Preview");
  };
  for (const spelling of [time, ...SPELLINGS]) {
    await preview(spelling);
    assert.deepEqual(await column(dialog, "New offset"), ["12"], spelling);
    await see(dialog, /at or after 2026-03-14 17:00:0\d\.\d{3} -10:00/);
  }
  await preview("2h");
  await see(dialog, /at or after about \d{4}-.* -10:00/);
  for (const mistake of ["2026-02-30 12:00", "2026-3-14 17:00:05", "2026-03-14 17:00 +25:00"]) {
    await preview(mistake);
    await see(dialog, `"${mistake}" is not a time that exists`);
  }
  await confirm(page, { Position: time }, "Preview", "Reset offsets");
  assert.equal((await site.api("GET", "v1/groups/readers")).offsets[0].offset, 12);
});

site.test("a search and the record browser start at a copied time, and their links have it in UTC", async (page) => {
  const time = await copyTime(page, "read");
  await page.goto("/#/topics/read/search");
  await fill(page, { From: time, Until: "2026-03-14 19:30" });
  await press(page, "Search");
  await see(page, "done");
  assert.deepEqual(await column(page, "Offset"), offsetsFrom(12, 15));
  await see(page, `From ${SHOWN}. Until 2026-03-14 19:30:00.000 -10:00.`);
  assert.match(decodeURIComponent(page.url()), /until=2026-03-15T05:30:00Z/);

  await page.goto("/#/topics/read/records");
  await fill(page, { Start: "At a time", Time: time });
  await press(page, "Read");
  await seeColumn(page, "Offset", offsetsFrom(12));
  assert.match(decodeURIComponent(page.url()), /time=2026-03-15T03:00:05.123Z/);
  await page.reload();
  assert.equal(await page.getByLabel("Time", { exact: true }).inputValue(), SHOWN);
});

site.test("a record and the history show their times with the offset", async (page) => {
  assert.equal(await copyTime(page, "read"), SHOWN);
  await rowWith(page, SHOWN).click();
  await see(page.getByRole("dialog"), `@${START_MS + 12 * HOUR_MS}`);
  await page.goto("/#/history");
  await see(page, "by User:");
  assert.match((await column(page, "Time"))[0], /^\d{4}-\d\d-\d\d \d\d:\d\d:\d\d -10:00$/);
});
