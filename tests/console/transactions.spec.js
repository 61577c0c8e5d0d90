const { test, expect, HOSTILE } = require("./harness");
const { confirm, follow, shownCommand, tableRows } = require("./harness/pages");

/**
 * @param {import("./harness/cluster").Cluster} cluster
 * @param {string} topic
 */
const committed = (cluster, topic) => cluster.quorate(["consume", topic, "--isolation=read_committed"]);

test("the transaction that blocks a partition is found and aborted", { tag: "@main" }, async ({ page, cluster }) => {
  await cluster.createTopic("held");
  await cluster.transact("holder", "held", ["before", "commit", "open"]);
  await cluster.produce("held", ["after"]);
  await page.goto("/transactions?q=HOLDER&open=on");
  await expect(tableRows(page, "Transactional ids").getByRole("cell")).toContainText(["holder", "Ongoing"]);
  await follow(page, "holder");
  await follow(page, "held-0");
  await expect(tableRows(page, "Open transactions").getByRole("cell")).toContainText(["0", "2", "holder", "Ongoing"]);
  await follow(page, "Abort");
  await confirm(page, "holder");
  await expect(page.getByRole("main")).toContainText("Empty");
  await expect.poll(() => committed(cluster, "held")).toBe("before\nafter\n");
  await page.goto("/transactions?q=holder&open=on");
  await expect(page.getByText("No matches")).toBeVisible();
});

test("a hostile id stays text, also in the command that aborts it", async ({ page, cluster }) => {
  await cluster.createTopic("odd-ids");
  await cluster.transact(`-odd/../$(exit 1)${HOSTILE}${"x".repeat(1000)}`, "odd-ids", ["open"]);
  await page.goto("/transactions?q=-odd/");
  await expect(tableRows(page, "Transactional ids")).toContainText(["\\u{202e}"]);
  await expect(page.getByRole("main")).not.toContainText("x".repeat(300));
  await tableRows(page, "Transactional ids").getByRole("link").click();
  await follow(page, "Abort");
  await cluster.shell(await shownCommand(page));
  await follow(page, "Cancel");
  await expect(page.getByRole("main")).toContainText("Empty");
});

test.describe(() => {
  test.use({ ownCluster: "" });

  test("only a hanging transaction is aborted in its partition", async ({ page, cluster }) => {
    for (const topic of ["by-form", "by-command"]) {
      await cluster.createTopic(topic);
      await cluster.transact(topic, topic, ["open"]);
      await cluster.produce(topic, ["after"]);
    }
    await page.goto("/topic/abort-hanging?name=by-form");
    await confirm(page, "by-form");
    await expect(page.locator("form [role=alert]")).toContainText("no transaction is hanging");

    await cluster.quorate(["topic", "delete", "__transaction_state"]);
    await page.goto("/transactions");
    await follow(page, "by-form-0");
    await expect(tableRows(page, "Open transactions")).toContainText(["hanging"]);
    await follow(page, "Abort");
    await cluster.shell((await shownCommand(page)).replace("by-form", "by-command"));
    await confirm(page, "by-form");
    await expect(page.getByRole("status")).toContainText("Aborted 1 hanging transaction.");
    await expect.poll(() => committed(cluster, "by-form")).toBe("after\n");
    await expect.poll(() => committed(cluster, "by-command")).toBe("after\n");
  });
});
