// The driver of @platformatic/kafka.
const { Admin, Consumer, Producer } = require("@platformatic/kafka");
const driver = require("./driver");

const config = (bootstrap) => ({ clientId: "driver", bootstrapBrokers: bootstrap.split(",") });

driver.main({
  async produce(bootstrap, topic, partition, compression) {
    const producer = new Producer({ ...config(bootstrap), idempotent: true, compression });
    for await (const records of driver.batches()) {
      const messages = records.map((record) => ({
        topic,
        partition,
        key: driver.encode(record.key),
        value: driver.encode(record.value),
        headers: new Map(record.headers.map((header) => header.map(driver.encode))),
        timestamp: BigInt(record.timestamp),
      }));
      const { offsets } = await producer.send({ messages });
      driver.printOffsets(offsets[0].offset, messages.length);
    }
  },

  // The client has no manual assignment, so a group of one member consumes the topic from its start.
  async consume(bootstrap, topic, _partition, _offset, count) {
    const consumer = new Consumer({ ...config(bootstrap), groupId: crypto.randomUUID(), maxWaitTime: 500 });
    const stream = await consumer.consume({ topics: [topic], mode: "earliest", autocommit: false });
    for await (const message of stream) {
      driver.printRecord(message, message.headerEntries);
      if (--count === 0) break;
    }
  },

  async subscribe(bootstrap, topic, groupId, groupProtocol) {
    const consumer = new Consumer({ ...config(bootstrap), groupId, groupProtocol, maxWaitTime: 500 });
    // With automatic commits, close() waits for the commit in flight, but not for the offsets queued behind it.
    const options = { topics: [topic], mode: "committed", fallbackMode: "earliest", autocommit: false };
    const stream = await consumer.consume(options);
    stream.on("data", async (message) => {
      // A rebalance may reject a commit.
      await message.commit().catch(console.error);
      console.log(driver.decode(message.value));
    });
    await driver.endOfInput();
    await stream.close();
    await consumer.close();
  },

  async create(bootstrap, topic, partitions) {
    await new Admin(config(bootstrap)).createTopics({ topics: [topic], partitions, replicas: 3 });
  },

  async list(bootstrap) {
    console.log((await new Admin(config(bootstrap)).listTopics()).join("\n"));
  },

  async delete(bootstrap, topic) {
    await new Admin(config(bootstrap)).deleteTopics({ topics: [topic] });
  },
});
