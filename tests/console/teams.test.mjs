// Roles, limits for a prefix, and what a member of a team sees.

import assert from "node:assert/strict";

import {
  cluster,
  confirm,
  escaped,
  eventually,
  fill,
  hostile,
  logInAs,
  markup,
  press,
  rowWith,
  screenshot,
  see,
  seeColumn,
} from "./harness.mjs";

const site = cluster(["--secure", "--nodes", "1"]);

async function openAsAdmin(page, route) {
  await page.goto(`/#/${route}`);
  await logInAs(page, "admin", site.password);
}

/** At the width of a laptop and of a phone. */
async function screenshots(page, name) {
  const laptop = page.viewportSize();
  await screenshot(page, name);
  await page.setViewportSize({ width: 390, height: 664 });
  assert.ok(await page.locator("html").evaluate((it) => it.scrollWidth <= it.clientWidth), name);
  await screenshot(page, `${name}-phone`, { fullPage: true });
  await page.setViewportSize(laptop);
}

site.test("a role is created from a template, gains and loses members, and is deleted with its ACLs", async (page) => {
  const [group, user, dialog] = [markup("/teams/a, b"), markup("carol"), page.getByRole("dialog")];
  const stored = () => site.api("GET", "v1/roles/shop");
  await openAsAdmin(page, "security/roles");
  await press(page, "Create role");
  await fill(dialog, {
    Name: "shop",
    Template: "owner: all under the prefix",
    Prefix: "shop.",
    Members: markup("no type"),
  });
  await press(dialog, "Preview");
  await see(dialog.getByRole("alert"), "Group:");
  await fill(dialog, { Members: `Group:${group}\n\nUser:bob\n` });
  await press(dialog, "Preview");
  await see(dialog, "Allow Role:shop to All Topic shop. (prefixed)");
  assert.doesNotMatch(await dialog.innerText(), /No member or ACL/);
  await screenshots(page, "role-preview");
  assert.equal((await site.send("GET", "v1/roles/shop")).status, 404);
  await confirm(page, {}, "Create");
  await see(page.getByLabel("Members"), `Group:${group}`);

  await press(page, "Add members");
  await confirm(page, { Members: `User:${user}` }, "Preview", "Add");
  await press(page, "Remove User:bob");
  await confirm(page, {}, "Remove");
  assert.deepEqual((await stored()).members.toSorted(), [`Group:${group}`, `User:${user}`]);
  await press(page, "Add ACL");
  await confirm(page, { "Resource name": "prices" }, "Preview", "Add");
  await see(page.getByLabel("ACLs"), "prices");
  await screenshots(page, "role");

  await page.goto("/#/security/acls");
  await press(page, "Add ACL");
  await confirm(page, { Principal: `Group:${group}`, "Resource name": "news" }, "Preview", "Add");
  await fill(page, { "Type of principal": "Groups" });
  await seeColumn(page, "Resource", ["Topic news"]);
  await press(page, "Check access");
  await fill(dialog, { Principal: "User:dave", "Resource name": "shop.orders" });
  await press(dialog, "Check");
  await see(dialog, "No ACL allows it");
  await fill(dialog, { "Member of": `other\n${group}` });
  await press(dialog, "Check");
  await see(dialog, "Allow Role:shop to All Topic shop.");
  await see(dialog.getByRole("status"), `User:dave → Group:${group} → Role:shop`);
  await screenshots(page, "role-check");
  await page.keyboard.press("Escape");

  await fill(page, { "Type of principal": "Roles" });
  await rowWith(page, "prices").getByRole("link", { name: "Role:shop" }).click();
  await press(page, "Delete");
  await see(dialog, "Allow Role:shop to Read Topic prices");
  await confirm(page, { "Type shop to confirm": "shop" }, "Delete role");
  await see(page, "No roles");
  const principals = (await site.api("GET", "v1/acls")).acls.map((it) => it.principal);
  assert.deepEqual(principals, [`Group:${group}`]);
});

site.test("limits are set, shown on a topic, enforced and lifted", async (page) => {
  const dialog = page.getByRole("dialog");
  const stored = async () => (await site.api("GET", "v1/limits")).limits.map((it) => it.limits);
  await site.api("POST", "v1/topics", { name: "logs.web", partition_count: 3 });
  await site.api("POST", "v1/protections", { prefix: "logs." });
  await openAsAdmin(page, "topics");
  await page.getByRole("link", { name: "Limits" }).click();
  await press(page, "Set limits");
  await fill(dialog, { Name: markup("logs."), "Most partitions": "4" });
  await press(dialog, "Preview");
  await dialog.getByRole("alert").waitFor();
  await fill(dialog, { Name: "logs.", "Longest retention": "36h" });
  await press(dialog, "Preview");
  await see(dialog, "at most 4 partitions, retention of at most 36h");
  await see(dialog, "Before: none");
  await screenshots(page, "limits-preview");
  assert.deepEqual(await stored(), []);
  await confirm(page, {}, "Set limits");
  await seeColumn(page, "Partitions", ["3 of 4"]);
  // The topic has the default retention of seven days.
  await page.locator("td small.warn").waitFor();
  await screenshots(page, "limits");

  await page.goto("/#/topics/logs.web");
  await see(page, "The prefix logs. protects this topic");
  await see(page, "Limits of the prefix logs.: at most 4 partitions");
  await screenshots(page, "limits-topic");
  await press(page, "Add partitions");
  await fill(dialog, { "New total": "5" });
  await press(dialog, "Add partitions");
  await see(dialog.getByRole("alert"), "kontiki topic limit");

  await page.goto("/#/limits");
  await press(page, "Change the limits of the prefix logs.");
  await confirm(page, { "Most partitions": "5" }, "Preview", "Set limits");
  assert.deepEqual(await stored(), [
    { max_partitions: 5, min_replication_factor: null, max_retention_ms: 129_600_000 },
  ]);
  await seeColumn(page, "Partitions", ["3 of 5"]);
  await press(page, "Lift limits of the prefix logs.");
  await confirm(page, { Limit: "retention of at most 36h" }, "Preview", "Lift");
  assert.deepEqual(await stored(), [{ max_partitions: 5, min_replication_factor: null, max_retention_ms: null }]);
  await press(page, "Lift limits of the prefix logs.");
  await confirm(page, {}, "Preview", "Lift");
  await see(page, "No limits");
});

site.test("a member lands on the team's topics, groups and limits, and loses them with the role", async (page) => {
  const [name, group] = [markup("alice"), `payments.${hostile("audit")}`];
  await site.api("POST", "v1/users", { name, credential: { password: "secret" } });
  for (const team of ["payments", "search"]) {
    const [prefix, topic] = [`${team}.`, `${team}.in`];
    const members = team === "payments" ? [`User:${name}`] : [];
    await site.api("POST", "v1/roles", { name: team, template: "owner", prefix, members });
    await site.api("POST", "v1/limits", { prefix, max_partitions: 20 });
    await site.api("POST", "v1/topics", { name: topic, partition_count: 2 });
    await site.api("POST", `v1/topics/${topic}/records`, { records: Array(7).fill({ value: "x" }) });
    const id = encodeURIComponent(team === "payments" ? group : "search.indexer");
    await eventually(() => site.api("POST", `v1/groups/${id}/reset-offsets`, { topic, to: "earliest" }));
  }
  await openAsAdmin(page, "security");
  await rowWith(page, name).getByRole("link", { name: "payments" }).waitFor();
  await press(page, "Log out");
  await see(page, "Log in to Kontiki");

  await page.goto("/");
  await logInAs(page, name, "secret");
  const [topics, groups] = [page.getByLabel("Your topics"), page.getByLabel("Your groups")];
  await seeColumn(topics, "Topic", ["payments.in"]);
  await seeColumn(groups, "Group", [`payments.${escaped("audit")}`]);
  await seeColumn(groups, "Lag", ["7"]);
  await seeColumn(page.getByLabel("Your limits"), "Partitions", ["2 of 20"]);
  assert.doesNotMatch(await page.locator("main").innerText(), /search/);
  await screenshots(page, "team");
  await press(page, "Your access");
  await see(page.getByRole("dialog"), `through User:${name}`);
  await page.keyboard.press("Escape");
  await page.goto("/#/limits");
  await seeColumn(page, "Actions", [""]);

  await page.goto("/#/");
  await site.api("DELETE", `v1/roles/payments/members?member=${encodeURIComponent(`User:${name}`)}`);
  await see(topics, "You may describe none");
  await see(groups, "No groups");
  await see(page.locator(".heading"), "No role");
  // A lag that arrives draws the card again.
  for (let round = 0; round < 2; round++) await page.waitForResponse("**/v1/topics?lag=true");
  assert.match(await topics.innerText(), /You may describe none/);
  await screenshots(page, "team-empty");
});
