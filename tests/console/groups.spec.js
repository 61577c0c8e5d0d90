const { test, expect, HOSTILE } = require("./harness");
const { confirm, press, reloadUntil, rows, shownCommand, tile } = require("./harness/pages");

/** @typedef {import("./harness/cluster").Cluster} Cluster */

/**
 * Creates a topic with two partitions, and a group that has read two of the five records in the first.
 * @param {Cluster} cluster
 * @param {string} topic
 */
async function createGroup(cluster, topic, group = topic) {
  await cluster.createTopic(topic, { partitions: 2 });
  await cluster.produce(topic, ["a", "b", "c", "d", "e"]);
  await commit(cluster, `${topic}:0`, group, 2);
}

/**
 * @param {Cluster} cluster
 * @param {string} partitions
 * @param {string} group
 * @param {number} offset
 */
function commit(cluster, partitions, group, offset) {
  const flags = [`--topic=${partitions}`, `--to-offset=${offset}`, "--execute"];
  return cluster.quorate(["group", "reset-offsets", ...flags, "--", group]);
}

test("a group shows its lag, and a reset applies its preview", { tag: "@main" }, async ({ page, cluster }) => {
  await createGroup(cluster, "g-lag");
  await page.goto("/groups?q=G-LAG");
  await expect.poll(() => rows(page)).toEqual(["g-lag | Empty | classic | g-lag | 0 | 1 never committed ≥ 3"]);
  await page.getByRole("link", { name: "g-lag" }).first().click();
  await expect
    .poll(() => rows(page))
    .toEqual(["g-lag | 0 | – | 2 | 5 | 3", "g-lag | 1 | – | never committed | 0 | unknown"]);
  await expect(page.getByRole("region", { name: "Largest lags" }).getByRole("listitem")).toHaveText(["g-lag-0 3"]);

  await page.getByRole("link", { name: "Reset offsets" }).click();
  await page.getByLabel("Topics").fill("g-lag");
  await page.getByLabel("Target").selectOption("Log end");
  await press(page, "Preview");
  await expect(tile(page, "Skipped")).toHaveText("3");
  await cluster.produce("g-lag", ["after the preview"]);
  await confirm(page, "g-lag");
  await expect(page.getByRole("status")).toHaveText("Committed 2 offsets.");
  await expect(tile(page, "Lag")).toHaveText("1");
});

test("the command of a reset has the effect of its form", async ({ page, cluster }) => {
  await createGroup(cluster, "g-same");
  const describe = () => cluster.quorate(["group", "describe", "g-same"]);
  const targets = { "shift&value=-1": 4, "offset&value=9": 0, "time&value=2000-01-01T00:00:00": 5 };
  for (const [target, lag] of Object.entries(targets)) {
    await commit(cluster, "g-same:0", "g-same", 2);
    await page.goto(`/group/reset?id=g-same&to=${target}`);
    await cluster.shell(await shownCommand(page));
    const byCommand = await describe();
    await commit(cluster, "g-same:0", "g-same", 2);
    await confirm(page, "g-same");
    await expect(tile(page, "Lag")).toHaveText(`≥ ${lag}`);
    expect(await describe()).toBe(byCommand);
  }
});

test("a reset rejects bad input, a wrong name and an outdated preview", async ({ page, cluster }) => {
  await createGroup(cluster, "g-stale");
  const error = page.locator(".notice[role=alert]");
  for (const [query, reason] of [
    ["to=time&value=today", "use the format"],
    ["to=latest&topics=g-stale:7", "no partition 7"],
    ["to=shift&value=1&topics=g-stale", "never committed"],
    [`to=latest&topics=${"x".repeat(33000)}`, "longer than 32767 bytes"],
  ]) {
    await page.goto(`/group/reset?id=g-stale&${query}`);
    await expect(error).toContainText(reason);
  }
  await page.goto("/group/reset?id=g-stale&to=earliest");
  await confirm(page, "another");
  await expect(error).toContainText("to confirm");
  await commit(cluster, "g-stale:0", "g-stale", 4);
  await confirm(page, "g-stale");
  await expect(error).toContainText("changed since the preview");
  await expect(tile(page, "Read again")).toHaveText("4");
});

for (const protocol of ["classic", "consumer"]) {
  test(`a member of the ${protocol} protocol appears live, and prevents changes`, async ({ page, cluster }) => {
    const id = `g-${protocol}`;
    await createGroup(cluster, id);
    await page.goto(`/group?id=${id}&tab=members`);
    await expect(page.getByText("No members")).toBeVisible();
    const member = cluster.member(id, id, { protocol, clientId: HOSTILE });
    await expect(page.getByRole("table")).toContainText(`${id}: 0–1`);
    await expect(page.getByRole("cell").nth(1)).toHaveText(/<script>.*\\u\{202e\}/);
    await expect(page.getByText(`${protocol} protocol`)).toBeVisible();
    await page.goto(`/groups?q=${id}`);
    await expect.poll(async () => (await rows(page)).join()).toContain(`Stable | ${protocol} | ${id} | 1 |`);

    await page.goto(`/group/reset?id=${id}&to=earliest`);
    await expect(page.getByText("has members")).toBeVisible();
    await page.goto(`/group/delete?id=${id}`);
    await confirm(page, id);
    await expect(page.getByText("has members")).toBeVisible();
    await member.stop();
    await confirm(page, id);
    await expect(page.getByRole("status")).toContainText("Deleted group");
    expect((await page.goto(`/group?id=${id}`))?.status()).toBe(404);
  });

  test(`a user sees the permitted parts of a ${protocol} group`, { tag: "@secured" }, async ({ page, cluster }) => {
    const id = `g-few-${protocol}`;
    await createGroup(cluster, id);
    await cluster.createTopic(`g-secret-${protocol}`);
    await cluster.quorate(["user", "create", id], { input: "secret" });
    await expect(() => cluster.logIn(page, { user: id, password: "secret" })).toPass();
    await page.goto("/groups");
    await expect(page.getByText("No groups")).toBeVisible();
    await page.goto(`/group?id=${id}`);
    await expect(page.getByText("You may not describe this group")).toBeVisible();
    await cluster.quorate(["acl", "add", id, "--operation=describe", "--group", id, "--topic", id]);
    await reloadUntil(tile(page, "Lag"));
    await expect(tile(page, "Lag")).toHaveText("≥ 3");

    for (const action of ["reset", "delete"]) {
      await page.goto(`/group/${action}?id=${id}&to=latest`);
      await confirm(page, id);
      await expect(page.getByText("permission denied")).toBeVisible();
    }
    cluster.member(`g-secret-${protocol}`, id, { protocol });
    await page.goto(`/group?id=${id}`);
    await expect(page.getByText("topics that you may not describe")).toBeVisible();
    await expect(tile(page, "Lag")).toHaveText("≥ 3");
    expect(await page.content()).not.toContain("g-secret");
  });
}

test("a long client id is cut with a notice", async ({ page, cluster }) => {
  await createGroup(cluster, "g-cut");
  cluster.spawn(["kcat", "-b", cluster.bootstrap, "-X", `client.id=${"x".repeat(5000)}`, "-G", "g-cut", "g-cut"]);
  await page.goto("/group?id=g-cut&tab=members");
  await expect(page.getByRole("cell").nth(1)).toHaveText(/^x{256}… cut/);
});

test("any group id stays text in pages, URLs and commands", async ({ page, cluster }) => {
  await createGroup(cluster, "g-names");
  for (const id of [HOSTILE, "--g/../$(false)&id=#\r\n x\n\r", "..", "g-long".repeat(1000)]) {
    await commit(cluster, "g-names", id, 0);
    await page.goto(`/groups?${new URLSearchParams({ q: id.slice(0, 6) })}`);
    await page.locator("tbody").getByRole("link").first().click();
    await page.getByRole("link", { name: "Reset offsets" }).click();
    await page.getByLabel("Target").selectOption("Log end");
    await press(page, "Preview");
    await cluster.shell(await shownCommand(page));
    await page.getByRole("link", { name: "Cancel" }).click();
    await expect(tile(page, "Lag")).toHaveText("0");
    await page.getByRole("link", { name: "Delete", exact: true }).click();
    await confirm(page, await page.locator("label code").innerText());
    await expect(page.getByRole("status")).toContainText("Deleted group");
    await expect(cluster.quorate(["group", "describe", "--", id])).rejects.toThrow();
  }
});

test("a large group is paged, sorted by lag, and requested less often", async ({ page, cluster }) => {
  await cluster.createTopic("g-large", { partitions: 5000, replicas: 1 });
  await cluster.produce("g-large", ["a"], { partition: 77 });
  await commit(cluster, "g-large", "g-large", 0);
  await page.goto("/group?id=g-large");
  await expect(page.getByText("is updated less often")).toBeVisible();
  await page.getByRole("link", { name: "Next" }).click();
  await expect(page.getByText("51–100 of 5,000")).toBeVisible();
  await page.getByRole("link", { name: "By lag" }).click();
  await expect.poll(async () => (await rows(page))[0]).toBe("g-large | 77 | – | 0 | 1 | 1");
  await cluster.quorate(["topic", "delete", "g-large"]);
});

test("a partition without a leader is missing from the total", async ({ page, cluster }) => {
  await cluster.createTopic("g-offline", { partitions: 3, replicas: 1 });
  await commit(cluster, "g-offline", "g-offline", 0);
  await page.goto("/group?id=g-offline");
  await expect(tile(page, "Lag")).toHaveText("0");
  await cluster.kill(3);
  await expect(page.getByText("1 without a leader")).toBeVisible();
  await expect(tile(page, "Lag")).toHaveText("≥ 0");
  await cluster.start(3);
  await expect(tile(page, "Lag")).toHaveText("0");
  await cluster.quorate(["topic", "delete", "g-offline"]);
});
