const { test, expect, HOSTILE } = require("./harness");
const { confirm, press, rows, shownCommand } = require("./harness/pages");

test("a quota is set and removed, and its command sets the same", { tag: "@main" }, async ({ page, cluster }) => {
  const listed = () => expect.poll(() => cluster.quorate(["quota", "list"]));
  await page.goto("/quota/set");
  await page.getByLabel("User", { exact: true }).fill("q-one");
  await page.getByLabel("Default for each client id").check();
  await page.getByRole("combobox").selectOption("request_percentage");
  await page.getByLabel("Limit").fill("12.5");
  const command = await shownCommand(page);
  await press(page, "Set quota");
  await expect.poll(() => rows(page)).toContain("q-one | default | – | request_percentage | 12.5 %");
  await page.getByRole("row", { name: "q-one" }).getByRole("link", { name: "Remove" }).click();
  await confirm(page, "request_percentage");
  await listed().not.toContain("q-one");
  await cluster.shell(command);
  await listed().toMatch(/q-one +<default> +- +request_percentage +12.5/);
});

test("one quota of any client id is changed and removed", async ({ page, cluster }) => {
  const quotas = ["request_percentage=5", "controller_mutation_rate=9"];
  await cluster.quorate(["quota", "set", `--client-id=-q-odd\n${HOSTILE}`, ...quotas]);
  const own = page.getByRole("row", { name: "q-odd" });
  await page.goto("/quotas?q=q-odd");
  await own.first().getByRole("link", { name: "Change" }).click();
  await page.getByLabel("Limit").fill("7");
  await press(page, "Change quota");
  await expect(own).toHaveText([/<script>.*7 %/, /9\/s/]);
  await own.first().getByRole("link", { name: "Remove" }).click();
  await cluster.shell(await shownCommand(page));
  await page.getByRole("link", { name: "Cancel" }).click();
  await expect(own).toHaveText([/9\/s/]);
});

test("an invalid quota is rejected with its reason", async ({ page }) => {
  for (const [query, reason] of [
    ["value=1", "enter a user"],
    ["user=q&value=0", "above 0"],
    ["user=q&value=1.5", "whole number"],
    ["ip=laptop&value=1", "not an IP address"],
    ["ip=10.0.0.1&user=q&value=1", "cannot be combined"],
  ]) {
    await page.goto(`/quota/set?${query}`);
    await press(page, "Set quota");
    await expect(page.locator("form [role=alert]")).toContainText(reason);
  }
});
