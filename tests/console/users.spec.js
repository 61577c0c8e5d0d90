const { test, expect, HOSTILE } = require("./harness");
const { confirm, press, reloadUntil, rows, shownCommand } = require("./harness/pages");

/**
 * @param {import("@playwright/test").Page} page
 * @param {string} password
 */
async function enterPassword(page, password, repeated = password) {
  await page.getByLabel("New password").fill(password);
  await page.getByLabel("Repeat it").fill(repeated);
}

test("a new user can log in, and its password shows nowhere", { tag: ["@main", "@secured"] }, async ({ page, cluster }) => {
  const password = "hunter2 &ä";
  /** @type {string[]} */
  const sentTo = [];
  page.on("request", (request) => {
    if (`${request.url()} ${request.postData()}`.includes("hunter2")) sentTo.push(request.url());
  });
  await page.goto("/user/create");
  await enterPassword(page, password, "hunter2");
  await page.getByLabel("Name").fill("u-new");
  expect(await shownCommand(page)).toMatch(/^quorate user create u-new -b \S+$/);
  await press(page, "Create user");
  await expect(page.getByText("the passwords differ")).toBeVisible();
  expect(await page.content()).not.toContain("hunter2");
  await enterPassword(page, password);
  await press(page, "Create user");
  await expect(page.getByRole("status")).toHaveText("Created user 'u-new'.");
  expect(sentTo).toEqual(Array(2).fill(`${cluster.url(1)}/user/create`));
  await expect(() => cluster.logIn(page, { user: "u-new", password })).toPass();
  expect((await page.content()) + cluster.logs()).not.toContain("hunter2");
});

test("the command creates the user of the form, which does not replace it", async ({ page, cluster }) => {
  await page.goto("/user/create");
  await page.getByLabel("Name").fill("-u one's");
  await page.getByLabel("SCRAM mechanism").selectOption("SCRAM-SHA-512");
  await cluster.shell(await shownCommand(page), { input: "first" });
  const list = await page.context().newPage();
  await list.goto("/users?q=-u+one");
  await expect.poll(() => rows(list)).toEqual(["-u one's | SCRAM-SHA-512 | ACLs"]);
  await enterPassword(page, "second");
  await press(page, "Create user");
  await expect(page.getByText("already exists")).toBeVisible();
});

test("a user with any name is deleted", async ({ page, cluster }) => {
  await cluster.quorate(["user", "create", `User:User:u-odd${HOSTILE}`, "--generate"]);
  await page.goto("/users?q=u-odd");
  await expect(page.getByRole("table")).toContainText("<script>");
  await page.getByRole("link", { name: "Delete" }).click();
  await confirm(page, await page.locator("label code").innerText());
  await expect.poll(() => cluster.quorate(["user", "list"])).not.toContain("u-odd");
});

test("a change of the own password ends the session", { tag: "@secured" }, async ({ page, cluster }) => {
  const user = "u-self";
  await cluster.quorate(["acl", "add", user, "--operation=alter", "--cluster"]);
  await cluster.quorate(["user", "create", user], { input: "first" });
  await expect(() => cluster.logIn(page, { user, password: "first" })).toPass();
  await page.goto(`/users?q=${user}`);
  await page.getByRole("link", { name: "Change password" }).click();
  await expect(page.getByText("will be logged out")).toBeVisible();
  await enterPassword(page, "second");
  await confirm(page, user);
  await expect(page.locator("form[action='/login']")).toBeVisible();
  await expect(() => cluster.logIn(page, { user, password: "second" })).toPass();
});

test("a user without rights changes nothing, and gets the commands for them", { tag: "@secured" }, async ({ page, cluster }) => {
  await cluster.quorate(["user", "create", "u-few"], { input: "secret" });
  await expect(() => cluster.logIn(page, { user: "u-few", password: "secret" })).toPass();
  for (const path of ["/acls", "/acls/why?user=a&operation=Read&name=t"]) {
    await page.goto(path);
    await expect(page.getByText("You may not")).toBeVisible();
  }
  for (const list of ["users", "quotas"]) {
    await page.goto(`/${list}`);
    await expect(page.getByText(`You may not list ${list}`)).toBeVisible();
    await cluster.shell(await shownCommand(page));
    await reloadUntil(page.getByRole("searchbox"));
  }
  for (const [path, button] of [
    ["/acl/add?user=u-few&name=t", "Add ACL"],
    ["/quota/set?user=u-few&value=1", "Set quota"],
  ]) {
    await page.goto(path);
    await press(page, button);
    await expect(page.getByText("permission denied")).toBeVisible();
  }
  await page.goto("/user/delete?name=u-few");
  await confirm(page, "u-few");
  await expect(page.getByText("permission denied")).toBeVisible();
});
