"""The checked load: a steady idempotent producer, and the comparison of its acknowledgements with the logs."""

import collections
import contextlib
import logging
import threading
import time
from collections.abc import Iterator

from confluent_kafka import Consumer, KafkaError, Message, Producer, TopicPartition
from system import Json, spawn, wait_until

WRITE_INTERVAL = 0.02
LOGGER = logging.getLogger("client")


def read_all(client: Json, topic: str, partitions: int) -> list[Message]:
    options = {"group.id": "billing", "enable.auto.commit": False, "enable.partition.eof": True, "fetch.wait.max.ms": 50}
    consumer = Consumer(client | options, logger=LOGGER)
    consumer.assign([TopicPartition(topic, partition, 0) for partition in range(partitions)])
    records, unfinished = [], set(range(partitions))

    def poll() -> bool:
        for message in consumer.consume(10_000, 0.1):
            if not message.error():
                records.append(message)
            elif message.error().code() == KafkaError._PARTITION_EOF:
                unfinished.discard(message.partition())
        return not unfinished

    with contextlib.closing(consumer):
        wait_until(f"{topic} is read to its end", poll)
    return records


class Load:
    def __init__(self, client: Json, topic: str, partitions: int) -> None:
        self.client, self.topic, self.partitions = client, topic, partitions
        self.producer = Producer(client | {"enable.idempotence": True, "acks": "all"}, logger=LOGGER)
        self.sent = 0
        # By the number in the record's value.
        self.positions: dict[int, tuple[int, int | None]] = {}
        self.latencies: dict[int, float] = {}
        self.errors: list[KafkaError] = []
        self.stopping = threading.Event()
        self.thread = spawn(self.produce)
        self.wait_for_writes()

    def produce(self) -> None:
        while not self.stopping.is_set():
            self.producer.produce(self.topic, str(self.sent), partition=self.sent % self.partitions, on_delivery=self.delivered)
            self.sent += 1
            deadline = time.monotonic() + WRITE_INTERVAL
            while (remaining := deadline - time.monotonic()) > 0:
                self.producer.poll(max(remaining, 0.001))

    def delivered(self, error: KafkaError | None, message: Message) -> None:
        if error:
            self.errors.append(error)
            return
        number = int(message.value())
        self.latencies[number] = message.latency()
        self.positions[number] = message.partition(), message.offset()
        if message.latency() > 0.5:
            LOGGER.warning("record %d of partition %d took %.2f s", number, message.partition(), message.latency())

    def wait_for_writes(self) -> int:
        """Waits until a new record in each partition is acknowledged, and all before. Returns their count."""
        count = self.sent + self.partitions
        wait_until("records are acknowledged", lambda: self.errors or all(number in self.positions for number in range(count)))
        assert not self.errors, f"{len(self.errors)} writes have failed, the first with {self.errors[0]}"
        return count

    @contextlib.contextmanager
    def measured(self, latencies: list[float]) -> Iterator[None]:
        """Appends the latencies of the records that are sent within the block."""
        first = self.wait_for_writes()
        yield
        latencies += [self.latencies[number] for number in range(first, self.wait_for_writes())]

    def stop(self) -> None:
        if self.stopping.is_set():
            return
        self.stopping.set()
        self.thread.join()
        self.producer.purge()
        self.producer.close()

    def verify(self) -> None:
        """Each record up to now is in the log once, at the position of its acknowledgement."""
        count = self.wait_for_writes()
        found = collections.defaultdict(list)
        for record in read_all(self.client, self.topic, self.partitions):
            found[int(record.value())].append((record.partition(), record.offset()))
        for number in range(count):
            position = self.positions[number]
            # librdkafka reports no offset for a retried batch that the acknowledgement of the next one has confirmed.
            if position[1] is None and found[number]:
                position = position[0], found[number][0][1]
            assert found[number] == [position], f"record {number} was acknowledged at {position}, and is at {found[number]}"
