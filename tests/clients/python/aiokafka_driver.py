"""The driver of aiokafka."""

import asyncio
import itertools
import sys
from contextlib import asynccontextmanager

from aiokafka import AIOKafkaConsumer, AIOKafkaProducer, TopicPartition
from aiokafka.abc import AbstractTokenProvider
from aiokafka.admin import AIOKafkaAdminClient, NewTopic
from aiokafka.conn import create_conn
from aiokafka.errors import KafkaError
from aiokafka.helpers import create_ssl_context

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


async def transact(bootstrap, source, target, transactional_id, count):
    producer = AIOKafkaProducer(bootstrap_servers=bootstrap, transactional_id=transactional_id)
    config = {"auto_offset_reset": "earliest", "enable_auto_commit": False, "isolation_level": "read_committed"}
    async with producer, AIOKafkaConsumer(source, bootstrap_servers=bootstrap, group_id=source, **config) as consumer:
        for _ in range(count):
            record = await consumer.getone()
            await producer.begin_transaction()
            await producer.send_and_wait(target, record.value)
            await producer.send_offsets_to_transaction({TopicPartition(source, record.partition): record.offset + 1}, source)
            if await asyncio.to_thread(driver.should_commit, record.value):
                await producer.commit_transaction()
            else:
                await producer.abort_transaction()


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


class FixedToken(AbstractTokenProvider):
    def __init__(self, value):
        self.value = value

    async def token(self):
        return self.value


def security(config):
    return {
        "security_protocol": config["security.protocol"],
        "ssl_context": create_ssl_context(cafile=config["ssl.ca.location"], certfile=config.get("ssl.key.location")),
        "sasl_mechanism": config.get("sasl.mechanism", "PLAIN"),
        "sasl_plain_username": config.get("sasl.username"),
        "sasl_plain_password": config.get("sasl.password"),
        "sasl_oauth_token_provider": FixedToken(config.get("sasl.oauthbearer.config")),
    }


async def logins():
    for bootstrap, config, topic, count in driver.logins():
        try:
            # A producer only logs the cause of a failed connection.
            host, port = bootstrap.split(":")
            (await create_conn(host, int(port), **security(config))).close()
            async with AIOKafkaProducer(bootstrap_servers=bootstrap, **security(config)) as producer:
                for _ in range(count):
                    await producer.send_and_wait(topic, b"value")
                    await asyncio.sleep(0.1)
            print("ok")
        except (KafkaError, OSError) as error:
            print(repr(error), repr(error.__cause__))


asyncio.run(
    driver.main(
        produce=produce,
        consume=consume,
        subscribe=subscribe,
        transact=transact,
        create=create,
        list=list_topics,
        delete=delete,
        logins=logins,
    )
)
