// The driver of node-rdkafka.
const { once } = require("node:events");
const { promisify } = require("node:util");
const { AdminClient, KafkaConsumer, Producer } = require("node-rdkafka");
const driver = require("./driver");

const NO_TIMEOUT = -1;

const call = (client, method, ...args) => promisify(client[method]).apply(client, args);
const admin = (bootstrap) => AdminClient.create({ "bootstrap.servers": bootstrap });

async function connectConsumer(bootstrap, config) {
  const topicConfig = { "auto.offset.reset": "earliest" };
  const consumer = new KafkaConsumer({ "bootstrap.servers": bootstrap, ...config }, topicConfig);
  consumer.setDefaultConsumeTimeout(100);
  await call(consumer, "connect", {});
  return consumer;
}

driver.main({
  async produce(bootstrap, topic, partition, codec) {
    const config = { "bootstrap.servers": bootstrap, "compression.codec": codec, "enable.idempotence": true };
    const producer = new Producer({ ...config, dr_cb: true });
    let pending = 0;
    producer.on("delivery-report", (error, report) => {
      if (error) throw error;
      driver.printOffsets(report.offset, 1);
      pending -= 1;
    });
    await call(producer, "connect", {});
    producer.setPollInterval(20);
    for await (const records of driver.batches()) {
      for (const { key, value, timestamp, headers } of records) {
        const objects = headers.map((header) => Object.fromEntries([header]));
        producer.produce(topic, partition, driver.encode(value), key, timestamp, undefined, objects);
        pending += 1;
      }
    }
    while (pending > 0) await once(producer, "delivery-report");
    await call(producer, "disconnect");
  },

  async consume(bootstrap, topic, partition, offset, count) {
    const consumer = await connectConsumer(bootstrap, { "group.id": "unused", "enable.auto.commit": false });
    consumer.assign([{ topic, partition, offset }]);
    while (count > 0) {
      for (const message of await call(consumer, "consume", Math.min(count, 100))) {
        driver.printRecord(message, (message.headers ?? []).flatMap(Object.entries));
        count -= 1;
      }
    }
    await call(consumer, "disconnect");
  },

  async subscribe(bootstrap, topic, group, protocol) {
    const consumer = await connectConsumer(bootstrap, { "group.id": group, "group.protocol": protocol });
    consumer.subscribe([topic]);
    consumer.on("data", (message) => console.log(driver.decode(message.value)));
    consumer.consume();
    await driver.endOfInput();
    await call(consumer, "disconnect");
  },

  async transact(bootstrap, from, to, id, count) {
    const producer = new Producer({ "bootstrap.servers": bootstrap, "transactional.id": id });
    await call(producer, "connect", {});
    await call(producer, "initTransactions", NO_TIMEOUT);
    const consumer = await connectConsumer(bootstrap, { "group.id": from, "enable.auto.commit": false });
    consumer.subscribe([from]);
    while (count > 0) {
      for (const { value } of await call(consumer, "consume", 1)) {
        await call(producer, "beginTransaction");
        producer.produce(to, null, value);
        await call(producer, "sendOffsetsToTransaction", consumer.position(), consumer, NO_TIMEOUT);
        await call(producer, `${await driver.outcome(value)}Transaction`, NO_TIMEOUT);
        count -= 1;
      }
    }
    await call(consumer, "disconnect");
    await call(producer, "disconnect");
  },

  async create(bootstrap, topic, partitions) {
    await call(admin(bootstrap), "createTopic", { topic, num_partitions: partitions, replication_factor: 3 });
  },

  async list(bootstrap) {
    const { topics } = await call(new Producer({ "bootstrap.servers": bootstrap }), "connect", {});
    console.log(topics.map((topic) => topic.name).join("\n"));
  },

  async delete(bootstrap, topic) {
    await call(admin(bootstrap), "deleteTopic", topic);
  },
});
