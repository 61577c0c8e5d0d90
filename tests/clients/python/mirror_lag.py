"""Measures how long a change of the source takes to arrive in its copy, from its acknowledgement.

mirror_lag.py records SOURCE TARGET TOPIC SECONDS   produces 10 MB/s; prints the p99 and the maximum in ms
mirror_lag.py commits SOURCE TARGET TOPIC COUNT     prints the maximum in ms
mirror_lag.py topics  SOURCE TARGET PREFIX COUNT    prints the maximum in ms
mirror_lag.py groups  SOURCE TARGET TOPIC COUNT     writes to ten partitions for each of COUNT groups, and commits their offsets
"""

import statistics
import sys
import threading
import time
from collections.abc import Callable

from confluent_kafka import OFFSET_END, Consumer, ConsumerGroupTopicPartitions, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

RATE = 1000
LEAD_IN_SECONDS = 2

mode, source, target, topic = sys.argv[1:5]
count = int(sys.argv[5])


def produce(acknowledged: list[float]) -> None:
    producer = Producer({"bootstrap.servers": source, "linger.ms": 0, "socket.nagle.disable": True})
    begun = time.monotonic()
    for number in range((count + LEAD_IN_SECONDS) * RATE):
        time.sleep(max(0, begun + number / RATE - time.monotonic()))
        producer.produce(topic, b"x" * 10_000, partition=0, on_delivery=lambda *_: acknowledged.append(time.monotonic()))
        producer.poll(0)
    producer.flush()


def records() -> None:
    configs = {"fetch.error.backoff.ms": 20, "topic.metadata.refresh.fast.interval.ms": 20, "retry.backoff.max.ms": 100}
    consumer = Consumer({"bootstrap.servers": target, "group.id": "lag", "enable.auto.commit": False, **configs})
    consumer.assign([TopicPartition(topic, 0, OFFSET_END)])
    # The consumer has found the end before the first record.
    consumer.poll(1)
    acknowledged: list[float] = []
    received: list[float] = []
    producer = threading.Thread(target=produce, args=[acknowledged])
    producer.start()
    while len(received) < (count + LEAD_IN_SECONDS) * RATE:
        if consumer.poll(30) is None:
            sys.exit("no record has arrived")
        received.append(time.monotonic())
    producer.join()
    lags = [(end - start) * 1e3 for start, end in zip(acknowledged, received, strict=True)][LEAD_IN_SECONDS * RATE :]
    print(statistics.quantiles(lags, n=100)[98], max(lags))


def longest(change: Callable[[int], object], has_arrived: Callable[[int], bool]) -> None:
    times = []
    for number in range(1, count + 1):
        change(number)
        begun = time.monotonic()
        while not has_arrived(number):
            time.sleep(0.01)
        times.append((time.monotonic() - begun) * 1e3)
    print(max(times))


def commit(admin: AdminClient, group: str, partitions: range, offset: int) -> None:
    offsets = ConsumerGroupTopicPartitions(group, [TopicPartition(topic, index, offset) for index in partitions])
    # The first commit of a cluster fails while its coordinator loads.
    while any(result.error for result in admin.alter_consumer_group_offsets([offsets])[group].result().topic_partitions):
        time.sleep(0.1)


def commits() -> None:
    admin, reader = AdminClient({"bootstrap.servers": source}), Consumer({"bootstrap.servers": target, "group.id": "commits"})
    longest(
        lambda number: commit(admin, "commits", range(1), number),
        lambda number: reader.committed([TopicPartition(topic, 0)])[0].offset == number,
    )


def topics() -> None:
    admin, copy = (AdminClient({"bootstrap.servers": side}) for side in (source, target))
    longest(
        lambda number: admin.create_topics([NewTopic(f"{topic}{number}", 1)])[f"{topic}{number}"].result(),
        lambda number: f"{topic}{number}" in copy.list_topics().topics,
    )


def groups() -> None:
    admin, producer = AdminClient({"bootstrap.servers": source}), Producer({"bootstrap.servers": source})
    partitions = len(admin.list_topics(topic).topics[topic].partitions)
    for index in range(partitions):
        producer.produce(topic, b"x", partition=index)
    producer.flush()
    for number in range(count):
        commit(admin, f"{topic}-{number}", range(number % partitions, partitions, count), 1)


{"records": records, "commits": commits, "topics": topics, "groups": groups}[mode]()
