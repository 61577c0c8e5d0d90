const { test, expect, HOSTILE } = require("./harness");
const { confirm, press, rows, shownCommand } = require("./harness/pages");

test("a denial is explained, and its ACL added and removed", { tag: ["@main", "@secured"] }, async ({ page, cluster }) => {
  const decision = page.getByRole("region", { name: "Decision" }).locator(".notice");
  await page.goto("/acls/why?user=a-why");
  await page.getByLabel("Resource name").fill("a-orders");
  await press(page, "Check");
  await expect(decision).toHaveText("denied: no ACL allows it");
  const question = page.url();
  await page.getByRole("link", { name: "Allow it" }).click();
  await page.waitForLoadState();
  await press(page, "Add ACL");
  await expect.poll(() => rows(page)).toContain("User:a-why | Allow | Read | Topic | a-orders | *");

  await expect(async () => {
    await page.goto(question);
    const text = await decision.innerText();
    expect(text).toContain("allowed by the ACL");
    expect((await cluster.shell(await shownCommand(page))).trim()).toBe(text);
  }).toPass();
  await page.getByRole("row", { name: "a-why" }).getByRole("link", { name: "Remove" }).click();
  await confirm(page, "User:a-why");
  await expect.poll(() => cluster.quorate(["acl", "list"])).not.toContain("a-why");
});

test("the commands add and remove the ACL of the form", { tag: "@secured" }, async ({ page, cluster }) => {
  const row = "User:a-same | Deny | All | TransactionalId | -it's prefix | 10.0.0.0/8";
  await page.goto("/acl/add?user=a-same");
  await page.getByLabel("Permission").selectOption("Deny");
  await page.getByLabel("Operation").selectOption("All");
  await page.getByLabel("Resource type").selectOption("TransactionalId");
  await page.getByLabel("Resource name").fill("-it's");
  await page.getByLabel("Pattern").selectOption("Prefixed");
  await page.getByLabel("Host").fill("laptop");
  await press(page, "Add ACL");
  await expect(page.locator("form [role=alert]")).toContainText("use an IP address");
  await page.getByLabel("Host").fill("10.0.0.0/8");
  const addition = await shownCommand(page);
  await press(page, "Add ACL");
  await expect.poll(() => rows(page)).toContain(row);
  await page.getByRole("row", { name: "a-same" }).getByRole("link", { name: "Remove" }).click();
  await cluster.shell(await shownCommand(page));

  await page.goto("/acls?user=a-same");
  await page.getByLabel("Resource name").fill("-it's covered");
  await press(page, "Filter");
  await expect(page.getByRole("heading", { name: /^No (matches|ACLs)$/ })).toBeVisible();
  await cluster.shell(addition);
  await expect.poll(() => rows(page)).toEqual([row]);
  await page.goto("/acls/why?user=a-same&operation=Write&type=TransactionalId&name=-it's");
  await expect(page.getByText("depend on the client's address")).toBeVisible();
  await page.getByLabel("Client address").fill("10.1.2.3");
  await press(page, "Check");
  await expect(page.getByText("denied by the ACL")).toBeVisible();
});

test("an ACL with any names is removed", { tag: "@secured" }, async ({ page, cluster }) => {
  await cluster.quorate(["acl", "add", HOSTILE, "--operation=read", `--group=a-odd\n${HOSTILE}`]);
  await page.goto("/acls?q=a-odd");
  await page.getByRole("row", { name: "<script>" }).getByRole("link", { name: "Remove" }).click();
  await confirm(page, await page.locator("label code").innerText());
  await expect.poll(() => cluster.quorate(["acl", "list"])).not.toContain("a-odd");
});

test("a cluster without an authorizer names the config", { tag: "@open" }, async ({ page }) => {
  await page.goto("/acls");
  await expect(page.getByRole("heading", { name: "The cluster has no authorizer" })).toBeVisible();
  await page.goto("/acls/why?user=a&operation=Alter&type=Cluster");
  await expect(page.getByText("allowed: authorizer.class.name is not set")).toBeVisible();
  await page.goto("/acl/add?user=a&name=t");
  await press(page, "Add ACL");
  await expect(page.getByText("set authorizer.class.name")).toBeVisible();
});
