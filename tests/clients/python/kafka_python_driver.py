"""The driver of kafka-python."""

import itertools
import sys
from contextlib import closing

from kafka import KafkaAdminClient, KafkaConsumer, KafkaProducer, OffsetAndMetadata, TopicPartition

import driver


def produce(bootstrap, topic, partition, codec):
    codec = None if codec == "none" else codec
    producer = KafkaProducer(bootstrap_servers=bootstrap, compression_type=codec, enable_idempotence=True, linger_ms=20)
    records = (driver.parse_record(line, "timestamp_ms") for line in sys.stdin)
    results = [producer.send(topic, partition=partition, **record) for record in records]
    for result in results:
        driver.print_offset(result.get().offset)
    producer.close()


def consume(bootstrap, topic, partition, offset, count):
    with closing(KafkaConsumer(bootstrap_servers=bootstrap)) as consumer:
        consumer.assign([TopicPartition(topic, partition)])
        consumer.seek(TopicPartition(topic, partition), offset)
        for record in itertools.islice(consumer, count):
            driver.print_record(record.offset, record.key, record.value, record.headers, record.timestamp)


def join(bootstrap, topic, group, **config):
    consumer = KafkaConsumer(topic, bootstrap_servers=bootstrap, group_id=group, auto_offset_reset="earliest", **config)
    # If it joins without metadata, the client joins again, and never completes that if a poll times out meanwhile.
    consumer.partitions_for_topic(topic)
    return consumer


def subscribe(bootstrap, topic, group, _protocol):
    consumer = join(bootstrap, topic, group)
    is_open = driver.watch_input()
    while is_open():
        for record in itertools.chain(*consumer.poll(timeout_ms=1000).values()):
            print(driver.decode(record.value))
    consumer.close()


def transact(bootstrap, source, target, transactional_id, count):
    producer = KafkaProducer(bootstrap_servers=bootstrap, transactional_id=transactional_id)
    producer.init_transactions()
    consumer = join(bootstrap, source, source, enable_auto_commit=False, isolation_level="read_committed")
    for record in itertools.islice(consumer, count):
        producer.begin_transaction()
        producer.send(target, record.value).get()
        offsets = {TopicPartition(source, record.partition): OffsetAndMetadata(record.offset + 1, "", record.leader_epoch)}
        producer.send_offsets_to_transaction(offsets, consumer.group_metadata())
        if driver.should_commit(record.value):
            producer.commit_transaction()
        else:
            producer.abort_transaction()
    consumer.close()
    producer.close()


def create(bootstrap, topic, partitions):
    with closing(KafkaAdminClient(bootstrap_servers=bootstrap)) as admin:
        admin.create_topics({topic: {"num_partitions": partitions, "replication_factor": 3}})


def list_topics(bootstrap):
    with closing(KafkaAdminClient(bootstrap_servers=bootstrap)) as admin:
        print(*admin.list_topics(), sep="\n")


def delete(bootstrap, topic):
    with closing(KafkaAdminClient(bootstrap_servers=bootstrap)) as admin:
        admin.delete_topics([topic])


driver.main(
    produce=produce,
    consume=consume,
    subscribe=subscribe,
    transact=transact,
    create=create,
    list=list_topics,
    delete=delete,
)
