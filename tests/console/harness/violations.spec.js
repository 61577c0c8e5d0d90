const { test, expect } = require(".");

const CASES = {
  "script error": "<script>missing()</script>",
  dialog: "<script>alert(1)</script>",
  "request to another host": '<img src="http://other.invalid/">',
  CSP: `<meta http-equiv="Content-Security-Policy" content="default-src 'self'"><p style="color: red">`,
};

test("the harness detects each kind of violation", { tag: ["@main", "@open"] }, async ({ page, violations }) => {
  for (const [kind, body] of Object.entries(CASES)) {
    // No request leaves the browser.
    await page.route("**", (route) => route.fulfill({ contentType: "text/html", body }));
    await page.goto("/");
    await expect.poll(() => violations.join()).toContain(`${kind}: `);
  }
  await page.close();
  violations.length = 0;
});
