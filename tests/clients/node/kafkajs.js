// The driver of kafkajs.
const { readFileSync } = require("node:fs");
const { PassThrough } = require("node:stream");
const { setTimeout: sleep } = require("node:timers/promises");
const { CompressionTypes, Kafka, logLevel } = require("kafkajs");
const driver = require("./driver");

const CODECS = { none: CompressionTypes.None, gzip: CompressionTypes.GZIP };

async function connect(bootstrap, role, config) {
  const client = new Kafka({ brokers: bootstrap.split(","), logLevel: logLevel.NOTHING })[role](config);
  await client.connect();
  return client;
}

async function join(bootstrap, topic, groupId, eachMessage, autoCommit = true) {
  const consumer = await connect(bootstrap, "consumer", { groupId, maxWaitTimeInMs: 500 });
  consumer.on(consumer.events.CRASH, ({ payload }) => console.error(payload.error));
  await consumer.subscribe({ topic, fromBeginning: true });
  await consumer.run({ eachMessage, autoCommit });
  return consumer;
}

const lines = (file) => readFileSync(file, "utf8").trim().split("\n");

function security(file) {
  const config = Object.fromEntries(lines(file).map((line) => line.split(/=(.*)/)));
  const pem = (name) => config[`ssl.${name}.location`] && readFileSync(config[`ssl.${name}.location`]);
  const sasl = config["sasl.mechanism"] && {
    mechanism: config["sasl.mechanism"],
    username: config["sasl.username"],
    password: config["sasl.password"],
    oauthBearerProvider: async () => ({ value: config["sasl.oauthbearer.config"] }),
  };
  // The default threshold of 10 s is longer than the sessions of the test.
  return { ssl: { ca: pem("ca"), key: pem("key"), cert: pem("certificate") }, sasl, reauthenticationThreshold: 1000 };
}

async function produceAs(bootstrap, file, topic, count) {
  const config = { brokers: [bootstrap], logLevel: logLevel.NOTHING, connectionTimeout: 30000, retry: { retries: 0 } };
  const producer = new Kafka({ ...config, ...security(file) }).producer();
  try {
    await producer.connect();
    for (let sent = 0; sent < Number(count); sent++) {
      await producer.send({ topic, messages: [{ value: "value" }] });
      await sleep(100);
    }
    return "ok";
  } catch (error) {
    return JSON.stringify(String(error));
  } finally {
    await producer.disconnect();
  }
}

driver.main({
  async logins() {
    for (const line of lines(0)) console.log(await produceAs(...line.split(" ")));
  },

  async produce(bootstrap, topic, partition, codec) {
    const producer = await connect(bootstrap, "producer", { idempotent: true });
    for await (const records of driver.batches()) {
      const messages = records.map((record) => ({ ...record, partition, headers: Object.fromEntries(record.headers) }));
      const [result] = await producer.send({ topic, messages, compression: CODECS[codec] });
      driver.printOffsets(result.baseOffset, messages.length);
    }
  },

  // kafkajs has no manual assignment, so a group of one member consumes the topic from its start.
  async consume(bootstrap, topic, _partition, _offset, count) {
    const { promise, resolve } = Promise.withResolvers();
    const consumer = await join(bootstrap, topic, crypto.randomUUID(), async ({ message }) => {
      driver.printRecord(message, Object.entries(message.headers));
      if (--count === 0) resolve();
    });
    await promise;
    await consumer.disconnect();
  },

  async subscribe(bootstrap, topic, group) {
    const print = async ({ message }) => console.log(driver.decode(message.value));
    const consumer = await join(bootstrap, topic, group, print);
    await driver.endOfInput();
    await consumer.disconnect();
  },

  async transact(bootstrap, from, to, transactionalId, count) {
    const producer = await connect(bootstrap, "producer", { transactionalId, idempotent: true, maxInFlightRequests: 1 });
    const records = new PassThrough({ objectMode: true });
    const consumer = await join(bootstrap, from, from, async (record) => records.push(record), false);
    for await (const { partition, message } of records.take(count)) {
      const transaction = await producer.transaction();
      await transaction.send({ topic: to, messages: [{ value: message.value }] });
      const partitions = [{ partition, offset: String(Number(message.offset) + 1) }];
      await transaction.sendOffsets({ consumerGroupId: from, topics: [{ topic: from, partitions }] });
      await transaction[await driver.outcome(message.value)]();
    }
    await consumer.disconnect();
  },

  async create(bootstrap, topic, numPartitions) {
    const admin = await connect(bootstrap, "admin");
    await admin.createTopics({ topics: [{ topic, numPartitions, replicationFactor: 3 }] });
  },

  async list(bootstrap) {
    const admin = await connect(bootstrap, "admin");
    console.log((await admin.listTopics()).join("\n"));
  },

  async delete(bootstrap, topic) {
    const admin = await connect(bootstrap, "admin");
    await admin.deleteTopics({ topics: [topic] });
  },
});
