// Fills a cluster with the topics, clients and users of a made-up online shop.

/** @typedef {import("../harness/cluster").Cluster} Cluster */

const DAY_MS = 86_400_000;
const FEED_INTERVAL_MS = 100;

/** @param {number} n */
const order = (n) => ({
  id: 48_000 + n,
  status: ["placed", "paid", "shipped"][n % 3],
  items: [{ sku: `sku-${(n * 37) % 900}`, quantity: 1 + (n % 4) }],
  total: (1490 + ((n * 7919) % 20_000)) / 100,
  currency: "EUR",
});

/** @param {number} n */
const pageView = (n) => ({ path: `/products/sku-${(n * 37) % 900}`, load_ms: 40 + ((n * 13) % 200) });

const TOPICS = {
  orders: { partitions: 6, configs: { "retention.ms": 30 * DAY_MS } },
  "orders.dead-letters": {},
  "page-views": { partitions: 12, configs: { "retention.ms": DAY_MS } },
  payments: { partitions: 3 },
  inventory: { partitions: 3, configs: { "cleanup.policy": "compact" } },
  shipments: { partitions: 3 },
};

const COMMANDS = `
  quorate user create checkout --generate --output checkout.properties
  quorate user create billing --generate --output billing.properties
  quorate acl add checkout --producer --topic orders
  quorate acl add billing --consumer --topic orders --group billing
  quorate acl add billing --operation read --topic orders --deny --host 10.9.0.0/16
  quorate config set log.retention.ms=259200000
  quorate quota set --user checkout producer_byte_rate=10485760
  quorate quota set --user billing --client-id export consumer_byte_rate=1048576
  quorate group reset-offsets nightly-export --topic orders:0,1,2,3 --to-earliest --execute
  quorate group reset-offsets label-printers --share --topic orders --to-earliest --execute`;

/** @param {Cluster} cluster */
async function openShop(cluster) {
  for (const [name, options] of Object.entries(TOPICS)) await cluster.createTopic(name, options);
  await cluster.shell(COMMANDS);
  await cluster.produce("inventory", [
    { key: "sku-17", value: '{"stock":120,"warehouse":"north"}', headers: [["source", "stocktaking"]] },
    { key: "sku-54", value: "out of stock" },
    { key: "sku-54", value: null },
  ]);
  const payment = (/** @type {number} */ n) => `payment-${n}={"order":${order(n).id},"amount":${order(n).total}}`;
  await cluster.transact("payments-1", "payments", [payment(1), payment(2), "commit", payment(3), "abort"]);
  await cluster.transact("payments-2", "payments", [payment(4), "commit", payment(5)]);
  produce(cluster, "orders", 150, (n) => `order-${order(n).id}\t${JSON.stringify(order(n))}\n`);
  produce(cluster, "page-views", 1200, (n) => `visit-${n % 997}\t${JSON.stringify(pageView(n))}\n`);
  for (const clientId of ["billing-1", "billing-2"]) cluster.member("orders", "billing", { clientId });
  cluster.member("orders", "shipping", { clientId: "shipping-1", protocol: "consumer" });
  cluster.member("page-views", "analytics", { clientId: "analytics-1", protocol: "consumer" });
}

/**
 * Starts a producer whose rate varies around `perSecond`.
 * @param {Cluster} cluster
 * @param {string} topic
 * @param {number} perSecond
 * @param {(n: number) => string} line Key and value, with a tab between them.
 */
function produce(cluster, topic, perSecond, line) {
  const kcat = ["kcat", "-P", "-E", "-b", cluster.bootstrap, "-t", topic, "-K\t", "-H", "content-type=application/json"];
  let n = 0;
  cluster.spawn(kcat).feed(FEED_INTERVAL_MS, () => {
    const wave = 1 + 0.3 * Math.sin(Date.now() / 7000) + 0.1 * Math.sin(Date.now() / 1700);
    return Array.from({ length: (wave * perSecond * FEED_INTERVAL_MS) / 1000 }, () => line(n++)).join("");
  });
}

module.exports = { openShop };
