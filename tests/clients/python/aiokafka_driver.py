"""The driver of aiokafka."""

import asyncio
import itertools
import sys
from contextlib import asynccontextmanager

from aiokafka import AIOKafkaConsumer, AIOKafkaProducer, TopicPartition
from aiokafka.admin import AIOKafkaAdminClient, NewTopic

import driver


async def produce(bootstrap, topic, partition, codec):
    config = {"compression_type": None if codec == "none" else codec, "enable_idempotence": True, "linger_ms": 20}
    async with AIOKafkaProducer(bootstrap_servers=bootstrap, **config) as producer:
        results = []
        while line := await asyncio.to_thread(sys.stdin.readline):
            results.append(await producer.send(topic, partition=partition, **driver.parse_record(line, "timestamp_ms")))
        for result in results:
            driver.print_offset((await result).offset)


async def consume(bootstrap, topic, partition, offset, count):
    async with AIOKafkaConsumer(bootstrap_servers=bootstrap) as consumer:
        consumer.assign([TopicPartition(topic, partition)])
        consumer.seek(TopicPartition(topic, partition), offset)
        for _ in range(count):
            record = await consumer.getone()
            driver.print_record(record.offset, record.key, record.value, record.headers, record.timestamp)


async def subscribe(bootstrap, topic, group, _protocol):
    consumer = AIOKafkaConsumer(topic, bootstrap_servers=bootstrap, group_id=group, auto_offset_reset="earliest")
    is_open = driver.watch_input()
    async with consumer:
        while is_open():
            partitions = await consumer.getmany(timeout_ms=100)
            for record in itertools.chain(*partitions.values()):
                print(driver.decode(record.value))


@asynccontextmanager
async def admin_client(bootstrap):
    admin = AIOKafkaAdminClient(bootstrap_servers=bootstrap)
    await admin.start()
    yield admin
    await admin.close()


async def create(bootstrap, topic, partitions):
    async with admin_client(bootstrap) as admin:
        await admin.create_topics([NewTopic(topic, partitions, 3)])


async def list_topics(bootstrap):
    async with admin_client(bootstrap) as admin:
        print(*await admin.list_topics(), sep="\n")


async def delete(bootstrap, topic):
    async with admin_client(bootstrap) as admin:
        await admin.delete_topics([topic])


asyncio.run(
    driver.main(produce=produce, consume=consume, subscribe=subscribe, create=create, list=list_topics, delete=delete)
)
