// Logins, and requests from pages of other origins.
const { once } = require("node:events");
const { createServer } = require("node:http");
const { test, expect, HOSTILE } = require("./harness");

test.describe(() => {
  test.use({ user: null });

  test("a login leads to the requested page", { tag: ["@main", "@secured"] }, async ({ page, cluster }) => {
    /** @type {(user: string, password: string) => Promise<void>} */
    const logIn = async (user, password) => {
      await page.getByLabel("User").fill(user);
      await page.getByLabel("Password").fill(password);
      await page.keyboard.press("Enter");
    };
    await page.goto("/topics?q=wanted");
    await logIn(HOSTILE, "wrong");
    await expect(page.getByRole("alert")).toContainText(/login failed/i);
    await expect(page.getByLabel("Password")).toBeEmpty();
    await logIn("admin", cluster.password("admin"));
    await expect(page).toHaveURL("/topics?q=wanted");
    expect(await page.evaluate(() => document.cookie)).toBe("");
    await page.getByRole("button", { name: "Log out" }).click();
    await expect(page).toHaveURL("/login");
    await page.goto("/topics");
    await expect(page).toHaveURL("/login?next=%2Ftopics");
  });
});

test("a deleted user loses an open page, and other logins stay", { tag: "@secured" }, async ({ page, cluster }) => {
  await cluster.quorate(["user", "create", "leaver"], { input: "leaver-password\n" });
  await expect(() => cluster.logIn(page, { user: "leaver", password: "leaver-password", node: 2 })).toPass();
  await page.goto(`${cluster.url(2)}/topics`);
  await expect(page.locator("#connection")).toHaveText("Live");
  await cluster.quorate(["user", "delete", "leaver"]);
  await expect(page.getByRole("heading", { name: "Log in" })).toBeVisible();
  await page.goto("/topics");
  await expect(page.locator(".account")).toContainText("admin");
});

test("another origin can link to a page, but not submit a form", async ({ page, cluster }) => {
  const other = createServer((_, response) => {
    response.setHeader("Content-Type", "text/html");
    response.end(`<a href="${cluster.url(1)}/topics">Open</a>
      <form method="post" action="${cluster.url(1)}/topic/create"><button name="name" value="forged">Send</button></form>`);
  }).unref();
  await once(other.listen(0, "127.0.0.1"), "listening");
  await page.goto(`http://127.0.0.1:${other.address().port}/`);
  await page.getByRole("button").click();
  await expect(page.locator("body")).toContainText("cross-site request refused");
  await page.goBack();
  await page.getByRole("link").click();
  await expect(page.getByRole("heading", { level: 1 })).toHaveText("Topics");
  expect(await cluster.quorate(["topic", "list"])).not.toContain("forged");
  other.close();
});
