// Configs, the deletion of records and offsets, the replication factor, and the read-only mode.
const { test, expect, HOSTILE } = require("./harness");
const { confirm, follow, press, rows, shownCommand, tableRows, tile } = require("./harness/pages");

/** @typedef {import("@playwright/test").Page} Page */

/** @param {Page} page */
const problem = (page) => page.locator(".notice[role=alert]");

/**
 * @param {Page} page
 * @param {string} key
 */
const config = (page, key) => tableRows(page, "Configs").filter({ has: page.getByText(key, { exact: true }) }).first();

test("a deletion of records keeps those after its preview", { tag: "@main" }, async ({ page, cluster }) => {
  await cluster.createTopic("o-purged");
  await cluster.produce("o-purged", ["a", "b", "c"]);
  await page.goto("/topic?name=o-purged");
  await follow(page, "Delete records");
  await page.getByLabel("Records").selectOption("All");
  await press(page, "Preview");
  expect(await rows(page)).toEqual(["0 | 0 | 3 | 3 | 0"]);
  await cluster.produce("o-purged", ["later"]);
  await confirm(page, "o-purged");
  await expect(tile(page, "Records")).toHaveText("1");
  expect(await cluster.quorate(["consume", "o-purged", "--from-beginning"])).toBe("later\n");
});

test("a deletion of records equals its command, and rejects bad input", async ({ page, cluster }) => {
  const records = [1000, 2000, 3000].map((timestamp) => ({ value: "a", timestamp }));
  for (const topic of ["o-form", "o-twin"]) {
    await cluster.createTopic(topic, { partitions: 2, configs: { "retention.ms": -1 } });
    for (const partition of [0, 1]) await cluster.produce(topic, records, { partition });
  }
  for (const [query, starts] of [
    ["before=offset&value=1&partitions=1", ["0", "1"]],
    ["before=time&value=1970-01-01T00:00:03", ["2", "2"]],
  ]) {
    await page.goto(`/topic/delete-records?name=o-form&${query}`);
    await cluster.shell(`${(await shownCommand(page)).replace("o-form", "o-twin")} --yes`);
    await confirm(page, "o-form");
    await expect(page.locator('[data-label="Start offset"]')).toHaveText(starts);
    await page.goto("/topic?name=o-twin");
    await expect(page.locator('[data-label="Start offset"]')).toHaveText(starts);
  }
  for (const [query, text] of [
    ["before=offset&value=", "whole number"],
    ["before=offset&value=9", "ends at offset 3"],
    ["before=offset&value=1", "Nothing to delete"],
    ["before=end&partitions=7", "no partition 7"],
    [`before=end&${new URLSearchParams({ partitions: HOSTILE })}`, "<script>"],
  ]) {
    await page.goto(`/topic/delete-records?name=o-form&${query}`);
    await expect(page.getByRole("main")).toContainText(text);
    await expect(page.locator("form.action")).toHaveCount(0);
  }

  await page.goto("/topic/delete-records?name=o-form&before=end");
  await confirm(page, "o-twin");
  await expect(problem(page)).toContainText("to confirm");
  await cluster.quorate(["topic", "delete", "o-form"]);
  await cluster.createTopic("o-form", { partitions: 2 });
  for (const partition of [0, 1]) await cluster.produce("o-form", ["a", "b", "c"], { partition });
  await confirm(page, "o-form");
  await expect(problem(page)).toContainText("changed since the preview");
  await expect(tile(page, "Deleted")).toHaveText("6");
});

test("offsets are deleted only as they were previewed", async ({ page, cluster }) => {
  await cluster.createTopic("o-read", { partitions: 3 });
  await cluster.produce("o-read", ["a", "b"]);
  const commit = (/** @type {number} */ offset) =>
    cluster.quorate(["group", "reset-offsets", "o-reader", "--topic=o-read", `--to-offset=${offset}`, "--execute"]);
  await commit(1);
  await page.goto("/group?id=o-reader");
  await follow(page, "Delete offsets");
  await expect(tableRows(page, "Preview")).toHaveCount(3);
  await page.getByLabel("Topics").fill("o-read:0");
  await press(page, "Preview");
  await commit(2);
  await confirm(page, "o-reader");
  await expect(problem(page)).toContainText("changed since the preview");
  expect(await rows(page)).toEqual(["o-read | 0 | 2"]);
  await confirm(page, "o-reader");
  await expect(page.getByRole("status")).toHaveText("Deleted 1 offset of group 'o-reader'.");

  await page.goto("/group/delete-offsets?id=o-reader&topics=o-read:1");
  await cluster.shell(`${await shownCommand(page)} --yes`);
  await page.goto("/group/delete-offsets?id=o-reader");
  expect(await rows(page)).toEqual(["o-read | 2 | 0"]);

  cluster.member("o-read", "o-reader");
  await page.goto("/group?id=o-reader");
  await expect(tile(page, "State")).toHaveText("Stable");
  await page.goto("/group/delete-offsets?id=o-reader&topics=o-read:2");
  await confirm(page, "o-reader");
  await expect(problem(page)).toContainText("stop them first");
});

test("the replication factor rises by the form, and falls by its command", async ({ page, cluster }) => {
  await cluster.createTopic("o-copied", { partitions: 2, replicas: 2 });
  await cluster.produce("o-copied", ["a"]);
  await page.goto("/topic?name=o-copied");
  await follow(page, "Change replication");
  for (const [factor, text] of [["4", "broker"], ["0", "at least 1"], ["2", "Nothing to change"], ["3", "to confirm"]]) {
    await page.getByLabel("Replication factor").fill(factor);
    await press(page, "Preview");
    await expect(page.getByRole("main")).toContainText(text);
  }
  await confirm(page, "o-copied");
  await expect(page.getByRole("status")).toContainText("Started 2 reassignments");
  await expect(page.locator("[data-label=ISR]")).toHaveText([/^\d, \d, \d$/, /^\d, \d, \d$/]);
  await page.goto("/topic/replication?name=o-copied&factor=2");
  await cluster.shell(await shownCommand(page));
  await page.goto("/topic?name=o-copied");
  await expect(page.locator("[data-label=Replicas]")).toHaveText([/^\d, \d$/, /^\d, \d$/]);
});

test("a broker's config overrides that of the cluster until it is deleted", async ({ page, cluster }) => {
  const key = "log.cleaner.delete.retention.ms";
  await page.goto("/");
  await follow(page, "Configs");
  await follow(page, "Set config");
  await page.getByLabel("Key").fill(key);
  await press(page, "Continue");
  await page.getByLabel("Value").fill(HOSTILE);
  await confirm(page, "cluster");
  await expect(problem(page)).toContainText("<script>");
  await page.getByLabel("Value").fill("7200000");
  await confirm(page, "cluster");
  await expect(config(page, key)).toContainText("7200000 (2 h)cluster");

  await follow(page, "Broker 2");
  await expect(config(page, "node.id")).toContainText("2broker fileonly in the file");
  await expect(config(page, key)).toContainText("(2 h)cluster");
  await config(page, key).getByRole("link", { name: "Edit" }).click();
  await page.waitForLoadState();
  await page.getByLabel("Value").fill("10800000");
  await cluster.shell(await shownCommand(page));
  await follow(page, "Cancel");
  await expect(config(page, key)).toContainText("(3 h)broker");
  await config(page, key).getByRole("link", { name: "Edit" }).click();
  await page.getByLabel("Inherit").check();
  await confirm(page, "broker 2");
  await expect(config(page, key)).toContainText("(2 h)cluster");

  await page.goto(`/config/alter?key=${key}&inherit=on`);
  await cluster.shell(await shownCommand(page));
  await page.goto(`/broker?id=2&q=${key}`);
  await expect(config(page, key)).toContainText("default");
  await page.goto("/broker?id=9");
  await expect(page.getByText("Broker 9 is not running")).toBeVisible();
});

test("a config of a group is set and deleted", async ({ page, cluster }) => {
  const key = "share.auto.offset.reset";
  await cluster.createTopic("o-tuned");
  await cluster.quorate(["group", "reset-offsets", "o tuned", "--topic=o-tuned", "--to-earliest", "--execute"]);
  await page.goto("/group?id=o+tuned");
  await follow(page, "Configs");
  await config(page, key).getByRole("link").click();
  await page.getByLabel("Value").fill("earliest");
  await confirm(page, "o tuned");
  await expect(config(page, key)).toContainText("earliestgroup");
  await config(page, key).getByRole("link").click();
  await page.waitForLoadState();
  await page.getByLabel("Inherit").check();
  await cluster.shell(await shownCommand(page));
  await follow(page, "Cancel");
  await expect(config(page, key)).toContainText("latestdefault");
});

test.describe(() => {
  test.use({ ownCluster: "ssl.key.password=o-not-shown" });

  test("a secret is in no page or command", async ({ page }) => {
    await page.goto("/broker?id=1&q=ssl.key.password");
    await expect(config(page, "ssl.key.password")).toContainText("secretbroker file");
    expect(await page.content()).not.toContain("o-not-shown");
    await page.goto("/config/alter?broker=1&key=ssl.key.password");
    await page.getByLabel("Value").fill("o-not-shown");
    expect(await shownCommand(page)).toContain("ssl.key.password=SECRET");
    await confirm(page, "broker 2");
    expect(await page.content()).not.toContain("o-not-shown");
  });
});

test.describe(() => {
  test.use({ user: "dave" });

  test("a user without permissions is denied", { tag: "@secured" }, async ({ page, cluster }) => {
    await cluster.createTopic("o-guarded");
    await cluster.produce("o-guarded", ["a"]);
    for (const path of ["/cluster/configs", "/broker?id=1", "/group/configs?id=g", "/topic/consumers?name=o-guarded"]) {
      expect((await page.goto(path))?.status(), path).toBe(403);
      await expect(page.getByText("You may not")).toBeVisible();
    }
    await page.goto("/config/alter?key=log.retention.ms&value=1");
    await confirm(page, "cluster");
    await expect(page.locator("form [role=alert]").first()).toContainText("permission denied");

    await cluster.quorate(["acl", "add", "dave", "--operation=Describe", "--topic=o-guarded"]);
    await expect.poll(async () => (await page.goto("/topic?name=o-guarded"))?.status()).toBe(200);
    await page.goto("/topic/delete-records?name=o-guarded&before=end");
    await confirm(page, "o-guarded");
    await expect(problem(page)).toContainText("permission denied");
    await expect(tile(page, "Deleted")).toHaveText("1");
  });
});

test.describe(() => {
  test.use({ ownCluster: "quorate.console.read.only=true" });

  test("a read-only console has a mark, no buttons for changes, and rejects them", async ({ page, cluster }) => {
    await cluster.createTopic("kept");
    await cluster.produce("kept", ["first"]);
    await cluster.quorate(["group", "reset-offsets", "kept", "--topic=kept", "--to-earliest", "--execute"]);
    await cluster.quorate(["quota", "set", "--client-id=kept", "producer_byte_rate=1000000"]);
    const ofTopic = ["/topic?name=kept", "/topic/configs?name=kept", "/record?topic=kept&partition=0&offset=0"];
    for (const path of ["/", "/topics", ...ofTopic, "/broker?id=1", "/group?id=kept", "/users", "/acls", "/quotas"]) {
      expect((await page.goto(path))?.status(), path).toBe(200);
      await expect(page.getByText("Read-only", { exact: true })).toBeVisible();
      for (const url of await page.locator("main a[href]").evaluateAll((links) => links.map((link) => link.href))) {
        if (!url.includes("sort=")) expect((await page.request.get(url)).status(), url).toBe(200);
      }
    }
    await cluster.quorate(["quota", "set", "--client-id=later", "producer_byte_rate=1000000"]);
    await expect(tableRows(page, "Quotas")).toHaveCount(2);
    await expect(page.locator("main .button")).toHaveCount(0);

    const request = { form: { confirm: "kept" }, headers: { origin: cluster.url(1) } };
    const response = await page.request.post("/topic/delete?name=kept", request);
    expect(response.status()).toBe(403);
    expect(await response.text()).toContain("this console is read-only");
    expect(await (await page.request.get("/records/download?topic=kept")).text()).toContain('"first"');
    if (cluster.secured) {
      await press(page, "Log out");
      await expect(page.getByRole("heading", { name: "Log in" })).toBeVisible();
    }
  });
});
