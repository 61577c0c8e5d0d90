// Selects the machine's Chromium, and confines it to loopback.
const { execSync } = require("node:child_process");

const LOCAL_HOSTS = ["127.0.0.1", "localhost"];
// The full browser renders its own toolbars for each flow, even without a window.
const FIND_CHROMIUM = "command -v chromium-headless-shell || command -v chromium";

/** @type {import("@playwright/test").LaunchOptions} */
const launchOptions = {
  executablePath: process.env.CHROMIUM || execSync(FIND_CHROMIUM, { encoding: "utf8" }).trim(),
  args: [
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-gpu",
    "--disable-quic",
    "--disable-sync",
    "--no-proxy-server",
    `--host-resolver-rules=MAP * ~NOTFOUND${LOCAL_HOSTS.map((host) => `, EXCLUDE ${host}`).join("")}`,
  ],
};

module.exports = { launchOptions, LOCAL_HOSTS };
