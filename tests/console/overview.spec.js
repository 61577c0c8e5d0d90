const { test, expect } = require("./harness");
const { tableRows } = require("./harness/pages");

/**
 * @param {import("@playwright/test").Page} page
 * @param {number} id
 */
const broker = (page, id) => tableRows(page, "Brokers").nth(id - 1);

test("the overview shows healthy brokers and charts their traffic", { tag: "@main" }, async ({ page, cluster }) => {
  await cluster.createTopic("overview-traffic");
  cluster.traffic("overview-traffic");
  await page.goto("/");
  await expect(page.getByText("Healthy.")).toBeVisible();
  for (const id of cluster.ids) await expect(broker(page, id)).toContainText(/ready.*B free/);
  await expect(page.getByRole("region", { name: "Throughput" })).toContainText(/Produced [1-9]/);
  await expect(page.getByRole("region", { name: "Produce latency" })).toContainText(/p99 \d/);
});

test("a warning of /readyz appears with its runbook", async ({ page, cluster }) => {
  await cluster.createTopic("overview-offline", { partitions: 3, replicas: 1 });
  await page.goto("/");
  await cluster.kill(3);
  await expect(broker(page, 3)).toContainText("fenced");
  const notice = page.locator(".notice", { hasText: "without a leader" }).first();
  await expect(async () => {
    const { warnings } = await (await page.request.get("/readyz")).json();
    expect(await notice.textContent()).toContain(warnings[0]);
  }).toPass();
  await notice.getByRole("link", { name: "Runbook" }).click();
  await expect(page.getByRole("heading", { level: 1 })).toHaveText("QuorateOfflinePartitions");
  await page.getByRole("link", { name: "Partitions without a leader" }).click();
  await expect(page.getByRole("heading", { level: 1 })).toHaveText("Partitions without a leader");
  await page.goto("/");
  await cluster.start(3);
  await expect(page.getByText("Healthy.")).toBeVisible();
});

test.describe(() => {
  test.use({ ownCluster: "broker.rack=<b>rack-{id}\nbroker.session.timeout.ms=600000\n" });

  test("an empty cluster shows commands that write the first record", async ({ page, cluster }) => {
    await page.goto("/");
    await expect(broker(page, 2)).toContainText("<b>rack-2");
    const guide = page.getByRole("region", { name: "Write the first record" });
    await expect(guide).toContainText(cluster.secured ? "QUORATE_COMMAND_CONFIG" : "on the PATH.");
    expect(await cluster.shell(await guide.locator("pre").innerText())).toMatch(/\nhello\n$/);
    await expect(guide).toBeHidden();
  });

  test("a broker that hangs does not hide the others", async ({ page, cluster }) => {
    const hanging = (await cluster.controller()) === 3 ? 2 : 3;
    await cluster.pause(hanging);
    await page.goto("/");
    await expect(broker(page, hanging)).toContainText("no response yet");
    await expect(broker(page, 1)).toContainText("ready");
    await cluster.resume(hanging);
    await expect(broker(page, hanging)).toContainText("ready");
  });
});

test.describe(() => {
  test.use({ user: "dave" });

  test("a user without rights sees only the brokers' addresses", { tag: "@secured" }, async ({ page }) => {
    await page.goto("/");
    await expect(page.getByText("Describe on the cluster")).toBeVisible();
    await expect(broker(page, 1)).toContainText("registered");
    await expect(broker(page, 1)).not.toContainText("free");
    await page.goto("/consensus");
    await expect(page.getByText("Describe on the cluster")).toBeVisible();
  });
});
