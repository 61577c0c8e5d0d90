// Sorting, record counts, and the consumers of a topic.
const { test, expect, HOSTILE } = require("./harness");
const { follow, rows, sortBy, tableRows, tile } = require("./harness/pages");

/** @typedef {import("@playwright/test").Page} Page */

/**
 * @param {Page} page
 * @param {string} title
 */
const column = (page, title) => page.locator(`td[data-label="${title}"]`);

test("partitions are counted, and sorted over all pages while they change", { tag: "@main" }, async ({ page, cluster }) => {
  await cluster.createTopic("t-sorted", { partitions: 60, replicas: 1 });
  await cluster.produce("t-sorted", Array(10).fill("a"), { partition: 55 });
  await cluster.produce("t-sorted", Array(9).fill("a"), { partition: 3 });
  await page.goto("/topic?name=t-sorted");
  await expect(tile(page, "Records")).toHaveText("19");
  await expect(page.locator("[aria-sort=ascending]")).toHaveText("Partition");

  await sortBy(page, "Records");
  await expect(page).toHaveURL(/\?name=t-sorted&sort=-records/);
  await expect(page.locator("[aria-sort=descending] a")).toBeFocused();
  const first = async () => (await column(page, "Partition").allInnerTexts()).slice(0, 3);
  await expect.poll(first).toEqual(["55", "3", "0"]);
  await cluster.produce("t-sorted", ["b", "c"], { partition: 3 });
  await expect.poll(first).toEqual(["3", "55", "0"]);

  await sortBy(page, "Records");
  await follow(page, "Next");
  await expect(page.locator("[aria-sort=ascending]")).toHaveText("Records");
  await expect(column(page, "Records")).toHaveText([...Array(8).fill("0"), "10", "11"]);
});

test("topics are sorted over all pages, and a search keeps the order", async ({ page, cluster }) => {
  await cluster.shell(`for n in $(seq 10 61); do quorate topic create t-lots-$n -b ${cluster.bootstrap}; done`);
  await cluster.createTopic("t-lots-wide", { partitions: 12 });
  await cluster.produce("t-lots-61", Array(10).fill("a"));
  await cluster.produce("t-lots-12", Array(9).fill("a"));
  const names = column(page, "Name");
  await page.goto("/topics?q=t-lots-");
  for (const [title, name] of [["Name", "wide"], ["Size", "61"], ["Partitions", "wide"], ["Records", "61"]]) {
    await sortBy(page, title);
    await expect(names.first()).toHaveText(`t-lots-${name}`);
    await expect(names).toHaveCount(50);
  }
  await page.getByRole("searchbox").fill("t-lots-1");
  await page.getByRole("searchbox").press("Enter");
  await expect(names).toHaveCount(10);
  await expect(names.first()).toHaveText("t-lots-12");

  cluster.traffic("t-lots-60");
  await page.goto("/topics?q=t-lots-&sort=-record-rate");
  await expect(names.first()).toHaveText("t-lots-60");
  await page.goto(`/topics?${new URLSearchParams({ q: "t-lots-", sort: HOSTILE })}`);
  await expect(names.first()).toHaveText("t-lots-10");
});

test("a count has a sign unless it is exact", async ({ page, cluster }) => {
  await cluster.createTopic("t-count-compacted", { configs: { "cleanup.policy": "compact" } });
  await cluster.createTopic("t-count-plain", { partitions: 3, replicas: 1 });
  await cluster.createTopic("t-count-transactional");
  await cluster.produce("t-count-compacted", [{ key: "a", value: "1" }]);
  for (const partition of [0, 1, 2]) await cluster.produce("t-count-plain", ["a", "b"], { partition });
  await cluster.transact("t-count", "t-count-transactional", ["a", "commit", "b", "abort"]);
  await page.goto("/topics?q=t-count-");
  await expect(column(page, "Records")).toHaveText(["≤ 1", "6", "≤ 4"]);
  await expect(page.getByText("≤ means at most")).toBeVisible();

  await cluster.kill(3);
  await expect(column(page, "Records").nth(1)).toHaveText("≥ 4");
  for (const sort of ["records", "-records"]) {
    await page.goto(`/topic?name=t-count-plain&sort=${sort}`);
    await expect(column(page, "Records")).toHaveText(["2", "2", "–"]);
  }
  await cluster.start(3);
  await cluster.quorate(["topic", "delete", "t-count-plain"]);
});

test("a topic lists its groups of all types with their lag in it", async ({ page, cluster }) => {
  for (const topic of ["t-read", "t-other"]) {
    await cluster.createTopic(topic);
    await cluster.produce(topic, ["a", "b", "c", "d", "e"]);
  }
  await page.goto("/topic?name=t-read");
  await follow(page, "Consumers");
  await expect(page.getByText("No consumers")).toBeVisible();
  const reset = (/** @type {string[]} */ ...flags) => cluster.quorate(["group", "reset-offsets", "--execute", ...flags]);
  await reset("tc-both", "--topic=t-read", "--topic=t-other", "--to-offset=1");
  await reset("tc-elsewhere", "--topic=t-other", "--to-offset=0");
  await reset("tc-share", "--share", "--topic=t-read", "--to-earliest");
  cluster.member("t-read", "tc-running", { protocol: "consumer" });
  await expect
    .poll(() => rows(page))
    .toEqual([
      "tc-both | Empty | classic | 0 | 4",
      "tc-running | Stable | consumer | 1 | 0",
      "tc-share | Empty | share | 0 | 5",
    ]);
  await sortBy(page, "Lag");
  await expect(column(page, "Lag")).toHaveText(["5", "4", "0"]);

  await page.goto("/groups?q=tc-");
  await sortBy(page, "Lag");
  await expect(tableRows(page, "Groups").first()).toHaveText(/^tc-both.*8$/);
});

test("every title of a table sorts it in both orders", async ({ page, cluster }) => {
  await cluster.createTopic("t-titles", { partitions: 2 });
  await cluster.transact("t-titles", "t-titles", ["open"]);
  await cluster.quorate(["quota", "set", "--client-id=t-titles", "producer_byte_rate=1000000"]);
  await cluster.quorate(["user", "create", "t-titles"], { input: "secret" });
  await cluster.quorate(["group", "reset-offsets", "t-titles", "--topic=t-titles", "--to-earliest", "--execute"]);
  const ofTopic = ["", "/consumers", "/configs", "/transactions"].map((tab) => `/topic${tab}?name=t-titles`);
  const ofGroup = ["/group?id=t-titles", "/group/reset?id=t-titles&to=latest", "/transaction?id=t-titles"];
  const lists = ["/", "/consensus", "/topics", "/groups", "/transactions", "/users", "/quotas"];
  for (const path of [...lists, ...ofTopic, ...ofGroup, ...(cluster.secured ? ["/acls"] : [])]) {
    if (path === "/acls") await cluster.quorate(["acl", "add", "t-titles", "--consumer", "--topic=t-titles", "--group=t"]);
    await page.goto(path);
    const head = page.locator("thead").first();
    await expect(head, path).toBeVisible();
    for (const url of await head.getByRole("link").evaluateAll((links) => links.map((link) => link.href))) {
      const html = await (await page.request.get(url)).text();
      expect(html, url).toContain(`aria-sort="${url.includes("sort=-") ? "descending" : "ascending"}"><a id="sort"`);
    }
  }
  await cluster.quorate(["transaction", "abort", "t-titles"]);
});

test("a hanging broker costs only its own rows", async ({ page, cluster }) => {
  await cluster.createTopic("t-hanging", { partitions: 3, replicas: 1 });
  for (const partition of [0, 1, 2]) await cluster.produce("t-hanging", ["a"], { partition });
  await cluster.pause((await cluster.controller()) === 3 ? 2 : 3);
  await page.goto("/topic?name=t-hanging&sort=records");
  await expect(column(page, "Records")).toHaveText(["1", "1", "–"]);
  await expect(tile(page, "Records")).toHaveText("≥ 2");
  for (const path of ["/topic/consumers?name=t-hanging", "/cluster/configs", "/broker?id=1"]) {
    await expect.poll(async () => (await page.goto(path))?.status(), path).toBe(200);
  }
  await cluster.quorate(["topic", "delete", "t-hanging"]);
});
