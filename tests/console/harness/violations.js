// Detects the events that fail every flow.
const { LOCAL_HOSTS } = require("./chromium");

/**
 * Returns a list that receives the violations of all pages of a context.
 * @param {import("@playwright/test").BrowserContext} context
 * @returns {string[]}
 */
function watchViolations(context) {
  /** @type {string[]} */
  const violations = [];
  context.on("weberror", (event) => violations.push(`script error: ${event.error().stack || event.error()}`));
  context.on("dialog", (dialog) => {
    violations.push(`dialog: ${dialog.message()}`);
    return dialog.dismiss();
  });
  context.on("request", (request) => {
    const { hostname, href } = new URL(request.url());
    if (hostname && !LOCAL_HOSTS.includes(hostname)) violations.push(`request to another host: ${href}`);
  });
  // The log also has the violations of markup that is parsed outside of the document, which raise no event in it.
  context.on("console", (message) => {
    if (/Content.Security.Policy/.test(message.text())) violations.push(`CSP: ${message.text()}`);
  });
  return violations;
}

module.exports = { watchViolations };
