const { mkdirSync, rmSync, writeFileSync } = require("node:fs");
const { tmpdir } = require("node:os");
const { join } = require("node:path");
const { test, expect } = require("./harness");
const { follow, rows, tile } = require("./harness/pages");

// The shared cluster is the source.
const sources = join(tmpdir(), `quorate-console-sources-${process.pid}`);
test.use({ ownCluster: `quorate.mirror.sources.dir=${sources}` });
test.beforeAll(() => mkdirSync(sources, { recursive: true }));
test.afterAll(() => rmSync(sources, { recursive: true }));

const tag = ["@main", "@open"];

test("a mirror shows its lag, and a halt its remedy", { tag }, async ({ page, cluster, sharedCluster }) => {
  const source = await sharedCluster();
  await source.start(...source.ids);
  await source.createTopic("copied");
  await source.quorate(["produce", "copied"], { input: "a\nb\n" });
  await page.goto("/mirrors");
  await expect(page.getByText("First define a source")).toBeVisible();
  writeFileSync(join(sources, "old.properties"), `bootstrap.servers=${source.bootstrap}\n`);
  await expect(page.locator(".command").last()).toContainText("quorate migrate old");

  await cluster.quorate(["mirror", "create", "old", "--topics=copied", "--groups=<script>alert(1)</script>"]);
  await expect(tile(page, "Time remaining")).toHaveText("caught up");
  await follow(page, "Topics");
  await expect.poll(() => rows(page)).toEqual(["copied | mirroring | 1 | 100 % | 0"]);
  await expect(page.getByRole("region", { name: "Source" })).toContainText("<script>alert(1)</script>");
  await follow(page, "copied");
  await expect(page.getByRole("main")).toContainText("this topic is a copy in the mirror old, 0 offsets behind");

  await source.quorate(["topic", "delete", "copied"]);
  await expect(page.getByRole("main")).toContainText("copied-0 is halted");
  await cluster.shell(`${await page.locator(".command code", { hasText: "failover" }).innerText()} --yes`);
  await expect(page.getByRole("main")).toContainText("and is promoted");
});
