// Login, users and ACLs under `kontiki dev --secure`.

import assert from "node:assert/strict";

import {
  cluster,
  confirm,
  eventually,
  fill,
  HEALTHY,
  logInAs,
  markup,
  press,
  rowWith,
  screenshot,
  see,
} from "./harness.mjs";

// If the gateway presented a node's certificate, callers without credentials would be super users here.
const site = cluster(["--secure", "--set", "listener.name.admin.ssl.client.auth=requested"]);

const logIn = (page, user = "admin", password = site.password) => logInAs(page, user, password);

const actions = (page) => page.locator("main button:not(th *)").allInnerTexts();

async function createUser(name, password, ...operations) {
  await site.api("POST", "v1/users", { name, credential: { password } });
  const resource = { resource_type: "Cluster", resource_name: "kafka-cluster", pattern_type: "Literal" };
  const acls = operations.map((operation) => ({
    ...resource,
    principal: `User:${name}`,
    host: "*",
    operation,
    permission: "Allow",
  }));
  if (acls.length > 0) await site.api("POST", "v1/acls", { acls });
}

site.test("a deep link leads through the login, which lasts until the logout", async (page) => {
  for (const origin of [site.url, `https://${site.nodes[1].admin}/`]) {
    await page.goto(`${origin}#/brokers`);
    await logIn(page, "admin", "wrong");
    await see(page, "Invalid credentials");
    await screenshot(page, "login");
    await logIn(page);
    await rowWith(page, "Broker 3").waitFor();
    await page.reload();
    await see(page, "User:admin");
    await press(page, "Log out");
    await see(page, "Log in to Kontiki");
    assert.equal(await page.evaluate(() => sessionStorage.length), 0);
  }
});

site.test("users and ACLs are added, explained and removed, and markup in them stays text", async (page) => {
  const [name, prefix] = [markup("alice"), markup("orders")];
  const access = { Principal: `User:${name}`, "Resource type": "Group", Operation: "Read", "Resource name": prefix };
  await page.goto("/#/security");
  await logIn(page);
  await press(page, "Create user");
  await confirm(page, { Name: name, Password: "first" }, "Create");
  await press(page, `Set the password of ${name}`);
  await confirm(page, { Password: "zweites Paßwort" }, "Set password");
  await screenshot(page, "users");
  assert.equal((await site.send("GET", "v1/whoami", { login: `${name}:zweites Paßwort` })).status, 200);

  await rowWith(page, name).getByRole("link", { name: "ACLs" }).click();
  await press(page, "Add ACL");
  await confirm(page, { ...access, Pattern: "Prefixed" }, "Preview", "Add");
  await see(rowWith(page, name), prefix);
  await press(page, "Check access");
  await fill(page, access);
  await press(page, "Check");
  await see(page, "An ACL allows it");
  await screenshot(page, "acls");
  await fill(page, { Operation: "Delete" });
  await press(page, "Check");
  await see(page, "No ACL allows it");
  await page.keyboard.press("Escape");

  await rowWith(page, name).getByRole("button").click();
  await confirm(page, {}, "Remove");
  await see(page, "No ACLs");
  await press(page, "Add ACL");
  await confirm(page, { ...access, Operation: "All", Permission: "Deny" }, "Preview", "Add");
  await rowWith(page, "Deny").getByRole("button").click();
  await confirm(page, {}, "Remove");
  await see(page, "No ACLs");
  await press(page, "Log out");
  await logIn(page, name, "zweites Paßwort");
  await see(page.locator("aside"), name);
  await see(page, "needs Describe on the cluster");
  await page.keyboard.type("go");
  await see(page, "You may describe none");
  await press(page, "Log out");

  await logIn(page);
  await page.getByRole("link", { name: "Users and ACLs" }).click();
  await site.api("PATCH", "v1/quotas", { entity: { user: name }, quotas: { producer_byte_rate: "1MB" } });
  await press(page, `Delete ${name}`);
  await see(page.getByRole("dialog"), "kontiki quota delete");
  await confirm(page, {}, "Delete user");
  await see(page, "No users");
});

site.test("the buttons need Alter on the cluster, and a deleted user is logged out", async (page) => {
  await createUser("viewer", "secret", "Describe");
  for (const [login, status] of [
    ["", 401],
    ["admin:wrong", 401],
    ["viewer:secret", 403],
  ]) {
    assert.equal((await site.send("POST", "dev/nodes/1/kill", { login })).status, status, login);
  }
  for (const path of ["dev/nodes", "dev/nodes/1/metrics", "v1/topics"]) {
    assert.equal((await site.send("GET", path, { login: "" })).status, 401, path);
  }
  await page.goto("/");
  await logIn(page, "viewer", "secret");
  await page.getByRole("article", { name: "Node 1" }).waitFor();
  await see(page, "Whole cluster, 3 brokers");
  assert.deepEqual(await actions(page), []);
  for (const [route, text] of Object.entries({
    brokers: /^voter$/,
    "brokers/1": "Offline replicas",
    moves: "No operations",
    security: "SCRAM-SHA-256",
    "security/acls": "kafka-cluster",
  })) {
    await page.goto(`/#/${route}`);
    await see(page.locator("main"), text);
    assert.deepEqual(await actions(page), [], route);
  }
  await site.api("DELETE", "v1/users/viewer");
  await see(page, "Your credentials are no longer accepted");
});

site.test("a user is offered only what its ACLs on that topic allow", async (page) => {
  await createUser("writer", "secret");
  for (const [name, operation] of Object.entries({ orders: "Write", scratch: "Delete" })) {
    await site.api("POST", "v1/topics", { name, partition_count: 1 });
    const resource = { resource_type: "Topic", resource_name: name, pattern_type: "Literal" };
    await site.api("POST", "v1/acls", {
      acls: [{ ...resource, principal: "User:writer", host: "*", operation, permission: "Allow" }],
    });
  }
  await page.goto("/#/topics");
  await logIn(page, "writer", "secret");
  await rowWith(page, "orders").waitFor();
  assert.deepEqual(await actions(page), []);
  assert.deepEqual(await page.locator("aside nav a").allInnerTexts(), ["Overview", "Topics", "Groups", "Schemas"]);
  await page.getByRole("link", { name: "orders" }).click();
  await press(page, "Produce record");
  await confirm(page, { Value: "allowed" }, "Produce");
  assert.deepEqual(await actions(page), ["Produce record"]);
  assert.deepEqual(await page.locator(".tabs a").allInnerTexts(), ["Partitions", "Consumer groups", "Users"]);
  await screenshot(page, "writer");
  await page.locator(".tabs").getByText("Users").click();
  await see(page.getByLabel("Users"), /No use has been observed|User:writer/);
  assert.equal(await page.getByLabel("Users").getByRole("link").count(), 0);
  await page.goto("/#/clients");
  await see(page, "needs Describe on the cluster");
  await page.goto("/#/topics/scratch");
  await eventually(async () => assert.deepEqual(await actions(page), ["Trim", "Delete"]));
});

site.test("with every node killed, only a login that was accepted before can start one", async (page) => {
  await page.goto("/");
  await logIn(page);
  for (const id of [1, 2, 3]) await press(page, `Kill node ${id}`);
  await see(page, "No node is running");
  for (const login of ["", "admin:wrong", "viewer:secret"]) {
    assert.equal((await site.send("POST", "dev/nodes/1/start", { login })).status, 503, login);
  }
  for (const id of [1, 2, 3]) await press(page, `Start node ${id}`);
  await eventually(async () => assert.equal(await page.locator(".node.good").count(), 3));
  await see(page, HEALTHY);
});
