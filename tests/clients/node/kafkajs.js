// The driver of kafkajs.
const { CompressionTypes, Kafka, logLevel } = require("kafkajs");
const driver = require("./driver");

const CODECS = { none: CompressionTypes.None, gzip: CompressionTypes.GZIP };

async function connect(bootstrap, role, config) {
  const client = new Kafka({ brokers: bootstrap.split(","), logLevel: logLevel.NOTHING })[role](config);
  await client.connect();
  return client;
}

async function join(bootstrap, topic, groupId, eachMessage) {
  const consumer = await connect(bootstrap, "consumer", { groupId, maxWaitTimeInMs: 500 });
  consumer.on(consumer.events.CRASH, ({ payload }) => console.error(payload.error));
  await consumer.subscribe({ topic, fromBeginning: true });
  await consumer.run({ eachMessage });
  return consumer;
}

driver.main({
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
