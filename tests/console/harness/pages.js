// Steps that the flows of several pages share.
const { expect } = require("@playwright/test");

/** @typedef {import("@playwright/test").Page} Page */

/**
 * Submits a form, and waits for the next page.
 * @param {Page} page
 * @param {string} name The label of the button.
 */
async function press(page, name) {
  // The event must not be that of the page with the form.
  await page.waitForLoadState();
  await Promise.all([page.waitForEvent("load"), page.getByRole("button", { name, exact: true }).click()]);
}

/**
 * Submits the form of a destructive action.
 * @param {Page} page
 * @param {string} name
 */
async function confirm(page, name) {
  await page.getByLabel("to confirm").fill(name);
  await press(page, await page.locator("form.action button.danger").innerText());
}

/**
 * The command of the page, once it matches the input.
 * @param {Page} page
 */
async function shownCommand(page) {
  await expect(page.locator("#command[aria-busy]")).toHaveCount(0);
  return page.locator(".command code").innerText();
}

/**
 * The rows of the page's table without their buttons, as `cell | cell`.
 * @param {Page} page
 */
function rows(page) {
  return page.locator("tbody tr").evaluateAll((all) => {
    const cells = all.map((row) => [...row.querySelectorAll("td:not(.buttons)")]);
    return cells.map((row) => row.map((cell) => cell.textContent?.trim()).join(" | "));
  });
}

/**
 * Reloads a page that is not live until it has an element.
 * @param {import("@playwright/test").Locator} element
 */
async function reloadUntil(element) {
  await expect(async () => {
    await element.page().reload();
    expect(await element.isVisible()).toBe(true);
  }).toPass();
}

/**
 * Follows a link in the content of the page.
 * @param {Page} page
 * @param {string} name
 */
async function follow(page, name) {
  const links = page.getByRole("main").getByRole("link", { name, exact: true });
  await links.and(page.locator(":not(th *)")).click();
  await page.waitForLoadState();
}

/**
 * Clicks the title of a column.
 * @param {Page} page
 * @param {string} name
 */
async function sortBy(page, name) {
  await page.waitForLoadState();
  await Promise.all([page.waitForEvent("load"), page.locator("thead").getByRole("link", { name, exact: true }).click()]);
}

/**
 * The rows of a table, without its header.
 * @param {Page} page
 * @param {string} name
 */
function tableRows(page, name) {
  return page.getByRole("table", { name, exact: true }).locator("tbody tr");
}

/**
 * The value of a tile.
 * @param {Page} page
 * @param {string} label
 */
function tile(page, label) {
  return page.locator(".stat", { has: page.getByText(label, { exact: true }) }).locator(".value");
}

module.exports = { confirm, follow, press, reloadUntil, rows, shownCommand, sortBy, tableRows, tile };
