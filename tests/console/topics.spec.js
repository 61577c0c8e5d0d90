const { test, expect, HOSTILE } = require("./harness");
const { confirm, follow, press, shownCommand, tableRows } = require("./harness/pages");

test("a topic is created, altered and deleted as the shown commands do it", { tag: "@main" }, async ({ page, cluster }) => {
  /** @param {string} topic */
  const state = async (topic) => [
    (await cluster.quorate(["topic", "describe", topic])).match(/\d+ partitions.*/)?.[0],
    await cluster.quorate(["topic", "configs", topic]),
  ];
  const runOnTwin = async () => cluster.shell((await shownCommand(page)).replace("by-form", "by-command"));
  const expectEqualTopics = () => expect(async () => expect(await state("by-form")).toEqual(await state("by-command"))).toPass();
  const retention = tableRows(page, "Configs").filter({ hasText: /^retention\.ms/ });

  await page.goto("/topics");
  await follow(page, "Create topic");
  await page.getByLabel("Name").fill("by-form");
  await page.getByLabel("Partitions").fill("2");
  await page.getByLabel("Replication factor").fill("2");
  await page.getByLabel("Configs").fill("cleanup.policy=compact,delete\nretention.ms=3600000");
  await runOnTwin();
  await press(page, "Create topic");
  await expect(tableRows(page, "Partitions")).toHaveCount(2);
  await expectEqualTopics();

  await follow(page, "Configs");
  await retention.getByRole("link").click();
  await page.waitForLoadState();
  expect(await shownCommand(page)).toContain("retention.ms=3600000");
  await page.getByLabel("Value").fill("7200000");
  await runOnTwin();
  await press(page, "Save");
  await expect(page.locator("form [role=alert]")).toContainText("nothing was changed");
  await confirm(page, "by-form");
  await expect(retention).toContainText("7200000 (2 h)topic");
  await expectEqualTopics();

  await retention.getByRole("link").click();
  await page.waitForLoadState();
  await page.getByLabel("Inherit").check();
  await runOnTwin();
  await confirm(page, "by-form");
  await expect(retention).toContainText("(7 d)default");

  await follow(page, "Add partitions");
  await page.getByLabel("Partitions in total").fill("3");
  await runOnTwin();
  await confirm(page, "by-form");
  await expect(tableRows(page, "Partitions")).toHaveCount(3);
  await expectEqualTopics();

  await follow(page, "Delete");
  await runOnTwin();
  await confirm(page, "by-command");
  await expect(page.locator("form [role=alert]")).toContainText("nothing was changed");
  await confirm(page, "by-form");
  await expect(page.getByRole("status")).toContainText("Deleted topic");
  await expect.poll(() => cluster.quorate(["topic", "list"])).not.toMatch(/by-form|by-command/);
});

test("partitions are paged, with their offsets and sizes", async ({ page, cluster }) => {
  await cluster.createTopic("sixty", { partitions: 60 });
  await cluster.produce("sixty", ["a", "b", "c".repeat(1950)], { partition: 50 });
  await page.goto("/topics?q=SIXT");
  await expect(tableRows(page, "Topics").getByRole("cell")).toContainText(["sixty", "in sync", "60", "3", "3", /^2(\.\d)? KiB/]);
  await follow(page, "sixty");
  await expect(tableRows(page, "Partitions")).toHaveCount(50);
  await follow(page, "Next");
  const three = /^\d, \d, \d$/;
  const cells = ["50", "in sync", /^\d \(epoch/, three, three, "0", "3", "3", /^2(\.\d)? KiB/];
  await expect(tableRows(page, "Partitions").first().getByRole("cell")).toHaveText(cells);
});

test("topics are searched and paged, and internal ones are hidden", async ({ page, cluster }) => {
  await cluster.shell(`for n in $(seq 10 61); do quorate topic create many-$n -b ${cluster.bootstrap}; done`);
  await page.goto("/topics");
  await page.getByRole("searchbox").fill("many-");
  await page.getByRole("searchbox").press("Enter");
  await expect(page).toHaveURL(/q=many-/);
  await follow(page, "Next");
  await expect(tableRows(page, "Topics")).toContainText(["many-60", "many-61"]);
  await page.goto("/topics?q=many-&page=18446744073709551615");
  await expect(tableRows(page, "Topics")).toHaveCount(2);

  await cluster.transact("many", "many-10", ["a", "commit"]);
  await page.goto("/topics?q=__transaction");
  await expect(page.getByText("No matches")).toBeVisible();
  await follow(page, "Show internal");
  await expect(tableRows(page, "Topics")).toHaveCount(1);
});

test("the rates follow a producer", async ({ page, cluster }) => {
  await cluster.createTopic("rated");
  const producer = cluster.traffic("rated");
  await page.goto("/topic?name=rated");
  await expect(page.getByRole("region", { name: "Records" })).toContainText(/Produced [1-9]/);
  await page.goto("/topics?q=rated");
  const rate = tableRows(page, "Topics").locator('[data-label="Record rate"]');
  await expect(rate).toHaveText(/^[1-9]/);
  await producer.stop();
  await expect(rate).toHaveText("0/s");
});

test("the partitions of a dead broker are marked until it returns", async ({ page, cluster }) => {
  await cluster.createTopic("frail-copied", { partitions: 3 });
  await cluster.createTopic("frail-single", { partitions: 30, replicas: 1 });
  await page.goto("/topics?q=frail-");
  await cluster.kill(3);
  await expect(tableRows(page, "Topics")).toContainText(["3 under-replicated", "offline"]);
  await follow(page, "frail-single");
  await page.getByRole("link", { name: "offline" }).click();
  await expect(tableRows(page, "Partitions").filter({ hasText: "in sync" })).toHaveCount(0);
  await expect(tableRows(page, "Partitions").first()).toContainText("offline");
  await cluster.start(3);
  await expect(page.getByText("No partition is in this state")).toBeVisible();
});

test("bad input stays text, and stays in the form", async ({ page }) => {
  for (const [label, input, problem] of [
    ["Name", HOSTILE, "<script>"],
    ["Partitions", "-1", "at least one partition"],
    ["Partitions", "99999999999", "out of range"],
    ["Replication factor", "4", "topic 'rejected'"],
    ["Configs", HOSTILE, "<script>"],
    ["Configs", `retention.ms=${"1".repeat(40_000)}`, "longer than"],
    ["Configs", "retention.ms", "is not key=value"],
  ]) {
    await page.goto("/topic/create?name=rejected");
    await page.getByLabel(label).fill(input);
    await press(page, "Create topic");
    await expect(page.locator("form [role=alert]")).toContainText(problem);
    await expect(page.getByLabel(label)).toHaveValue(input);
  }
  const query = new URLSearchParams({ name: HOSTILE, key: HOSTILE, q: HOSTILE, page: HOSTILE });
  const subpages = ["configs", "transactions", "alter-config", "add-partitions", "delete", "abort-hanging"];
  subpages.push("consumers", "delete-records", "replication");
  for (const path of ["/topics", "/topic", ...subpages.map((name) => `/topic/${name}`)]) {
    await page.goto(`${path}?${query}`);
    await expect(page.getByRole("main")).toContainText("<script>");
    await expect(page.getByRole("main")).not.toContainText("\u202e");
  }
  await page.goto("/topic?name=rejected");
  await expect(page.getByRole("main")).toContainText("unknown topic 'rejected'");
});

test.describe(() => {
  test.use({ ownCluster: "" });

  test("an empty list shows how to write the first record", async ({ page, cluster }) => {
    await page.goto("/topics");
    await cluster.shell(await shownCommand(page));
    await expect(tableRows(page, "Topics")).toContainText(["greetings"]);
  });
});

test.describe(() => {
  test.use({ ownCluster: "", user: "alice" });

  test("a user sees and changes only what the ACLs allow", { tag: "@secured" }, async ({ page, cluster }) => {
    await cluster.createTopic("described");
    await cluster.createTopic("secret");
    await cluster.quorate(["acl", "add", "alice", "--operation=Describe", "--topic=described"]);
    await cluster.transact("secret", "described", ["open"]);
    await page.goto("/topics");
    await expect(tableRows(page, "Topics")).toHaveText([/^described/]);
    await follow(page, "described");
    await expect(tableRows(page, "Partitions")).toContainText([/\d B$/]);
    await follow(page, "Delete");
    await confirm(page, "described");
    await expect(page.locator("form [role=alert]")).toContainText("permission denied");
    for (const [path, text] of [
      ["/topic?name=secret", "You may not describe this topic"],
      ["/topic/configs?name=described", "This needs DescribeConfigs"],
      ["/topic/transactions?name=described", "This needs Read on the topic"],
      ["/transaction?id=secret", "permission denied"],
      ["/transactions", "No transactional ids"],
      ["/reassignments", "You may not list reassignments"],
      ["/mirrors", "You may not describe mirrors"],
    ]) {
      await page.goto(path);
      await expect(page.getByRole("main")).toContainText(text);
    }
  });
});
