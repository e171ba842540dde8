// Nodes are killed, paused and started while the console is open.

import assert from "node:assert/strict";
import { once } from "node:events";
import { get } from "node:http";

import { cluster, eventually, HEALTHY, press, rowWith, screenshot, see } from "./harness.mjs";

const site = cluster();

const node = (page, id) => page.getByRole("article", { name: `Node ${id}` });
const answeringNode = async (page) =>
  Number(/Node (\d) answers/.exec(await page.getByText(/Node \d answers/).innerText())[1]);

async function acknowledged(page) {
  const text = await page.getByText("records acknowledged").innerText();
  return Number(/([\d,]+) records acknowledged/.exec(text)[1].replaceAll(",", ""));
}

async function writesContinue(page, records = 200) {
  const before = await acknowledged(page);
  await eventually(async () => assert.ok((await acknowledged(page)) > before + records));
}

site.test("the console outlives the node that answers it, and shows the failover", async (page) => {
  await page.goto("/");
  await see(page, HEALTHY);
  await screenshot(page, "first-visit");
  await press(page, "Start demo traffic");
  const victim = await answeringNode(page);
  await node(page, victim).locator(".chip.leader").first().waitFor();
  await see(page.getByLabel("Throughput", { exact: true }), /[1-9][\d.]* kB\/s/);
  await see(page.getByLabel("Produce latency", { exact: true }).locator("figcaption"), /\d m?s/);
  // A screenshot should have full charts.
  await writesContinue(page, process.env.SCREENSHOTS ? 3500 : 200);

  await press(page, `Kill node ${victim}`);
  await see(node(page, victim), "killed");
  await eventually(async () => assert.equal(await node(page, victim).locator(".chip.behind").count(), 6));
  assert.equal(await page.locator(".node .chip.leader").count(), 6);
  await see(page, new RegExp(`Degraded. Broker ${victim} is fenced`));
  await see(page, "2 of 3 brokers reporting");
  await see(page.locator(".chart"), `node ${victim} killed`);
  await writesContinue(page, process.env.SCREENSHOTS ? 1500 : 200);
  assert.notEqual(await answeringNode(page), victim);
  await see(page, "The group console-demo-readers reads them");
  const committed = async () =>
    (await site.api("GET", "v1/groups/console-demo-readers")).offsets.reduce((sum, it) => sum + it.offset, 0);
  const before = await eventually(committed);
  await eventually(async () => assert.ok((await committed()) > before));
  await screenshot(page, "overview");
  await page.keyboard.type("d");
  await screenshot(page, "overview-dark");
  await page.keyboard.type("d");

  await page.goto("/#/topics/console-demo");
  await page.reload();
  await see(page, `Broker ${victim} (fenced)`);
  await screenshot(page, "replica-map");
  await rowWith(page, "Out of sync").first().getByRole("link", { name: "Explain" }).click();
  await see(page, "only 2 of 3 replicas are in sync");
  await see(rowWith(page, `Broker ${victim}`), "out of sync");
  await screenshot(page, "explain");

  await page.goto("/#/");
  await press(page, `Start node ${victim}`);
  await see(page, HEALTHY);
});

site.test("a tail continues when the node that answers it is paused", async (page) => {
  await site.api("POST", "v1/topics", { name: "events", partition_count: 3 });
  await page.goto("/#/topics/events/records?tail=true");
  await see(page, "0 new records");
  const victim = await answeringNode(page);
  await site.api("POST", `dev/nodes/${victim}/pause`);
  await see(page, "2 of 3 brokers active");
  await eventually(() => site.api("POST", "v1/topics/events/records", { records: [{ value: "still here" }] }));
  await see(page, "still here");
  await page.goto("/#/");
  await press(page, `Resume node ${victim}`);
  await see(page, HEALTHY);
  await press(page, "Pause node 3");
  await see(node(page, 3), "paused");
  await press(page, "Resume node 3");
  await see(node(page, 3), "active");
});

site.test("a cluster without a quorum, and then without a node, is started again", async (page) => {
  await site.healthy();
  await page.goto("/");
  await press(page, "Kill node 1");
  await press(page, "Kill node 2");
  await see(page, "No quorum");
  assert.equal(await page.getByText(HEALTHY).count(), 0);
  await screenshot(page, "no-quorum");
  await press(page, "Kill node 3");
  await see(page, "No node is running");
  await page.reload();
  await see(node(page, 3), "killed");
  await screenshot(page, "no-node");
  for (const id of [1, 2, 3]) await press(page, `Start node ${id}`);
  await see(page, HEALTHY);
  await see(page, "User:ANONYMOUS");
  await see(page, "Whole cluster, 3 brokers");
});

site.test("a node's own console has no buttons, and links to the others when the node dies", async (page) => {
  await site.healthy();
  await page.goto(`http://${site.nodes[0].admin}/`);
  await see(page, "Whole cluster, 3 brokers");
  await see(node(page, 3), "active");
  assert.equal(await page.getByRole("button", { name: /Kill|Pause|demo/ }).count(), 0);
  assert.equal((await fetch(`http://${site.nodes[0].admin}/dev/nodes/2/kill`, { method: "POST" })).status, 404);
  await page.keyboard.type("gb");
  await rowWith(page, "Broker 3").waitFor();
  await site.api("POST", "dev/nodes/1/kill");
  await see(page, "Lost the connection to node 1");
  await screenshot(page, "lost");
  await page.getByRole("link", { name: /^node 2/ }).click();
  await see(rowWith(page, "Broker 1"), "fenced");
  assert.equal(page.url(), `http://${site.nodes[1].admin}/#/brokers`);
  await site.api("POST", "dev/nodes/1/start");
  await site.healthy();
});

site.test("the buttons' routes refuse other origins, other host names and bad commands", async () => {
  const status = async (...request) => (await site.send(...request)).status;
  assert.equal(await status("POST", "dev/nodes/1/kill", { headers: { origin: "http://other.test" } }), 403);
  const [renamed] = await once(get(`${site.url}dev/nodes`, { headers: { host: "other.test" } }), "response");
  assert.equal(renamed.resume().statusCode, 421);
  assert.equal(await status("GET", "dev/nodes/1/kill"), 404);
  assert.equal(await status("POST", "dev/nodes/9/kill"), 409);
  assert.equal(await status("POST", "dev/nodes/1/start"), 409);
  await eventually(async () =>
    assert.ok((await site.api("GET", "dev/nodes")).nodes.every(({ state }) => state === "running")),
  );
});
