// tests/tests/clusters/console.rs runs Playwright with this file, and starts the clusters. See README.md.
const { defineConfig } = require("@playwright/test");
const { launchOptions } = require("./harness/chromium");

const onlyMain = !process.env.CONSOLE_FLOWS;

// The timeouts only end a flow that hangs: other tests share the machine.
const STEP_TIMEOUT_MS = 30_000;

module.exports = defineConfig({
  outputDir: "../../target/console-flows",
  reporter: "list",
  workers: 1,
  forbidOnly: onlyMain,
  maxFailures: 5,
  timeout: 6 * STEP_TIMEOUT_MS,
  expect: { timeout: STEP_TIMEOUT_MS, toPass: { timeout: 2 * STEP_TIMEOUT_MS } },
  grep: onlyMain ? /@main/ : undefined,
  use: {
    launchOptions,
    actionTimeout: STEP_TIMEOUT_MS,
    navigationTimeout: STEP_TIMEOUT_MS,
    screenshot: "only-on-failure",
  },
  projects: [
    { name: "open", grepInvert: /@secured/ },
    {
      name: "secured",
      grep: onlyMain ? /(?=.*@main)(?=.*@secured)/ : undefined,
      grepInvert: /@open/,
      use: { secured: true },
    },
    { name: "screenshots", testMatch: "screenshots/pages.js", use: { secured: true } },
  ],
});
