const { test, expect } = require("./harness");
const { tableRows, tile } = require("./harness/pages");

test("an open page shows the successor of a killed controller", { tag: "@main" }, async ({ page, cluster }) => {
  const killed = await cluster.controller();
  const node = killed === 1 ? 2 : 1;
  await cluster.logIn(page, { node });
  await page.goto(`${cluster.url(node)}/consensus?broker=${node}`);
  const member = tableRows(page, "Members").nth(killed - 1);
  await expect(tile(page, "Controller")).toHaveText(/node \d/);
  const epoch = await tile(page, "Epoch").innerText();
  await cluster.kill(killed);
  const successor = `[^${killed}]`;
  await expect(tile(page, "Controller")).toHaveText(new RegExp(`node ${successor}`));
  await expect(tile(page, "Epoch")).not.toHaveText(epoch);
  const latest = page.getByRole("region", { name: "Elections" }).getByRole("listitem").first();
  await expect(latest).toContainText(new RegExp(`Node ${successor} leads epoch \\d+, .* gap`));
  await expect(member.locator(".badge.danger")).toHaveText("voter");
});

test("without a majority the pages show the reason, and recover", async ({ page, cluster }) => {
  await page.goto("/");
  await cluster.kill(2);
  await cluster.kill(3);
  await expect(page.getByText("no active controller: leaderships cannot move")).toBeVisible();
  await page.goto("/consensus");
  await expect(tile(page, "Controller")).toHaveText("none");
  await expect(page.locator(".notice", { hasText: "No active controller" })).toContainText("Runbook");
  await cluster.start(2, 3);
  await expect(tile(page, "Controller")).toHaveText(/node \d/);
  await expect(page.getByRole("region", { name: "Elections" })).toContainText("after a gap of");
});

test.describe(() => {
  test.use({ ownCluster: "" });

  test("a stopped voter lags, and a removed one is an observer", async ({ page, cluster }) => {
    await page.goto("/consensus");
    const member = tableRows(page, "Members").nth(2);
    const lag = member.locator("[data-label^=Lag]");
    await cluster.stop(3);
    await cluster.createTopic("missed", { replicas: 2 });
    await expect(lag).toHaveText(/^[1-9]/);
    await cluster.start(3);
    await cluster.quorate(["consensus", "remove-voter", "3"]);
    await expect(member).toContainText("observer");
    await expect(lag).toHaveText("0");
  });

  test("a switch shows its steps while it runs, and the commands that continue it", async ({ page, cluster }) => {
    await page.goto("/consensus");
    const card = page.getByRole("region", { name: "Switch" });
    const step = (/** @type {string} */ text) => expect(card.getByText(text)).toBeVisible();
    const run = async () => cluster.shell(await card.locator("pre").first().innerText());
    await run();
    await step("rehearsed done");
    await cluster.kill(3);
    const prepared = cluster.quorate(["consensus", "switch", "--to=openraft", "--prepare-only"]);
    await step("preparing now");
    await step("Waiting for node 3");
    await cluster.start(3);
    await prepared;
    await step("prepared now");
    await run();
    await step("adopted now");
    await expect(tile(page, "Backend")).toHaveText("openraft");
    await run();
    await step("finalized done");
  });
});
