"""The topics and the applications of a team that moves to another cluster.

migration.py prepare BOOTSTRAP CONFIG_FILE        creates the topics
migration.py run     BOOTSTRAP CONFIG_FILE PHASE  produces and consumes until standard input ends, and closes with a lag
migration.py drain   BOOTSTRAP CONFIG_FILE        consumes the rest

Prints `acknowledged` or `consumed`, the topic, the partition, the offset and the value of each committed record.
"""

import itertools
import select
import sys
import time
from pathlib import Path

from confluent_kafka import Consumer, KafkaError, KafkaException, Message, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, ConfigResource, NewTopic

CODECS = ["none", "gzip", "snappy", "lz4", "zstd"]
PARTITIONS = {"orders": 3, "payments": 2}
OTHER_TOPICS = {
    "profiles": {"cleanup.policy": "compact", "segment.ms": "1000", "min.cleanable.dirty.ratio": "0.01"},
    "emptied": {"retention.ms": "864000000"},
    "large": {"max.message.bytes": "6000000", "message.timestamp.type": "LogAppendTime"},
}

command, bootstrap, config_file, *phase = sys.argv[1:]
CONFIG = dict(line.split("=", 1) for line in Path(config_file).read_text(encoding="utf-8").splitlines())
CONFIG |= {"bootstrap.servers": bootstrap, "reconnect.backoff.max.ms": "500", "log_level": "2"}


def report(event: str, record: Message) -> None:
    print(event, record.topic(), record.partition(), record.offset(), record.value().decode(), flush=True)


def check(error: KafkaError | None, _: Message) -> None:
    if error:
        sys.exit(str(error))


def acknowledged(error: KafkaError | None, record: Message) -> None:
    check(error, record)
    report("acknowledged", record)


def write_large() -> None:
    producer = Producer(CONFIG | {"message.max.bytes": 6_000_000})
    producer.produce("large", b"x" * 5_000_000, on_delivery=check)
    producer.flush()


def prepare() -> None:
    admin = AdminClient(CONFIG)
    topics = [NewTopic(name, count) for name, count in PARTITIONS.items()]
    topics += [NewTopic(name, 1, config=config) for name, config in OTHER_TOPICS.items()]
    for created in admin.create_topics(topics).values():
        created.result()
    producer = Producer(CONFIG | {"enable.idempotence": True})
    for number in range(50):
        producer.produce("emptied", str(number), on_delivery=check)
    producer.flush()
    delete_records()


def delete_records() -> None:
    admin = AdminClient(CONFIG)
    for deleted in admin.delete_records([TopicPartition("emptied", 0, 50)]).values():
        deleted.result()


def transact(producer: Producer, value: str, commits: bool) -> None:
    results: list[Message] = []
    producer.begin_transaction()
    try:
        for partition in range(PARTITIONS["payments"]):
            producer.produce("payments", f"{value}-{partition}", partition=partition, on_delivery=lambda _, r: results.append(r))
        producer.flush()
        if not commits:
            producer.abort_transaction()
            return
        producer.commit_transaction()
    except KafkaException as error:
        if not error.args[0].txn_requires_abort():
            raise
        producer.abort_transaction()
        return
    for record in results:
        report("acknowledged", record)


def subscribe(configs: dict[str, bool]) -> Consumer:
    consumer = Consumer(CONFIG | configs | {"group.id": "billing", "auto.offset.reset": "earliest"})
    consumer.subscribe(list(PARTITIONS))
    return consumer


def check_configs() -> None:
    admin = AdminClient(CONFIG)
    # Kafka 2.8 responds before it has its metadata.
    while (cluster := admin.list_topics(timeout=90)).controller_id < 0 or "orders" not in cluster.topics:
        time.sleep(0.2)
    for topic, expected in OTHER_TOPICS.items():
        (described,) = admin.describe_configs([ConfigResource("topic", topic)]).values()
        configs = {key: described.result()[key].value for key in expected}
        if configs != expected:
            sys.exit(f"{topic} has the configs {configs}")


def run() -> None:
    check_configs()
    # After a kill, Kafka 2.8 has the deleted records again.
    delete_records()
    write_large()
    producers = [Producer(CONFIG | {"enable.idempotence": True, "compression.type": codec}) for codec in CODECS]
    transactional = Producer(CONFIG | {"transactional.id": "payments", "transaction.timeout.ms": 600_000})
    transactional.list_topics("payments")
    transactional.init_transactions()
    # At its close, librdkafka would store the offsets of markers that follow unread records.
    consumer = subscribe({"enable.auto.offset.store": False})
    for step in itertools.count():
        for codec, producer in zip(CODECS, producers, strict=True):
            for number in range(4):
                value = f"{phase[0]}-{codec}-{step}-{number}-{'padding' * 9}"
                producer.produce("orders", value, partition=step % 3, headers={"codec": codec}, on_delivery=acknowledged)
            producer.produce("profiles", None if step % 7 == 0 else f"{phase[0]}-{step}", f"{codec}{step % 5}", on_delivery=check)
            producer.poll(0)
        transact(transactional, f"{phase[0]}-{step}", step % 3 != 1)
        for record in consumer.consume(15, 0):
            if not record.error():
                report("consumed", record)
                consumer.store_offsets(record)
        if select.select([sys.stdin], [], [], 0.05)[0]:
            break
    for producer in producers:
        producer.flush()
    consumer.close()


def drain() -> None:
    consumer = subscribe({"enable.partition.eof": True})
    ends: set[tuple[str, int]] = set()
    deadline = time.monotonic() + 90
    while len(ends) < sum(PARTITIONS.values()):
        record = consumer.poll(1)
        if time.monotonic() > deadline:
            sys.exit(f"only these partitions have ended: {ends}")
        if record and not record.error():
            report("consumed", record)
        elif record and record.error().code() == KafkaError._PARTITION_EOF:
            ends.add((record.topic(), record.partition()))
    consumer.close()


{"prepare": prepare, "run": run, "drain": drain}[command]()
