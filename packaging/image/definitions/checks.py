"""Checks a running definition with librdkafka."""

import logging
from dataclasses import dataclass, field
from typing import Any

from compose import TIMEOUT_SECONDS, Failure, Project, eventually, expect
from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition  # type: ignore[import-not-found]
from confluent_kafka.admin import AdminClient, NewTopic  # type: ignore[import-not-found]

Client = dict[str, Any]


def client(address: str, **settings: str) -> Client:
    """Returns a client configuration. Underscores in the names of `settings` stand for dots."""
    silent = logging.Logger("librdkafka", logging.CRITICAL + 1)
    return {"bootstrap.servers": address, "logger": silent} | {key.replace("_", "."): value for key, value in settings.items()}


@dataclass
class Cluster:
    """The expected behaviour of the brokers of a definition."""

    brokers: list[str]
    clients: list[Client]
    refused_clients: list[Client] = field(default_factory=list)
    init_services: list[str] = field(default_factory=list)
    # The topics that the definition creates, with their numbers of partitions.
    topics: dict[str, int] = field(default_factory=dict)

    def check(self, project: Project) -> None:
        """Each client writes a record to every broker, and reads them in a group."""
        self.wait_until_ready(project)
        for index, settings in enumerate(self.clients):
            produce(settings, f"check-{index}", len(self.brokers))
            consume(settings, f"check-{index}", len(self.brokers), "first")
        for settings in self.refused_clients:
            expect_refusal(settings)

    def check_data_is_kept(self, project: Project) -> None:
        """The records and the committed offsets of `check` still exist."""
        self.wait_until_ready(project)
        count = len(self.brokers)
        consumer = Consumer(self.clients[0] | {"group.id": "first"})
        committed = consumer.committed([TopicPartition("check-0", index) for index in range(count)], TIMEOUT_SECONDS)
        consumer.close()
        expect([partition.offset for partition in committed], [1] * count, "the committed offsets")
        consume(self.clients[0], "check-0", count, "second")

    def wait_until_ready(self, project: Project) -> None:
        for service in self.brokers:
            project.wait_until_healthy(service)
        for service in self.init_services:
            expect(project.wait_for_exit(service), 0, f"the exit code of {service}")
        admin = AdminClient(self.clients[0])

        def is_complete() -> bool:
            metadata = admin.list_topics(timeout=TIMEOUT_SECONDS)
            topics = {name: len(topic.partitions) for name, topic in metadata.topics.items()}
            return len(metadata.brokers) == len(self.brokers) and self.topics.items() <= topics.items()

        eventually(is_complete, f"one cluster of {len(self.brokers)} brokers with the topics {self.topics}")


def produce(settings: Client, topic: str, partitions: int) -> None:
    admin = AdminClient(settings)
    admin.create_topics([NewTopic(topic, partitions, partitions)])[topic].result(TIMEOUT_SECONDS)
    producer = Producer(settings)
    errors: list[object] = []
    for index in range(partitions):
        producer.produce(topic, str(index), partition=index, on_delivery=lambda error, _: errors.append(error))
    producer.flush(TIMEOUT_SECONDS)
    expect(errors, [None] * partitions, f"the errors of producing to {topic}")


def consume(settings: Client, topic: str, count: int, group: str) -> None:
    consumer = Consumer(settings | {"group.id": group, "auto.offset.reset": "earliest"})
    try:
        consumer.subscribe([topic])
        records = consumer.consume(count, TIMEOUT_SECONDS)
        expect(sorted(record.value() for record in records), [b"%d" % index for index in range(count)], f"the records of {topic}")
        consumer.commit(asynchronous=False)
    finally:
        consumer.close()


def expect_refusal(settings: Client) -> None:
    """Waits for a connection error, because a timeout could also come from a slow broker."""
    errors: list[object] = []
    admin = AdminClient(settings | {"error_cb": errors.append})

    def is_refused() -> bool:
        try:
            admin.list_topics(timeout=1)
        except KafkaException:
            admin.poll(0)
            return bool(errors)
        raise Failure(f"the broker serves the client {settings}")

    eventually(is_refused, f"the refusal of the client {settings}")
