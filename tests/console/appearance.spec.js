// Keyboard, phone and colours. The harness fails every flow on a request to another host or a violation of the policy.
const { test, expect, HOSTILE } = require("./harness");

const SECTIONS = "/ /consensus /topics /reassignments /groups /transactions /users /acls /quotas".split(" ");

test("a topic is found and opened by keyboard", { tag: "@main" }, async ({ page, cluster }) => {
  await cluster.createTopic("by-keyboard");
  await page.goto("/topics");
  await page.keyboard.press("Tab");
  await expect(page.getByRole("link", { name: "Skip to content" })).toBeInViewport();
  await page.keyboard.press("Enter");
  await expect(page.getByRole("main")).toBeFocused();

  await page.keyboard.type("/by-keyboard/");
  await expect(page.getByRole("searchbox")).toHaveValue("by-keyboard/");
  await page.keyboard.press("Backspace");
  await page.keyboard.press("Enter");
  await page.waitForURL(/q=by-keyboard/);

  const link = page.getByRole("link", { name: "by-keyboard" });
  await expect(link).toBeVisible();
  await page.keyboard.press("/");
  while (!(await link.evaluate((link) => link.matches(":focus")))) await page.keyboard.press("Tab");
  await expect(link).toHaveCSS("outline-style", "solid");
  await page.keyboard.press("Enter");
  await expect(page.getByRole("heading", { level: 1 })).toHaveText("by-keyboard");
});

test.describe("on a phone", () => {
  test.use({ viewport: { width: 360, height: 740 }, hasTouch: true });

  test("the menu leads to the sections", { tag: "@main" }, async ({ page }) => {
    await page.goto("/");
    expect(await page.evaluate(() => document.documentElement.scrollWidth)).toBe(360);
    await page.getByRole("button", { name: "Menu" }).tap();
    await page.getByRole("navigation", { name: "Main" }).getByRole("link", { name: "Groups" }).tap();
    await expect(page.getByRole("heading", { level: 1 })).toHaveText("Groups");
    await expect(page.getByRole("navigation", { name: "Main" })).toBeHidden();
  });

  test("long names make no page scroll sideways", async ({ page, cluster }) => {
    for (const path of await pagesWithTopic(cluster, "W".repeat(249))) {
      await open(page, path);
      expect.soft(await page.evaluate(() => document.documentElement.scrollWidth), path).toBe(360);
    }
  });
});

test("light and dark follow the system, with the contrast of WCAG AA", async ({ page, cluster }) => {
  for (const path of await pagesWithTopic(cluster, "contrast")) {
    await open(page, path);
    await page.getByRole("main").evaluate(appendAllTones);
    const backgrounds = new Set();
    for (const colorScheme of ["light", "dark"]) {
      await page.emulateMedia({ colorScheme });
      backgrounds.add(await page.evaluate(() => getComputedStyle(document.body).backgroundColor));
      expect.soft(await page.evaluate(textsWithLowContrast), `${path}, ${colorScheme}`).toEqual([]);
    }
    expect(backgrounds.size).toBe(2);
  }
});

async function pagesWithTopic(cluster, topic) {
  await cluster.createTopic(topic);
  await cluster.produce(topic, [{ key: HOSTILE, value: "x".repeat(5000), headers: [[topic, topic]] }]);
  const paths = ["/topic?name=", "/topic/delete?name=", "/topic/consumers?name=", "/records?topic=", "/records/produce?topic="];
  return [...SECTIONS, "/broker?id=1&q=listener", ...paths.map((path) => path + topic)];
}

async function open(page, path) {
  await expect.poll(async () => (await page.goto(path)).status(), path).toBe(200);
  if (path.startsWith("/records?")) await expect(page.getByRole("main")).toContainText("xxxxx");
}

/** Runs in the page. A healthy cluster shows only some of the tones. */
function appendAllTones(main) {
  for (const tone of ["neutral", "info", "good", "warning", "danger"]) {
    const texts = `<a href="/">link</a><p class="muted">muted</p><p class="badge ${tone}">badge</p>`;
    main.insertAdjacentHTML("beforeend", `<div class="notice ${tone}">${tone}${texts}</div>`);
  }
}

/** Runs in the page. A canvas blends the layers of colour, whatever their notation. */
function textsWithLowContrast() {
  const canvas = new OffscreenCanvas(1, 1).getContext("2d", { willReadFrequently: true });
  const luminance = (layers) => {
    for (canvas.fillStyle of layers) canvas.fillRect(0, 0, 1, 1);
    const linear = (value) => (value <= 10 ? value / 255 / 12.92 : ((value / 255 + 0.055) / 1.055) ** 2.4);
    const [red, green, blue] = [...canvas.getImageData(0, 0, 1, 1).data].map(linear);
    return 0.2126 * red + 0.7152 * green + 0.0722 * blue;
  };
  const backgrounds = (element) =>
    element ? [...backgrounds(element.parentElement), getComputedStyle(element).backgroundColor] : [];
  const contrast = (element) => {
    const color = getComputedStyle(element)[element instanceof SVGElement ? "fill" : "color"];
    const ratio = (luminance(backgrounds(element)) + 0.05) / (luminance([color]) + 0.05);
    return Math.max(ratio, 1 / ratio);
  };
  const hasText = (element) => [...element.childNodes].some((node) => node.data?.trim());
  return [...document.body.querySelectorAll("*")]
    .filter((element) => hasText(element) && element.checkVisibility() && contrast(element) < 4.5)
    .map((element) => element.textContent);
}
