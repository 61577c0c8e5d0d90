// The scripts that every page has: updates in place, the stream, and the equivalent command.
const { test, expect } = require("./harness");

const MAIN = { tag: ["@main", "@open"] };
const OPEN = { tag: "@open" };

test("an update keeps focus, selection, scrolling, open details and input", MAIN, async ({ page }) => {
  const show = (names, count) => {
    const rows = names.map((name) => `<tr><td><a href="/">${name}</a><td>${name}=${count}`);
    const html = `${"<div class=notice>!</div>".repeat(count % 2)}
      <div class=command><pre>${`${count}\n`.repeat(99)}</pre></div><input value=${count}>
      <details><summary>More</summary>${count}</details><table>${rows.join("")}</table>`;
    return page
      .getByRole("main")
      .evaluate(async (main, html) => (await import("/assets/patch.js")).patch(main, html), html);
  };
  await page.goto("/topic/create");
  await show(["ash", "birch", "cedar", "elm"], 8);
  await page.getByRole("textbox").fill("typed");
  await page.getByText("More").click();
  await page.locator("pre").evaluate((pre) => (pre.scrollTop = 40));
  await page.getByRole("link", { name: "cedar" }).focus();
  await page.getByText("cedar=8").evaluate(({ firstChild: text }) => {
    getSelection().setBaseAndExtent(text, 0, text, text.length);
  });

  await show(["fir", "cedar", "elm", "ash"], 11);
  await expect(page.locator("td + td")).toHaveText(["fir=11", "cedar=11", "elm=11", "ash=11"]);
  await expect(page.getByRole("link", { name: "cedar" })).toBeFocused();
  expect(await page.evaluate(() => String(getSelection()))).toBe("cedar=11");
  await expect(page.locator("pre")).toHaveJSProperty("scrollTop", 40);
  await expect(page.locator("details[open]")).toHaveText("More11");
  await expect(page.getByRole("textbox")).toHaveValue("typed");
});

test("a page recovers from an HTTP error, and keeps the typed search", MAIN, async ({ page, cluster }) => {
  let isFailing = true;
  await page.route("**/live/**", (route) =>
    isFailing ? route.fulfill({ status: 503, contentType: "text/plain", body: "<b>Full" }) : route.continue(),
  );
  await page.goto("/topics?q=after-error");
  await expect(page.locator("#banner")).toContainText("<b>Full");
  await page.getByRole("searchbox").fill("typed");
  await cluster.createTopic("after-error");
  isFailing = false;
  await expect(page.getByRole("link", { name: "after-error" })).toBeVisible();
  await expect(page.locator("#banner")).toBeHidden();
  await expect(page.locator("input:focus")).toHaveValue("typed");
});

test("a page reloads when a proxy redirects its stream to a login", OPEN, async ({ page }) => {
  let documents = 0;
  page.on("request", (request) => (documents += Number(request.isNavigationRequest())));
  const redirect = { status: 302, headers: { location: "/login" } };
  await page.route("**/live/**", (route) => (documents === 1 ? route.fulfill(redirect) : route.continue()));
  await page.goto("/topics", { waitUntil: "commit" });
  await expect(page.locator("#connection")).toHaveText("Live");
  expect(documents).toBe(2);
});

test("a hidden tab closes its stream, and catches up when it is shown", OPEN, async ({ page, cluster }) => {
  // Every tab of a headless browser is visible.
  const setHidden = (value) => {
    Object.defineProperty(document, "hidden", { value, configurable: true });
    document.dispatchEvent(new Event("visibilitychange"));
  };
  await page.goto("/topics?q=while-hidden");
  await expect(page.locator("#connection")).toHaveText("Live");
  const closed = page.waitForEvent("requestfailed", (request) => request.url().includes("/live/"));
  await page.evaluate(setHidden, true);
  await closed;
  await cluster.createTopic("while-hidden");
  await expect(page.locator("#banner")).toBeHidden();
  await page.evaluate(setHidden, false);
  await expect(page.getByRole("link", { name: "while-hidden" })).toBeVisible();
});

test("a link loads while six windows are live", OPEN, async ({ page, context }) => {
  const others = await Promise.all(Array.from({ length: 5 }, () => context.newPage()));
  for (const one of [...others, page]) {
    await one.goto("/topics");
    await expect(one.locator("#connection")).toHaveText("Live");
  }
  await page.getByRole("link", { name: "Groups", exact: true }).click();
  await expect(page.getByRole("heading", { level: 1 })).toHaveText("Groups");
});

test("events are parsed wherever the network splits them", OPEN, async ({ page }) => {
  await page.goto("/topic/create");
  const text = "event: a\ndata: ä€\ndata:\ndata:  event: x\n\n: comment\n\nevent:end\ndata:1\n\n";
  const receive = async ([text, size]) => {
    const { subscribe } = await import("/assets/stream.js");
    const bytes = [...new TextEncoder().encode(text)];
    const pull = (body) =>
      bytes.length ? body.enqueue(new Uint8Array(bytes.splice(0, size))) : body.close();
    window.fetch = async () => new Response(new ReadableStream({ pull }));
    const { promise, resolve } = Promise.withResolvers();
    const events = {};
    const listener = (event, data) => {
      events[event] = data;
      if (event === "end") resolve(events);
    };
    return promise.finally(subscribe(() => "/", listener));
  };
  for (let size = 1; size <= Buffer.byteLength(text); size++) {
    expect(await page.evaluate(receive, [text, size])).toEqual({ a: "ä€\n\n event: x", end: "1" });
  }
});

test(
  "the command follows the input, and is copied with and without the Clipboard API",
  OPEN,
  async ({ page }) => {
    for (const name of ["with-api", "without-api"]) {
      await page.goto("/topic/create");
      if (name === "without-api") await page.evaluate(() => delete Navigator.prototype.clipboard);
      const field = page.locator("input[name=name]");
      await field.pressSequentially(name);
      await expect(page.locator("#command code")).toContainText(name);
      const command = await page.locator("#command code").textContent();
      await page.getByRole("button", { name: "Copy" }).click();
      await expect(async () => {
        await field.clear();
        await field.press("ControlOrMeta+V");
        expect(await field.inputValue()).toBe(command);
      }).toPass();
    }
  },
);
