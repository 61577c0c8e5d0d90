// `make screenshots`: writes every page to target/screenshots, and the README's picture.
const { join } = require("node:path");
const { setTimeout } = require("node:timers/promises");
const { expect } = require("../harness");
const { test, withRegistry } = require("../harness/registry");
const { openShop } = require("./shop");

/** @typedef {import("@playwright/test").Page} Page */

const ROOT = join(__dirname, "../../..");
const VIEWPORTS = { narrow: { width: 390, height: 844 }, wide: { width: 1280, height: 864 } };
// Cuts off long lists.
const HEIGHT_MAX = 2400;
// The charts need some time with traffic.
const CHART_TIME_MS = 40_000;

const LIVE_PAGES = {
  overview: "/",
  topics: "/topics",
  topic: "/topic?name=orders",
  group: "/group?id=nightly-export",
};

const PAGES = {
  consensus: "/consensus",
  mirrors: "/mirrors",
  runbook: "/runbook?page=runbooks",
  "cluster-configs": "/cluster/configs",
  broker: "/broker?id=1",
  "config-set": "/config/alter",
  "config-alter": "/config/alter?broker=1&key=log.retention.ms",
  "topics-sorted": "/topics?sort=-records",
  "topic-consumers": "/topic/consumers?name=orders",
  "topic-delete-records": "/topic/delete-records?name=orders&before=offset&value=10",
  "topic-replication": "/topic/replication?name=orders&factor=2",
  "topic-configs": "/topic/configs?name=orders",
  "topic-transactions": "/topic/transactions?name=payments",
  "topic-create": "/topic/create?name=returns&partitions=6",
  "topic-alter-config": "/topic/alter-config?name=orders&key=retention.ms",
  "topic-add-partitions": "/topic/add-partitions?name=orders",
  "topic-delete": "/topic/delete?name=orders",
  "topic-abort-hanging": "/topic/abort-hanging?name=payments&partition=0",
  records: "/records?topic=orders",
  "records-live": "/records?topic=orders&from=live",
  "records-aborted": "/records?topic=payments",
  "records-tombstone": "/records?topic=inventory",
  "records-produce": "/records/produce?topic=orders",
  record: "/record?topic=orders&partition=0&offset=0",
  groups: "/groups",
  "group-members": "/group?id=billing&tab=members",
  "group-share": "/group?id=label-printers",
  "group-reset": "/group/reset?id=nightly-export&to=latest",
  "group-configs": "/group/configs?id=label-printers",
  "group-delete-offsets": "/group/delete-offsets?id=nightly-export",
  "group-delete": "/group/delete?id=nightly-export",
  transactions: "/transactions",
  transaction: "/transaction?id=payments-2",
  "transaction-abort": "/transaction/abort?id=payments-2",
  users: "/users",
  "user-create": "/user/create",
  "user-password": "/user/password?name=billing",
  "user-delete": "/user/delete?name=billing",
  acls: "/acls",
  "acls-why": "/acls/why?user=billing&operation=Read&type=Topic&name=orders&host=10.9.1.1",
  "acl-add": "/acl/add?user=billing",
  quotas: "/quotas",
  "quota-set": "/quota/set",
};

/** Each is behind the first link with this name on this page. */
const LINKED_PAGES = {
  "acl-remove": ["/acls", "Remove"],
  "quota-change": ["/quotas", "Change"],
  "quota-remove": ["/quotas", "Remove"],
};

test.use({ ownCluster: "broker.rack=zone-{id}", user: null, viewport: VIEWPORTS.wide, actionTimeout: 120_000 });
test.setTimeout(15 * 60_000);

test("every page has its screenshots", async ({ page, cluster }) => {
  // Gives the timeline a second election.
  const controller = await cluster.controller();
  await cluster.kill(controller);
  await cluster.controller();
  await cluster.start(controller);

  await visit(page, { login: "/login" });
  await cluster.logIn(page);
  await visit(page, { "overview-empty": "/", "topics-empty": "/topics", "groups-empty": "/groups" });
  await openShop(cluster);
  await captureLivePages(page.context());
  await visit(page, PAGES);
  for (const [name, [path, link]] of Object.entries(LINKED_PAGES)) {
    await page.goto(path);
    await visit(page, { [name]: await page.getByRole("link", { name: link }).first().getAttribute("href") });
  }

  await cluster.killClients();
  await cluster.kill(3);
  await expect.poll(() => cluster.quorate(["topic", "describe", "orders"])).not.toMatch(/leader +3/);
  await visit(page, { "overview-warnings": "/", "topic-warnings": "/topic?name=orders" });
  await cluster.kill(1);
  await expect(page.locator("#banner")).toBeVisible();
  await capture(page, "node-lost");
});

// Three brokers can drain one only if no topic has three replicas.
test("a reassignment has its screenshots", async ({ page, cluster }) => {
  await cluster.createTopic("search-index", { partitions: 6, replicas: 2 });
  await cluster.quorate(["produce", "search-index"], { input: `${"term ".repeat(2000)}\n`.repeat(3000) });
  cluster.spawn(["quorate", "broker", "drain", "3", "--throttle=100000"]);
  await expect.poll(() => cluster.quorate(["topic", "describe", "search-index"])).toContain("adding");
  await cluster.logIn(page);
  await visit(page, { "reassignments-cancel": "/reassignments/cancel", reassignments: "/reassignments" });
});

test.describe(() => {
  test.use({ ownCluster: "quorate.console.read.only=true" });

  test("the read-only mode has its screenshots", async ({ page, cluster }) => {
    await cluster.createTopic("orders", { partitions: 3 });
    await cluster.logIn(page);
    await visit(page, { "read-only": "/topic?name=orders" });
    await page.goto("/topic/delete?name=orders");
    await capture(page, "read-only-action");
  });
});

test.describe(() => {
  test.use({ ownCluster: withRegistry });

  test("decoded records have their screenshots", async ({ page, cluster, registry }) => {
    const types = { id: "long", customer: "string", total: { type: "bytes", logicalType: "decimal", precision: 9, scale: 2 } };
    const fields = Object.entries(types).map(([name, type]) => ({ name, type }));
    await registry.register("invoices-value", { type: "record", name: "Invoice", fields });
    await cluster.createTopic("invoices");
    const invoice = (/** @type {number} */ n) => `${n}\t{"id":${48_000 + n},"customer":"customer-${n % 5}","total":${n * 37}.90}\n`;
    const produce = ["produce", "invoices", "--schema-registry", registry.url, "--key-format=int32", "--key-separator=\t"];
    await cluster.produce("invoices", ["\0\0\0\0\x09unknown"]);
    await cluster.quorate(produce, { input: Array.from({ length: 8 }, (_, n) => invoice(n)).join("") });
    await cluster.logIn(page);
    const list = "topic=invoices&key-format=int32";
    await visit(page, {
      "records-decoded": `/records?${list}`,
      "records-filtered": `/records?${list}&filter=value.total>100`,
      "records-export": `/records/export?${list}&filter=value.total>100`,
      "records-produce-schema": "/records/produce?topic=invoices",
      "record-decoded": `/record?${list}&partition=0&offset=3`,
      "record-undecoded": `/record?${list}&partition=0&offset=0`,
      "record-send": `/record/send?${list}&partition=0&offset=3`,
      "record-edit": `/record/edit?${list}&partition=0&offset=3`,
    });
    await page.goto(`/records?${list}&filter=value.total=100`);
    await capture(page, "records-invalid-filter");
  });
});

/** @param {import("@playwright/test").BrowserContext} context */
async function captureLivePages(context) {
  /** @type {Record<string, Page>} */
  const tabs = {};
  for (const [name, path] of Object.entries(LIVE_PAGES).reverse()) {
    tabs[name] = await context.newPage();
    await tabs[name].goto(path);
  }
  await setTimeout(CHART_TIME_MS);
  await tabs.overview.screenshot({ path: join(ROOT, "docs/console.png") });
  for (const [name, tab] of Object.entries(tabs)) {
    await tab.bringToFront();
    await capture(tab, name);
    await tab.close();
  }
}

/**
 * @param {Page} page
 * @param {Record<string, string>} paths
 */
async function visit(page, paths) {
  for (const [name, path] of Object.entries(paths)) {
    expect.soft((await page.goto(path))?.status(), path).toBe(200);
    if (path.startsWith("/records?")) await page.locator("#rows summary").first().click();
    await capture(page, name);
  }
}

/**
 * @param {Page} page
 * @param {string} name
 */
async function capture(page, name) {
  for (const [width, viewport] of Object.entries(VIEWPORTS)) {
    await page.setViewportSize(viewport);
    const clip = { x: 0, y: 0, width: viewport.width, height: HEIGHT_MAX };
    for (const colorScheme of /** @type {const} */ (["dark", "light"])) {
      await page.emulateMedia({ colorScheme });
      const path = join(ROOT, `target/screenshots/${name}-${width}-${colorScheme}.png`);
      await page.screenshot({ path, clip, fullPage: true });
    }
  }
}
