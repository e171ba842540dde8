// The console behind nginx, with each usual way to pass `Host`, and under a path prefix.

import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";

import { cluster, confirm, eventually, fill, HEALTHY, press, see } from "./harness.mjs";
import { freePort, startNginx } from "./nginx.mjs";

const site = cluster(["--set", "admin.host.names=listed.test"]);

const manual = await readFile(new URL("../../docs/admin-port.md", import.meta.url), "utf8");
const atRoot = (more) => `location / { proxy_pass http://127.0.0.1:9292; ${more} }`;
const FORMS = {
  defaults: ["/", atRoot("")],
  host: ["/", atRoot("proxy_set_header Host $host;")],
  "http-host": ["/", atRoot("proxy_set_header Host $http_host;")],
  "prefix-of-the-manual": ["/kontiki", /```nginx\n(.*?)```/s.exec(manual)[1]],
};

/** Runs nginx in front of node 1 until the test ends, and returns its port. */
async function startProxy(t, location) {
  const port = await freePort();
  t.after((await startNginx(port, location.replace("127.0.0.1:9292", site.nodes[0].admin))).stop);
  return port;
}

for (const [form, [path, location]] of Object.entries(FORMS)) {
  site.test(`the console reads and changes through nginx: ${form}`, async (page, t) => {
    const port = await startProxy(t, location);
    // Over HTTP, a browser sends `Sec-Fetch-Site` to the address and not to the name.
    for (const host of ["127.0.0.1", "listed.test"]) {
      await page.goto(`http://${host}:${port}${path}`);
      await see(page, HEALTHY);
      await page.getByRole("navigation").getByRole("link", { name: "Topics" }).click();
      await press(page, "Create topic");
      await confirm(page, { Name: `${form}-${host}`, Partitions: "2" }, "Create");
      await eventually(async () => assert.equal(await page.locator("tbody .chip.leader").count(), 2));
      await site.api("GET", `v1/topics/${form}-${host}`);
      await page.goto("about:blank");
    }
  });
}

site.test("a change from a name that is not listed is refused with the setting to add it to", async (page, t) => {
  await page.goto(`http://unlisted.test:${await startProxy(t, atRoot(""))}/#/topics`);
  await press(page, "Create topic");
  await fill(page.getByRole("dialog"), { Name: "refused" });
  await press(page, "Create");
  await see(page.getByRole("dialog"), "admin.host.names");
  assert.equal((await site.send("GET", "v1/topics/refused")).status, 404);
});
