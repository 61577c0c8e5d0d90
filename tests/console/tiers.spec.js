const { mkdirSync, renameSync, rmSync } = require("node:fs");
const { tmpdir } = require("node:os");
const { join } = require("node:path");
const { test, expect } = require("./harness");
const { tableRows, tile } = require("./harness/pages");

const directory = join(tmpdir(), `quorate-console-tiers-${process.pid}`);
const bucket = join(directory, "bucket");
const properties = [
  `quorate.tiered.url=file://${bucket}`,
  "quorate.tiered.segment.ms=100",
  "log.retention.check.interval.ms=100",
  // The first fetch of remote records returns none.
  "remote.fetch.max.wait.ms=1",
];
test.use({ ownCluster: properties.join("\n") });
test.beforeAll(() => mkdirSync(bucket, { recursive: true }));
test.afterAll(() => rmSync(directory, { recursive: true }));

test("a tiered topic shows both tiers, its remote records and an outage", async ({ page, cluster }) => {
  await cluster.createTopic("archive", { configs: { "remote.storage.enable": "true", "local.retention.ms": 1 } });
  await cluster.transact("archivist", "archive", ["kept", "commit", "dropped", "abort"]);
  await page.goto("/topic?name=archive");
  const cells = tableRows(page, "Tiers").locator("td");
  await expect(cells).toHaveText(["0", "up to date", "0", "4", "4", "0 B", /^[1-9]\d* B$/, "0 B"]);
  const remote = await tile(page, "Remote tier").innerText();

  await page.goto("/records?topic=archive");
  await expect(page.locator("#rows details")).toHaveText([/aborted.*dropped|dropped.*aborted/s, /kept/]);
  await page.goto("/topics");
  await expect(tableRows(page, "Topics").locator("td[data-label=Remote]")).toHaveText(remote);
  await page.goto("/topic/delete?name=archive");
  await expect(page.getByRole("main")).toContainText("quorate topic restore");
  await page.goto("/");
  await expect(tile(page, "Remote tier")).toHaveText(remote);

  renameSync(bucket, join(directory, "moved"));
  await cluster.produce("archive", ["later"]);
  await expect(page.locator(".notice", { hasText: bucket }).first()).toBeVisible();
  await page.locator(".notice", { hasText: bucket }).first().getByRole("link", { name: "Runbook" }).click();
  await expect(page.getByRole("heading", { name: "QuorateBucketUnavailable" })).toBeVisible();
});
