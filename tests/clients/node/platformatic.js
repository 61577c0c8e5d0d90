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

  async transact(bootstrap, from, to, transactionalId, count) {
    const producer = new Producer({ ...config(bootstrap), idempotent: true, transactionalId });
    const consumer = new Consumer({ ...config(bootstrap), groupId: from, maxWaitTime: 500 });
    const stream = await consumer.consume({ topics: [from], mode: "committed", fallbackMode: "earliest", autocommit: false });
    for await (const message of stream) {
      // By default the client claims producer id 0, which is fenced if the transactional id exists, also on Kafka.
      const transaction = await producer.beginTransaction({ producerId: -1n, producerEpoch: -1 });
      await transaction.send({ messages: [{ topic: to, value: message.value }] });
      await transaction.addConsumer(consumer);
      await transaction.addOffset(message);
      await transaction[await driver.outcome(message.value)]();
      if (--count === 0) break;
    }
    await consumer.close(true);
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
