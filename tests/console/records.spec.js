const { writeFileSync } = require("node:fs");
const { join } = require("node:path");
const { test, expect, HOSTILE } = require("./harness");
const { follow, press, shownCommand } = require("./harness/pages");

/** @typedef {import("@playwright/test").Page} Page */

/** @type {(page: Page) => import("@playwright/test").Locator} */
const values = (page) => page.locator("#rows summary .value");
/** @type {(page: Page, name: string) => import("@playwright/test").Locator} */
const field = (page, name) => page.locator("form").getByLabel(name, { exact: true });
/** @type {(page: Page, name: string) => Promise<void>} */
const click = (page, name) => page.getByRole("button", { name, exact: true }).click();

/** @type {(first: number, last: number) => string[]} Values from `vFIRST` up or down to `vLAST`. */
const numbered = (first, last) =>
  Array.from({ length: Math.abs(last - first) + 1 }, (_, at) => `v${first + Math.sign(last - first) * at}`);

test("records are merged by time, paged, sought and filtered", { tag: "@main" }, async ({ page, cluster }) => {
  await cluster.createTopic("records-list", { partitions: 3 });
  const start = Date.now() - 100_000;
  const records = numbered(0, 59).map((value, at) => ({ key: `k${at}`, value, timestamp: start + 1000 * at }));
  for (const partition of [0, 1]) {
    const own = records.filter((_, at) => at % 2 === partition);
    await cluster.produce("records-list", own, { partition, codec: "zstd" });
  }
  await page.goto("/records?topic=records-list");
  await expect(values(page)).toHaveText(numbered(59, 10));
  await follow(page, "Older records");
  await expect(values(page)).toHaveText(numbered(9, 0));
  await page.keyboard.press("/");
  await expect(field(page, "Contains")).toBeFocused();
  await field(page, "From").selectOption("time");
  await field(page, "Offset or time (UTC)").fill(new Date(start + 4500).toISOString());
  await field(page, "Contains").fill("v4");
  await press(page, "Search");
  await expect(values(page)).toHaveText(numbered(40, 49));
  await page.goto("/records?topic=records-list&from=offset&at=28&partition=1");
  await expect(values(page)).toHaveText(["v57", "v59"]);
});

test("a form that arrives twice writes one record, and a new form another", async ({ page, cluster }) => {
  await cluster.createTopic("records-twice");
  await page.route("**/records/produce?*", async (route) => {
    await route.fetch({ maxRedirects: 0 });
    await route.continue();
  });
  for (const offset of [0, 1]) {
    await page.goto("/records/produce?topic=records-twice&value=same");
    await press(page, "Produce");
    await expect(page.getByRole("heading", { level: 1 })).toHaveText(`Partition 0, offset ${offset}`);
  }
});

test("the form and its command write the same record", { tag: "@main" }, async ({ page, cluster }) => {
  await cluster.createTopic("records-form", { partitions: 2 });
  const value = `\n{"z":12345678901234567890123,\n"a":${JSON.stringify(HOSTILE)}}\n`;
  await page.goto("/records/produce?topic=records-form");
  await field(page, "Key").fill(HOSTILE);
  await field(page, "Value").fill(value);
  await field(page, "Headers").fill("invalid");
  await press(page, "Produce");
  await expect(page.locator("form [role=alert]")).toContainText("header 1 is not name=value");
  await field(page, "Headers").fill(`via=${HOSTILE}\nvia=second`);
  await cluster.shell(await shownCommand(page));
  await press(page, "Produce");
  await expect(page.locator(".json")).toContainText(`{ "z": 12345678901234567890123, "a": `);
  expect(await cluster.quorate(["consume", "records-form"])).toBe(`${value}\n${value}\n`);

  await page.goto(`/records?topic=records-form&header=via=second&key=${encodeURIComponent(HOSTILE)}`);
  await expect(page.locator("#rows .offset")).toHaveText(["1", "0"]);
  await page.locator("#rows summary").last().press("Enter");
  const headers = page.getByRole("table", { name: "Headers" }).locator("td");
  await expect(headers).toHaveText(["via", /<script>.*\\u\{202e\}end/, "via", "second"]);
  await follow(page, "Text");
  await expect(page.locator("#rows .record-parts pre")).toContainText(`{"z":123`);
  await follow(page, "Hex");
  await expect(page.locator("#rows .dump")).toContainText("0000 0a 7b 22 7a");
});

test("a live tail resumes without duplicates, and counts what it skips", { tag: "@main" }, async ({ page, cluster }) => {
  await cluster.createTopic("records-live");
  await cluster.produce("records-live", ["before"]);
  await page.goto("/records?topic=records-live&from=live");
  await expect(values(page)).toHaveText(["before"]);
  await cluster.produce("records-live", ["live"]);
  await expect(values(page)).toHaveText(["live", "before"]);
  await click(page, "Stop");
  await cluster.produce("records-live", numbered(1, 80), { codec: "lz4" });
  await click(page, "Resume");
  await expect(values(page).first()).toHaveText("v80");
  // A slow node ends a sample before the page is full.
  const skipped = parseInt(await page.locator("#status .badge").innerText());
  expect(skipped).toBeGreaterThanOrEqual(30);
  await expect(values(page)).toHaveText([...numbered(80, skipped + 1), "live", "before"]);
});

test("a live tail survives its node and its topic", { tag: "@open" }, async ({ page, cluster }) => {
  await cluster.createTopic("records-restart");
  await cluster.produce("records-restart", ["first"]);
  await page.goto("/records?topic=records-restart&from=live");
  await expect(values(page)).toHaveText(["first"]);
  await cluster.kill(1);
  await expect(page.locator("#banner")).toBeVisible();
  await cluster.quorate(["produce", "records-restart", "--value=second"]);
  await cluster.start(1);
  await expect(values(page)).toHaveText(["second", "first"]);
  await cluster.quorate(["topic", "delete", "records-restart"]);
  await expect(page.locator("#banner")).toContainText("unknown topic");
  await cluster.createTopic("records-restart");
  await cluster.produce("records-restart", ["again"]);
  await expect(values(page)).toHaveText(["again", "second", "first"]);
});

test("tombstones and the records of aborted and open transactions are marked", async ({ page, cluster }) => {
  await cluster.createTopic("records-marks");
  await cluster.transact("records-a", "records-marks", ["1", "commit", "2", "abort", "3"]);
  await cluster.transact("records-b", "records-marks", ["4", "abort", "5", "commit"]);
  await cluster.quorate(["produce", "records-marks", "--key=k", "--tombstone"]);
  await page.goto("/records/produce?topic=records-marks");
  await field(page, "Tombstone").check();
  await press(page, "Produce");
  await expect(page.locator(".record .badge")).toHaveText("tombstone");
  const marked = ["1", "aborted2", "open transaction3", "aborted4", "5", "tombstone", "tombstone"];
  await page.goto("/records?topic=records-marks&from=oldest");
  await expect(values(page)).toHaveText(marked);
  await page.goto("/records?topic=records-marks");
  await expect(values(page)).toHaveText(marked.toReversed());
  await page.goto("/record?topic=records-marks&partition=0&offset=1");
  await expect(page.locator(".record")).toContainText("the marker that ends a transaction");
  await expect(page.locator(".record .command")).toHaveCount(0);
  await page.goto("/record?topic=records-marks&partition=0&offset=5");
  await expect(page.locator(".record .badge")).toHaveText("aborted");
  expect(await cluster.shell(await shownCommand(page))).toBe("4\n");
});

test("large records are cut, and a search continues after its budget", async ({ page, cluster }) => {
  await cluster.createTopic("records-large", { configs: { "max.message.bytes": 30_000_000 } });
  const file = join(cluster.directory, "large-record");
  const produce = ["-P", "-t", "records-large", "-X", "message.max.bytes=30000000"];
  writeFileSync(file, `${HOSTILE.padEnd(10_000_000, HOSTILE)}needle`);
  await cluster.kcat([...produce, "-k", HOSTILE.repeat(1000), file]);
  writeFileSync(file, Buffer.alloc(20_000_000));
  await cluster.kcat([...produce, "-z", "zstd", file]);
  await cluster.kcat([...produce, ...numbered(1, 5000).map((name) => `-H${name}=<b>`)], { input: "\0\x01" });

  await page.goto("/records?topic=records-large");
  await expect(values(page)).toHaveText(["00 01", /not read.*decompress/, /<script>.*cut, 9.\d MiB/]);
  await expect(page.locator("#rows summary").first()).toContainText("5,000 headers");
  for (const row of await values(page).all()) await row.click();
  await expect(page.locator(".record")).toContainText(["100 of 5,000 headers", "decompress", "Cut after 64 KiB"]);
  expect((await page.content()).length).toBeLessThan(500_000);

  await page.goto("/records?topic=records-large&text=needle&budget=1");
  await expect(page.locator("#notices")).toContainText("budget of 1 MiB");
  await expect(page.getByRole("progressbar")).toHaveAttribute("value", "66");
  await follow(page, "Continue the search");
  await expect(page.locator("#rows .offset")).toHaveText(["0"]);
});

test("a search can be stopped while it waits, and offline partitions are named", async ({ page, cluster }) => {
  await cluster.createTopic("records-offline", { partitions: 3, replicas: 1 });
  for (const partition of [0, 1, 2]) await cluster.produce("records-offline", ["v"], { partition });
  await page.route("**/records/search?*", () => {}, { times: 1 });
  await page.goto("/records?topic=records-offline");
  await Promise.all([page.waitForEvent("requestfailed"), click(page, "Stop")]);
  await expect(page.getByText("Stopped")).toBeVisible();
  await cluster.stop(3);
  await click(page, "Refresh");
  await expect(page.locator("#notices")).toContainText("partitions without a leader");
  await expect(values(page)).toHaveText(["v", "v"]);
});

test("a search that reconnects repeats no row, and continues after a stop", async ({ page, cluster }) => {
  await cluster.createTopic("records-stop");
  await cluster.produce("records-stop", numbered(1, 52));
  await page.goto("/records?topic=records-stop");
  await expect(page.locator("#stop")).toHaveText("Refresh");
  // Every connection breaks after its first progress.
  const whole = await (await page.request.get("/records/search?topic=records-stop")).text();
  const body = whole.slice(whole.indexOf("event: end")).replace("end", "progress");
  await page.route(/search\?topic=records-stop$/, (route) => route.fulfill({ body }));
  await click(page, "Refresh");
  await expect(page.locator("#banner")).toBeVisible();
  await click(page, "Stop");
  await expect(values(page)).toHaveText(numbered(52, 3));
  await follow(page, "Older records");
  await expect(values(page)).toHaveText(["v2", "v1"]);
});

test("thousands of partitions are listed in ranges", async ({ page, cluster }) => {
  await cluster.createTopic("records-wide", { partitions: 2000 });
  await cluster.produce("records-wide", ["far"], { partition: 999 });
  await page.goto("/records?topic=records-wide");
  await follow(page, "Next partitions");
  await expect(values(page)).toHaveText(["far"]);
  await cluster.quorate(["topic", "delete", "records-wide"]);
});

test("bad parameters are explained, and no page creates a topic", async ({ page, cluster }) => {
  await cluster.createTopic("records-empty");
  for (const [query, text] of [
    ["", "quorate produce records-empty"],
    ["from=offset&at=-1", "invalid offset"],
    ["from=offset&at=9223372036854775807", "No further records"],
    [`from=time&at=${encodeURIComponent(HOSTILE)}`, "invalid time"],
    ["partition=7", "has no partition 7"],
    ["cursor=x", "invalid cursor"],
    [`text=${encodeURIComponent(HOSTILE)}`, "No matching records"],
  ]) {
    await page.goto(`/records?topic=records-empty&${query}`);
    await expect(page.locator("main")).toContainText(text);
  }
  for (const path of ["/records", "/record", "/records/produce"]) {
    await page.goto(`${path}?topic=records-absent&partition=0&offset=0`);
    if (path.endsWith("produce")) await press(page, "Produce");
    await expect(page.locator("main")).toContainText("unknown topic");
  }
  expect(await cluster.quorate(["topic", "list"])).not.toContain("records-absent");
});

test.describe(() => {
  test.use({ user: "carol" });

  test("a user who may only write reads no record", { tag: "@secured" }, async ({ page, cluster }) => {
    await cluster.createTopic("records-denied");
    await cluster.quorate(["acl", "add", "carol", "--producer", "--topic=records-denied"]);
    await expect(() => cluster.quorate(["produce", "records-denied", "--value=secret"], { user: "carol" })).toPass();
    for (const path of ["/records?", "/records?from=live&", "/record?offset=0&"]) {
      await page.goto(`${path}topic=records-denied&partition=0`);
      await expect(page.locator("body")).toContainText("permission denied");
      await expect(page.locator("body")).not.toContainText("secret");
    }
  });
});
