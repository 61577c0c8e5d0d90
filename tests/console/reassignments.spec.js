const { test, expect } = require("./harness");
const { confirm, follow, shownCommand, tableRows } = require("./harness/pages");

// A drain moves the partitions of all topics.
test.use({ ownCluster: "" });

test("a throttled move shows its progress, and is cancelled", { tag: "@main" }, async ({ page, cluster }) => {
  await cluster.createTopic("moved", { replicas: 1 });
  await cluster.quorate(["produce", "moved"], { input: `${"x".repeat(100_000)}\n`.repeat(40) });
  const describe = () => cluster.quorate(["topic", "describe", "moved"]);
  const source = (await describe()).split("replicas ")[1][0];
  const drain = cluster.spawn(["quorate", "broker", "drain", source, "--throttle=1"]);
  await expect.poll(describe).toContain("adding");
  await drain.stop("SIGKILL");

  await page.goto("/reassignments");
  const cells = ["moved-0", source, /^\d$/, source, /^\d\d? %$/, /of 3\.8 MiB$/, "operator"];
  await expect(tableRows(page, "Reassignments").getByRole("cell")).toHaveText(cells);
  await expect(page.getByText("the mode is repair")).toBeVisible();
  await follow(page, "Cancel all");
  await confirm(page, "all");
  await expect(page.getByRole("status")).toContainText("Cancelled 1 reassignment.");
  await expect(page.getByText("No reassignment is in progress")).toBeVisible();
  await expect.poll(describe).toContain(`replicas ${source} `);
  await expect.poll(() => cluster.quorate(["topic", "configs", "moved"])).not.toContain(" topic");
});

test("a stalled move names its remedy, and the shown command cancels it", async ({ page, cluster }) => {
  await cluster.createTopic("stalled", { partitions: 3, replicas: 1 });
  await page.goto("/reassignments/cancel");
  const cancel = await shownCommand(page);
  await cluster.stop(3);
  await page.goto("/reassignments");
  cluster.spawn(["quorate", "broker", "drain", "3"]);
  await expect(page.getByRole("main")).toContainText("start its stopped brokers (3)");
  await expect(tableRows(page, "Reassignments").locator("[data-label=Progress]")).toHaveText(["stalled"]);
  await cluster.shell(cancel);
  await expect(page.getByText("No reassignment is in progress")).toBeVisible();
});
