// Playwright's `test` with the fixtures and options of ../README.md.
const { writeFileSync } = require("node:fs");
const { test: base, expect } = require("@playwright/test");
const { Cluster } = require("./cluster");
const { watchViolations } = require("./violations");

/** Causes a violation if a page treats it as markup. */
const HOSTILE = `"'><script>alert(1)</script><img src=x onerror=alert(2)>&amp;\u001b[31m\u0007\u202eend`;

const test = base.extend({
  secured: [false, { option: true, scope: "worker" }],
  ownCluster: [null, { option: true }],
  user: ["admin", { option: true }],

  // Starts at its first use. Playwright replaces the worker after a failed flow, and so this cluster.
  sharedCluster: [
    async ({ secured }, use) => {
      /** @type {Cluster | undefined} */
      let cluster;
      await use(async () => (cluster ??= await Cluster.create(secured, "")));
      cluster?.close();
    },
    { scope: "worker" },
  ],

  cluster: async ({ secured, ownCluster, sharedCluster }, use, flow) => {
    const isShared = ownCluster === null;
    const cluster = await (isShared ? sharedCluster() : Cluster.create(secured, ownCluster));
    // The previous flow may have left nodes paused or dead.
    await Promise.all(cluster.ids.map((id) => cluster.resume(id)));
    await cluster.start(...cluster.ids);
    await use(cluster);
    await cluster.killClients();
    const logs = cluster.logs();
    if (!isShared) cluster.close();
    if (flow.status !== flow.expectedStatus) writeFileSync(flow.outputPath("nodes.log"), logs);
    expect(logs.match(/.*panicked.*\n.*/g), "panics of the nodes").toBeNull();
  },

  baseURL: ({ cluster }, use) => use(cluster.url(1)),

  violations: [
    async ({ context }, use) => {
      const violations = watchViolations(context);
      await use(violations);
      expect(violations).toEqual([]);
    },
    { auto: true },
  ],

  page: async ({ page, cluster, user }, use) => {
    if (user !== null) await cluster.logIn(page, { user });
    await use(page);
  },
});

module.exports = { test, expect, HOSTILE };
