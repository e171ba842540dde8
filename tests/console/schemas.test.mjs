// Subjects, their versions, and the difference between versions.

import assert from "node:assert/strict";

import { cluster, eventually, fill, markup, rowWith, screenshot, see, seeColumn, sourceCluster } from "./harness.mjs";

const site = cluster(["--nodes", "1"], (site) => site.healthy());

const register = (subject, schema, more = {}) =>
  eventually(async () => {
    const response = await fetch(`${site.registry}/subjects/${encodeURIComponent(subject)}/versions`, {
      method: "POST",
      headers: { "content-type": "application/json" },
      body: JSON.stringify({ schema: typeof schema === "string" ? schema : JSON.stringify(schema), ...more }),
    });
    assert.ok(response.ok, await response.text());
  });

const record = (...fields) => ({ type: "record", name: "Order", fields });

const seeChanges = (page, lines) =>
  eventually(async () => {
    const shown = await page.locator("del, ins").allTextContents();
    assert.deepEqual(
      shown.map((it) => it.replace(/ +/, " ")),
      lines,
    );
  });

site.test("a subject is found, and any two of its versions are compared", async (page) => {
  await page.goto("/#/schemas");
  await see(page, "No subjects");
  for (const type of ["int", "long", "double"]) await register("orders-value", record({ name: "amount", type }));
  await register("orders-key", '"string"');
  await seeColumn(page, "Versions", ["1", "3"]);
  await screenshot(page, "schemas");
  await fill(page, { "Search subjects": "VALUE" });
  await seeColumn(page, "Subject", ["orders-value"]);
  await rowWith(page, "BACKWARD").getByRole("link").click();
  await seeChanges(page, ['- "type": "long"', '+ "type": "double"']);
  await screenshot(page, "subject");
  await fill(page, { "Compare with": "1" });
  await page.reload();
  await seeChanges(page, ['- "type": "int"', '+ "type": "double"']);
  await fill(page, { Version: "2" });
  await seeChanges(page, ['- "type": "int"', '+ "type": "long"']);
  await page.goto("/#/schemas/absent");
  await see(page, "Subject 'absent' not found");
});

site.test("references are links and count as changes, and names stay text", async (page) => {
  const [subject, schemaType] = [markup("money.proto"), "PROTOBUF"];
  for (const version of [1, 2]) {
    await register(subject, `syntax = "proto3"; message Money { int64 cents_${version} = 1; }`, { schemaType });
    const references = [{ name: "money.proto", subject, version }];
    const bill = 'syntax = "proto3"; import "money.proto"; message Bill { Money sum = 1; }';
    await register("bills-value", bill, { schemaType, references });
  }
  await page.goto("/#/schemas/bills-value");
  await seeChanges(page, [
    `- // money.proto is version 1 of ${subject}`,
    `+ // money.proto is version 2 of ${subject}`,
  ]);
  await fill(page, { Version: "1" });
  await seeColumn(page, "Version", ["1"]);
  await page.getByRole("link", { name: subject }).click();
  await see(page, "int64 cents_1 = 1;");
  await seeChanges(page, []);
});

site.test("large schemas are cut, and their comparison has a bound", async (page) => {
  const fields = (prefix) => Array.from({ length: 2000 }, (_, it) => ({ name: prefix + it, type: "int", default: 0 }));
  await register("wide", record(...fields("a")));
  await register("wide", record(...fields("b")));
  await register("wide", record(...fields("b").with(-1, { name: "last", type: "int", default: 0 })));
  await page.goto("/#/schemas/wide");
  await seeChanges(page, ['- "name": "b1999",', '+ "name": "last",']);
  await see(page, "Only 3,000 lines");
  await fill(page, { "Compare with": "1" });
  await see(page, "differ in too many lines");
});

site.test("without the registry, the page says how to turn it on", async (page, t) => {
  const plain = await sourceCluster(t, ["--set", "schema.registry.listeners="]);
  await page.goto(`${plain.url}#/schemas`);
  await see(page, "The schema registry is off");
  await see(page, "--set schema.registry.listeners=");
  await screenshot(page, "schemas-off");
});
