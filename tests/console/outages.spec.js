// An open page reports an outage, and recovers without the user.
const { test, expect } = require("./harness");
const { press, tableRows } = require("./harness/pages");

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

test("charts show the traffic and the lag from before their page has opened", async ({ page, cluster }) => {
  await cluster.createTopic("past", { partitions: 3 });
  await cluster.quorate(["group", "reset-offsets", "past", "--topic=past", "--to-earliest", "--execute"]);
  await cluster.produce("past", Array(500).fill("record"));
  // Without the live view, a page has only the samples of the brokers.
  await page.route("**/live/**", (route) => route.abort());
  for (const [url, chart] of [
    ["/", "Records"],
    ["/topic?name=past", "Records"],
    ["/group?id=past", "Total lag"],
  ]) {
    await expect(async () => {
      await page.goto(url);
      const image = page.getByRole("region", { name: chart, exact: true }).locator("svg.chart");
      expect(await image.getAttribute("aria-label")).toMatch(/peak [1-9]/);
      expect(await image.locator("path.line").getAttribute("d")).toMatch(/\d+,\d+ \d+,\d+/);
    }).toPass();
  }
});

test.describe(() => {
  test.use({ user: "bob" });

  test("a revoked permission ends a live tail", { tag: "@secured" }, async ({ page, cluster }) => {
    const acl = ["bob", "--operation=read", "--topic=revoked"];
    await cluster.createTopic("revoked");
    await cluster.produce("revoked", ["visible"]);
    await cluster.quorate(["acl", "add", ...acl]);
    await expect(async () => expect((await page.goto("/records?topic=revoked&from=live"))?.ok()).toBe(true)).toPass();
    await expect(page.locator("#rows")).toContainText("visible");
    await cluster.quorate(["acl", "remove", ...acl]);
    await expect(page.locator("#connection")).toHaveText("Not allowed");
    await expect(page.locator("#banner")).toContainText("ask an administrator");
    await expect(page.locator("#banner")).not.toContainText("Retrying");
    expect((await page.reload())?.status()).toBe(403);
    await expect(page.getByRole("heading", { level: 1 })).toHaveText("Not allowed");
  });
});

test.describe(() => {
  test.use({ ownCluster: "broker.session.timeout.ms=600000\nreplica.lag.time.max.ms=600000\n" });

  test("a broker that hangs costs the pages only its rows", async ({ page, cluster }) => {
    const hanging = (await cluster.controller()) === 3 ? 2 : 3;
    await cluster.createTopic("spread", { partitions: 3, replicas: 1 });
    const { partitions } = JSON.parse(await cluster.kcat(["-L", "-J", "-t", "spread"])).topics[0];
    for (const { partition, leader } of partitions) await cluster.produce("spread", [`at-${leader}`], { partition });
    const { partition } = partitions.find(({ leader }) => leader === hanging);
    await cluster.pause(hanging);

    await page.goto("/records?topic=spread");
    await expect(page.locator("#rows details")).toHaveCount(2);
    await expect(page.locator("#notices")).toContainText(`without a leader that responds: ${partition}`);
    await page.goto("/topic?name=spread");
    const notice = page.getByText(`Broker ${hanging} does not respond`);
    const silent = tableRows(page, "Partitions").filter({ hasText: "no response" });
    await expect(notice).toBeVisible();
    await expect(silent).toHaveCount(1);
    await cluster.resume(hanging);
    await expect(notice).toBeHidden();
    await expect(silent).toHaveCount(0);

    await cluster.pause(hanging);
    const record = await page.goto(`/record?topic=spread&partition=${partition}&offset=0`);
    expect(record?.status()).toBe(503);
    await expect(page.getByRole("heading", { level: 1 })).toHaveText("Cluster unavailable");
    await cluster.resume(hanging);
    await expect(page.getByRole("main")).toContainText(`at-${hanging}`);
  });

  test("a failed action says whether it may have taken effect", { tag: "@open" }, async ({ page, cluster }) => {
    test.slow();
    const follower = (await cluster.controller()) === 3 ? 2 : 3;
    await cluster.createTopic("in-doubt", { partitions: 3 });
    const { partitions } = JSON.parse(await cluster.kcat(["-L", "-J", "-t", "in-doubt"])).topics[0];
    const { partition } = partitions.find(({ leader }) => leader === 1);
    await page.goto(`/records/produce?topic=in-doubt&partition=${partition}&value=typed`);
    // The leader appends the record, and waits for a follower that stays in the ISR.
    await cluster.pause(follower);
    await press(page, "Produce");
    await expect(page.locator("form [role=alert]")).toContainText("The outcome is unknown");
    await expect(page.locator("textarea[name=value]")).toHaveValue("typed");
    await cluster.kill(5 - follower);
    await page.goto("/topics");
    await expect(page.getByRole("main")).toContainText("No active controller");
    await page.goto("/topic/create?name=never");
    await press(page, "Create topic");
    await expect(page.locator("form [role=alert]")).toContainText("Nothing was changed. Cluster unavailable");
  });
});

test("a large form keeps its input and its command after an error", async ({ page, cluster }) => {
  await cluster.createTopic("large-form", { configs: { "max.message.bytes": 100_000 } });
  await page.goto("/records/produce?topic=large-form");
  const [field, value] = [page.locator("textarea[name=value]"), "a 'b' <c>".repeat(20_000)];
  await field.fill(value);
  await expect(page.locator("#command")).toContainText("--value 'a '");
  await press(page, "Produce");
  await expect(page.locator("form [role=alert]")).toContainText("max.message.bytes");
  expect((await field.inputValue()) === value).toBe(true);
  await field.fill(value.slice(0, 90_000));
  await press(page, "Produce");
  await expect(page.getByRole("status")).toContainText("The record is written");
});
