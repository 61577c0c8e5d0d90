// An open page reports an outage, and recovers without the user.
const { test, expect } = require("./harness");

test("a page recovers after its node was killed", { tag: "@main" }, async ({ page, cluster }) => {
  await page.goto("/topics?q=after-restart");
  await expect(page.locator("#connection")).toHaveText("Live");
  await cluster.kill(1);
  await expect(page.locator("#banner")).toContainText("connection to the node is lost");
  await cluster.start(1);
  if (cluster.secured) {
    await page.getByLabel("Password").fill(cluster.password("admin"));
    await page.getByLabel("User").fill("admin");
    await page.keyboard.press("Enter");
  }
  await cluster.createTopic("after-restart");
  await expect(page.getByRole("link", { name: "after-restart" })).toBeVisible();
  await expect(page.locator("#banner")).toBeHidden();
});

test("a page recovers after its node has hung", async ({ page, cluster }) => {
  await page.goto("/topics");
  await expect(page.locator("#connection")).toHaveText("Live");
  await cluster.pause(1);
  await expect(page.locator("#banner")).toContainText("does not respond");
  await cluster.resume(1);
  await expect(page.locator("#connection")).toHaveText("Live");
  await expect(page.locator("#banner")).toBeHidden();
});

test("a page warns while the cluster has no active controller", async ({ page, cluster }) => {
  await page.goto("/topics");
  await expect(page.locator("#connection")).toHaveText("Live");
  await cluster.kill(2);
  await cluster.kill(3);
  await expect(page.getByRole("main")).toContainText("No active controller");
  await cluster.start(2, 3);
  await expect(page.getByRole("main")).not.toContainText("No active controller");
});

test("records warn of a missing controller although their leader responds", async ({ page, cluster }) => {
  const topic = "without-controller";
  await cluster.createTopic(topic, { partitions: 3, replicas: 1 });
  for (const partition of [0, 1, 2]) await cluster.produce(topic, ["kept"], { partition });
  const { topics } = JSON.parse(await cluster.kcat(["-L", "-J", "-t", topic]));
  const { partition } = topics[0].partitions.find(({ leader }) => leader === 1);
  const search = `/records?topic=${topic}&partition=${partition}`;
  await page.goto(`${search}&from=live`);
  await expect(page.locator("#rows")).toContainText("kept");
  await cluster.kill(2);
  await cluster.kill(3);
  await expect(page.locator("#notices")).toContainText("No active controller");
  for (const url of [search, `${search}&from=live`]) {
    await page.goto(url);
    await expect(page.locator("#notices")).toContainText("No active controller");
    await expect(page.locator("#rows")).toContainText("kept");
  }
  await cluster.start(2, 3);
  await expect(page.locator("#notices")).toBeEmpty();
  await cluster.quorate(["topic", "delete", topic]);
});

test("an error page becomes the requested page", async ({ page, cluster }) => {
  await page.goto("/topic?name=created-later");
  await expect(page.getByRole("main")).toContainText(/unknown topic/i);
  await cluster.createTopic("created-later");
  await expect(page.getByRole("heading", { level: 1 })).toHaveText("created-later");
});
