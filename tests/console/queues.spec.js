const { test, expect, HOSTILE } = require("./harness");
const { confirm, follow, press, rows, tile } = require("./harness/pages");
const { streamsMember } = require("./harness/streams");

test("a share group shows its lag and members, and is reset and deleted", async ({ page, cluster }) => {
  await cluster.createTopic("q-jobs");
  await cluster.produce("q-jobs", ["a", "b", "c", "d", "e"]);
  const consume = ["consume", "q-jobs", "--share", "q-workers", "--from-beginning", "--timeout=120"];
  await cluster.quorate([...consume, "--max=2"]);
  await page.goto("/groups?q=q-workers");
  await expect.poll(() => rows(page)).toEqual(["q-workers | Empty | share | q-jobs | 0 | 3"]);
  await follow(page, "q-workers");
  await expect(page.getByRole("columnheader", { name: "Start offset" })).toBeVisible();
  await expect(tile(page, "Lag")).toHaveText("3");

  const members = [1, 2].map(() => cluster.spawn(["quorate", ...consume, "--follow"]));
  await expect.poll(() => rows(page)).toEqual([expect.stringMatching(/^q-jobs \| 0 \| .* and 1 more \| \d \| 5 \| 0$/)]);
  await Promise.all(members.map((member) => member.stop()));

  await follow(page, "Reset offsets");
  await page.getByLabel("Target").selectOption("Log start");
  await press(page, "Preview");
  await confirm(page, "q-workers");
  await expect(tile(page, "Lag")).toHaveText("5");
  await follow(page, "Delete");
  await confirm(page, "q-workers");
  await expect(page.getByRole("status")).toContainText("Deleted group");
});

test("a streams group shows its missing topics, tasks and topology", { tag: "@open" }, async ({ page, cluster }) => {
  await expect(cluster.quorate(["group", "describe", "q-app"])).rejects.toThrow("unknown group");
  const stop = streamsMember(cluster, "q-app", "q-words", HOSTILE);
  try {
    await page.goto("/groups?q=q-app");
    await expect.poll(async () => (await rows(page)).join()).toContain("q-app | NotReady | streams");
    await follow(page, "q-app");
    await expect(page.getByText("until these topics exist")).toContainText("q-words");
    await cluster.createTopic("q-words", { partitions: 2 });
    await follow(page, "Members");
    await expect.poll(() => rows(page)).toEqual([expect.stringMatching(/<script>.* \| 0: 0–1 \| none$/)]);
    await follow(page, "Topology");
    await expect.poll(() => rows(page)).toEqual(["0 | q-words | – | q-app-changelog"]);
  } finally {
    stop();
  }
});
