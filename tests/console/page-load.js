// For `make bench`: loads a URL five times with an empty cache. A line has the kilobytes with all assets and headers, the
// milliseconds until the page is both painted and loaded, and those until its HTML has arrived.
const { setTimeout } = require("node:timers/promises");
const { chromium } = require("@playwright/test");
const { launchOptions } = require("./harness/chromium");

const LOADS = 5;
// A new window keeps Chromium busy for this time.
const WINDOW_START_MS = 700;

/** Runs in the page. Returns null until its figures are complete. */
function figures() {
  const [navigation] = performance.getEntriesByType("navigation");
  const [paint] = performance.getEntriesByName("first-contentful-paint");
  if (!paint || !navigation.loadEventEnd) return null;
  const transfers = [navigation, ...performance.getEntriesByType("resource")];
  const bytes = transfers.reduce((sum, transfer) => sum + transfer.transferSize, 0);
  return [bytes / 1000, Math.max(paint.startTime, navigation.loadEventEnd), navigation.responseEnd];
}

/** @param {string} url */
async function main(url) {
  const browser = await chromium.launch(launchOptions);
  for (let load = 0; load < LOADS; load++) {
    const page = await browser.newPage();
    // Starts the renderer process of the site.
    await page.goto(new URL("/livez", url).href);
    await setTimeout(WINDOW_START_MS);
    const response = await page.goto(url);
    if (!response?.ok()) throw new Error(`${url}: ${await page.innerText("body")}`);
    let measured;
    while (!(measured = await page.evaluate(figures))) await setTimeout(100);
    console.log(measured.join(" "));
    await page.close();
  }
  await browser.close();
}

main(process.argv[2]);
